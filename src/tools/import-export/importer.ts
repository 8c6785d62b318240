/**
 * The importer: writes a stream of records to a bucket, with several batches in flight.
 *
 * Invariants:
 * 1. Among records with the same key, the last one in the file is stored, in whatever order the batches arrive. With
 *    `ifAbsent` it is the first one.
 * 2. Every record before the line `allBefore` was stored, left out on purpose, or written to the rejects file.
 * 3. Unless the import stops early, every record is counted once in `StoreRecordsResult` or passed to `onRejected`.
 * 4. Records that share a value of a unique index are written in file order, so that the later one is refused.
 * 5. A record is not refused for a unique value that an earlier write frees. A record that a later one of its
 *    batch replaces is not written, and frees nothing.
 * 6. A key that never expires does not get the bucket's TTL. No put can say so, so a touch follows it. Siblings and
 *    CRDTs have no touch, and are refused.
 */
import {
  type BulkThrottle,
  bytesToMapKey,
  InFlightWindow,
  isRingraftError,
  RingraftError,
  resultUnlessAborted,
  withUnknownOutcome,
} from '../../base/index.js';
import type { BatchOperation, PutResult, Settled, WriteOptions } from '../../protocol/calls/index.js';
import {
  type IndexSource,
  isRoundedEntry,
  largeIntegersOf,
  parseIndexSource,
  uniqueValuesOf,
} from '../../protocol/indexes/index.js';
import { enforcesUniqueness, type MapBucket, maxTtlMs } from '../../protocol/wire/index.js';
import { type CrdtKind, CrdtWriter, crdtKinds } from './crdt-writer.js';
import { rejectsFileTextOf } from './export-text.js';
import { memberExpiriesNotSupported } from './member-expiries.js';
import {
  type BadRecord,
  type ImportClient,
  type ImportedRecord,
  isBadRecord,
  neverExpires,
  type RecordGroups,
} from './record.js';
import { badRecord, detachString, errorOfRecord } from './record-errors.js';
import { estimateRecordBytes } from './record-groups.js';
import { siblingsNotSupported, storeSiblings } from './siblings.js';

const recordsPerBatch = 512;
/** A batch is divided among the shards, and a page pays off only with many records. */
const recordsPerPagedBatch = 2048;
/** The maximum number of rows in a batch, including those with a duplicate key. */
const maxRowsPerBatch = 8 * recordsPerBatch;
const bytesPerBatch = 4 * 1024 * 1024;
/** The maximum number of batches being written while the next ones are read. */
const maxBatchesInFlight = 4;

/** Whether the input itself is at fault, so that a retry would fail in the same way. */
export const isInputError = (error: unknown): error is RingraftError =>
  isRingraftError(error) && ['TOO_LARGE', 'BAD_REQUEST', 'NOT_UNIQUE'].includes(error.code);

/** Ends when the signal is aborted, even while the input is silent. */
async function* untilAborted(groups: RecordGroups, signal: AbortSignal): RecordGroups {
  const iterator = groups[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await resultUnlessAborted(iterator.next(), signal);
      if (next === undefined || next.done) return;
      yield next.value;
    }
  } finally {
    // A generator closes only after its pending read.
    await resultUnlessAborted(Promise.resolve(iterator.return?.()), signal);
  }
}

export type StoreRecordsOptions = {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly onStored?: (records: readonly ImportedRecord[]) => void;
  /** Receives each key that `ifAbsent` found in the bucket. */
  readonly onPresent?: (key: Buffer) => void;
  /** Receives each record that cannot be stored. If undefined, the first such record stops the import. */
  readonly onRejected?: ((rejectedRecord: BadRecord) => void) | undefined;
  readonly ifAbsent?: boolean;
  /** The CRDT type of the bucket, if it holds counters, sets, flags or maps. */
  readonly merge?: CrdtKind | undefined;
  /** Whether the bucket keeps siblings (concurrent values of one key). */
  readonly holdsSiblings?: boolean;
  readonly hasBucketTtl?: boolean;
  /** Returns a record's values in the bucket's unique indexes. */
  readonly uniqueValuesOf?: ((record: Pick<ImportedRecord, 'key' | 'value'>) => readonly string[]) | undefined;
  /** Whether the client applies writes in the order of the calls, so that none can overtake an earlier one. */
  readonly appliesInOrder?: boolean;
  readonly rateLimit?: ImportRateLimit | undefined;
  readonly debtThrottle?: BulkThrottle | undefined;
  readonly wallMs?: () => number;
  /** Called for each record whose TTL depends on `wallMs` being right. */
  readonly onAbsoluteExpiry?: () => void;
};

/** The options that follow from the bucket's settings. A bucket whose settings could not be read may have a TTL. */
export function storeOptionsFor(
  bucket: MapBucket | undefined,
): Pick<StoreRecordsOptions, 'merge' | 'holdsSiblings' | 'hasBucketTtl' | 'uniqueValuesOf'> {
  const merge = bucket?.merging?.kind;
  const sources = (bucket?.indexes ?? []).filter(enforcesUniqueness).map(({ on }) => parseIndexSource(on));
  const valuesOf = ({ key, value }: Pick<ImportedRecord, 'key' | 'value'>): readonly string[] =>
    uniqueValuesOf(sources, key, value).flatMap(({ entries }, index) => {
      const exactEntries = entries.filter((entry) => !isRoundedEntry(entry));
      const integers =
        exactEntries.length < entries.length ? largeIntegersOf(sources[index] as IndexSource, key, value).keys() : [];
      return [
        ...exactEntries.map((entry) => `${index} ${bytesToMapKey(entry)}`),
        ...Array.from(integers, (digits) => `${index}=${digits}`),
      ];
    });
  return {
    merge: crdtKinds.find((kind) => kind === merge),
    holdsSiblings: merge === 'siblings',
    hasBucketTtl: bucket?.ttlMs !== 0,
    uniqueValuesOf: sources.length === 0 ? undefined : valuesOf,
  };
}

type ImportRateLimit = {
  /** The maximum number of records per second. */
  readonly maxRate: number;
  readonly pause: (ms: number) => Promise<void>;
};

export type StoreRecordsResult = {
  /** The number of successful writes. A key that recurs in a later batch is written and counted again. */
  stored: number;
  /** Records that were not written because a later one in their batch has the same key. */
  replaced: number;
  /** Records skipped by `ifAbsent` because the key already existed. */
  present: number;
  /** Records whose TTL had already passed. */
  expired: number;
  /** The line to resume from: every record before it is done. */
  allBefore: number;
  /**
   * The highest line that was stored. It can be past `allBefore`: when the cluster refuses a record, the rest of its
   * batch and the other batches in flight are still written.
   */
  lastStoredLine: number;
  /** The error that stopped the import, if any. */
  failure: unknown;
  /** Whether a write failed with an unknown outcome. */
  hasUnknownWrites: boolean;
};

type Batch = {
  /**
   * The records of each key, in file order. Only one is written; if the cluster refuses it, the next candidate is
   * tried.
   */
  readonly records: Map<string, ImportedRecord[]>;
  /** Records with an empty key. Each is rejected when the batch is sent; they do not count as duplicates. */
  readonly keyless: ImportedRecord[];
  readonly uniqueValues: Set<string>;
  readonly first: ImportedRecord;
  readonly maxRecords: number;
  rows: number;
  bytes: number;
};

const noUniqueValues: readonly string[] = [];

const sharesUniqueValue = (batch: Batch | undefined, uniqueValues: readonly string[]): boolean =>
  uniqueValues.length > 0 && uniqueValues.some((value) => batch?.uniqueValues.has(value));

const isUniqueViolation = (outcome: Settled<unknown> | undefined): boolean =>
  outcome?.ok === false && isRingraftError(outcome.error, 'NOT_UNIQUE');

/** Never rejects: an error is returned in `failure`. */
export async function storeRecords(
  client: ImportClient,
  bucket: string,
  groups: RecordGroups,
  options: StoreRecordsOptions,
): Promise<StoreRecordsResult> {
  return new Importer(client, bucket, options).run(groups);
}

class Importer {
  private readonly result: StoreRecordsResult = {
    stored: 0,
    replaced: 0,
    present: 0,
    expired: 0,
    allBefore: 1,
    lastStoredLine: 0,
    failure: undefined,
    hasUnknownWrites: false,
  };
  private readonly inFlight = new InFlightWindow<Batch>(maxBatchesInFlight);
  private batch: Batch | undefined;
  private readonly startedMs = performance.now();
  private readonly crdtWriter: CrdtWriter | undefined;
  private sentRecords = 0;
  private firstFailedLine = Number.POSITIVE_INFINITY;

  constructor(
    private readonly client: ImportClient,
    private readonly bucket: string,
    private readonly options: StoreRecordsOptions,
  ) {
    this.crdtWriter = options.merge && new CrdtWriter(client, bucket, options.merge, options.timeoutMs);
  }

  async run(groups: RecordGroups): Promise<StoreRecordsResult> {
    // One line of JSON can hold many records, so a line counts as done only when the reader has reached a later line.
    let line = 1;
    let readFailure: { readonly error: unknown } | undefined;
    try {
      for await (const records of untilAborted(groups, this.options.signal)) {
        for (const record of records) {
          line = record.line;
          if (this.isStopped) break;
          if (isBadRecord(record)) this.rejectRecord(record);
          else {
            const keyId = bytesToMapKey(record.key);
            const uniqueValues = this.options.uniqueValuesOf?.(record) ?? noUniqueValues;
            if (sharesUniqueValue(this.batch, uniqueValues)) await this.flush();
            if (this.conflictsWithInFlight(keyId, uniqueValues)) await this.inFlight.waitForAll();
            this.add(keyId, record, uniqueValues);
            if (this.isBatchFull) await this.flush();
          }
        }
        if (this.isStopped) break;
      }
    } catch (error) {
      readFailure = { error };
      if (error instanceof RingraftError && Number(error.fields.line) > line) line++;
    }
    // The records read before a parse error are still stored, so that the import of the repaired file can resume there.
    if (!this.isStopped) await this.flush();
    await this.inFlight.waitForAll();
    this.result.allBefore = Math.min(line, this.firstFailedLine, this.batch?.first.line ?? line);
    this.result.failure ??= readFailure?.error;
    return this.result;
  }

  private get isStopped(): boolean {
    return this.result.failure !== undefined || this.options.signal.aborted;
  }

  private rejectRecord(rejectedRecord: BadRecord): void {
    if (this.options.onRejected === undefined) throw rejectedRecord.error;
    this.options.onRejected(rejectedRecord);
  }

  /**
   * Drops or copies a record's source text, which is a slice that would keep a whole chunk of the file in memory. Only
   * the rejects file needs the text.
   */
  private withDetachedSourceText(parsedRecord: ImportedRecord): ImportedRecord {
    if (parsedRecord.source === undefined) return parsedRecord;
    return { ...parsedRecord, source: this.options.onRejected === undefined ? '' : detachString(parsedRecord.source) };
  }

  private add(keyId: string, parsedRecord: ImportedRecord, uniqueValues: readonly string[]): void {
    const record = this.withDetachedSourceText(parsedRecord);
    const { wallMs = Date.now } = this.options;
    if (keyId === '' && this.options.onRejected === undefined) throw emptyKeyRecord(record).error;
    if ((record.expiresAtMs ?? record.memberExpiries) !== undefined && !record.isExpiryRelative)
      this.options.onAbsoluteExpiry?.();
    if (keyId !== '' && record.expiresAtMs !== undefined && record.expiresAtMs <= wallMs()) {
      this.result.expired++;
      return;
    }
    this.batch ??= {
      records: new Map(),
      keyless: [],
      uniqueValues: new Set(),
      first: record,
      maxRecords: this.usesPagedWrites ? recordsPerPagedBatch : recordsPerBatch,
      rows: 0,
      bytes: 0,
    };
    const { batch } = this;
    const sameKeyRecords = batch.records.get(keyId);
    if (keyId === '') batch.keyless.push(record);
    else if (sameKeyRecords === undefined) batch.records.set(keyId, [record]);
    else sameKeyRecords.push(record);
    for (const value of uniqueValues) batch.uniqueValues.add(value);
    batch.rows++;
    batch.bytes += estimateRecordBytes(record);
  }

  /** With a rate limit the batches stay small, because it is enforced between them. */
  private get usesPagedWrites(): boolean {
    const { ifAbsent = false, rateLimit } = this.options;
    return !ifAbsent && rateLimit === undefined && this.client.paged?.supportsPagedPuts(this.bucket) === true;
  }

  private get isBatchFull(): boolean {
    const { batch } = this;
    if (batch === undefined) return false;
    return batch.records.size >= batch.maxRecords || batch.rows >= maxRowsPerBatch || batch.bytes >= bytesPerBatch;
  }

  private conflictsWithInFlight(keyId: string, uniqueValues: readonly string[]): boolean {
    return this.inFlight.some((batch) => batch.records.has(keyId) || sharesUniqueValue(batch, uniqueValues));
  }

  private async flush(): Promise<void> {
    const { batch } = this;
    if (batch === undefined) return;
    this.batch = undefined;
    while (this.inFlight.isFull) await this.inFlight.waitForAny();
    await this.throttle(batch.records.size);
    await this.options.debtThrottle?.acquire(batch.bytes);
    const done = this.send(batch, this.inFlight.waitForAll()).catch((error: unknown) => {
      this.recordFailure(batch.first.line, errorOfRecord(batch.first, error));
    });
    this.inFlight.add(done, batch);
  }

  private async throttle(records: number): Promise<void> {
    const { rateLimit } = this.options;
    if (rateLimit === undefined) return;
    const waitMs = this.startedMs + (1000 * this.sentRecords) / rateLimit.maxRate - performance.now();
    this.sentRecords += records;
    if (waitMs > 0) await rateLimit.pause(waitMs);
  }

  private async send({ records, keyless }: Batch, earlierBatchesDone: Promise<unknown>): Promise<void> {
    const { ifAbsent = false, onStored, onPresent } = this.options;
    for (const record of keyless) this.rejectRecord(emptyKeyRecord(record));
    for (let pendingByKey = [...records.values()]; pendingByKey.length > 0;) {
      const attemptedRecords = pendingByKey.map(
        (sameKeyRecords) => (ifAbsent ? sameKeyRecords.shift() : sameKeyRecords.pop()) as ImportedRecord,
      );
      const putOutcomes = await this.putRetryingUniqueViolations(earlierBatchesDone, attemptedRecords);
      const outcomes = await this.removeTtls(attemptedRecords, putOutcomes);
      const stored = attemptedRecords.filter((_, index) => outcomes[index]?.ok);
      this.result.stored += stored.length;
      for (const { line } of stored) this.result.lastStoredLine = Math.max(this.result.lastStoredLine, line);
      onStored?.(stored);
      pendingByKey = pendingByKey.filter((sameKeyRecords, index) => {
        const outcome = outcomes[index] as Settled<unknown>;
        const record = attemptedRecords[index] as ImportedRecord;
        if (outcome.ok) this.result[ifAbsent ? 'present' : 'replaced'] += sameKeyRecords.length;
        else if (ifAbsent && isRingraftError(outcome.error, 'CONFLICT')) {
          this.result.present += 1 + sameKeyRecords.length;
          onPresent?.(record.key);
        } else return this.rejectOrStop(record, outcome.error, sameKeyRecords) && sameKeyRecords.length > 0;
        return false;
      });
    }
  }

  /**
   * A duplicate may have overtaken the write that frees its value, so the duplicates are sent again once the earlier
   * writes have ended. Only if one of them is then stored, which may free another value, do the rest follow one by one.
   */
  private async putRetryingUniqueViolations(
    earlierBatchesDone: Promise<unknown>,
    records: readonly ImportedRecord[],
  ): Promise<readonly Settled<unknown>[]> {
    const outcomes = [...(await this.put(records))];
    const violationIndexes = [...outcomes.keys()].filter((index) => isUniqueViolation(outcomes[index]));
    if (violationIndexes.length === 0 || this.options.appliesInOrder) return outcomes;
    const retry = async (indexes: readonly number[]): Promise<void> => {
      const retryOutcomes = await this.put(indexes.map((index) => records[index] as ImportedRecord));
      for (const [retryIndex, index] of indexes.entries())
        outcomes[index] = retryOutcomes[retryIndex] as Settled<unknown>;
    };
    await earlierBatchesDone;
    await retry(violationIndexes);
    if (!violationIndexes.some((index) => outcomes[index]?.ok)) return outcomes;
    for (const index of violationIndexes) {
      if (this.isStopped || outcomes.some((outcome) => !outcome.ok && !isInputError(outcome.error))) break;
      if (isUniqueViolation(outcomes[index])) await retry([index]);
    }
    return outcomes;
  }

  private async put(records: readonly ImportedRecord[]): Promise<readonly Settled<unknown>[]> {
    if (records.every((record) => this.isPlain(record))) return this.putValues(records);
    const plainRecords = records.filter((record) => this.isPlain(record));
    const [outcomes, siblingOutcomes] = await Promise.all([
      plainRecords.length === 0 ? [] : this.putValues(plainRecords),
      Promise.all(records.map((record) => (this.isPlain(record) ? undefined : this.putSiblingsOrRefuse(record)))),
    ]);
    let nextPlainIndex = 0;
    return siblingOutcomes.map((outcome) => outcome ?? (outcomes[nextPlainIndex++] as Settled<unknown>));
  }

  private needsTtlRemoved(record: ImportedRecord): boolean {
    return this.options.hasBucketTtl === true && neverExpires(record);
  }

  /** Removes the TTL of each stored key that never expires. A key that another client has written since is left alone. */
  private async removeTtls(
    records: readonly ImportedRecord[],
    putOutcomes: readonly Settled<unknown>[],
  ): Promise<readonly Settled<unknown>[]> {
    const { timeoutMs } = this.options;
    const touches = records.flatMap((record, index) => {
      const outcome = putOutcomes[index];
      if (outcome?.ok !== true || !this.needsTtlRemoved(record)) return [];
      // A leaderless bucket has no revisions.
      const revision = (outcome.result as { readonly result?: PutResult } | undefined)?.result?.revision;
      const options = { timeoutMs, ...(revision ? { ifRevision: revision } : {}) };
      return { index, operation: { op: 'touch', key: record.key, options } as const };
    });
    if (touches.length === 0) return putOutcomes;
    const touchOutcomes = await this.client.batch(
      this.bucket,
      touches.map(({ operation }) => operation),
    );
    const outcomes = [...putOutcomes];
    for (const [position, { index }] of touches.entries()) {
      const outcome = touchOutcomes[position] as Settled<unknown>;
      if (outcome.ok || isRingraftError(outcome.error, 'CONFLICT')) continue;
      outcomes[index] = {
        ok: false,
        error: withUnknownOutcome(outcome.error, 'the key is stored with a TTL') as Error,
      };
    }
    return outcomes;
  }

  /** Whether the record has no siblings, and no expiry times that the bucket cannot hold. */
  private isPlain(record: ImportedRecord): boolean {
    if (record.siblings !== undefined) return false;
    return this.crdtWriter === undefined ? record.memberExpiries === undefined : !this.needsTtlRemoved(record);
  }

  private async putSiblingsOrRefuse(record: ImportedRecord): Promise<Settled<unknown>> {
    const { client, bucket } = this;
    const { timeoutMs, holdsSiblings = false, merge } = this.options;
    const { key, siblings } = record;
    const hasNoTouch = siblings === undefined ? merge !== undefined : holdsSiblings;
    if (hasNoTouch && this.needsTtlRemoved(record)) return { ok: false, error: ttlNotRemovable(bucket, merge) };
    if (siblings === undefined || record.memberExpiries !== undefined)
      return { ok: false, error: memberExpiriesNotSupported(bucket) };
    if (!holdsSiblings) return { ok: false, error: siblingsNotSupported(bucket, siblings) };
    return storeSiblings(client, bucket, { key, siblings, options: this.writeOptions(record) }, timeoutMs);
  }

  private writeOptions(record: ImportedRecord, nowMs = (this.options.wallMs ?? Date.now)()): WriteOptions {
    const { timeoutMs, ifAbsent = false } = this.options;
    // The longest TTL keeps the key until its touch, however short the bucket's is.
    const expiresAtMs = this.needsTtlRemoved(record) ? nowMs + maxTtlMs : record.expiresAtMs;
    const ttl = expiresAtMs === undefined ? {} : { ttlMs: Math.max(1, Math.ceil(expiresAtMs - nowMs)) };
    return { timeoutMs, ...(ifAbsent ? { ifAbsent } : {}), ...ttl };
  }

  private putValues(records: readonly ImportedRecord[]): Promise<readonly Settled<unknown>[]> {
    const { timeoutMs, ifAbsent = false, wallMs = Date.now } = this.options;
    const options = { timeoutMs, ...(ifAbsent ? { ifAbsent } : {}) };
    const nowMs = wallMs();
    const withOptions = (record: ImportedRecord) => {
      const { key, value } = record;
      return { key, value, options: this.writeOptions(record, nowMs) };
    };
    const crdtWriter = this.crdtWriter;
    if (crdtWriter !== undefined) {
      const expiryFields = ({ memberExpiries: times }: ImportedRecord) =>
        times === undefined ? {} : { expiries: { times, nowMs } };
      return Promise.all(
        records.map((record) => crdtWriter.store({ ...withOptions(record), ...expiryFields(record) })),
      );
    }
    if (!records.some((record) => record.expiresAtMs !== undefined || this.needsTtlRemoved(record))) {
      const putMany = (recordBatch: readonly ImportedRecord[]) =>
        this.client.putMany(
          this.bucket,
          recordBatch.map(({ key, value }) => [key, value] as const),
          options,
        );
      const pagedWriter = ifAbsent ? undefined : this.client.paged;
      if (pagedWriter === undefined) return putMany(records);
      const writeSingly = (indexes: readonly number[]) =>
        putMany(indexes.map((index) => records[index] as ImportedRecord)) as Promise<Settled<PutResult>[]>;
      return pagedWriter.write(this.bucket, { records, options, writeSingly });
    }
    const operations = records.map((record): BatchOperation => ({ op: 'put', ...withOptions(record) }));
    return this.client.batch(this.bucket, operations);
  }

  /**
   * Puts the record aside if the error is the record's own fault, and returns true. Any other error, such as an
   * unavailable cluster, stops the import.
   */
  private rejectOrStop(record: ImportedRecord, error: Error, sameKeyRecords: readonly ImportedRecord[]): boolean {
    const { onRejected } = this.options;
    const recordError = errorOfRecord(record, error);
    if (onRejected === undefined || !isInputError(error)) {
      this.recordFailure(Math.min(record.line, sameKeyRecords[0]?.line ?? record.line), recordError);
      return false;
    }
    onRejected(badRecord(record.line, rejectsFileTextOf(record), recordError));
    return true;
  }

  /** Records a failure that leaves the import undone from `line` on. The failure with the lowest line is reported. */
  private recordFailure(line: number, failure: unknown): void {
    if (line < this.firstFailedLine) [this.firstFailedLine, this.result.failure] = [line, failure];
    if (isRingraftError(failure) && failure.happened === 'unknown') this.result.hasUnknownWrites = true;
  }
}

const ttlNotRemovable = (bucket: string, kind: CrdtKind | undefined): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `the key never expires, but bucket ${bucket} gives its TTL to every ${kind ?? 'sibling'}. Run \`kvctl bucket config ${bucket} --ttl 0\` first, and set the TTL again afterwards`,
  );

const emptyKeyRecord = (record: ImportedRecord): BadRecord =>
  badRecord(
    record.line,
    rejectsFileTextOf(record),
    errorOfRecord(record, new RingraftError('BAD_REQUEST', 'the key is empty')),
  );
