/**
 * Decides whether a node answers JetStream's default subjects. It must not where something else does, because a client
 * would take whichever response comes first, and its data would be split between two stores.
 *
 * Invariant: the node does not answer while one of its servers has JetStream, or after something other than this cluster
 * has responded to its last probe. That finds JetStream on another server, and another cluster of Ringraft.
 */
import { type Clock, emptyBytes, type Logger, type Timer } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';

export type DefaultSubjectsParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly cluster: string;
  readonly handle: (message: BusMessage) => void;
  readonly mayAnswer: (subject: string) => boolean;
};

const probeSubject = '$JS.API.INFO';
/** Marks a probe, and names the cluster in the response to it. */
const probeHeader = 'Ringraft-Probe';
const probeEveryMs = 10_000;
const responseMs = 1000;
const serverHasJetStream = 'nats-server has JetStream';

export class DefaultSubjects {
  private subscriptions: BusSubscription[] = [];
  private readonly inbox: string;
  private readonly responses: BusSubscription;
  private timer: Timer | undefined;
  /** Why the node does not answer. Undefined while it does, and until the first probe has a result. */
  private problem: string | undefined;
  private isAnsweredElsewhere = false;

  constructor(private readonly parts: DefaultSubjectsParts) {
    this.inbox = parts.bus.newInbox();
    this.responses = parts.bus.subscribe('client', this.inbox, (message) => this.onResponse(message));
    this.probe();
  }

  private probe(): void {
    const { bus, clock } = this.parts;
    this.isAnsweredElsewhere = false;
    if (bus.keepsStreams === true) this.refuse(serverHasJetStream);
    else bus.publish('client', probeSubject, emptyBytes, { replyTo: this.inbox, headers: { [probeHeader]: '?' } });
    this.timer = clock.after(responseMs, () => {
      if (!this.isAnsweredElsewhere) this.serve();
      this.timer = clock.after(probeEveryMs, () => this.probe());
    });
  }

  private onResponse({ noResponders, headers }: BusMessage): void {
    const other = headers?.[probeHeader];
    if (!noResponders && other !== this.parts.cluster) {
      this.refuse(
        other === undefined ? 'JetStream answers on another server' : `cluster ${other.slice(0, 64)} answers them`,
      );
    } else if (this.problem === undefined) this.serve();
  }

  private serve(): void {
    const { bus, cluster, logger } = this.parts;
    if (this.subscriptions.length > 0 || bus.keepsStreams === true) return;
    this.problem = undefined;
    // Each cluster has its own queue group, so that a probe reaches all of them.
    const options = { queue: `ringraft-${cluster}` };
    this.subscriptions = ['$JS.API.>', '$KV.>'].map((subject) =>
      bus.subscribe('client', subject, (message) => this.receive(message), options),
    );
    logger.info({}, 'JetStream clients are served without a domain');
  }

  private refuse(problem: string): void {
    this.isAnsweredElsewhere = true;
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
    if (problem === this.problem) return;
    this.problem = problem;
    this.parts.logger.warn(
      { problem },
      'jetstreamDefault is set, but the default subjects are not served: use jetstreamDomain',
    );
  }

  private receive(message: BusMessage): void {
    const { bus, cluster, handle, mayAnswer } = this.parts;
    const { subject, headers, replyTo } = message;
    // The server may have been restarted with JetStream since the last probe.
    if (bus.keepsStreams === true) this.refuse(serverHasJetStream);
    else if (subject !== probeSubject || headers?.[probeHeader] === undefined) handle(message);
    else if (replyTo !== undefined && mayAnswer(replyTo)) {
      bus.publish('client', replyTo, emptyBytes, { headers: { [probeHeader]: cluster } });
    }
  }

  /** Resolves when the requests that NATS has already sent here have been handed over. */
  async drain(): Promise<void> {
    this.timer?.cancel();
    this.responses.unsubscribe();
    await Promise.all(this.subscriptions.splice(0).map((subscription) => subscription.drain()));
  }
}
