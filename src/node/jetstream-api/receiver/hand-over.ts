/**
 * The planned hand-over of JetStream writes, in which none fails or is reordered:
 *
 * 1. `invite`: the successor opens its tap.
 * 2. `forward`: the receiver stops executing, and forwards what it gets. The successor then joins the queue group.
 * 3. `release`: the receiver leaves the group and finishes its writes. The successor sorts what it holds, and begins.
 *
 * Each step is repeated until it has a response. If a node falls silent, the other goes on as in a failover.
 */
import { type Clock, type NodeId, pause, type Timer } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import { handOverSubject } from '../../../protocol/wire/index.js';
import { receiveForwarded } from './forwarding.js';
import type { Intake, WriteSink } from './intake.js';
import { decode, encode, type Step } from './messages.js';

export type HandOverParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly sink: WriteSink;
  /** Returns whether this node takes over, which it does by calling `takeFrom`. */
  readonly onInvite: (receiver: NodeId, epoch: number) => boolean;
};

type Response = 'yes' | 'no' | 'pending';
type Offer = {
  readonly intake: Intake;
  readonly successor: NodeId;
  /** Restarts the wait for the successor's next step. */
  readonly prolong: () => void;
  readonly end: (isReleased: boolean) => void;
  isReleasing?: true;
};

const repeatMs = 100;
/** Silence is counted in repetitions rather than time, so that a pause of this process does not count. */
const maxRepetitions = 20;
const progressEveryMs = 10;
const maxChecksWithoutProgress = 150;

export class HandOver {
  private readonly subscription: BusSubscription;
  private offer: Offer | undefined;
  private releasedEpoch: number | undefined;

  constructor(private readonly parts: HandOverParts) {
    const { bus, cluster, nodeId } = parts;
    this.subscription = bus.subscribe('client', handOverSubject(cluster, nodeId), (message) => this.onStep(message));
  }

  /** Resolves with whether the successor has taken over. If not, the intake may be left in the phase `forwarding`. */
  giveTo(successor: NodeId, intake: Intake): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (isReleased: boolean): void => {
        if (this.offer !== offer) return;
        this.offer = undefined;
        waiting.cancel();
        resolve(isReleased);
      };
      const waiting = this.repeat(
        () => {},
        () => end(false),
      );
      const offer: Offer = { intake, successor, prolong: waiting.prolong, end };
      this.offer = offer;
      void this.ask(successor, 'invite', intake.epoch).then((isAccepted) => {
        if (!isAccepted && intake.phase !== 'forwarding') end(false);
      });
    });
  }

  /** Resolves with false if the receiver has not let this node join the queue group. */
  async takeFrom(receiver: NodeId, epoch: number, intake: Intake, join: () => void): Promise<boolean> {
    const { bus, clock, cluster, nodeId } = this.parts;
    const forwarded = receiveForwarded(bus, cluster, nodeId, intake.receive);
    const askedMs = clock.nowMs();
    const mayJoin = (await this.ask(receiver, 'forward', epoch)) && intake.phase === 'holding';
    if (mayJoin) {
      intake.roundTripMs = clock.nowMs() - askedMs;
      join();
      await intake.settle();
      intake.isReleased = await this.ask(receiver, 'release', epoch);
      intake.isAlone = intake.isReleased;
    }
    await forwarded.drain();
    return mayJoin;
  }

  stop(): void {
    this.subscription.unsubscribe();
  }

  private onStep({ payload, replyTo }: BusMessage): void {
    const { offer, parts } = this;
    const step = decode(payload);
    if (step === undefined || step.op === 'report' || replyTo === undefined) return;
    const respond = (response: Response): void => parts.bus.publish('client', replyTo, Buffer.from(response));
    if (step.op === 'invite') respond(parts.onInvite(step.node, step.epoch) ? 'yes' : 'no');
    else if (offer?.successor !== step.node || offer.intake.epoch !== step.epoch || offer.intake.phase === 'closed')
      respond(step.op === 'release' && step.epoch === this.releasedEpoch ? 'yes' : 'no');
    else {
      offer.prolong();
      if (offer.intake.phase === 'executing') offer.intake.forwardTo(step.node);
      respond(step.op === 'forward' ? 'yes' : 'pending');
      if (step.op === 'release' && offer.isReleasing === undefined) void this.release(offer, respond);
    }
  }

  private async release(offer: Offer, respond: (response: Response) => void): Promise<void> {
    offer.isReleasing = true;
    await offer.intake.leave();
    await this.finishWrites();
    this.releasedEpoch = offer.intake.epoch;
    respond('yes');
    offer.end(true);
  }

  /** Does not wait for writes that are stuck. The successor's fence makes them fail, so they overtake nothing. */
  private async finishWrites(): Promise<void> {
    const { clock, sink } = this.parts;
    for (let stalled = 0; sink.progress().pending > 0 && stalled < maxChecksWithoutProgress; stalled++) {
      const { succeeded } = sink.progress();
      await pause(clock, progressEveryMs);
      if (sink.progress().succeeded > succeeded) stalled = 0;
    }
  }

  private ask(node: NodeId, op: Step['op'], epoch: number): Promise<boolean> {
    const { bus, cluster, nodeId } = this.parts;
    return new Promise((resolve) => {
      const end = (isAccepted: boolean): void => {
        responses.unsubscribe();
        sending.cancel();
        resolve(isAccepted);
      };
      const replyTo = bus.newInbox();
      const responses = bus.subscribe('client', replyTo, ({ payload }) => {
        const response = payload.toString();
        if (response === 'pending') sending.prolong();
        else end(response === 'yes');
      });
      const sending = this.repeat(
        () => bus.publish('client', handOverSubject(cluster, node), encode({ op, node: nodeId, epoch }), { replyTo }),
        () => end(false),
      );
    });
  }

  /** Runs `action` now and at intervals, and calls `onSilence` unless it is prolonged or cancelled in time. */
  private repeat(action: () => void, onSilence: () => void): Timer & { readonly prolong: () => void } {
    let left = maxRepetitions;
    let timer: Timer;
    const run = (): void => {
      timer = this.parts.clock.after(repeatMs, () => (--left === 0 ? onSilence() : run()));
      action();
    };
    run();
    return {
      cancel: () => timer.cancel(),
      prolong: () => {
        left = maxRepetitions;
      },
    };
  }
}
