/**
 * What the receiver's successor does so that a crash of the receiver fails few writes. It subscribes through its leaf
 * link, which gets writes only while no receiver is in the queue group. Without such a link it probes the receiver often.
 */
import type { Clock, Timer } from '../../../base/index.js';
import type { BusMessage, BusSubscription, LeafPort } from '../../../protocol/transport/index.js';
import type { WriteSubjects } from './write-subjects.js';

export type StandbyDeps = {
  readonly clock: Clock;
  readonly leaf: LeafPort | undefined;
  readonly subjects: WriteSubjects;
  readonly bufferWrite: (message: BusMessage) => void;
  readonly probe: () => void;
};

const probeIntervalMs = 50;

export class Standby {
  private subscription: BusSubscription | undefined;
  private pendingDrain: Promise<void> = Promise.resolve();
  private server: string | undefined;
  private timer: Timer | undefined;

  constructor(private readonly deps: StandbyDeps) {}

  get isSubscribed(): boolean {
    return this.isLinkedToReceiverServer && this.subscription !== undefined && this.subscription.refusal === undefined;
  }

  private get isLinkedToReceiverServer(): boolean {
    return this.server !== undefined && this.deps.leaf?.isStandbyFor(this.server) === true;
  }

  /** Called regularly with the receiver's nats-server. */
  standByAtServer(server: string | undefined): void {
    const { leaf, subjects, bufferWrite } = this.deps;
    this.server = server;
    if (leaf === undefined || !this.isLinkedToReceiverServer) this.unsubscribe();
    else this.subscription ??= subjects.subscribeAll((subject, queue) => leaf.subscribe(subject, queue, bufferWrite));
    if (this.timer === undefined) this.scheduleProbe();
  }

  private scheduleProbe(): void {
    const { clock, probe } = this.deps;
    this.timer = this.isSubscribed
      ? undefined
      : clock.after(probeIntervalMs, () => {
          probe();
          this.scheduleProbe();
        });
  }

  private unsubscribe(): void {
    this.pendingDrain = this.subscription?.drain() ?? this.pendingDrain;
    this.subscription = undefined;
  }

  /** Resolves when the leaf link has delivered its last write. */
  standDown(): Promise<void> {
    this.timer?.cancel();
    this.timer = undefined;
    this.unsubscribe();
    return this.pendingDrain;
  }
}
