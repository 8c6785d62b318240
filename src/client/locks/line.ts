/**
 * One client's place in the line for a lock, an election or a semaphore. The first `limit` clients in the line hold it.
 *
 *   {name}/KIND/ID                         The place. The revision of its first write is the client's ticket, and tickets order the line.
 *   {name}/tickets/KIND-order/NUMBER-ID    The index entry, which lets a client find its predecessors with a short reverse scan.
 *   {name}/tickets/KIND-holders/ID         Only for holders of a semaphore, so that the first waiter needs one watch for all of them.
 *
 * All three are attached to the client's lease, which has the name of the place. Clients of release 0.2 write and read places only.
 * No other prefix may end in `/KIND/`, or its keys would be places in the line of another name.
 *
 * Invariants:
 * 1. A holder has seen, in linearizable reads after it got its ticket, that fewer than `limit` clients have a smaller one.
 * 2. While an indexed place exists, it has an index entry whose number is at most its ticket. As in Lamport's bakery algorithm, a client announces
 *    itself before it draws a ticket: it writes a provisional entry under the revision of its lease. A waiter then moves the entry to its ticket.
 *    In an ordered bucket, keys have lower revisions than leases. There the entry is first moved to its own revision.
 * 3. The ID of an indexed place begins with `indexedMark`. All other places sort before it, and are read in full.
 * 4. A waiter watches its predecessor only. The first waiter of a semaphore watches the holders.
 */
import { isRingraftError, keyAfter, RingraftError, randomId } from '../../base/index.js';
import { type Key, type ScanItem, type ScanOptions, untilAborted } from '../core/index.js';
import { checkKeys, type KeptLease, type RequiredKey } from './kept-lease.js';
import { type KnownKeys, oneKey, untilChanged } from './key-changes.js';
import { type LockParts, linearizable } from './parts.js';
import type { Wait } from './wait.js';

export type LineKind = 'lock' | 'semaphore' | 'election';

/** The key prefixes of a line, and how many clients may hold it. */
export type Line = {
  readonly places: string;
  readonly index: string;
  readonly holders: string;
  readonly limit: number;
};

export const lineOf = (taggedName: string, kind: LineKind, limit: number): Line => ({
  places: `${taggedName}/${kind}/`,
  index: `${taggedName}/tickets/${kind}-order/`,
  holders: `${taggedName}/tickets/${kind}-holders/`,
  limit,
});

/**
 * The first character of the ID of a client that has an index entry. It sorts after the hexadecimal IDs of release 0.2.
 */
const indexedMark = 'q';
const numberDigits = 16;
const waitingValue = '{}';
/** The value that a client writes to its keys once it holds a semaphore. The write wakes the next waiter. */
const holdingValue = (ticket: number): string => JSON.stringify({ holding: ticket });

export const newPlaceId = ({ random }: LockParts): string => indexedMark + randomId(random).toString('hex');

/** A client in the line, as its place or its index entry shows it. */
type Contender = {
  readonly id: string;
  readonly key: string;
  readonly revision: number;
  /** Its ticket, or the number of its index entry. */
  readonly rank: number;
  readonly isHolding: boolean;
};

export function contenderAtPlace({ places }: Line, item: ScanItem): Contender {
  const { revision } = item;
  const key = item.key.toString();
  const ticket = /^\{"holding":(\d{1,16})\}$/.exec(item.value.toString('latin1'))?.[1];
  const rank = ticket === undefined ? revision : Number(ticket);
  const id = item.key.subarray(Buffer.byteLength(places)).toString();
  return { id, key, revision, rank, isHolding: ticket !== undefined };
}

function contenderInIndex(line: Line, item: ScanItem): Contender {
  const entry = item.key.subarray(Buffer.byteLength(line.index)).toString();
  const rank = Number(entry.slice(0, numberDigits));
  return { ...contenderAtPlace(line, item), id: entry.slice(numberDigits + 1), rank };
}

const placeLost = (): RingraftError =>
  new RingraftError('LEASE_OVER', 'the client lost its position in the queue for the lock; acquire the lock again');

export class Place {
  private ticket = 0;
  /** The key of this client's index entry. */
  private entry: string;
  private entryRevision = 0;
  private writes = 0;
  /** The options that withdraw a call when `signal` is aborted. */
  private readonly abortable: object;

  constructor(
    private readonly parts: LockParts,
    private readonly line: Line,
    private readonly id: string,
    private readonly lease: KeptLease,
    private readonly wait: Wait,
    /** Aborted when the wait is over or the lease is lost. */
    private readonly signal: AbortSignal,
  ) {
    this.entry = this.entryAt(lease.revision);
    this.abortable = untilAborted(signal);
  }

  /**
   * Resolves with the ticket once this client holds the lock. Rejects with LEASE_OVER if it lost its place in the line.
   */
  async acquire(): Promise<number> {
    this.entryRevision = await this.put(this.entry, waitingValue);
    if (this.entryRevision < this.lease.revision) await this.moveEntry(this.entryRevision);
    this.ticket = await this.put(this.lease.name, waitingValue);
    if (!(await this.isFree())) {
      if (this.wait.isPastDeadline) this.wait.noteObstacle();
      await this.moveEntry(this.ticket);
      await this.untilFirst();
      await this.confirmLease();
    }
    const revision = this.line.limit > 1 ? await this.announceHolding() : this.ticket;
    await this.require([{ key: this.lease.name, revision }, { key: this.entry }]);
    this.lease.checkOnChange((signal) => untilChanged(this.parts, [oneKey(this.lease.name, revision)], signal));
    this.lease.signal.addEventListener('abort', () => void this.leaveIfRemoved(revision).catch(() => {}));
    return this.ticket;
  }

  /**
   * Deletes this client's other keys if its place key was removed by force. That removal frees the lock, but waiters
   * read the index, so the index entry must go too. If the lock is lost in any other way, the keys stay until the
   * holder releases them or the lease expires, which gives the holder time to stop its work.
   */
  private async leaveIfRemoved(revision: number): Promise<void> {
    const { keys, bucket, lifetime } = this.parts;
    if (lifetime?.isClosed === true) return;
    const found = await keys.exists(bucket, this.lease.name, linearizable);
    if (found?.revision === revision) return;
    await keys.delete(bucket, this.entry, { purge: true });
    if (this.line.limit > 1) await keys.delete(bucket, this.line.holders + this.id, { purge: true });
  }

  /**
   * Writes a further key on the holder's lease, such as an elected leader's value. The lock counts as lost if that key
   * is removed.
   */
  async publish(key: string, value: Key): Promise<void> {
    await this.put(key, value);
    await this.require([{ key }]);
  }

  /** Checks that the keys exist, now and with every renewal. */
  private require(keys: readonly RequiredKey[]): Promise<void> {
    this.lease.require(keys);
    return this.retry(() => checkKeys(this.parts, keys, this.abortable));
  }

  /** Writes a key that is attached to the lease, exactly once. Resolves with its revision. */
  private async put(key: string, value: Key, ifRevision?: number): Promise<number> {
    const { keys, bucket } = this.parts;
    const { name: lease, revision: leaseRevision } = this.lease;
    const condition = ifRevision === undefined ? {} : { ifRevision };
    const options = { lease, leaseRevision, requestId: `${this.id}-${++this.writes}`, ...condition, ...this.abortable };
    try {
      return (await this.retry(() => keys.put(bucket, key, value, options))).revision;
    } catch (error) {
      throw ifRevision !== undefined && isRingraftError(error, 'CONFLICT') ? placeLost() : error;
    }
  }

  private retry<T>(call: () => Promise<T>): Promise<T> {
    return this.wait.retry(call, this.signal);
  }

  private entryAt(number: number): string {
    return `${this.line.index}${String(number).padStart(numberDigits, '0')}-${this.id}`;
  }

  private scan(prefix: string, options: ScanOptions): Promise<readonly ScanItem[]> {
    const { keys, bucket } = this.parts;
    return this.retry(async () => {
      const items: ScanItem[] = [];
      const asked = { prefix: Buffer.from(prefix), ...linearizable, ...options, ...this.abortable };
      for await (const item of keys.scan(bucket, asked)) items.push(item);
      return items;
    });
  }

  /**
   * Whether a scan of the place keys, without the index, shows that this client holds the lock. A client with time to
   * wait reads one short page. A try-lock needs an exact result, or two try-locks could refuse each other, so it reads
   * more until it has one.
   */
  private async isFree(): Promise<boolean> {
    const { line, ticket } = this;
    for (let limit = line.limit + 1; ; limit *= 4) {
      const places = await this.scan(line.places, { limit });
      const ahead = places.filter((item) => contenderAtPlace(line, item).rank < ticket);
      if (ahead.length >= line.limit) return false;
      if (places.length < limit) return true;
      if (!this.wait.isPastDeadline) return false;
    }
  }

  private async moveEntry(number: number): Promise<void> {
    const { keys, bucket } = this.parts;
    const provisional = this.entry;
    this.entry = this.entryAt(number);
    this.entryRevision = await this.put(this.entry, waitingValue);
    // A bucket with history would keep the versions of a key that is only deleted.
    await this.retry(() => keys.delete(bucket, provisional, { purge: true, ...this.abortable }));
  }

  private async untilFirst(): Promise<void> {
    const { limit } = this.line;
    for (;;) {
      const [indexed, unindexed] = await Promise.all([this.indexedAhead(), this.unindexedAhead()]);
      const ahead = [...indexed, ...unindexed].sort((one, other) => one.rank - other.rank);
      if (ahead.length >= limit) {
        this.wait.noteObstacle();
        await untilChanged(this.parts, this.toWatch(ahead.slice(-limit)), this.signal);
      } else if ((await this.recount(ahead)) < limit) return;
    }
  }

  /**
   * Renews the lease to check that it still exists. A restore may have replaced the bucket during the wait, which
   * brings this client's keys back with their revisions, but on another lease.
   */
  private async confirmLease(): Promise<void> {
    const { keys, bucket } = this.parts;
    const { name, revision: ifRevision } = this.lease;
    await this.retry(() => keys.renew(bucket, name, { ifRevision, ...this.abortable }));
  }

  /**
   * Counts the clients ahead of this one, from `ahead` and a second scan. A scan is not a snapshot and can miss an
   * index entry that is being moved. An entry moves only once after its ticket is drawn, so one of two scans finds it.
   */
  private async recount(ahead: readonly Contender[]): Promise<number> {
    return new Set([...ahead, ...(await this.indexedAhead())].map(({ id }) => id)).size;
  }

  /** The nearest `limit` index entries before this client's own. */
  private async indexedAhead(): Promise<readonly Contender[]> {
    const { line } = this;
    const lt = keyAfter(Buffer.from(this.entry));
    const items = await this.scan(line.index, { lt, reverse: true, limit: line.limit + 1 });
    const [own, ...ahead] = items.map((item) => contenderInIndex(line, item));
    if (own?.id !== this.id) throw placeLost();
    return ahead;
  }

  private async unindexedAhead(): Promise<readonly Contender[]> {
    const { line, ticket } = this;
    const items = await this.scan(line.places, { lt: Buffer.from(line.places + indexedMark) });
    return items.map((item) => contenderAtPlace(line, item)).filter(({ rank }) => rank < ticket);
  }

  private toWatch(ahead: readonly Contender[]): readonly KnownKeys[] {
    const exactly = ({ key, revision }: Contender): KnownKeys => oneKey(key, revision);
    if (ahead.at(-1)?.isHolding !== true) return ahead.slice(-1).map(exactly);
    const isListed = ({ id, isHolding }: Contender): boolean => isHolding && id.startsWith(indexedMark);
    const { holders: prefix } = this.line;
    // A holder's key is written once, so only its removal counts.
    const revisions = new Map(ahead.filter(isListed).map(({ id }) => [prefix + id, Number.POSITIVE_INFINITY]));
    const others = ahead.filter((one) => !isListed(one)).map(exactly);
    return revisions.size === 0 ? others : [{ prefix, isExact: false, revisions }, ...others];
  }

  /** Marks this client as a holder of the semaphore. Resolves with the new revision of its place key. */
  private async announceHolding(): Promise<number> {
    const { lease, line, id, entry, ticket } = this;
    const value = holdingValue(ticket);
    await this.put(line.holders + id, value);
    // Without the conditions, these writes would bring back keys that were removed by force.
    const [revision] = await Promise.all([
      this.put(lease.name, value, ticket),
      this.put(entry, value, this.entryRevision),
    ]);
    return revision;
  }
}
