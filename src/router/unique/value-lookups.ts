/**
 * Finds the keys that hold given values of a unique index, and the revisions of the values' gates. Concurrent writes
 * share one look-up, because most of its cost is the ReadIndex of every shard, whatever the number of values.
 *
 * Invariants:
 * 1. A value is looked up only after the read of its gate has returned, and both begin after the call.
 * 2. An index has at most one batch in flight, unless that batch is overdue.
 */
import { asBuffer, bytesToMapKey, type Clock, emptyBytes, RingraftError, type Timer } from '../../base/index.js';
import { readOperation } from '../../protocol/calls/index.js';
import { rangeOfEntry, userKeyOfIndexKey } from '../../protocol/indexes/index.js';
import { type BucketIndex, gatesBucketId, type MapBucket, uniqueGateKeyOf } from '../../protocol/wire/index.js';
import type { BucketScans } from '../scans/bucket-scans.js';
import type { SubmitOperation } from '../transactions/steps.js';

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
  /** The keys that hold the value. They include expired keys that are not removed yet. */
  readonly holders: readonly Buffer[];
};

export type ValueLookupsDeps = {
  readonly clock: Clock;
  readonly scans: Pick<BucketScans, 'read'>;
  readonly submit: SubmitOperation;
};

type QueuedValueQuery = {
  readonly query: ValueQuery;
  readonly deadlineMs: number;
  readonly resolve: (results: readonly ValueHolders[]) => void;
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
const maxGatesForStaleReads = 8;
/**
 * A batch is overdue after this time, for example after a lost message. A caller also waits at most this long past its
 * deadline.
 */
const batchOverdueMs = 100;

export class ValueLookups {
  /** The waiting queries by index id. An index has an entry while a batch is in flight or about to start. */
  private readonly queues = new Map<number, QueuedValueQuery[]>();

  constructor(private readonly deps: ValueLookupsDeps) {}

  /** The results are in the order of `query.entries`. */
  lookUp(query: ValueQuery): Promise<readonly ValueHolders[]> {
    if (query.entries.length === 0) return Promise.resolve([]);
    const { clock } = this.deps;
    const { id } = query.index;
    return new Promise((resolve, reject) => {
      const queuedQuery = { query, deadlineMs: clock.nowMs() + query.timeoutMs, resolve, reject };
      const queue = this.queues.get(id);
      if (queue !== undefined) queue.push(queuedQuery);
      else {
        this.queues.set(id, [queuedQuery]);
        clock.defer(() => void this.drain(id));
      }
    });
  }

  private async drain(indexId: number): Promise<void> {
    const queue = this.queues.get(indexId) as QueuedValueQuery[];
    while (queue.length > 0) {
      const batch = queue.splice(0);
      await new Promise<void>((proceed) => {
        const timer = this.deps.clock.after(batchOverdueMs, proceed);
        void this.runBatch(batch).then(() => {
          timer.cancel();
          proceed();
        });
      });
    }
    this.queues.delete(indexId);
  }

  /** Never rejects. The batch runs until the latest deadline of its queries. */
  private async runBatch(batch: readonly QueuedValueQuery[]): Promise<void> {
    const { clock } = this.deps;
    const deadlineMs = batch.reduce((latestMs, queued) => Math.max(latestMs, queued.deadlineMs), 0);
    const timers: Timer[] = batch
      .filter((queued) => queued.deadlineMs < deadlineMs - batchOverdueMs)
      .map((queued) =>
        clock.after(Math.max(0, queued.deadlineMs - clock.nowMs()), () =>
          queued.reject(lookupTimeoutError(queued.query)),
        ),
      );
    // A scan's timeout limits each of its waits, and not their sum.
    const giveUp = (): void => batch.forEach((queued) => void queued.reject(lookupTimeoutError(queued.query)));
    timers.push(clock.after(Math.max(0, deadlineMs - clock.nowMs()) + batchOverdueMs, giveUp));
    try {
      const queries = batch.map(({ query }) => query);
      const results = await this.lookUpValues(queries, () => Math.max(1, deadlineMs - clock.nowMs()));
      for (const [index, { resolve }] of batch.entries()) resolve(results[index] as readonly ValueHolders[]);
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
    for (const timer of timers) timer.cancel();
  }

  private async lookUpValues(
    queries: readonly ValueQuery[],
    remainingMs: () => number,
  ): Promise<readonly (readonly ValueHolders[])[]> {
    const [firstQuery] = queries as readonly [ValueQuery];
    const pendingValues = new Map<string, PendingValue>();
    const pendingValueFor = (entry: Buffer): PendingValue => {
      const name = bytesToMapKey(entry);
      const pendingValue = pendingValues.get(name) ?? {
        entry,
        gate: uniqueGateKeyOf(firstQuery.index.id, entry),
        gateRevision: 0,
        holders: [],
      };
      pendingValues.set(name, pendingValue);
      return pendingValue;
    };
    const results = queries.map(({ entries }) => entries.map(pendingValueFor));
    const isStaleCheaper = pendingValues.size <= maxGatesForStaleReads && queries.every(({ mayBeStale }) => mayBeStale);
    const consistency = isStaleCheaper ? 'one' : 'linearizable';
    const readGate = async (pendingValue: PendingValue): Promise<void> => {
      const read = readOperation(gatesBucketId, pendingValue.gate, { consistency });
      pendingValue.gateRevision = (await this.deps.submit(read, remainingMs())).revision;
    };
    await Promise.all(Array.from(pendingValues.values(), readGate));
    const query = {
      ...firstQuery,
      maxHolders: queries.reduce((max, valueQuery) => Math.max(max, valueQuery.maxHolders), 0),
    };
    const sortedValues = [...pendingValues.keys()].sort().map((name) => pendingValues.get(name) as PendingValue);
    for (const chunk of splitIntoRequests(sortedValues)) await this.findHolders(query, chunk, remainingMs);
    return results;
  }

  /** `chunk` must be in index order. */
  private async findHolders(
    query: ValueQuery,
    chunk: readonly PendingValue[],
    remainingMs: () => number,
  ): Promise<void> {
    // A value has at most one holder, except in an index that has duplicates or is still being checked for them.
    const positions = await this.scanPositions(query, chunk, chunk.length + 1, remainingMs());
    if (positions.length <= chunk.length) {
      const byEntry = new Map(chunk.map((pendingValue) => [bytesToMapKey(pendingValue.entry), pendingValue]));
      for (const position of positions) {
        const key = userKeyOfIndexKey(position);
        (byEntry.get(bytesToMapKey(position.subarray(0, position.length - key.length))) as PendingValue).holders.push(
          key,
        );
      }
      return;
    }
    const findSingly = async (pendingValue: PendingValue): Promise<void> => {
      pendingValue.holders = (await this.scanPositions(query, [pendingValue], query.maxHolders, remainingMs())).map(
        userKeyOfIndexKey,
      );
    };
    await Promise.all(chunk.map(findSingly));
  }

  /** Returns the index positions of the keys that hold these values. */
  private async scanPositions(
    { bucket, index }: ValueQuery,
    chunk: readonly PendingValue[],
    limit: number,
    timeoutMs: number,
  ): Promise<readonly Buffer[]> {
    const entries = chunk.map(({ entry }) => entry);
    const bounds = { gte: entries[0] as Buffer, lt: rangeOfEntry(entries.at(-1) as Buffer).lt };
    const query = { indexId: index.id, ...bounds, prefix: emptyBytes, counts: false, entries };
    const options = {
      consistency: 'linearizable',
      available: false,
      keysOnly: true,
      withOver: true,
      timeoutMs,
    } as const;
    const positions: Buffer[] = [];
    for await (const position of this.deps.scans.read(
      bucket,
      bounds,
      limit,
      options,
      ({ key }) => asBuffer(key),
      query,
    ))
      positions.push(position);
    return positions;
  }
}

function splitIntoRequests(pendingValues: readonly PendingValue[]): readonly (readonly PendingValue[])[] {
  const requests: PendingValue[][] = [];
  let bytes = 0;
  for (const pendingValue of pendingValues) {
    const lastRequest = requests.at(-1);
    bytes += pendingValue.entry.length;
    if (lastRequest !== undefined && lastRequest.length < maxRequestEntries && bytes <= maxRequestBytes)
      lastRequest.push(pendingValue);
    else {
      requests.push([pendingValue]);
      bytes = pendingValue.entry.length;
    }
  }
  return requests;
}

const lookupTimeoutError = ({ index, timeoutMs }: ValueQuery): RingraftError =>
  new RingraftError(
    'TIMEOUT',
    `the check of unique index ${index.name} did not finish within ${Math.ceil(timeoutMs)} ms; nothing was changed. Retry, or raise the timeout`,
  );
