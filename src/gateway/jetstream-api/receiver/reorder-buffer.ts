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
import type { ReceivedWrite } from './write-buffer.js';

type ReorderSlot = {
  readonly identity: string;
  readonly isRequest: boolean;
  /** Set while the slot lacks either its write or its copy. */
  expiresAtMs: number | undefined;
  write: ReceivedWrite | undefined;
};

/** How long a copy without its write delays later writes. The write has probably gone to a former receiver. */
const writeWaitMs = 10;
/** How long a write waits for its copy. It has none if it was sent before its server knew of the tap. */
const copyWaitMs = 50;
/** The copy of a large value takes longer. This is a link of 8 Mbit/s. */
const minBytesPerMs = 1000;
const maxSlots = 300_000;

/** Writes with the same identity have the same effect, so they may take each other's slots. */
const identityOf = ({ subject, replyTo, headers, payload }: BusMessage): string =>
  createHash('sha256').update(`${subject} ${replyTo} ${headers?.['KV-Operation']} `).update(payload).digest('base64');

export class ReorderBuffer {
  private readonly slots = new Map<number, ReorderSlot>();
  /** The incomplete slots by identity. Those of one identity all lack the same part. */
  private readonly incompleteSlots = new Map<string, ReorderSlot[]>();
  /** The requests whose turn has passed. A write without a reply subject cannot be told from an equal later one. */
  private readonly skippedIdentities = new Set<string>();
  private headIndex = 0;
  private writeCount = 0;
  private isStarted = false;
  /** The copies of the last writes may have been in flight. */
  private isClosed = false;
  private hasDeliveredTapped = false;
  private timer: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    /** `mayBeOvertaken`: the request is older than the tap, and a write that is not has been delivered. */
    private readonly deliver: (write: ReceivedWrite, mayBeOvertaken?: boolean) => void,
  ) {}

  /** Takes a copy from the tap. */
  reserveSlot(tapCopy: BusMessage): void {
    while (this.isStarted && this.slots.size >= maxSlots) this.releaseHeadSlot();
    if (this.slots.size >= maxSlots) return;
    const identity = identityOf(tapCopy);
    if (this.incompleteSlots.get(identity)?.[0]?.write === undefined) {
      this.appendIncomplete(identity, tapCopy, undefined);
      return;
    }
    const earlySlot = this.takeIncomplete(identity, 'shift');
    this.slots.set(this.headIndex + this.slots.size, { ...earlySlot });
    earlySlot.write = undefined;
    this.deliverReadySlots(Number.NEGATIVE_INFINITY);
  }

  /**
   * Starts delivering. The copies of the first `settledCount` writes have arrived, so those without one are older than the tap.
   * If slots ran out, the writes without one are returned instead.
   */
  start(bufferedWrites: readonly ReceivedWrite[], settledCount = bufferedWrites.length): readonly ReceivedWrite[] {
    const hasAllCopies = this.slots.size < maxSlots;
    const unmatchedWrites = [...bufferedWrites.entries()]
      .reverse()
      .filter(([, write]) => !this.fillSlot(identityOf(write.message), write))
      .reverse();
    for (const [index, write] of hasAllCopies ? unmatchedWrites : []) {
      if (index < settledCount) this.deliver(write);
      else this.appendIncomplete(identityOf(write.message), write.message, write);
    }
    this.isStarted = true;
    this.deliverReadySlots(this.clock.nowMs());
    return hasAllCopies ? [] : unmatchedWrites.map(([, write]) => write);
  }

  /** Delivers the write in its turn. Returns false if that has passed. */
  add(write: ReceivedWrite): boolean {
    const identity = identityOf(write.message);
    if (!this.fillSlot(identity, write)) {
      if (this.skippedIdentities.delete(identity)) return false;
      this.appendIncomplete(identity, write.message, write);
    }
    this.deliverReadySlots(Number.NEGATIVE_INFINITY);
    return true;
  }

  /** Delivers all writes that wait. */
  close(): void {
    this.isClosed = true;
    this.deliverReadySlots(Number.POSITIVE_INFINITY);
    this.timer?.cancel();
  }

  private appendIncomplete(identity: string, { replyTo, payload }: BusMessage, write: ReceivedWrite | undefined): void {
    const expiresAtMs =
      this.clock.nowMs() + (write === undefined ? writeWaitMs : copyWaitMs + payload.length / minBytesPerMs);
    const slot = { identity, isRequest: replyTo !== undefined, expiresAtMs, write };
    this.slots.set(this.headIndex + this.slots.size, slot);
    if (write !== undefined) this.writeCount++;
    const matchingSlots = this.incompleteSlots.get(identity);
    if (matchingSlots === undefined) this.incompleteSlots.set(identity, [slot]);
    else matchingSlots.push(slot);
  }

  /** A write takes the last of equal slots, because a former receiver may have executed the earlier ones. */
  private fillSlot(identity: string, write: ReceivedWrite): boolean {
    const slot = this.incompleteSlots.get(identity)?.[0];
    if (slot === undefined || slot.write !== undefined) return false;
    this.takeIncomplete(identity, 'pop').write = write;
    this.writeCount++;
    return true;
  }

  private takeIncomplete(identity: string, end: 'pop' | 'shift'): ReorderSlot {
    const matchingSlots = this.incompleteSlots.get(identity) as ReorderSlot[];
    if (matchingSlots.length === 1) this.incompleteSlots.delete(identity);
    const slot = matchingSlots[end]() as ReorderSlot;
    slot.expiresAtMs = undefined;
    return slot;
  }

  /**
   * Delivers up to the first incomplete slot that has not expired at `nowMs`. A slot that delays no write stays, because a
   * large value may take long to follow its copy.
   */
  private deliverReadySlots(nowMs: number): void {
    while (this.writeCount > 0) {
      const { expiresAtMs } = this.slots.get(this.headIndex) as ReorderSlot;
      if (expiresAtMs !== undefined && expiresAtMs > nowMs) {
        this.scheduleExpiry();
        return;
      }
      this.releaseHeadSlot();
    }
  }

  private releaseHeadSlot(): void {
    const { write, identity, isRequest, expiresAtMs } = this.slots.get(this.headIndex) as ReorderSlot;
    this.slots.delete(this.headIndex++);
    if (expiresAtMs !== undefined) this.takeIncomplete(identity, 'shift');
    if (write !== undefined) {
      this.writeCount--;
      this.hasDeliveredTapped ||= expiresAtMs === undefined;
      this.deliver(write, isRequest && expiresAtMs !== undefined && this.hasDeliveredTapped && !this.isClosed);
    } else if (expiresAtMs !== undefined && isRequest) {
      if (this.skippedIdentities.size >= maxSlots) this.skippedIdentities.clear();
      this.skippedIdentities.add(identity);
    }
  }

  private scheduleExpiry(): void {
    if (this.timer !== undefined) return;
    const { clock } = this;
    const dueMs = clock.nowMs() + writeWaitMs;
    // After a pause of the process, timers run before the socket is read, where the write may be waiting.
    this.timer = clock.after(writeWaitMs, () =>
      clock.defer(() => {
        this.timer = undefined;
        this.deliverReadySlots(dueMs);
      }),
    );
  }
}
