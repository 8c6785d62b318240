/** The FIFO queue of requests that wait for admission. */
import type { PendingRequest } from './pending-request.js';

/** The number of consumed slots at the front from which the array is compacted. */
const compactAt = 1024;

export class RequestLine {
  private items: (PendingRequest | undefined)[] = [];
  private head = 0;

  get length(): number {
    return this.items.length - this.head;
  }

  push(pending: PendingRequest): void {
    this.items.push(pending);
  }

  shift(): PendingRequest | undefined {
    if (this.length === 0) return undefined;
    const first = this.items[this.head];
    this.items[this.head++] = undefined;
    if (this.head >= compactAt && this.head * 2 >= this.items.length) {
      this.items = this.items.slice(this.head);
      this.head = 0;
    }
    return first;
  }

  /** Removes and returns the requests that are past their deadline. */
  expire(nowMs: number): readonly PendingRequest[] {
    const line = this.items.slice(this.head) as PendingRequest[];
    const expired = line.filter(({ deadlineMs }) => nowMs >= deadlineMs);
    if (expired.length === 0) return expired;
    this.items = line.filter(({ deadlineMs }) => nowMs < deadlineMs);
    this.head = 0;
    return expired;
  }
}
