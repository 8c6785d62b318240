/**
 * Keeps weak reads available while an earlier call on their key is stuck, for example a write without a majority. A read
 * that has waited for such a call is also sent out of order, and takes that result if its level permits stale data.
 * Only the node knows the level, because the default is a setting of the bucket.
 */
import { RingraftError } from '../../../base/index.js';
import type { Call } from '../../../protocol/calls/index.js';
import { Fifo } from '../../../protocol/calls/index.js';

const stuckAfterMs = 250;

export class StuckReadBypass {
  private readonly waiting = new Fifo<{ readonly read: Call; readonly dueMs: number }>();
  private readonly unorderedCopies = new Map<Call, Call>();

  constructor(
    private readonly isStuck: (read: Call, sinceMs: number) => boolean,
    private readonly submit: (copy: Call) => void,
  ) {}

  get isEmpty(): boolean {
    return this.waiting.length === 0;
  }

  add(read: Call, nowMs: number): void {
    this.waiting.push({ read, dueMs: nowMs + stuckAfterMs });
  }

  bypassStuckReads(nowMs: number): void {
    for (let next = this.waiting.peek(); next !== undefined; next = this.waiting.peek()) {
      const { read, dueMs } = next;
      if (!read.isSettled && nowMs < dueMs) return;
      this.waiting.shift();
      if (read.isSettled) continue;
      if (this.isStuck(read, nowMs - stuckAfterMs)) this.sendUnorderedCopy(read);
      else this.add(read, nowMs);
    }
  }

  onSettled(read: Call): void {
    const copy = this.unorderedCopies.size === 0 ? undefined : this.unorderedCopies.get(read);
    if (copy === undefined) return;
    this.unorderedCopies.delete(read);
    copy.transportHandle?.cancel();
    copy.fail(new RingraftError('CLOSED', 'the read has ended'));
  }

  private sendUnorderedCopy(read: Call): void {
    const copy = read.unorderedCopy();
    if (copy === undefined) return;
    this.unorderedCopies.set(read, copy);
    this.submit(copy);
  }
}
