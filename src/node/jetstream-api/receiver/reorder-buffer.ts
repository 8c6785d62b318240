/**
 * Restores the order of writes that reach a receiver on different paths: directly, through its leaf link, forwarded by
 * its predecessor, or rerouted by a nats-server whose subscriber has just left.
 *
 * The order comes from a *tap*, a plain subscription beside the queue group, which gets a copy of every write in its
 * publisher's order. A copy only reserves a slot. The queue group alone decides which node executes the write.
 *
 * A server that reroutes a write sends the tap a second, late copy. A request is told by its reply subject, and takes its
 * first slot. Equal writes without one take the last slots, because a former receiver may have executed the first.
 */
import { createHash } from 'node:crypto';
import type { Clock, Timer } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import type { ArrivedWrite } from './held-writes.js';

type Slot = {
  readonly identity: string;
  readonly isRequest: boolean;
  readonly reservedMs: number;
  write?: ArrivedWrite;
};

/** How long an empty slot delays later writes. Its write has probably gone to a former receiver. */
const gapMs = 10;
const maxSlots = 300_000;

/** Writes with the same identity have the same effect, so they may take each other's slots. */
const identityOf = ({ subject, replyTo, headers, payload }: BusMessage): string =>
  createHash('sha256').update(`${subject} ${replyTo} ${headers?.['KV-Operation']} `).update(payload).digest('base64');

export class ReorderBuffer {
  private readonly slots = new Map<number, Slot>();
  private readonly emptySlots = new Map<string, Slot[]>();
  /** The requests whose turn has passed. */
  private readonly passed = new Set<string>();
  private first = 0;
  private filled = 0;
  private isStarted = false;
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly deliver: (write: ArrivedWrite) => void,
  ) {}

  /** Takes a copy from the tap. */
  reserve(copy: BusMessage): void {
    if (this.isStarted && this.slots.size >= maxSlots) this.shift();
    if (this.slots.size >= maxSlots) return;
    const slot = { identity: identityOf(copy), isRequest: copy.replyTo !== undefined, reservedMs: this.clock.nowMs() };
    this.slots.set(this.first + this.slots.size, slot);
    const same = this.emptySlots.get(slot.identity);
    if (same === undefined) this.emptySlots.set(slot.identity, [slot]);
    else same.push(slot);
  }

  /** Starts delivering. A held write without a slot is older than the tap, unless slots ran out: those are returned. */
  start(held: readonly ArrivedWrite[]): readonly ArrivedWrite[] {
    const isComplete = this.slots.size < maxSlots;
    const unplaced = held
      .toReversed()
      .filter((write) => !this.place(write))
      .reverse();
    if (isComplete) for (const write of unplaced) this.deliver(write);
    this.isStarted = true;
    this.advance(this.clock.nowMs() - gapMs);
    return isComplete ? [] : unplaced;
  }

  /** Delivers the write in its turn. Returns false if that has passed, or is unknown. */
  add(write: ArrivedWrite): boolean {
    const isOlderThanTap = this.first + this.slots.size === 0;
    if (isOlderThanTap) this.deliver(write);
    else if (this.place(write)) this.advance(Number.NEGATIVE_INFINITY);
    else return false;
    return true;
  }

  /** Delivers what waits behind empty slots. */
  close(): void {
    this.advance(Number.POSITIVE_INFINITY);
    this.timer?.cancel();
  }

  private place(write: ArrivedWrite): boolean {
    const identity = identityOf(write.message);
    if (this.passed.delete(identity)) return false;
    const slot = this.takeEmptySlot(identity, write.message.replyTo === undefined ? 'pop' : 'shift');
    if (slot === undefined) return false;
    slot.write = write;
    this.filled++;
    return true;
  }

  private takeEmptySlot(identity: string, end: 'pop' | 'shift'): Slot | undefined {
    const same = this.emptySlots.get(identity);
    if (same?.length === 1) this.emptySlots.delete(identity);
    return same?.[end]();
  }

  /**
   * Delivers up to the first empty slot that was reserved after `expiredMs`. A slot that delays no write stays, because a
   * large value may take long to follow its copy.
   */
  private advance(expiredMs: number): void {
    while (this.filled > 0) {
      const { write, reservedMs } = this.slots.get(this.first) as Slot;
      if (write === undefined && reservedMs > expiredMs) {
        this.expireLater();
        return;
      }
      this.shift();
    }
  }

  private shift(): void {
    const { write, identity, isRequest } = this.slots.get(this.first) as Slot;
    this.slots.delete(this.first++);
    if (write === undefined) {
      this.takeEmptySlot(identity, 'shift');
      if (this.passed.size >= maxSlots) this.passed.clear();
      if (isRequest) this.passed.add(identity);
      return;
    }
    this.filled--;
    this.deliver(write);
  }

  private expireLater(): void {
    if (this.timer !== undefined) return;
    const { clock } = this;
    const expiredMs = clock.nowMs();
    // After a pause of the process, timers run before the socket is read, where the write may be waiting.
    this.timer = clock.after(gapMs, () =>
      clock.defer(() => {
        this.timer = undefined;
        this.advance(expiredMs);
      }),
    );
  }
}
