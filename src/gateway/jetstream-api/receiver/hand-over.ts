/**
 * The planned hand-over of JetStream writes, in which none fails or is reordered:
 *
 * 1. `invite`: the successor opens its tap.
 * 2. `forward`: the receiver stops executing, and forwards what it gets. The successor then joins the queue group.
 * 3. `release`: the receiver leaves the group and finishes its writes. The successor sorts what it holds, and begins.
 *
 * Each step is repeated until it has a response. If a node falls silent, or the successor reconnects, a failover follows.
 *
 * Invariant: a node takes part in one takeover at a time. Two would both get each forwarded write.
 */
import { assert, type NodeId, pause, type Timer } from '../../../base/index.js';
import {
  type BusMessage,
  type BusRuntime,
  type BusSubscription,
  NodeCalls,
} from '../../../protocol/transport/index.js';
import { handOverSubject } from '../../../protocol/wire/index.js';
import { receiveForwarded } from './forwarding.js';
import type { WriteIntake, WriteSink } from './intake.js';
import { decodeReceiverMessage, encodeReceiverMessage, type HandOverStep } from './messages.js';

export type HandOverDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly sink: WriteSink;
  /** Returns whether this node takes over, which it does by calling `takeOverFrom`. */
  readonly onInvite: (receiver: NodeId, epoch: number) => boolean;
};

type StepResponse = 'yes' | 'no' | 'pending';
type HandOverOffer = {
  readonly intake: WriteIntake;
  readonly successor: NodeId;
  /** Restarts the wait for the successor's next step. */
  readonly resetTimeout: () => void;
  readonly end: (isReleased: boolean) => void;
  isReleasing?: true;
};

const repeatIntervalMs = 100;
/** Silence is counted in repetitions rather than time, so that a pause of this process does not count. */
const maxRepetitions = 20;
const progressCheckMs = 10;
const maxChecksWithoutProgress = 150;

export class HandOver {
  private readonly subscription: BusSubscription;
  private offer: HandOverOffer | undefined;
  private releasedEpoch: number | undefined;
  /** The intake that gets the forwarded writes. If it has yielded to a rival, it refuses them until the takeover ends. */
  private takeover: WriteIntake | undefined;

  constructor(private readonly deps: HandOverDeps) {
    const { bus, cluster, nodeId } = deps;
    this.subscription = bus.subscribe('client', handOverSubject(cluster, nodeId), (message) => this.onStep(message));
  }

  /** Resolves with whether the successor has taken over. If not, the intake may be left in the phase `forwarding`. */
  handOverTo(successor: NodeId, intake: WriteIntake): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (isReleased: boolean): void => {
        if (this.offer !== offer) return;
        this.offer = undefined;
        silenceTimer.cancel();
        resolve(isReleased);
      };
      const silenceTimer = this.repeat(
        () => {},
        () => end(false),
      );
      const offer: HandOverOffer = { intake, successor, resetTimeout: silenceTimer.resetTimeout, end };
      this.offer = offer;
      void this.sendStep(successor, 'invite', intake.epoch).then((isAccepted) => {
        if (!isAccepted && intake.phase !== 'forwarding') end(false);
      });
    });
  }

  /** Resolves with false if the receiver has not let this node join the queue group. */
  async takeOverFrom(receiver: NodeId, epoch: number, intake: WriteIntake, join: () => void): Promise<boolean> {
    const { bus, clock, cluster, nodeId } = this.deps;
    assert(this.takeover === undefined, 'a node takes part in one takeover at a time');
    this.takeover = intake;
    const forwardedSubscription = receiveForwarded(bus, cluster, nodeId, epoch, intake.receive);
    const requestedMs = clock.nowMs();
    const isForwarding = await this.sendStep(receiver, 'forward', epoch);
    const mayJoin = isForwarding && intake.phase === 'holding';
    if (mayJoin) {
      intake.roundTripMs = clock.nowMs() - requestedMs;
      join();
      await intake.waitForPropagation();
    }
    // Even if this node has resigned, the receiver must not go on forwarding to it.
    intake.isReleased = isForwarding && (await this.sendStep(receiver, 'release', epoch));
    intake.isSoleReceiver = intake.isReleased;
    await forwardedSubscription.drain();
    this.takeover = undefined;
    return mayJoin;
  }

  stop(): void {
    this.subscription.unsubscribe();
  }

  private onStep({ payload, replyTo }: BusMessage): void {
    const { offer, deps } = this;
    const step = decodeReceiverMessage(payload);
    if (step === undefined || step.op === 'report' || replyTo === undefined) return;
    const respond = (response: StepResponse): void => deps.bus.publish('client', replyTo, Buffer.from(response));
    if (step.op === 'invite' && this.takeover?.phase === 'closed') respond('pending');
    else if (step.op === 'invite') respond(deps.onInvite(step.node, step.epoch) ? 'yes' : 'no');
    else if (offer?.successor !== step.node || offer.intake.epoch !== step.epoch || offer.intake.phase === 'closed')
      respond(step.op === 'release' && step.epoch === this.releasedEpoch ? 'yes' : 'no');
    else {
      offer.resetTimeout();
      if (offer.intake.phase === 'executing') offer.intake.forwardTo(step.node);
      respond(step.op === 'forward' ? 'yes' : 'pending');
      if (step.op === 'release' && offer.isReleasing === undefined) void this.releaseToSuccessor(offer, respond);
    }
  }

  private async releaseToSuccessor(offer: HandOverOffer, respond: (response: StepResponse) => void): Promise<void> {
    offer.isReleasing = true;
    await offer.intake.leaveQueueGroup();
    await this.waitForPendingWrites();
    this.releasedEpoch = offer.intake.epoch;
    respond('yes');
    offer.end(true);
  }

  /** Does not wait for writes that are stuck. The successor's fence makes them fail, so they overtake nothing. */
  private async waitForPendingWrites(): Promise<void> {
    const { clock, sink } = this.deps;
    for (
      let stalledChecks = 0;
      sink.progress().pending > 0 && stalledChecks < maxChecksWithoutProgress;
      stalledChecks++
    ) {
      const { succeeded } = sink.progress();
      await pause(clock, progressCheckMs);
      if (sink.progress().succeeded > succeeded) stalledChecks = 0;
    }
  }

  private sendStep(node: NodeId, op: HandOverStep['op'], epoch: number): Promise<boolean> {
    const { cluster, nodeId } = this.deps;
    const calls = new NodeCalls(this.deps);
    const step = encodeReceiverMessage({ op, node: nodeId, epoch });
    return new Promise((resolve) => {
      const end = (isAccepted: boolean): void => {
        calls.close();
        resendTimer.cancel();
        resolve(isAccepted);
      };
      const onResponse = ({ payload }: BusMessage): void => {
        const response = payload.toString();
        if (response === 'pending') {
          resendTimer.resetTimeout();
          this.offer?.resetTimeout();
        } else end(response === 'yes');
      };
      const resendTimer = this.repeat(
        () => calls.callRaw(handOverSubject(cluster, node), step, onResponse),
        () => end(false),
      );
    });
  }

  /** Runs `action` now and at intervals, and calls `onSilence` unless it is prolonged or cancelled in time. */
  private repeat(action: () => void, onSilence: () => void): Timer & { readonly resetTimeout: () => void } {
    let repetitionsLeft = maxRepetitions;
    let timer: Timer;
    const run = (): void => {
      timer = this.deps.clock.after(repeatIntervalMs, () => (--repetitionsLeft === 0 ? onSilence() : run()));
      action();
    };
    run();
    return {
      cancel: () => timer.cancel(),
      resetTimeout: () => {
        repetitionsLeft = maxRepetitions;
      },
    };
  }
}
