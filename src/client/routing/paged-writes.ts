/**
 * Bulk writes as key pages (`key-pages.ts`), which spare client and nodes the bookkeeping for each key.
 *
 * Invariant: every record gets the outcome that a single write would have. Records that no page can carry, those of a
 * refused page, and all records in a cluster without the feature are written one by one.
 */
import { isRingraftError, RingraftError, supports } from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import {
  encodeKeyPage,
  levelOf,
  type MapBucket,
  maxKeyPageBytes,
  maxPageRecords,
  type Operation,
  OperationKind,
  type PageRecord,
  pageRecordBytes,
  takesPages,
} from '../../protocol/wire/index.js';
import type { PutResult, Settled, WriteOptions } from '../core/index.js';
import { checkedRevision, writeOperation } from '../core/index.js';
import type { BucketNames } from './bucket-names.js';
import type { BulkOperations } from './bulk-operations.js';
import type { RoutingTable, ShardRoute } from './routing-table.js';

/** A larger record gains nothing from a page. */
const maxRecordBytes = 16 * 1024;

export type PagedWritesParts = {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly routes: RoutingTable;
  readonly buckets: BucketNames;
  readonly bulk: BulkOperations;
};

export type BulkWrite = {
  /** Undefined in place of a record that needs an operation of its own. No two records have the same key. */
  readonly records: readonly (PageRecord | undefined)[];
  /** Makes the write a restore, after which the shards assign only revisions above this one. */
  readonly floor?: number;
  readonly options: Pick<WriteOptions, 'timeoutMs'>;
  /** Writes the records at these positions one by one. */
  readonly singly: (places: readonly number[]) => Promise<readonly Settled<PutResult>[]>;
};

type Page = { readonly places: number[]; readonly records: PageRecord[]; bytes: number };

/** Whether the page as such may be at fault, or its bucket may have been replaced. */
const isRefusal = (error: unknown): error is RingraftError =>
  isRingraftError(error) && ['CONFLICT', 'BAD_REQUEST', 'TOO_LARGE', 'NOT_FOUND'].includes(error.code);

/** An earlier attempt of the page may have written what the single write could not. */
function afterUnknown(outcome: Settled<PutResult>): Settled<PutResult> {
  if (outcome.ok || !isRingraftError(outcome.error)) return outcome;
  const { code, message, fields } = outcome.error;
  return { ok: false, error: new RingraftError(code, message, { happened: 'unknown', fields, cause: outcome.error }) };
}

export class PagedWrites {
  constructor(private readonly parts: PagedWritesParts) {}

  /** Whether plain puts to the bucket travel in pages. False as long as the bucket is not known. */
  takesPuts(name: string): boolean {
    const bucket = this.parts.buckets.known(name);
    return bucket !== undefined && this.takes(bucket, false);
  }

  private takes(bucket: MapBucket, isRestore: boolean): boolean {
    return supports(levelOf(this.parts.routes.map), 'keyPages') && takesPages(bucket, isRestore);
  }

  /** Resolves with the outcomes in the order of the records. */
  async write(name: string, write: BulkWrite): Promise<Settled<PutResult>[]> {
    const { records, floor, options, singly } = write;
    const bucket = await this.parts.buckets.find(name);
    const isRestore = floor !== undefined;
    if (!this.takes(bucket, isRestore)) return [...(await singly([...records.keys()]))];
    const { pages, others } = this.divide(records, isRestore);
    const settled = new Array<Settled<PutResult>>(records.length);
    const writeSingly = async (places: readonly number[], isUnknown = false): Promise<void> => {
      if (places.length === 0) return;
      // The other records may be written by now, so the call as a whole must not fail.
      const outcomes = await singly(places).catch((error: Error) => places.map(() => ({ ok: false, error }) as const));
      for (const [at, outcome] of outcomes.entries())
        settled[places[at] as number] = isUnknown ? afterUnknown(outcome) : outcome;
    };
    const writePages = async (): Promise<void> => {
      const outcomes = await this.parts.bulk.runOn(bucket, pages, {
        build: (page) => pageOperation(bucket, page, floor),
        convert: ({ revision }) => revision,
        timeoutMs: options.timeoutMs,
      });
      const settle = async (outcome: Settled<number>, { places }: Page): Promise<void> => {
        if (!outcome.ok && isRefusal(outcome.error)) return writeSingly(places, outcome.error.happened !== 'no');
        // The puts of a page get consecutive revisions, and the outcome has the last one.
        let next = outcome.ok ? outcome.result - places.length + 1 : 0;
        for (const place of places)
          settled[place] = outcome.ok
            ? { ok: true, result: { revision: records[place]?.revision ?? next++ } }
            : outcome;
      };
      await Promise.all(outcomes.map((outcome, at) => settle(outcome, pages[at] as Page)));
    };
    await Promise.all([writePages(), writeSingly(others)]);
    return settled;
  }

  private divide(records: BulkWrite['records'], isRestore: boolean): { pages: Page[]; others: number[] } {
    const { routes, bus } = this.parts;
    const maxBytes = Math.min(maxKeyPageBytes, bus.maxPayloadBytes / 2);
    const open = new Map<ShardRoute, Page>();
    const pages: Page[] = [];
    const others: number[] = [];
    records.forEach((record, place) => {
      const bytes = record === undefined ? Number.POSITIVE_INFINITY : pageRecordBytes(record, isRestore);
      if (record === undefined || bytes > maxRecordBytes) {
        others.push(place);
        return;
      }
      const route = routes.routeAt(ringHash(record.key));
      let page = open.get(route);
      if (page === undefined || page.bytes + bytes > maxBytes || page.places.length === maxPageRecords) {
        page = { places: [], records: [], bytes: 0 };
        open.set(route, page);
        pages.push(page);
      }
      page.places.push(place);
      page.records.push(record);
      page.bytes += bytes;
    });
    for (const { places } of pages) if (places.length === 1) others.push(places[0] as number);
    return { pages: pages.filter(({ places }) => places.length > 1), others };
  }
}

function pageOperation({ id }: MapBucket, { records }: Page, floor: number | undefined): Operation {
  const isRestore = floor !== undefined;
  const kind = isRestore ? OperationKind.RestorePage : OperationKind.PutPage;
  const operation = writeOperation(kind, id, (records[0] as PageRecord).key, encodeKeyPage(records, isRestore), {});
  operation.expectedRevision = checkedRevision(floor ?? 0, 0);
  return operation;
}

/** Undefined unless it is a direct client. Pages are not part of the public type `RingraftClient`. */
export const pagedWritesOf = (client: object): PagedWrites | undefined =>
  (client as { readonly paged?: PagedWrites }).paged;
