/** A binary min-heap of the times at which leases have to be checked. */

export type LeaseDeadline = { readonly atMs: number; readonly revision: number };

export class LeaseDeadlines {
  private heap: LeaseDeadline[] = [];

  get size(): number {
    return this.heap.length;
  }

  add(deadline: LeaseDeadline): void {
    const { heap } = this;
    let index = heap.length;
    while (index > 0) {
      const parent = heap[(index - 1) >> 1] as LeaseDeadline;
      if (parent.atMs <= deadline.atMs) break;
      heap[index] = parent;
      index = (index - 1) >> 1;
    }
    heap[index] = deadline;
  }

  /** Removes the earliest deadline if it has come, and returns its revision. */
  takeDueRevision(nowMs: number): number | undefined {
    const { heap } = this;
    const [earliest] = heap;
    if (earliest === undefined || earliest.atMs > nowMs) return undefined;
    const last = heap.pop() as LeaseDeadline;
    if (heap.length === 0) return earliest.revision;
    const deadlineAt = (index: number): number => heap[index]?.atMs ?? Number.POSITIVE_INFINITY;
    let index = 0;
    for (;;) {
      const left = 2 * index + 1;
      const child = deadlineAt(left + 1) < deadlineAt(left) ? left + 1 : left;
      if (deadlineAt(child) >= last.atMs) break;
      heap[index] = heap[child] as LeaseDeadline;
      index = child;
    }
    heap[index] = last;
    return earliest.revision;
  }

  /** Drops the deadlines that `isKept` rejects. A sorted array is a valid heap. */
  retain(isKept: (revision: number) => boolean): void {
    this.heap = this.heap.filter(({ revision }) => isKept(revision)).sort((a, b) => a.atMs - b.atMs);
  }
}
