/**
 * Decides whether a node answers JetStream's default subjects. It must not where something else does, because a client
 * would take whichever response comes first, and its data would be split between two stores.
 *
 * Invariant: the node stops answering for good once one of its servers has JetStream, or something other than this cluster
 * responds to its probe, such as JetStream on another server. It must not take over while that responder restarts.
 */
import { emptyBytes, type Timer } from '../../base/index.js';
import { flowControlPrefix, jetStreamApiPrefix } from '../../protocol/config/index.js';
import { type BusMessage, type BusRuntime, type BusSubscription, NodeCalls } from '../../protocol/transport/index.js';
import type { Reception } from '../reception/index.js';
import type { WriteSubjects } from './receiver/write-subjects.js';

export type DefaultSubjectsDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly cluster: string;
  readonly reception: Pick<Reception, 'subscribe'>;
  readonly writeSubjects: WriteSubjects;
  readonly handle: (message: BusMessage) => void;
  readonly canReplyTo: (subject: string) => boolean;
  /** Called when the node leaves the subjects to another cluster. */
  readonly onOtherCluster?: ((cluster: string) => void) | undefined;
};

const writeSubject = '$KV.>';
const probeSubject = '$JS.API.INFO';
/** Marks a probe, and names the cluster in the response to it. */
const probeHeader = 'Ringraft-Probe';
const probeIntervalMs = 10_000;
const probeTimeoutMs = 1000;
const serverHasJetStream = 'nats-server has JetStream';

export class DefaultSubjects {
  /** Set once a real JetStream has been found. Another cluster is reported through `onOtherCluster`. */
  hasFoundJetStream = false;
  private subscriptions: BusSubscription[] = [];
  private readonly calls: NodeCalls;
  private timer: Timer | undefined;

  constructor(private readonly deps: DefaultSubjectsDeps) {
    deps.writeSubjects.markUndecided(writeSubject);
    this.calls = new NodeCalls(deps);
    this.probeForOtherResponders();
  }

  private probeForOtherResponders(): void {
    const { bus, clock } = this.deps;
    if (bus.keepsStreams === true) {
      this.leaveToJetStream(serverHasJetStream);
      return;
    }
    this.calls.callRaw(probeSubject, emptyBytes, (message) => this.onResponse(message), { [probeHeader]: '?' });
    this.timer = clock.after(probeTimeoutMs, () => {
      this.startServing();
      this.timer = clock.after(probeIntervalMs, () => this.probeForOtherResponders());
    });
  }

  private onResponse({ noResponders, headers }: BusMessage): void {
    const respondingCluster = headers?.[probeHeader];
    if (noResponders || respondingCluster === this.deps.cluster) this.startServing();
    else if (respondingCluster === undefined) this.leaveToJetStream('another nats-server has JetStream');
    else {
      const otherCluster = respondingCluster.slice(0, 64);
      this.stopServing(`cluster ${otherCluster} already serves these subjects`);
      this.deps.onOtherCluster?.(otherCluster);
    }
  }

  private startServing(): void {
    const { reception, writeSubjects, cluster, logger } = this.deps;
    if (this.subscriptions.length > 0) return;
    // Each cluster has its own queue group, so that a probe reaches all of them.
    const queue = `ringraft-${cluster}`;
    writeSubjects.add(writeSubject, queue);
    this.subscriptions = [jetStreamApiPrefix(undefined), flowControlPrefix(undefined)].map((subjectPrefix) =>
      reception.subscribe('every-node', `${subjectPrefix}>`, queue, (message) => this.receive(message)),
    );
    // This text must stay: the manual tells operators to look for it.
    logger.info({}, 'JetStream clients are served without a domain');
  }

  private leaveToJetStream(problem: string): void {
    this.hasFoundJetStream = true;
    this.stopServing(problem);
  }

  private stopServing(problem: string): void {
    for (const subscription of this.stopProbing()) subscription.unsubscribe();
    this.deps.writeSubjects.remove(writeSubject);
    const message = 'jetstreamDefault is set, but the default subjects are not served until the node restarts';
    this.deps.logger.warn({ problem }, `${message}: use jetstreamDomain`);
  }

  /** Returns the subscriptions to the default subjects, which the caller must end. */
  private stopProbing(): readonly BusSubscription[] {
    this.timer?.cancel();
    this.calls.close();
    return this.subscriptions.splice(0);
  }

  /** Takes a request on the default subjects. Writes come from the receiver. */
  receive(message: BusMessage): void {
    const { bus, cluster, handle, canReplyTo } = this.deps;
    const { subject, headers, replyTo } = message;
    // The server may have been restarted with JetStream since the last probe.
    if (bus.keepsStreams === true) this.leaveToJetStream(serverHasJetStream);
    else if (subject !== probeSubject || headers?.[probeHeader] === undefined) handle(message);
    else if (replyTo !== undefined && canReplyTo(replyTo)) {
      bus.publish('client', replyTo, emptyBytes, { headers: { [probeHeader]: cluster } });
    }
  }

  /** Resolves when the requests that NATS has already sent here have been handed over. */
  async drain(): Promise<void> {
    await Promise.all(this.stopProbing().map((subscription) => subscription.drain()));
  }
}
