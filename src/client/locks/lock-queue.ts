/**
 * One client's place in the queue for a lock, an election or a semaphore. The first `limit` clients in the queue hold it.
 *
 *   {name}/KIND/ID                         The ticket key. The revision of its first write is the client's ticket, and tickets order the queue.
 *   {name}/tickets/KIND-order/NUMBER-ID    The index entry, which lets a client find its predecessors with a short reverse scan.
 *   {name}/tickets/KIND-holders/ID         Only for holders of a semaphore, so that the first waiter needs one watch for all of them.
 *
 * All three are attached to the client's lease, which has the name of the ticket key.
 * Clients recognize the holder of a semaphore by the exact value of its ticket key and index entry, so its name is in the third key.
 * No other prefix may end in `/KIND/`, or its keys would be ticket keys in the queue of another name.
 *
 * Invariants:
 * 1. A holder has seen, in linearizable reads after it got its ticket, that fewer than `limit` clients have a smaller one.
 * 2. While a ticket key exists, it has an index entry whose number is at most its ticket. As in Lamport's bakery algorithm, a client announces
 *    itself before it draws a ticket: it writes a provisional entry under the revision of its lease. A waiter then moves the entry to its ticket.
 *    In an ordered bucket, keys have lower revisions than leases. There the entry is first moved to its own revision.
 * 3. A waiter watches its predecessor only. The first waiter of a semaphore watches the holders.
 */
import { isRingraftError, keyAfter, RingraftError, randomId } from '../../base/index.js';
import { abortableScanOptions, type Key, type ScanItem, type ScanOptions } from '../../protocol/calls/index.js';
import { type LockDeps, linearizable } from './deps.js';
import { withHolderName } from './holder-name.js';
import { type KeptLease, type RequiredKey, throwIfKeysMissing } from './kept-lease.js';
import { singleWatchedKey, type WatchedLockKeys, waitForChange } from './key-changes.js';
import type { LockWait } from './lock-wait.js';

export type LockKind = 'lock' | 'semaphore' | 'election';

/** The key prefixes of a queue, and how many clients may hold it. */
export type LockQueue = {
  readonly ticketPrefix: string;
  readonly indexPrefix: string;
  readonly holderPrefix: string;
  readonly limit: number;
};

export const lockQueueOf = (taggedName: string, kind: LockKind, limit: number): LockQueue => ({
  ticketPrefix: `${taggedName}/${kind}/`,
  indexPrefix: `${taggedName}/tickets/${kind}-order/`,
  holderPrefix: `${taggedName}/tickets/${kind}-holders/`,
  limit,
});

/** The first character of an ID. Clients of release 0.6 take a ticket key that sorts before it to have no index entry. */
const idPrefix = 'q';
const rankDigits = 16;
const waitingValue = '{}';
/** The value that a client writes to its keys once it holds a semaphore. The write wakes the next waiter. */
const holdingValue = (ticket: number): string => JSON.stringify({ holding: ticket });

export const newWaiterId = ({ random }: LockDeps): string => idPrefix + randomId(random).toString('hex');

/** A client in the queue, as its ticket key or its index entry shows it. */
type Contender = {
  readonly id: string;
  readonly key: string;
  readonly revision: number;
  /** Its ticket, or the number of its index entry. */
  readonly rank: number;
  readonly isHolding: boolean;
};

export function contenderFromTicket({ ticketPrefix }: LockQueue, item: ScanItem): Contender {
  const { revision } = item;
  const key = item.key.toString();
  const ticket = /^\{"holding":(\d{1,16})\}$/.exec(item.value.toString('latin1'))?.[1];
  const rank = ticket === undefined ? revision : Number(ticket);
  const id = item.key.subarray(Buffer.byteLength(ticketPrefix)).toString();
  return { id, key, revision, rank, isHolding: ticket !== undefined };
}

function contenderFromIndex(queue: LockQueue, item: ScanItem): Contender {
  const queueIndexKey = item.key.subarray(Buffer.byteLength(queue.indexPrefix)).toString();
  const rank = Number(queueIndexKey.slice(0, rankDigits));
  return { ...contenderFromTicket(queue, item), id: queueIndexKey.slice(rankDigits + 1), rank };
}

const positionLostError = (): RingraftError =>
  new RingraftError('LEASE_OVER', 'the client lost its position in the queue for the lock; acquire the lock again');

export class LockWaiter {
  private ticket = 0;
  /** The key of this client's index entry. */
  private queueIndexKey: string;
  private indexKeyRevision = 0;
  private writeCount = 0;
  /** The options that withdraw a call when `signal` is aborted. */
  private readonly abortOptions: object;

  constructor(
    private readonly deps: LockDeps,
    private readonly queue: LockQueue,
    private readonly id: string,
    private holderName: string | undefined,
    private readonly lease: KeptLease,
    private readonly lockWait: LockWait,
    /** Aborted when the wait is over or the lease is lost. */
    private readonly signal: AbortSignal,
  ) {
    this.queueIndexKey = this.indexKeyFor(lease.revision);
    this.abortOptions = abortableScanOptions(signal);
  }

  /**
   * Resolves with the ticket once this client holds the lock. Rejects with LEASE_OVER if it lost its place in the queue.
   */
  async acquire(): Promise<number> {
    this.indexKeyRevision = await this.putWithName(this.queueIndexKey, waitingValue);
    if (this.indexKeyRevision < this.lease.revision) await this.moveIndexEntry(this.indexKeyRevision);
    this.ticket = await this.put(this.lease.name, waitingValue);
    if (!(await this.holdsLockWithoutWaiting())) {
      if (this.lockWait.isPastDeadline) this.lockWait.onBlocked();
      await this.moveIndexEntry(this.ticket);
      await this.waitUntilFirst();
      await this.confirmLease();
    }
    const revision = this.queue.limit > 1 ? await this.announceHolding() : this.ticket;
    await this.requireKeys([{ key: this.lease.name, revision }, { key: this.queueIndexKey }]);
    this.lease.checkOnChange((signal) =>
      waitForChange(this.deps, [singleWatchedKey(this.lease.name, revision)], signal),
    );
    this.lease.signal.addEventListener('abort', () => void this.cleanUpIfTicketRemoved(revision).catch(() => {}));
    return this.ticket;
  }

  /**
   * Deletes this client's other keys if its ticket key was removed by force. That removal frees the lock, but waiters
   * read the index, so the index entry must go too. If the lock is lost in any other way, the keys stay until the
   * holder releases them or the lease expires, which gives the holder time to stop its work.
   */
  private async cleanUpIfTicketRemoved(revision: number): Promise<void> {
    const { keyClient, bucket, lifetime } = this.deps;
    if (lifetime?.isClosed === true) return;
    const keyInfo = await keyClient.exists(bucket, this.lease.name, linearizable);
    if (keyInfo?.revision === revision) return;
    await keyClient.delete(bucket, this.queueIndexKey, { purge: true });
    if (this.queue.limit > 1) await keyClient.delete(bucket, this.queue.holderPrefix + this.id, { purge: true });
  }

  /**
   * Writes a further key on the holder's lease, such as an elected leader's value. The lock counts as lost if that key
   * is removed.
   */
  async publish(key: string, value: Key): Promise<void> {
    await this.put(key, value);
    await this.requireKeys([{ key }]);
  }

  /** Checks that the keys exist, now and with every renewal. */
  private requireKeys(keys: readonly RequiredKey[]): Promise<void> {
    this.lease.require(keys);
    return this.retry(() => throwIfKeysMissing(this.deps, keys, this.abortOptions));
  }

  /** Writes a key that is attached to the lease, exactly once. Resolves with its revision. */
  private async put(key: string, value: Key, ifRevision?: number): Promise<number> {
    const { keyClient, bucket } = this.deps;
    const { name: lease, revision: leaseRevision } = this.lease;
    const condition = ifRevision === undefined ? {} : { ifRevision };
    const options = {
      lease,
      leaseRevision,
      requestId: `${this.id}-${++this.writeCount}`,
      ...condition,
      ...this.abortOptions,
    };
    try {
      return (await this.retry(() => keyClient.put(bucket, key, value, options))).revision;
    } catch (error) {
      throw ifRevision !== undefined && isRingraftError(error, 'CONFLICT') ? positionLostError() : error;
    }
  }

  /** In a bucket whose values are too small for the name, the client stays anonymous and still gets the lock. */
  private async putWithName(key: string, value: string): Promise<number> {
    if (this.holderName === undefined) return this.put(key, value);
    try {
      return await this.put(key, withHolderName(value, this.holderName));
    } catch (error) {
      if (!isRingraftError(error, 'TOO_LARGE')) throw error;
      this.holderName = undefined;
      return this.put(key, value);
    }
  }

  private retry<T>(call: () => Promise<T>): Promise<T> {
    return this.lockWait.retry(call, this.signal);
  }

  private indexKeyFor(rank: number): string {
    return `${this.queue.indexPrefix}${String(rank).padStart(rankDigits, '0')}-${this.id}`;
  }

  private scan(prefix: string, options: ScanOptions): Promise<readonly ScanItem[]> {
    const { keyClient, bucket } = this.deps;
    return this.retry(async () => {
      const items: ScanItem[] = [];
      const scanOptions = { prefix: Buffer.from(prefix), ...linearizable, ...options, ...this.abortOptions };
      for await (const item of keyClient.scan(bucket, scanOptions)) items.push(item);
      return items;
    });
  }

  /**
   * Whether a scan of the ticket keys, without the index, shows that this client holds the lock. A client with time to
   * wait reads one short page. A try-lock needs an exact result, or two try-locks could refuse each other, so it reads
   * more until it has one.
   */
  private async holdsLockWithoutWaiting(): Promise<boolean> {
    const { queue, ticket } = this;
    for (let limit = queue.limit + 1; ; limit *= 4) {
      const ticketItems = await this.scan(queue.ticketPrefix, { limit });
      const predecessors = ticketItems.filter((item) => contenderFromTicket(queue, item).rank < ticket);
      if (predecessors.length >= queue.limit) return false;
      if (ticketItems.length < limit) return true;
      if (!this.lockWait.isPastDeadline) return false;
    }
  }

  private async moveIndexEntry(rank: number): Promise<void> {
    const { keyClient, bucket } = this.deps;
    const provisionalKey = this.queueIndexKey;
    this.queueIndexKey = this.indexKeyFor(rank);
    this.indexKeyRevision = await this.putWithName(this.queueIndexKey, waitingValue);
    // A bucket with history would keep the versions of a key that is only deleted.
    await this.retry(() => keyClient.delete(bucket, provisionalKey, { purge: true, ...this.abortOptions }));
  }

  private async waitUntilFirst(): Promise<void> {
    const { limit } = this.queue;
    for (;;) {
      const predecessors = await this.scanPredecessors();
      if (predecessors.length >= limit) {
        this.lockWait.onBlocked();
        await waitForChange(this.deps, this.keysToWatch(predecessors), this.signal);
      } else if ((await this.recountPredecessors(predecessors)) < limit) return;
    }
  }

  /**
   * Renews the lease to check that it still exists. A restore may have replaced the bucket during the wait, which
   * brings this client's keys back with their revisions, but on another lease.
   */
  private async confirmLease(): Promise<void> {
    const { keyClient, bucket } = this.deps;
    const { name, revision: ifRevision } = this.lease;
    await this.retry(() => keyClient.renew(bucket, name, { ifRevision, ...this.abortOptions }));
  }

  /**
   * Counts the clients ahead of this one, from `predecessors` and a second scan. A scan is not a snapshot and can miss an
   * index entry that is being moved. An entry moves only once after its ticket is drawn, so one of two scans finds it.
   */
  private async recountPredecessors(predecessors: readonly Contender[]): Promise<number> {
    return new Set([...predecessors, ...(await this.scanPredecessors())].map(({ id }) => id)).size;
  }

  /** The nearest `limit` index entries before this client's own, in the order of the queue. */
  private async scanPredecessors(): Promise<readonly Contender[]> {
    const { queue } = this;
    const lt = keyAfter(Buffer.from(this.queueIndexKey));
    const items = await this.scan(queue.indexPrefix, { lt, reverse: true, limit: queue.limit + 1 });
    const [self, ...predecessors] = items.map((item) => contenderFromIndex(queue, item));
    if (self?.id !== this.id) throw positionLostError();
    return predecessors.reverse();
  }

  private keysToWatch(predecessors: readonly Contender[]): readonly WatchedLockKeys[] {
    const watchExactKey = ({ key, revision }: Contender): WatchedLockKeys => singleWatchedKey(key, revision);
    if (predecessors.at(-1)?.isHolding !== true) return predecessors.slice(-1).map(watchExactKey);
    const { holderPrefix: prefix } = this.queue;
    // A holder's key is written once, so only its removal counts.
    const revisions = new Map(
      predecessors.filter(({ isHolding }) => isHolding).map(({ id }) => [prefix + id, Number.POSITIVE_INFINITY]),
    );
    const exactWatches = predecessors.filter(({ isHolding }) => !isHolding).map(watchExactKey);
    return [{ prefix, isExact: false, revisions }, ...exactWatches];
  }

  /** Marks this client as a holder of the semaphore. Resolves with the new revision of its ticket key. */
  private async announceHolding(): Promise<number> {
    const { lease, queue, id, queueIndexKey, ticket } = this;
    const value = holdingValue(ticket);
    await this.putWithName(queue.holderPrefix + id, value);
    // Without the conditions, these writes would bring back keys that were removed by force.
    const [revision] = await Promise.all([
      this.put(lease.name, value, ticket),
      this.put(queueIndexKey, value, this.indexKeyRevision),
    ]);
    return revision;
  }
}
