/**
 * Restores the order of writes that reach a receiver on different paths: directly, through its leaf link, forwarded by
 * its predecessor, or rerouted by a nats-server whose subscriber has just left.
 *
 * The order comes from a *tap*, a second subscription that gets one copy of every write in its publisher's order. A copy
 * only reserves a slot, and may arrive before or after its write. The queue group alone decides which node executes it.
 */
import { createHash } from 'node:crypto';
import type { Clock, Timer } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import type { ArrivedWrite } from './held-writes.js';

type Slot = {
  readonly identity: string;
  readonly isRequest: boolean;
  /** Set while the slot lacks either its write or its copy. */
  expiresMs: number | undefined;
  write: ArrivedWrite | undefined;
};

/** How long a copy without its write delays later writes. The write has probably gone to a former receiver. */
const writeWaitMs = 10;
/** How long a write waits for its copy. It has none if it was sent before its server knew of the tap. */
const copyWaitMs = 50;
const maxSlots = 300_000;

/** Writes with the same identity have the same effect, so they may take each other's slots. */
const identityOf = ({ subject, replyTo, headers, payload }: BusMessage): string =>
  createHash('sha256').update(`${subject} ${replyTo} ${headers?.['KV-Operation']} `).update(payload).digest('base64');

export class ReorderBuffer {
  private readonly slots = new Map<number, Slot>();
  /** The incomplete slots by identity. Those of one identity all lack the same part. */
  private readonly incomplete = new Map<string, Slot[]>();
  /** The requests whose turn has passed. A write without a reply subject cannot be told from an equal later one. */
  private readonly passed = new Set<string>();
  private first = 0;
  private writes = 0;
  private isStarted = false;
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly deliver: (write: ArrivedWrite) => void,
  ) {}

  /** Takes a copy from the tap. */
  reserve(copy: BusMessage): void {
    while (this.isStarted && this.slots.size >= maxSlots) this.shift();
    if (this.slots.size >= maxSlots) return;
    const identity = identityOf(copy);
    if (this.incomplete.get(identity)?.[0]?.write === undefined) {
      this.appendIncomplete(identity, copy, undefined);
      return;
    }
    const early = this.takeIncomplete(identity, 'shift');
    this.slots.set(this.first + this.slots.size, { ...early });
    early.write = undefined;
    this.advance(Number.NEGATIVE_INFINITY);
  }

  /**
   * Starts delivering. The copies of the first `settled` writes have arrived, so those without one are older than the tap.
   * If slots ran out, the writes without one are returned instead.
   */
  start(held: readonly ArrivedWrite[], settled = held.length): readonly ArrivedWrite[] {
    const hasAllCopies = this.slots.size < maxSlots;
    const unplaced = [...held.entries()]
      .reverse()
      .filter(([, write]) => !this.place(identityOf(write.message), write))
      .reverse();
    for (const [at, write] of hasAllCopies ? unplaced : []) {
      if (at < settled) this.deliver(write);
      else this.appendIncomplete(identityOf(write.message), write.message, write);
    }
    this.isStarted = true;
    this.advance(this.clock.nowMs());
    return hasAllCopies ? [] : unplaced.map(([, write]) => write);
  }

  /** Delivers the write in its turn. Returns false if that has passed. */
  add(write: ArrivedWrite): boolean {
    const identity = identityOf(write.message);
    if (!this.place(identity, write)) {
      if (this.passed.delete(identity)) return false;
      this.appendIncomplete(identity, write.message, write);
    }
    this.advance(Number.NEGATIVE_INFINITY);
    return true;
  }

  /** Delivers all writes that wait. */
  close(): void {
    this.advance(Number.POSITIVE_INFINITY);
    this.timer?.cancel();
  }

  private appendIncomplete(identity: string, { replyTo }: BusMessage, write: ArrivedWrite | undefined): void {
    const expiresMs = this.clock.nowMs() + (write === undefined ? writeWaitMs : copyWaitMs);
    const slot = { identity, isRequest: replyTo !== undefined, expiresMs, write };
    this.slots.set(this.first + this.slots.size, slot);
    if (write !== undefined) this.writes++;
    const same = this.incomplete.get(identity);
    if (same === undefined) this.incomplete.set(identity, [slot]);
    else same.push(slot);
  }

  /** A write takes the last of equal slots, because a former receiver may have executed the earlier ones. */
  private place(identity: string, write: ArrivedWrite): boolean {
    const slot = this.incomplete.get(identity)?.[0];
    if (slot === undefined || slot.write !== undefined) return false;
    this.takeIncomplete(identity, 'pop').write = write;
    this.writes++;
    return true;
  }

  private takeIncomplete(identity: string, end: 'pop' | 'shift'): Slot {
    const same = this.incomplete.get(identity) as Slot[];
    if (same.length === 1) this.incomplete.delete(identity);
    const slot = same[end]() as Slot;
    slot.expiresMs = undefined;
    return slot;
  }

  /**
   * Delivers up to the first incomplete slot that has not expired at `nowMs`. A slot that delays no write stays, because a
   * large value may take long to follow its copy.
   */
  private advance(nowMs: number): void {
    while (this.writes > 0) {
      const { expiresMs } = this.slots.get(this.first) as Slot;
      if (expiresMs !== undefined && expiresMs > nowMs) {
        this.expireLater();
        return;
      }
      this.shift();
    }
  }

  private shift(): void {
    const { write, identity, isRequest, expiresMs } = this.slots.get(this.first) as Slot;
    this.slots.delete(this.first++);
    if (expiresMs !== undefined) this.takeIncomplete(identity, 'shift');
    if (write !== undefined) {
      this.writes--;
      this.deliver(write);
    } else if (expiresMs !== undefined && isRequest) {
      if (this.passed.size >= maxSlots) this.passed.clear();
      this.passed.add(identity);
    }
  }

  private expireLater(): void {
    if (this.timer !== undefined) return;
    const { clock } = this;
    const dueMs = clock.nowMs() + writeWaitMs;
    // After a pause of the process, timers run before the socket is read, where the write may be waiting.
    this.timer = clock.after(writeWaitMs, () =>
      clock.defer(() => {
        this.timer = undefined;
        this.advance(dueMs);
      }),
    );
  }
}
