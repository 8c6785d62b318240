/**
 * The entries of a consumer whose client acknowledges them, by publishing to a message's reply subject. The PHP and Elixir
 * clients list a bucket that way, and it is the default of others when a program subscribes to the subjects of a bucket.
 *
 * Invariants:
 * 1. A delivered entry is returned again after the wait, until it is acknowledged or has had all its deliveries.
 * 2. At most `maxPending` entries are unacknowledged. They are charged to the budget, and exceed their share of it by at
 *    most one entry.
 */
import { type Clock, emptyBytes, parseMessageTtl, RingraftError } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import type { ConsumerSource } from './base-source.js';
import type { ConsumerMemoryBudget } from './budget.js';
import { bytesOf, type ConsumerEntry } from './entries.js';
import { type AckSettings, nanosToMs } from './settings.js';

export type AcknowledgedSourceDeps = {
  readonly bus: Pick<Bus, 'subscribe' | 'publish' | 'flush'>;
  readonly clock: Clock;
  readonly canReplyTo: (subject: string) => boolean;
  readonly budget: ConsumerMemoryBudget;
  /** Takes the pull request that follows `+NXT` in an acknowledgement, and answers it. */
  readonly pull: (replyTo: string, body: Buffer) => void;
};

/** Mutable, because every delivery changes it. */
type PendingAck = {
  deliveries: number;
  /** The consumer sequences of the first delivery and of the latest ones. */
  readonly sequences: number[];
  /** Infinity while it waits for its delivery. */
  dueMs: number;
};

/** An acknowledgement of an older delivery than these has no effect. */
const maxTrackedDeliveries = 16;
/** One client that acknowledges nothing must not stop the deliveries to all others. */
const maxShareOfBudget = 1 / 4;
/** A timer cannot wait arbitrarily long. */
const maxTimerMs = 3_600_000;

/** The argument of `-NAK` is a duration, or JSON with nanoseconds. As in nats-server, an invalid one means no delay. */
const nakDelayMsOf = (argument: string): number =>
  argument.startsWith('{')
    ? nanosToMs(Number(/"delay"\s*:\s*(\d+)/.exec(argument)?.[1] ?? 0))
    : (parseMessageTtl(argument) ?? 0);

export class AcknowledgedSource implements ConsumerSource {
  /** In the order of their first deliveries. */
  private readonly unacknowledged = new Map<ConsumerEntry, PendingAck>();
  private readonly entryByConsumerSequence = new Map<number, ConsumerEntry>();
  /** The rest of the source's last page. */
  private queue: readonly ConsumerEntry[] = [];
  /** The source's next page, which may take a long poll. */
  private pendingFetch: { readonly page: Promise<readonly ConsumerEntry[] | undefined>; isDone: boolean } | undefined;
  private subscription: BusSubscription | undefined;
  private unacknowledgedBytes = 0;
  /** Since when no new entry can be delivered without an acknowledgement. Undefined while one can. */
  blockedSinceMs: number | undefined;
  private wake = (): void => {};
  private isClosed = false;

  /** `ackSubjectPrefix` is the prefix of the reply subjects, with its trailing dot. */
  constructor(
    private readonly deps: AcknowledgedSourceDeps,
    private readonly source: ConsumerSource,
    private readonly settings: AckSettings,
    private readonly ackSubjectPrefix: string,
  ) {}

  get pending(): number {
    return this.queue.length + this.source.pending;
  }

  get chargedBytes(): number {
    return this.source.chargedBytes;
  }

  /** The fields of JetStream's `ConsumerInfo` about acknowledgements. */
  get info(): object {
    const delivered = [...this.unacknowledged].filter(([, { deliveries }]) => deliveries > 0);
    const [entry, oldestAck] = delivered[0] ?? [];
    return {
      num_ack_pending: delivered.length,
      num_redelivered: delivered.filter(([, { deliveries }]) => deliveries > 1).length,
      ...(entry && { ack_floor: { consumer_seq: (oldestAck?.sequences[0] ?? 1) - 1, stream_seq: entry.revision - 1 } }),
    };
  }

  async open(): Promise<void> {
    const { bus } = this.deps;
    this.subscription = bus.subscribe('client', `${this.ackSubjectPrefix}>`, (message) =>
      this.onAcknowledgement(message),
    );
    await bus.flush('client');
    if (this.subscription.refusal !== undefined)
      throw new RingraftError(
        'DENIED',
        "the nodes' NATS user may not subscribe to $JS.ACK.>; grant that permission, or use ack_policy none",
      );
    await this.source.open();
  }

  async hasMore(): Promise<boolean> {
    // A page may arrive while the source is asked, which then no longer counts it.
    return this.hasUndelivered || (await this.source.hasMore()) || this.hasUndelivered;
  }

  /** Whether an entry that has left the source waits for its first delivery, or is due for another. */
  private get hasUndelivered(): boolean {
    if (this.queue.length > 0 || this.pendingFetch?.isDone) return true;
    const nowMs = this.deps.clock.nowMs();
    return [...this.unacknowledged.values()].some(
      ({ dueMs, deliveries }) => dueMs <= nowMs && deliveries < this.settings.maxDeliveries,
    );
  }

  async next(): Promise<readonly ConsumerEntry[] | undefined> {
    while (!this.isClosed) {
      const dueEntries = this.takeDueRedeliveries();
      if (dueEntries.length > 0) return dueEntries;
      const hasSpace = this.hasSpaceAfter(0, 0);
      this.blockedSinceMs = hasSpace ? undefined : (this.blockedSinceMs ?? this.deps.clock.nowMs());
      if (hasSpace && this.queue.length > 0) return this.takeQueuedEntries();
      if (this.pendingFetch?.isDone) {
        const { page } = this.pendingFetch;
        this.pendingFetch = undefined;
        const entries = await page;
        if (!entries?.length) return entries;
        this.queue = entries;
        continue;
      }
      if (hasSpace) this.pendingFetch ??= this.startFetch();
      await this.waitForChange();
    }
    return [];
  }

  /** Whether a further entry may follow this many new ones. */
  private hasSpaceAfter(count: number, bytes: number): boolean {
    return (
      this.unacknowledged.size + count < this.settings.maxPending &&
      this.unacknowledgedBytes + bytes < this.deps.budget.maxBytes * maxShareOfBudget
    );
  }

  private startFetch(): NonNullable<AcknowledgedSource['pendingFetch']> {
    const pendingFetch = { page: this.source.next(), isDone: false };
    const onDone = (): void => {
      pendingFetch.isDone = true;
      this.wake();
    };
    pendingFetch.page.then(onDone, onDone);
    return pendingFetch;
  }

  private async waitForChange(): Promise<void> {
    const { clock } = this.deps;
    let dueMs = clock.nowMs() + maxTimerMs;
    for (const pendingAck of this.unacknowledged.values()) dueMs = Math.min(dueMs, pendingAck.dueMs);
    const timer = clock.after(Math.max(1, dueMs - clock.nowMs()), () => this.wake());
    await new Promise<void>((resolve) => {
      this.wake = resolve;
    });
    timer.cancel();
  }

  private takeDueRedeliveries(): readonly ConsumerEntry[] {
    const nowMs = this.deps.clock.nowMs();
    const dueEntries: ConsumerEntry[] = [];
    for (const [entry, pendingAck] of this.unacknowledged) {
      if (pendingAck.dueMs > nowMs) continue;
      pendingAck.dueMs = Infinity;
      if (pendingAck.deliveries < this.settings.maxDeliveries) dueEntries.push(entry);
      else this.removeEntry(entry);
    }
    return dueEntries;
  }

  /** Throws BUSY, and then takes nothing. */
  private takeQueuedEntries(): readonly ConsumerEntry[] {
    const { budget } = this.deps;
    const entries: ConsumerEntry[] = [];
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
  deliveriesOf(entry: ConsumerEntry): number {
    return this.unacknowledged.get(entry)?.deliveries ?? 0;
  }

  onDelivered(entry: ConsumerEntry, sequence: number): void {
    const pendingAck = this.unacknowledged.get(entry);
    if (pendingAck === undefined) return;
    pendingAck.deliveries++;
    pendingAck.dueMs = this.redeliveryTimeMsOf(pendingAck);
    this.entryByConsumerSequence.set(sequence, entry);
    if (pendingAck.sequences.push(sequence) > maxTrackedDeliveries)
      this.entryByConsumerSequence.delete(pendingAck.sequences.splice(1, 1)[0] as number);
  }

  private redeliveryTimeMsOf({ deliveries }: PendingAck): number {
    const { waitsMs } = this.settings;
    return this.deps.clock.nowMs() + (waitsMs[Math.min(deliveries, waitsMs.length) - 1] as number);
  }

  private onAcknowledgement({ subject, payload, replyTo }: BusMessage): void {
    const { bus, clock, canReplyTo } = this.deps;
    const [, , sequence] = subject.slice(this.ackSubjectPrefix.length).split('.');
    const entry = this.entryByConsumerSequence.get(Number(sequence));
    const pendingAck = entry && this.unacknowledged.get(entry);
    const text = payload.toString('latin1', 0, 256);
    if (entry !== undefined && pendingAck !== undefined) {
      if (text.startsWith('-NAK')) pendingAck.dueMs = clock.nowMs() + nakDelayMsOf(text.slice('-NAK'.length).trim());
      else if (text === '+WPI') pendingAck.dueMs = this.redeliveryTimeMsOf(pendingAck);
      else if (/^(?:\+ACK|\+OK|)$|^\+(?:TERM|NXT)/.test(text)) this.acknowledge(entry);
      this.wake();
    }
    if (replyTo === undefined || !canReplyTo(replyTo)) return;
    if (text.startsWith('+NXT')) this.deps.pull(replyTo, payload.subarray('+NXT'.length));
    else bus.publish('client', replyTo, emptyBytes);
  }

  private acknowledge(ackedEntry: ConsumerEntry): void {
    for (const entry of this.settings.isCumulative ? this.unacknowledged.keys() : [ackedEntry]) {
      this.removeEntry(entry);
      if (entry === ackedEntry) return;
    }
  }

  private removeEntry(entry: ConsumerEntry): void {
    for (const sequence of this.unacknowledged.get(entry)?.sequences ?? [])
      this.entryByConsumerSequence.delete(sequence);
    this.unacknowledged.delete(entry);
    this.unacknowledgedBytes -= bytesOf(entry);
    this.deps.budget.release(bytesOf(entry));
  }

  close(): void {
    this.isClosed = true;
    this.subscription?.unsubscribe();
    for (const entry of this.unacknowledged.keys()) this.removeEntry(entry);
    this.source.close();
    this.wake();
  }
}
