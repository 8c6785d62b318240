/**
 * The entries that a consumer delivers first. Clients are told their number when the consumer is created, and take the
 * listing as complete after that many messages. So all keys are collected beforehand, but only the first values are kept.
 *
 * Invariant: every entry is charged to the node's budget until it is taken or the listing is cleared.
 */
import { RingraftError } from '../../../base/index.js';
import type { ConsumerMemoryBudget } from './budget.js';
import { bytesOf, type ConsumerEntry, pageBytes, totalBytesOf } from './entries.js';

export class Listing {
  /** The versions of each key, oldest first, until `sortForDelivery`. */
  private readonly versions = new Map<string, readonly ConsumerEntry[]>();
  /** The entries after `sortForDelivery`, the next one last. */
  private queue: ConsumerEntry[] = [];
  private bytes = 0;
  private valueBytesLeft: number;

  constructor(
    private readonly budget: ConsumerMemoryBudget,
    private readonly needsValues: boolean,
  ) {
    this.valueBytesLeft = needsValues ? pageBytes : 0;
  }

  /** The number of entries that `takePage` has yet to return. */
  get count(): number {
    return this.queue.length;
  }

  get keys(): readonly string[] {
    return [...this.versions.keys()];
  }

  newestOf(key: string): ConsumerEntry | undefined {
    return this.versions.get(key)?.at(-1);
  }

  /** Makes the entry the key's only version. Its value is dropped if enough are kept already. */
  setNewest(entry: ConsumerEntry): void {
    this.valueBytesLeft -= entry.valueBytes;
    this.set(entry.key, [entry], this.valueBytesLeft >= 0);
  }

  /** The values of older versions are all kept, because they may be gone when their turn comes. */
  setVersions(key: string, versions: readonly ConsumerEntry[]): void {
    this.set(key, versions, this.needsValues);
  }

  /** Throws TOO_LARGE if the listing alone exceeds the budget, and BUSY if it does together with others. */
  private set(key: string, versions: readonly ConsumerEntry[], keepsValues: boolean): void {
    const { budget } = this;
    // A value is copied, because it may be a view of a much larger message.
    const copies = versions.map((entry) => ({
      ...entry,
      value: keepsValues && entry.value ? Buffer.from(entry.value) : undefined,
    }));
    const addedBytes = totalBytesOf(copies) - totalBytesOf(this.versions.get(key) ?? []);
    if (this.bytes + addedBytes > budget.maxBytes) {
      throw new RingraftError('TOO_LARGE', `the list of keys exceeds ${budget.maxBytes} bytes: use a narrower filter`);
    }
    budget.charge(addedBytes);
    this.bytes += addedBytes;
    this.versions.set(key, copies);
  }

  /**
   * Fixes the order: ascending by revision from `startRevision` on, then the lower ones descending. A client whose
   * listing was interrupted goes on counting, and names the revision after its last. This order gives it the entries
   * that it lacks first, even those that share its last revision in other shards.
   */
  sortForDelivery(startRevision: number): void {
    const allEntries = [...this.versions.values()].flat();
    allEntries.sort((a, b) => a.revision - b.revision || (a.key < b.key ? -1 : 1));
    const entriesBeforeStart = allEntries.filter(({ revision }) => revision < startRevision);
    this.queue = entriesBeforeStart.concat(allEntries.slice(entriesBeforeStart.length).reverse());
    this.versions.clear();
  }

  /** Removes and returns the next entries, about one page with their values. */
  takePage(): readonly ConsumerEntry[] {
    const entries: ConsumerEntry[] = [];
    for (let bytes = 0; bytes < pageBytes && this.queue.length > 0;) {
      const entry = this.queue.pop() as ConsumerEntry;
      entries.push(entry);
      bytes += bytesOf(entry) + (this.needsValues && entry.value === undefined ? entry.valueBytes : 0);
    }
    this.release(totalBytesOf(entries));
    return entries;
  }

  clear(): void {
    this.release(this.bytes);
    this.versions.clear();
    this.queue = [];
  }

  private release(bytes: number): void {
    this.budget.release(bytes);
    this.bytes -= bytes;
  }
}
