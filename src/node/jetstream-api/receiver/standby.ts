/**
 * What the receiver's successor does so that a crash of the receiver fails few writes. It subscribes through its leaf
 * link, which gets writes only while no receiver is in the queue group. Without such a link it probes the receiver often.
 */
import type { Clock, Timer } from '../../../base/index.js';
import type { BusMessage, BusSubscription, LeafPort } from '../../../protocol/transport/index.js';
import type { WriteSubjects } from './write-subjects.js';

export type StandbyParts = {
  readonly clock: Clock;
  readonly leaf: LeafPort | undefined;
  readonly subjects: WriteSubjects;
  readonly hold: (message: BusMessage) => void;
  readonly probe: () => void;
};

const probeEveryMs = 50;

export class Standby {
  private subscription: BusSubscription | undefined;
  private draining: Promise<void> = Promise.resolve();
  private server: string | undefined;
  private timer: Timer | undefined;

  constructor(private readonly parts: StandbyParts) {}

  get isSubscribed(): boolean {
    return this.isBehind && this.subscription !== undefined && this.subscription.refusal === undefined;
  }

  private get isBehind(): boolean {
    return this.server !== undefined && this.parts.leaf?.standsBehind(this.server) === true;
  }

  /** Called regularly with the receiver's nats-server. */
  standBehind(server: string | undefined): void {
    const { leaf, subjects, hold } = this.parts;
    this.server = server;
    if (leaf === undefined || !this.isBehind) this.unsubscribe();
    else this.subscription ??= subjects.subscribeAll((subject, queue) => leaf.subscribe(subject, queue, hold));
    if (this.timer === undefined) this.probeLater();
  }

  private probeLater(): void {
    const { clock, probe } = this.parts;
    this.timer = this.isSubscribed
      ? undefined
      : clock.after(probeEveryMs, () => {
          probe();
          this.probeLater();
        });
  }

  private unsubscribe(): void {
    this.draining = this.subscription?.drain() ?? this.draining;
    this.subscription = undefined;
  }

  /** Resolves when the leaf link has delivered its last write. */
  standDown(): Promise<void> {
    this.timer?.cancel();
    this.timer = undefined;
    this.unsubscribe();
    return this.draining;
  }
}
