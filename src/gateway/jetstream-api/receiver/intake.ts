/**
 * The path of writes into a node during one tenure: its subscriptions, and what happens to a write in each phase.
 *
 * Invariants:
 * 1. The phases only advance: `holding`, `executing`, `forwarding`, `closed`.
 * 2. Each delivered write is held, executed, forwarded or refused, and only one of these.
 * 3. The tap is open while another node is known to be in the queue group, and for a moment longer.
 */
import { type NodeId, pause, type RingraftError } from '../../../base/index.js';
import type { BusMessage, BusRuntime, BusSubscription } from '../../../protocol/transport/index.js';
import { forwarderTo } from './forwarding.js';
import { ReorderBuffer } from './reorder-buffer.js';
import type { Arrival, Fence, Tenure } from './tenure.js';
import type { ReceivedWrite, WriteBuffer } from './write-buffer.js';
import type { WriteSubjects } from './write-subjects.js';

/** The service that executes writes. */
export type WriteSink = {
  execute(message: BusMessage, arrival: Arrival | undefined): void;
  refuse(message: BusMessage, error: RingraftError): void;
  /** How many writes are queued or in flight, and how many have ended without an error of the store. */
  progress(): { readonly pending: number; readonly succeeded: number };
  /** Whether the node is serving requests of any kind. */
  isBusy(): boolean;
};

export type WriteIntakeDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly subjects: WriteSubjects;
  readonly writeBuffer: WriteBuffer;
  readonly sink: WriteSink;
  /** Notes when a message has arrived at the earliest. */
  readonly stampArrival: (message: BusMessage) => ReceivedWrite;
  /** Takes a write whose order this tenure cannot keep. */
  readonly reject: (write: ReceivedWrite) => void;
  readonly onFenced: (intake: WriteIntake, epoch: number) => void;
};

/** The time for a change of subscriptions to reach all servers, and for the writes then in flight to arrive. */
const propagationDelayMs = 50;
/** A write that arrives this soon after a former receiver's last one may have been sent before it. */
const overtakeWindowMs = 500;
/** The same, if that receiver had left the queue group before this one joined. */
const cleanOvertakeWindowMs = 10;
const tapLifetimeMs = 1000;

export class WriteIntake implements Tenure {
  phase: 'holding' | 'executing' | 'forwarding' | 'closed' = 'holding';
  isEstablished = false;
  /** Whether the former receiver has left the queue group, and no other has been heard. */
  isSoleReceiver = false;
  /** Whether the receiver of `replaces` has confirmed that all its writes precede those of this tenure. */
  isReleased = false;
  /** The longest round trip between nodes in this hand-over. */
  roundTripMs = 0;
  private readonly createdMs: number;
  /** The number of held writes before the last flush. */
  private settledWriteCount = 0;
  private queueMembership: { readonly subscription: BusSubscription; readonly weight: number } | undefined;
  private tap: { readonly subscription: BusSubscription; readonly buffer: ReorderBuffer; untilMs: number } | undefined;
  /** A frozen server may keep a former tap, which must not share the copies. */
  private tapCount = 0;
  private forward: ((write: BusMessage) => boolean) | undefined;
  /** Whether an executing node holds writes, because earlier ones may still arrive on its former connection. */
  private isReconnecting = false;
  private pendingLeave: Promise<void> | undefined;

  constructor(
    private readonly deps: WriteIntakeDeps,
    readonly epoch: number,
    readonly replaces?: number,
  ) {
    this.createdMs = deps.clock.nowMs();
    this.ensureTap();
  }

  get isHolding(): boolean {
    return this.phase === 'holding' || this.isReconnecting;
  }

  admits(arrivedMs: number, { formerEpoch, idleMs, confirmedMs }: Fence): boolean {
    this.isEstablished = true;
    if (this.isReleased && formerEpoch === this.replaces) return true;
    const isCleanTakeover = this.isSoleReceiver && arrivedMs < this.createdMs + 2 * overtakeWindowMs;
    return arrivedMs > confirmedMs - idleMs + (isCleanTakeover ? cleanOvertakeWindowMs : overtakeWindowMs);
  }

  onFenced(epoch: number): void {
    this.deps.onFenced(this, epoch);
  }

  /** Joins the queue group, or changes the weight. All its subscriptions share a connection, which keeps the order. */
  joinQueueGroup(weight: number): void {
    const { queueMembership, deps } = this;
    if (queueMembership?.weight === weight || this.pendingLeave !== undefined) return;
    const subscription = deps.subjects.subscribeAll((subject, queue) =>
      deps.bus.subscribe('client', ...deps.subjects.widenToSuperset(subject, this.receive), { queue, weight }),
    );
    this.queueMembership = { subscription, weight };
    void queueMembership?.subscription.drain();
  }

  readonly receive = (message: BusMessage): void => {
    const { writeBuffer, stampArrival, reject } = this.deps;
    const write = stampArrival(message);
    if (this.isHolding) writeBuffer.add(write);
    else if (this.phase !== 'executing') {
      if (this.forward?.(message) !== true) reject(write);
    } else if (this.tap === undefined) this.execute(write);
    else if (!this.tap.buffer.add(write)) reject(write);
  };

  private execute({ message, arrivedMs }: ReceivedWrite): void {
    this.deps.sink.execute(message, { tenure: this, arrivedMs });
  }

  async waitForPropagation(): Promise<void> {
    const { bus, clock } = this.deps;
    await pause(clock, propagationDelayMs + Math.min(2 * this.roundTripMs, overtakeWindowMs));
    this.settledWriteCount = this.deps.writeBuffer.length;
    await bus.flush('client').catch(() => {});
  }

  /** Executes the held writes, and from now on each write as it arrives. */
  startExecuting(): void {
    if (this.phase !== 'holding') return;
    this.phase = 'executing';
    this.executeHeldWrites();
  }

  /** A tap that exists only on the new connection gives the order. */
  async onReconnect(weight: () => number): Promise<void> {
    if (this.phase !== 'executing') return;
    this.closeTap();
    this.isReconnecting = true;
    this.ensureTap();
    await this.waitForPropagation();
    if (!this.isReconnecting) return;
    this.executeHeldWrites();
    this.joinQueueGroup(weight());
  }

  private executeHeldWrites(settledCount = this.settledWriteCount): void {
    const { writeBuffer, reject } = this.deps;
    this.isReconnecting = false;
    for (const write of this.ensureTap().start(writeBuffer.takeAll(), settledCount)) reject(write);
  }

  /** Called regularly while executing. A weight above 1 means that a silent node may still be in the queue group. */
  refreshWeightAndTap(weight: number): void {
    this.joinQueueGroup(weight);
    if (this.tap === undefined) return;
    if (weight > 1) this.ensureTap();
    else if (this.deps.clock.nowMs() >= this.tap.untilMs) this.closeTap();
  }

  /** Another receiver is about to leave the queue group, and its server will then reroute the writes in flight. */
  onRival(): void {
    this.isSoleReceiver = false;
    if (this.phase === 'executing') this.ensureTap();
  }

  private ensureTap(): ReorderBuffer {
    const { bus, clock, subjects, nodeId } = this.deps;
    if (this.tap === undefined) {
      // A frozen server or silent route delivers its writes when it recovers. Those of a distant server are merely late.
      const strictFromMs = clock.nowMs() + (this.isReconnecting ? 0 : overtakeWindowMs);
      const buffer = new ReorderBuffer(clock, (write, mayBeOvertaken) =>
        mayBeOvertaken && write.arrivedMs >= strictFromMs ? this.deps.reject(write) : this.execute(write),
      );
      // A plain subscription would get a second copy of each rerouted write, out of order.
      const queue = `tap-${nodeId}-${this.epoch}-${++this.tapCount}`;
      const subscription = subjects.subscribeAll((subject) =>
        bus.subscribe('client', subject, (tapCopy) => buffer.reserveSlot(tapCopy), { queue }),
      );
      this.tap = { subscription, buffer, untilMs: 0 };
      if (this.phase === 'executing' && !this.isReconnecting) buffer.start([]);
    }
    this.tap.untilMs = clock.nowMs() + tapLifetimeMs;
    return this.tap.buffer;
  }

  private closeTap(): void {
    if (this.isReconnecting) this.executeHeldWrites(this.deps.writeBuffer.length);
    const { tap } = this;
    this.tap = undefined;
    tap?.subscription.unsubscribe();
    tap?.buffer.close();
  }

  forwardTo(successor: NodeId): void {
    this.closeTap();
    this.phase = 'forwarding';
    this.forward = forwarderTo(this.deps.bus, this.deps.cluster, successor, this.epoch);
  }

  /** Rejects further writes, without leaving the queue group. */
  close(): void {
    const { writeBuffer, reject } = this.deps;
    if (this.isHolding) for (const write of writeBuffer.takeAll()) reject(write);
    this.phase = 'closed';
    this.forward = undefined;
    this.closeTap();
  }

  /** Leaves the queue group. The writes that NATS has already sent here are treated as the phase says. */
  leaveQueueGroup(): Promise<void> {
    this.pendingLeave ??= this.queueMembership?.subscription.drain() ?? Promise.resolve();
    return this.pendingLeave;
  }
}
