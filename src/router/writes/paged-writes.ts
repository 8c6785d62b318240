/**
 * Bulk writes as key pages (`key-pages.ts`), which spare client and nodes the bookkeeping for each key.
 *
 * Invariant: every record gets the outcome that a single write would have. Records that no page can carry, and those of
 * a refused page, are written one by one.
 */
import { isRingraftError, RingraftError } from '../../base/index.js';
import {
  checkedRevision,
  checkedTimeoutMs,
  mergeFromSiteOperation,
  noOptions,
  type PutResult,
  restoreOperation,
  type Settled,
  toPutResult,
  type WriteOptions,
  writeOperation,
} from '../../protocol/calls/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import {
  acceptsKeyPages,
  encodeKeyPage,
  KeyChange,
  type MapBucket,
  maxKeyPageBytes,
  maxPageRecords,
  type Operation,
  OperationKind,
  type PageRecord,
  pageRecordBytes,
  type RestoredKey,
  type TakenKey,
} from '../../protocol/wire/index.js';
import type { BucketNames } from '../cluster-map/bucket-names.js';
import type { RoutingTable, ShardRoute } from '../cluster-map/routing-table.js';
import type { BulkOperations } from './bulk-operations.js';

/** A larger record gains nothing from a page. */
const maxPagedRecordBytes = 16 * 1024;

export type PagedWritesDeps = {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly routes: RoutingTable;
  readonly buckets: BucketNames;
  readonly bulkOperations: BulkOperations;
};

export type BulkWrite = {
  /** Undefined in place of a record that needs an operation of its own. No two records have the same key. */
  readonly records: readonly (PageRecord | undefined)[];
  /** Makes the write a restore, after which the shards assign only revisions above this one. */
  readonly floor?: number;
  readonly options: Pick<WriteOptions, 'timeoutMs'>;
  /** Writes the records at these positions one by one. */
  readonly writeSingly: (indexes: readonly number[]) => Promise<readonly Settled<PutResult>[]>;
};

type RecordPage = { readonly indexes: number[]; readonly records: PageRecord[]; bytes: number };

/** Whether the page as such may be at fault, or its bucket may have been replaced. */
const isRefusal = (error: unknown): error is RingraftError =>
  isRingraftError(error) && ['CONFLICT', 'BAD_REQUEST', 'TOO_LARGE', 'NOT_FOUND'].includes(error.code);

/** An earlier attempt of the page may have written what the single write could not. */
function withUnknownOutcome(outcome: Settled<PutResult>): Settled<PutResult> {
  if (outcome.ok || !isRingraftError(outcome.error)) return outcome;
  const { code, message, fields } = outcome.error;
  return { ok: false, error: new RingraftError(code, message, { happened: 'unknown', fields, cause: outcome.error }) };
}

export class PagedWrites {
  constructor(private readonly deps: PagedWritesDeps) {}

  /** Whether plain puts to the bucket travel in pages. False as long as the bucket is not known. */
  supportsPagedPuts(name: string): boolean {
    const bucket = this.deps.buckets.known(name);
    return bucket !== undefined && acceptsKeyPages(bucket, false);
  }

  /** Resolves with the outcomes in the order of the records. */
  async write(name: string, write: BulkWrite): Promise<Settled<PutResult>[]> {
    const { records, floor, options, writeSingly } = write;
    const bucket = await this.deps.buckets.find(name);
    const isRestore = floor !== undefined;
    if (!acceptsKeyPages(bucket, isRestore)) return [...(await writeSingly([...records.keys()]))];
    const { pages, unpagedIndexes } = this.splitIntoPages(records, isRestore);
    const results = new Array<Settled<PutResult>>(records.length);
    const writeUnpaged = async (indexes: readonly number[], isUnknown = false): Promise<void> => {
      if (indexes.length === 0) return;
      // The other records may be written by now, so the call as a whole must not fail.
      const outcomes = await writeSingly(indexes).catch((error: Error) =>
        indexes.map(() => ({ ok: false, error }) as const),
      );
      for (const [index, outcome] of outcomes.entries())
        results[indexes[index] as number] = isUnknown ? withUnknownOutcome(outcome) : outcome;
    };
    const writePages = async (): Promise<void> => {
      const outcomes = await this.deps.bulkOperations.runInExactBucket(bucket, pages, {
        build: (page) => pageOperation(bucket, page, floor),
        convert: ({ revision }) => revision,
        timeoutMs: options.timeoutMs,
      });
      const settle = async (outcome: Settled<number>, { indexes }: RecordPage): Promise<void> => {
        if (!outcome.ok && isRefusal(outcome.error)) return writeUnpaged(indexes, outcome.error.happened !== 'no');
        // The puts of a page get consecutive revisions, and the outcome has the last one.
        let nextRevision = outcome.ok ? outcome.result - indexes.length + 1 : 0;
        for (const recordIndex of indexes)
          results[recordIndex] = outcome.ok
            ? { ok: true, result: { revision: records[recordIndex]?.revision ?? nextRevision++ } }
            : outcome;
      };
      await Promise.all(outcomes.map((outcome, index) => settle(outcome, pages[index] as RecordPage)));
    };
    await Promise.all([writePages(), writeUnpaged(unpagedIndexes)]);
    return results;
  }

  private splitIntoPages(
    records: BulkWrite['records'],
    isRestore: boolean,
  ): { pages: RecordPage[]; unpagedIndexes: number[] } {
    const { routes, bus } = this.deps;
    const maxBytes = Math.min(maxKeyPageBytes, bus.maxPayloadBytes / 2);
    const openPages = new Map<ShardRoute, RecordPage>();
    const pages: RecordPage[] = [];
    const unpagedIndexes: number[] = [];
    records.forEach((record, recordIndex) => {
      const bytes = record === undefined ? Number.POSITIVE_INFINITY : pageRecordBytes(record, isRestore);
      if (record === undefined || bytes > maxPagedRecordBytes) {
        unpagedIndexes.push(recordIndex);
        return;
      }
      const route = routes.routeAt(ringHash(record.key));
      let page = openPages.get(route);
      if (page === undefined || page.bytes + bytes > maxBytes || page.indexes.length === maxPageRecords) {
        page = { indexes: [], records: [], bytes: 0 };
        openPages.set(route, page);
        pages.push(page);
      }
      page.indexes.push(recordIndex);
      page.records.push(record);
      page.bytes += bytes;
    });
    for (const { indexes } of pages) if (indexes.length === 1) unpagedIndexes.push(indexes[0] as number);
    return { pages: pages.filter(({ indexes }) => indexes.length > 1), unpagedIndexes };
  }
}

function pageOperation({ id }: MapBucket, { records }: RecordPage, floor: number | undefined): Operation {
  const isRestore = floor !== undefined;
  const kind = isRestore ? OperationKind.RestorePage : OperationKind.PutPage;
  const operation = writeOperation(kind, id, (records[0] as PageRecord).key, encodeKeyPage(records, isRestore), {});
  operation.expectedRevision = checkedRevision(floor ?? 0, 0);
  return operation;
}

/** Undefined unless the key has a single value, without history or lease. */
function toPageRecordIfPlain({ key, versions, expiresAtMs, lease }: RestoredKey): PageRecord | undefined {
  const [onlyVersion] = versions;
  if (onlyVersion === undefined || versions.length > 1 || lease !== undefined) return undefined;
  const { kind, writtenAtMs, value, revision } = onlyVersion;
  return kind === KeyChange.Put && writtenAtMs === 0 ? { key, value, revision, expiresAtMs } : undefined;
}

/** Writes of keys that were first written elsewhere: in a backup, or at another site. */
export type Restores = {
  /** Restores keys from a backup, with their revisions and versions. Watchers of the bucket are not notified. */
  restoreMany(bucket: string, keys: readonly RestoredKey[], timeoutMs?: number): Promise<Settled<PutResult>[]>;
  /** Merges another site's state of these keys into a leaderless bucket. */
  takeOverMany(bucket: string, keys: readonly TakenKey[], timeoutMs: number): Promise<Settled<void>[]>;
};

export const createRestoreMethods = (bulk: BulkOperations, pagedWrites: PagedWrites): Restores => ({
  async restoreMany(bucket, keys, timeoutMs) {
    const options = timeoutMs === undefined ? noOptions : { timeoutMs: checkedTimeoutMs(timeoutMs) };
    const writeSingly = (indexes: readonly number[]) =>
      bulk.run(bucket, indexes, {
        build: (index, { id }) => restoreOperation(id, keys[index] as RestoredKey),
        convert: toPutResult,
        timeoutMs,
      });
    const floor = keys[0]?.floor ?? 0;
    const records = keys.map((key) => (key.floor === floor ? toPageRecordIfPlain(key) : undefined));
    return pagedWrites.write(bucket, { records, floor, options, writeSingly });
  },

  async takeOverMany(bucket, keys, timeoutMs) {
    checkedTimeoutMs(timeoutMs);
    return bulk.run(bucket, keys, {
      build: (key, { id }) => mergeFromSiteOperation(id, key),
      convert: () => {},
      timeoutMs,
    });
  },
});
