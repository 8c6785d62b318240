/**
 * The entries of a push consumer whose client acknowledges them. No key-value call needs that, but it is the default of
 * some clients when a program subscribes to the subjects of a bucket. The client publishes to a message's reply subject.
 *
 * Invariants:
 * 1. A delivered entry is returned again after the wait, until it is acknowledged or has had all its deliveries.
 * 2. At most `maxPending` entries are unacknowledged. They are charged to the budget, and exceed their share of it by at
 *    most one entry.
 */
import { type Clock, emptyBytes, messageTtlOf, RingraftError } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import type { Source } from './base-source.js';
import type { Budget } from './budget.js';
import { bytesOf, type Entry } from './entries.js';
import { type AckSettings, msOf } from './settings.js';

export type AcknowledgedParts = {
  readonly bus: Pick<Bus, 'subscribe' | 'publish' | 'flush'>;
  readonly clock: Clock;
  readonly mayAnswer: (subject: string) => boolean;
  readonly budget: Budget;
};

/** Mutable, because every delivery changes it. */
type Unacknowledged = {
  deliveries: number;
  /** The consumer sequences of the first delivery and of the latest ones. */
  readonly sequences: number[];
  /** Infinity while it waits for its delivery. */
  dueMs: number;
};

/** An acknowledgement of an older delivery than these has no effect. */
const maxKnownDeliveries = 16;
/** One client that acknowledges nothing must not stop the deliveries to all others. */
const maxShareOfBudget = 1 / 4;
/** A timer cannot wait arbitrarily long. */
const maxTimerMs = 3_600_000;

/** The argument of `-NAK` is a duration, or JSON with nanoseconds. As in nats-server, an invalid one means no delay. */
const delayOf = (argument: string): number =>
  argument.startsWith('{')
    ? msOf(Number(/"delay"\s*:\s*(\d+)/.exec(argument)?.[1] ?? 0))
    : (messageTtlOf(argument) ?? 0);

export class AcknowledgedSource implements Source {
  /** In the order of their first deliveries. */
  private readonly unacknowledged = new Map<Entry, Unacknowledged>();
  private readonly bySequence = new Map<number, Entry>();
  /** The rest of the source's last page. */
  private queue: readonly Entry[] = [];
  /** The source's next page, which may take a long poll. */
  private fetching: { readonly page: Promise<readonly Entry[] | undefined>; isDone: boolean } | undefined;
  private subscription: BusSubscription | undefined;
  private unacknowledgedBytes = 0;
  /** Since when no new entry can be delivered without an acknowledgement. Undefined while one can. */
  blockedMs: number | undefined;
  private wake = (): void => {};
  private isClosed = false;

  /** `root` is the prefix of the reply subjects, with its trailing dot. */
  constructor(
    private readonly parts: AcknowledgedParts,
    private readonly source: Source,
    private readonly settings: AckSettings,
    private readonly root: string,
  ) {}

  get pending(): number {
    return this.queue.length + this.source.pending;
  }

  get heldBytes(): number {
    return this.source.heldBytes;
  }

  /** The fields of JetStream's `ConsumerInfo` about acknowledgements. */
  get info(): object {
    const delivered = [...this.unacknowledged].filter(([, { deliveries }]) => deliveries > 0);
    const [entry, oldest] = delivered[0] ?? [];
    return {
      num_ack_pending: delivered.length,
      num_redelivered: delivered.filter(([, { deliveries }]) => deliveries > 1).length,
      ...(entry && { ack_floor: { consumer_seq: (oldest?.sequences[0] ?? 1) - 1, stream_seq: entry.revision - 1 } }),
    };
  }

  async open(): Promise<void> {
    const { bus } = this.parts;
    this.subscription = bus.subscribe('client', `${this.root}>`, (message) => this.onAcknowledgement(message));
    await bus.flush('client');
    if (this.subscription.refusal !== undefined)
      throw new RingraftError(
        'DENIED',
        "the nodes' NATS user may not subscribe to $JS.ACK.>; grant that permission, or use ack_policy none",
      );
    await this.source.open();
  }

  hasMore(): Promise<boolean> {
    return this.queue.length > 0 ? Promise.resolve(true) : this.source.hasMore();
  }

  async next(): Promise<readonly Entry[] | undefined> {
    while (!this.isClosed) {
      const due = this.takeDue();
      if (due.length > 0) return due;
      const hasSpace = this.hasSpaceAfter(0, 0);
      this.blockedMs = hasSpace ? undefined : (this.blockedMs ?? this.parts.clock.nowMs());
      if (hasSpace && this.queue.length > 0) return this.takeNew();
      if (this.fetching?.isDone) {
        const { page } = this.fetching;
        this.fetching = undefined;
        const entries = await page;
        if (!entries?.length) return entries;
        this.queue = entries;
        continue;
      }
      if (hasSpace) this.fetching ??= this.fetch();
      await this.untilChanged();
    }
    return [];
  }

  /** Whether a further entry may follow this many new ones. */
  private hasSpaceAfter(count: number, bytes: number): boolean {
    return (
      this.unacknowledged.size + count < this.settings.maxPending &&
      this.unacknowledgedBytes + bytes < this.parts.budget.maxBytes * maxShareOfBudget
    );
  }

  private fetch(): NonNullable<AcknowledgedSource['fetching']> {
    const fetching = { page: this.source.next(), isDone: false };
    const onDone = (): void => {
      fetching.isDone = true;
      this.wake();
    };
    fetching.page.then(onDone, onDone);
    return fetching;
  }

  private async untilChanged(): Promise<void> {
    const { clock } = this.parts;
    let dueMs = clock.nowMs() + maxTimerMs;
    for (const state of this.unacknowledged.values()) dueMs = Math.min(dueMs, state.dueMs);
    const timer = clock.after(Math.max(1, dueMs - clock.nowMs()), () => this.wake());
    await new Promise<void>((resolve) => {
      this.wake = resolve;
    });
    timer.cancel();
  }

  private takeDue(): readonly Entry[] {
    const nowMs = this.parts.clock.nowMs();
    const due: Entry[] = [];
    for (const [entry, state] of this.unacknowledged) {
      if (state.dueMs > nowMs) continue;
      state.dueMs = Infinity;
      if (state.deliveries < this.settings.maxDeliveries) due.push(entry);
      else this.forget(entry);
    }
    return due;
  }

  /** Throws BUSY, and then takes nothing. */
  private takeNew(): readonly Entry[] {
    const { budget } = this.parts;
    const entries: Entry[] = [];
    let bytes = 0;
    for (const entry of this.queue) {
      if (!this.hasSpaceAfter(entries.length, bytes)) break;
      // A value is copied, because it may be a view of a much larger message.
      entries.push({ ...entry, value: entry.value && Buffer.from(entry.value) });
      bytes += bytesOf(entry);
    }
    budget.charge(bytes);
    // The budget may have ended this very consumer to make space.
    if (this.isClosed) {
      budget.release(bytes);
      return [];
    }
    this.unacknowledgedBytes += bytes;
    this.queue = this.queue.slice(entries.length);
    for (const entry of entries) this.unacknowledged.set(entry, { deliveries: 0, sequences: [], dueMs: Infinity });
    return entries;
  }

  /** How often the entry has been delivered so far. */
  deliveriesOf(entry: Entry): number {
    return this.unacknowledged.get(entry)?.deliveries ?? 0;
  }

  onDelivered(entry: Entry, sequence: number): void {
    const state = this.unacknowledged.get(entry);
    if (state === undefined) return;
    state.deliveries++;
    state.dueMs = this.dueMsOf(state);
    this.bySequence.set(sequence, entry);
    if (state.sequences.push(sequence) > maxKnownDeliveries)
      this.bySequence.delete(state.sequences.splice(1, 1)[0] as number);
  }

  private dueMsOf({ deliveries }: Unacknowledged): number {
    const { waitsMs } = this.settings;
    return this.parts.clock.nowMs() + (waitsMs[Math.min(deliveries, waitsMs.length) - 1] as number);
  }

  private onAcknowledgement({ subject, payload, replyTo }: BusMessage): void {
    const { bus, clock, mayAnswer } = this.parts;
    const [, , sequence] = subject.slice(this.root.length).split('.');
    const entry = this.bySequence.get(Number(sequence));
    const state = entry && this.unacknowledged.get(entry);
    const text = payload.toString('latin1', 0, 256);
    if (entry !== undefined && state !== undefined) {
      if (text.startsWith('-NAK')) state.dueMs = clock.nowMs() + delayOf(text.slice('-NAK'.length).trim());
      else if (text === '+WPI') state.dueMs = this.dueMsOf(state);
      else if (/^(?:\+ACK|\+OK|)$|^\+(?:TERM|NXT)/.test(text)) this.acknowledge(entry);
      this.wake();
    }
    if (replyTo !== undefined && mayAnswer(replyTo)) bus.publish('client', replyTo, emptyBytes);
  }

  private acknowledge(last: Entry): void {
    for (const entry of this.settings.isCumulative ? this.unacknowledged.keys() : [last]) {
      this.forget(entry);
      if (entry === last) return;
    }
  }

  private forget(entry: Entry): void {
    for (const sequence of this.unacknowledged.get(entry)?.sequences ?? []) this.bySequence.delete(sequence);
    this.unacknowledged.delete(entry);
    this.unacknowledgedBytes -= bytesOf(entry);
    this.parts.budget.release(bytesOf(entry));
  }

  close(): void {
    this.isClosed = true;
    this.subscription?.unsubscribe();
    for (const entry of this.unacknowledged.keys()) this.forget(entry);
    this.source.close();
    this.wake();
  }
}
