/**
 * Finds the keys that hold given values of a unique index, and the revisions of the values' gates. Concurrent writes
 * share one look-up, because most of its cost is the ReadIndex of every shard, whatever the number of values.
 *
 * Invariants:
 * 1. A value is looked up only after the read of its gate has returned, and both begin after the call.
 * 2. An index has at most one batch in flight, unless that batch is overdue.
 */
import { asBuffer, type Clock, emptyBytes, mapKey, RingraftError, supports, type Timer } from '../../../base/index.js';
import { keyOfPlace, placesOfEntry } from '../../../protocol/indexes/index.js';
import { type BucketIndex, gateOf, gatesBucketId, levelOf, type MapBucket } from '../../../protocol/wire/index.js';
import { readOperation } from '../../core/index.js';
import type { BucketScans } from '../bucket-scans.js';
import type { RoutingTable } from '../routing-table.js';
import type { Submit } from '../transactions/steps.js';

export type ValueQuery = {
  readonly bucket: MapBucket;
  readonly index: BucketIndex;
  readonly entries: readonly Buffer[];
  /** The number of holders of one value after which the look-up may stop. */
  readonly maxHolders: number;
  /**
   * Whether the values' gate keys may be read at level `one`, which saves a round of heartbeats. That is safe, because
   * a stale revision fails the transaction's comparison.
   */
  readonly mayBeStale: boolean;
  readonly timeoutMs: number;
};

export type ValueHolders = {
  readonly entry: Buffer;
  readonly gate: Buffer;
  readonly gateRevision: number;
  /** The keys that hold the value. An expired key counts until it is removed, because clocks differ. */
  readonly holders: readonly Buffer[];
};

export type ValueLookupsParts = {
  readonly clock: Clock;
  readonly routes: RoutingTable;
  readonly scans: Pick<BucketScans, 'read'>;
  readonly submit: Submit;
};

type Waiting = {
  readonly query: ValueQuery;
  readonly deadlineMs: number;
  readonly resolve: (found: readonly ValueHolders[]) => void;
  readonly reject: (error: unknown) => void;
};

/** A value in a batch. Its gate revision and holders are filled in during the look-up. */
type PendingValue = { readonly entry: Buffer; readonly gate: Buffer; gateRevision: number; holders: Buffer[] };

/** The limits of one request. Both are well below what a node and a message accept. */
const maxRequestEntries = 512;
const maxRequestBytes = 32 * 1024;
/**
 * With more gate keys than this, linearizable reads are cheaper than reads at level `one`, because a leader serves all
 * those of one event loop turn together.
 */
const maxStaleGates = 8;
/**
 * A batch is overdue after this time, for example after a lost message. A caller also waits at most this long past its
 * deadline.
 */
const overdueMs = 100;

export class ValueLookups {
  /** The waiting queries by index id. An index has an entry while a batch is in flight or about to start. */
  private readonly queues = new Map<number, Waiting[]>();

  constructor(private readonly parts: ValueLookupsParts) {}

  /** The results are in the order of `query.entries`. */
  lookUp(query: ValueQuery): Promise<readonly ValueHolders[]> {
    if (query.entries.length === 0) return Promise.resolve([]);
    const { clock } = this.parts;
    const { id } = query.index;
    return new Promise((resolve, reject) => {
      const waiting = { query, deadlineMs: clock.nowMs() + query.timeoutMs, resolve, reject };
      const queue = this.queues.get(id);
      if (queue !== undefined) queue.push(waiting);
      else {
        this.queues.set(id, [waiting]);
        clock.defer(() => void this.drain(id));
      }
    });
  }

  private async drain(indexId: number): Promise<void> {
    const queue = this.queues.get(indexId) as Waiting[];
    while (queue.length > 0) {
      const batch = queue.splice(0);
      await new Promise<void>((next) => {
        const timer = this.parts.clock.after(overdueMs, next);
        void this.answer(batch).then(() => {
          timer.cancel();
          next();
        });
      });
    }
    this.queues.delete(indexId);
  }

  /** Never rejects. The batch runs until the latest deadline of its queries. */
  private async answer(batch: readonly Waiting[]): Promise<void> {
    const { clock } = this.parts;
    const deadlineMs = batch.reduce((last, one) => Math.max(last, one.deadlineMs), 0);
    const timers: Timer[] = batch
      .filter((one) => one.deadlineMs < deadlineMs - overdueMs)
      .map((one) => clock.after(Math.max(0, one.deadlineMs - clock.nowMs()), () => one.reject(timedOut(one.query))));
    // A scan's timeout limits each of its waits, and not their sum.
    const giveUp = (): void => batch.forEach((one) => void one.reject(timedOut(one.query)));
    timers.push(clock.after(Math.max(0, deadlineMs - clock.nowMs()) + overdueMs, giveUp));
    try {
      const queries = batch.map(({ query }) => query);
      const found = await this.seek(queries, () => Math.max(1, deadlineMs - clock.nowMs()));
      for (const [at, { resolve }] of batch.entries()) resolve(found[at] as readonly ValueHolders[]);
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
    for (const timer of timers) timer.cancel();
  }

  private async seek(
    queries: readonly ValueQuery[],
    leftMs: () => number,
  ): Promise<readonly (readonly ValueHolders[])[]> {
    const [first] = queries as readonly [ValueQuery];
    const all = new Map<string, PendingValue>();
    const soughtFor = (entry: Buffer): PendingValue => {
      const name = mapKey(entry);
      const sought = all.get(name) ?? { entry, gate: gateOf(first.index.id, entry), gateRevision: 0, holders: [] };
      all.set(name, sought);
      return sought;
    };
    const found = queries.map(({ entries }) => entries.map(soughtFor));
    const isStaleCheaper = all.size <= maxStaleGates && queries.every(({ mayBeStale }) => mayBeStale);
    const consistency = isStaleCheaper ? 'one' : 'linearizable';
    const readGate = async (sought: PendingValue): Promise<void> => {
      const read = readOperation(gatesBucketId, sought.gate, { consistency });
      sought.gateRevision = (await this.parts.submit(read, leftMs())).revision;
    };
    await Promise.all(Array.from(all.values(), readGate));
    const query = { ...first, maxHolders: queries.reduce((max, one) => Math.max(max, one.maxHolders), 0) };
    const inOrder = [...all.keys()].sort().map((name) => all.get(name) as PendingValue);
    for (const some of inRequests(inOrder)) await this.findHolders(query, some, leftMs);
    return found;
  }

  /** `some` must be in index order. */
  private async findHolders(query: ValueQuery, some: readonly PendingValue[], leftMs: () => number): Promise<void> {
    if (supports(levelOf(this.parts.routes.map), 'entryQueries')) {
      // A value has at most one holder, except in an index that has duplicates or is still being checked for them.
      const places = await this.placesOf(query, some, some.length + 1, leftMs());
      if (places.length <= some.length) {
        const byEntry = new Map(some.map((sought) => [mapKey(sought.entry), sought]));
        for (const place of places) {
          const key = keyOfPlace(place);
          (byEntry.get(mapKey(place.subarray(0, place.length - key.length))) as PendingValue).holders.push(key);
        }
        return;
      }
    }
    const findAlone = async (sought: PendingValue): Promise<void> => {
      sought.holders = (await this.placesOf(query, [sought], query.maxHolders, leftMs())).map(keyOfPlace);
    };
    await Promise.all(some.map(findAlone));
  }

  /**
   * Returns the index positions of the keys that hold these values. An older node ignores `entries`, but still answers
   * a query for a single value correctly, by its bounds.
   */
  private async placesOf(
    { bucket, index }: ValueQuery,
    some: readonly PendingValue[],
    limit: number,
    timeoutMs: number,
  ): Promise<readonly Buffer[]> {
    const entries = some.map(({ entry }) => entry);
    const bounds = { gte: entries[0] as Buffer, lt: placesOfEntry(entries.at(-1) as Buffer).lt };
    const query = { indexId: index.id, ...bounds, prefix: emptyBytes, counts: false, entries };
    const options = {
      consistency: 'linearizable',
      available: false,
      keysOnly: true,
      withOver: true,
      timeoutMs,
    } as const;
    const places: Buffer[] = [];
    for await (const place of this.parts.scans.read(bucket, bounds, limit, options, ({ key }) => asBuffer(key), query))
      places.push(place);
    return places;
  }
}

function inRequests(all: readonly PendingValue[]): readonly (readonly PendingValue[])[] {
  const requests: PendingValue[][] = [];
  let bytes = 0;
  for (const sought of all) {
    const last = requests.at(-1);
    bytes += sought.entry.length;
    if (last !== undefined && last.length < maxRequestEntries && bytes <= maxRequestBytes) last.push(sought);
    else {
      requests.push([sought]);
      bytes = sought.entry.length;
    }
  }
  return requests;
}

const timedOut = ({ index, timeoutMs }: ValueQuery): RingraftError =>
  new RingraftError(
    'TIMEOUT',
    `the check of unique index ${index.name} did not finish within ${Math.ceil(timeoutMs)} ms; nothing was changed. Retry, or raise the timeout`,
  );
