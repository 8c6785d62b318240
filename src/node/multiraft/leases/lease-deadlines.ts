/** A binary min-heap of the times at which leases have to be checked. */

export type LeaseDeadline = { readonly atMs: number; readonly revision: number };

export class LeaseDeadlines {
  private heap: LeaseDeadline[] = [];

  get size(): number {
    return this.heap.length;
  }

  add(deadline: LeaseDeadline): void {
    const { heap } = this;
    let at = heap.length;
    while (at > 0) {
      const parent = heap[(at - 1) >> 1] as LeaseDeadline;
      if (parent.atMs <= deadline.atMs) break;
      heap[at] = parent;
      at = (at - 1) >> 1;
    }
    heap[at] = deadline;
  }

  /** Removes the earliest deadline if it has come, and returns its revision. */
  takeDue(nowMs: number): number | undefined {
    const { heap } = this;
    const [first] = heap;
    if (first === undefined || first.atMs > nowMs) return undefined;
    const last = heap.pop() as LeaseDeadline;
    if (heap.length === 0) return first.revision;
    const msAt = (at: number): number => heap[at]?.atMs ?? Number.POSITIVE_INFINITY;
    let at = 0;
    for (;;) {
      const left = 2 * at + 1;
      const child = msAt(left + 1) < msAt(left) ? left + 1 : left;
      if (msAt(child) >= last.atMs) break;
      heap[at] = heap[child] as LeaseDeadline;
      at = child;
    }
    heap[at] = last;
    return first.revision;
  }

  /** Drops the deadlines that `isKept` rejects. A sorted array is a valid heap. */
  keep(isKept: (revision: number) => boolean): void {
    this.heap = this.heap.filter(({ revision }) => isKept(revision)).sort((one, other) => one.atMs - other.atMs);
  }
}
