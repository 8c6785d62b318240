/**
 * The importer: writes a stream of records to a bucket, with several batches in flight.
 *
 * Invariants:
 * 1. Among records with the same key, the last one in the file is stored, in whatever order the batches arrive. With
 *    `ifAbsent` it is the first one.
 * 2. Every record before the line `allBefore` was stored, left out on purpose, or put aside in the rejects file.
 * 3. Unless the import stops early, every record is counted once in `Stored` or passed to `putAside`.
 * 4. Records that share a value of a unique index are written in file order, so that the later one is refused.
 * 5. A record is not refused for a unique value that an earlier write frees. A record that a later one of its
 *    batch replaces is not written, and frees nothing.
 */
import { isRingraftError, mapKey, RingraftError, resultUnlessAborted } from '../../base/index.js';
import type { BatchOperation, PutResult, Settled, WriteOptions } from '../../client/core/index.js';
import { pagedWritesOf } from '../../client/routing/index.js';
import { sourceOf } from './export-text.js';
import { noMemberExpiries } from './member-expiries.js';
import { type MergedKind, MergedStoring } from './merged-values.js';
import {
  atLine,
  type BadRecord,
  badRecord,
  bytesOf,
  detached,
  type Groups,
  type ImportClient,
  type ImportedRecord,
  isBad,
} from './record.js';
import { siblingsNotSupported, storeSiblings } from './siblings.js';

const recordsPerBatch = 512;
/** A batch is divided among the shards, and a page pays off only with many records. */
const recordsPerPagedBatch = 2048;
/** The maximum number of rows in a batch, including those with a duplicate key. */
const maxRowsPerBatch = 8 * recordsPerBatch;
const bytesPerBatch = 4 * 1024 * 1024;
/** The maximum number of batches being written while the next ones are read. */
const batchesInFlight = 4;

/** Whether the input itself is at fault, so that a retry would fail in the same way. */
export const isFaultOfInput = (error: unknown): error is RingraftError =>
  isRingraftError(error) && ['TOO_LARGE', 'BAD_REQUEST', 'NOT_UNIQUE'].includes(error.code);

/** Ends when the signal is aborted, even while the input is silent. */
async function* untilAborted(groups: Groups, signal: AbortSignal): Groups {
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

export type StoreOptions = {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly onStored?: (records: readonly ImportedRecord[]) => void;
  /** Receives each record that cannot be stored. If undefined, the first such record stops the import. */
  readonly putAside?: ((bad: BadRecord) => void) | undefined;
  readonly ifAbsent?: boolean;
  /** The CRDT type of the bucket, if it holds counters, sets, flags or maps. */
  readonly merge?: MergedKind | undefined;
  /** Whether the bucket keeps siblings (concurrent values of one key). */
  readonly holdsSiblings?: boolean;
  /** Returns a record's values in the bucket's unique indexes. */
  readonly uniqueValuesOf?: ((record: ImportedRecord) => readonly string[]) | undefined;
  /** Whether the client applies writes in the order of the calls, so that none can overtake an earlier one. */
  readonly appliesInOrder?: boolean;
  readonly pace?: Pace | undefined;
  readonly wallMs?: () => number;
};

export type Pace = {
  /** The maximum number of records per second. */
  readonly maxRate: number;
  readonly pause: (ms: number) => Promise<void>;
};

export type Stored = {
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
  /** Records with an empty key. Each is put aside when the batch is sent; they do not count as duplicates. */
  readonly keyless: ImportedRecord[];
  readonly uniqueValues: Set<string>;
  readonly firstLine: number;
  readonly maxRecords: number;
  rows: number;
  bytes: number;
};

type Sent = { readonly batch: Batch; readonly done: Promise<void> };

const none: readonly string[] = [];

const sharesAny = (batch: Batch | undefined, uniqueValues: readonly string[]): boolean =>
  uniqueValues.length > 0 && uniqueValues.some((value) => batch?.uniqueValues.has(value));

const isDuplicate = (outcome: Settled<unknown> | undefined): boolean =>
  outcome?.ok === false && isRingraftError(outcome.error, 'NOT_UNIQUE');

/** Never rejects: an error is returned in `failure`. */
export async function storeRecords(
  client: ImportClient,
  bucket: string,
  groups: Groups,
  options: StoreOptions,
): Promise<Stored> {
  return new Importer(client, bucket, options).run(groups);
}

class Importer {
  private readonly done: Stored = {
    stored: 0,
    replaced: 0,
    present: 0,
    expired: 0,
    allBefore: 1,
    lastStoredLine: 0,
    failure: undefined,
    hasUnknownWrites: false,
  };
  private inFlight: readonly Sent[] = [];
  private batch: Batch | undefined;
  private readonly startedMs = performance.now();
  private readonly merged: MergedStoring | undefined;
  private sent = 0;
  private firstFailedLine = Number.POSITIVE_INFINITY;

  constructor(
    private readonly client: ImportClient,
    private readonly bucket: string,
    private readonly options: StoreOptions,
  ) {
    this.merged = options.merge && new MergedStoring(client, bucket, options.merge, options.timeoutMs);
  }

  async run(groups: Groups): Promise<Stored> {
    // One line of JSON can hold many records, so a line counts as done only when the reader has reached a later line.
    let line = 1;
    let unread: { readonly error: unknown } | undefined;
    try {
      for await (const records of untilAborted(groups, this.options.signal)) {
        for (const record of records) {
          line = record.line;
          if (this.isOver) break;
          if (isBad(record)) this.refuse(record);
          else {
            const name = mapKey(record.key);
            const uniqueValues = this.options.uniqueValuesOf?.(record) ?? none;
            if (sharesAny(this.batch, uniqueValues)) await this.flush();
            if (this.isInFlight(name, uniqueValues)) await Promise.all(this.inFlight.map(({ done }) => done));
            this.add(name, record, uniqueValues);
            if (this.isBatchFull) await this.flush();
          }
        }
        if (this.isOver) break;
      }
    } catch (error) {
      unread = { error };
      if (error instanceof RingraftError && Number(error.fields.line) > line) line++;
    }
    // The records read before a parse error are still stored, so that the import of the repaired file can resume there.
    if (!this.isOver) await this.flush();
    await Promise.all(this.inFlight.map(({ done }) => done));
    this.done.allBefore = Math.min(line, this.firstFailedLine, this.batch?.firstLine ?? line);
    this.done.failure ??= unread?.error;
    return this.done;
  }

  private get isOver(): boolean {
    return this.done.failure !== undefined || this.options.signal.aborted;
  }

  private refuse(bad: BadRecord): void {
    if (this.options.putAside === undefined) throw bad.error;
    this.options.putAside(bad);
  }

  /**
   * Drops or copies a record's source text, which is a slice that would keep a whole chunk of the file in memory. Only
   * the rejects file needs the text.
   */
  private held(read: ImportedRecord): ImportedRecord {
    if (read.source === undefined) return read;
    return { ...read, source: this.options.putAside === undefined ? '' : detached(read.source) };
  }

  private add(name: string, read: ImportedRecord, uniqueValues: readonly string[]): void {
    const record = this.held(read);
    const { wallMs = Date.now } = this.options;
    if (name === '' && this.options.putAside === undefined) throw withoutKey(record).error;
    if (name !== '' && record.expiresAtMs !== undefined && record.expiresAtMs <= wallMs()) {
      this.done.expired++;
      return;
    }
    this.batch ??= {
      records: new Map(),
      keyless: [],
      uniqueValues: new Set(),
      firstLine: record.line,
      maxRecords: this.isPaged ? recordsPerPagedBatch : recordsPerBatch,
      rows: 0,
      bytes: 0,
    };
    const { batch } = this;
    const earlier = batch.records.get(name);
    if (name === '') batch.keyless.push(record);
    else if (earlier === undefined) batch.records.set(name, [record]);
    else earlier.push(record);
    for (const value of uniqueValues) batch.uniqueValues.add(value);
    batch.rows++;
    batch.bytes += bytesOf(record);
  }

  /** With a rate limit the batches stay small, because it is enforced between them. */
  private get isPaged(): boolean {
    const { ifAbsent = false, pace } = this.options;
    return !ifAbsent && pace === undefined && pagedWritesOf(this.client)?.takesPuts(this.bucket) === true;
  }

  private get isBatchFull(): boolean {
    const { batch } = this;
    if (batch === undefined) return false;
    return batch.records.size >= batch.maxRecords || batch.rows >= maxRowsPerBatch || batch.bytes >= bytesPerBatch;
  }

  private isInFlight(name: string, uniqueValues: readonly string[]): boolean {
    return this.inFlight.some(({ batch }) => batch.records.has(name) || sharesAny(batch, uniqueValues));
  }

  private async flush(): Promise<void> {
    const { batch } = this;
    if (batch === undefined) return;
    this.batch = undefined;
    if (this.inFlight.length >= batchesInFlight) await Promise.race(this.inFlight.map(({ done }) => done));
    await this.keepToRate(batch.records.size);
    const done = this.send(batch, this.inFlight)
      .catch((error: unknown) => {
        this.stop(batch.firstLine, withLine(batch.firstLine, error));
      })
      .then(() => {
        this.inFlight = this.inFlight.filter((sent) => sent.batch !== batch);
      });
    this.inFlight = [...this.inFlight, { batch, done }];
  }

  private async keepToRate(records: number): Promise<void> {
    const { pace } = this.options;
    if (pace === undefined) return;
    const waitMs = this.startedMs + (1000 * this.sent) / pace.maxRate - performance.now();
    this.sent += records;
    if (waitMs > 0) await pace.pause(waitMs);
  }

  private async send({ records, keyless }: Batch, earlier: readonly Sent[]): Promise<void> {
    const { ifAbsent = false, onStored } = this.options;
    for (const record of keyless) this.refuse(withoutKey(record));
    for (let waiting = [...records.values()]; waiting.length > 0; ) {
      const tried = waiting.map((others) => (ifAbsent ? others.shift() : others.pop()) as ImportedRecord);
      const settled = await this.putAfter(earlier, tried);
      const stored = tried.filter((_, at) => settled[at]?.ok);
      this.done.stored += stored.length;
      for (const { line } of stored) this.done.lastStoredLine = Math.max(this.done.lastStoredLine, line);
      onStored?.(stored);
      waiting = waiting.filter((others, at) => {
        const outcome = settled[at] as Settled<unknown>;
        if (outcome.ok) this.done[ifAbsent ? 'present' : 'replaced'] += others.length;
        else if (ifAbsent && isRingraftError(outcome.error, 'CONFLICT')) this.done.present += 1 + others.length;
        else return this.putAsideOrStop(tried[at] as ImportedRecord, outcome.error, others) && others.length > 0;
        return false;
      });
    }
  }

  /**
   * A duplicate may have overtaken the write that frees its value, so the duplicates are sent again once the earlier
   * writes have ended. Only if one of them is then stored, which may free another value, do the rest follow one by one.
   */
  private async putAfter(
    earlier: readonly Sent[],
    records: readonly ImportedRecord[],
  ): Promise<readonly Settled<unknown>[]> {
    const settled = [...(await this.put(records))];
    const duplicates = [...settled.keys()].filter((at) => isDuplicate(settled[at]));
    if (duplicates.length === 0 || this.options.appliesInOrder) return settled;
    const retry = async (places: readonly number[]): Promise<void> => {
      const outcomes = await this.put(places.map((at) => records[at] as ImportedRecord));
      for (const [nth, at] of places.entries()) settled[at] = outcomes[nth] as Settled<unknown>;
    };
    await Promise.all(earlier.map(({ done }) => done));
    await retry(duplicates);
    if (!duplicates.some((at) => settled[at]?.ok)) return settled;
    for (const at of duplicates) {
      if (this.isOver || settled.some((one) => !one.ok && !isFaultOfInput(one.error))) break;
      if (isDuplicate(settled[at])) await retry([at]);
    }
    return settled;
  }

  private async put(records: readonly ImportedRecord[]): Promise<readonly Settled<unknown>[]> {
    if (records.every((record) => this.isPlain(record))) return this.putValues(records);
    const plain = records.filter((record) => this.isPlain(record));
    const [settled, several] = await Promise.all([
      plain.length === 0 ? [] : this.putValues(plain),
      Promise.all(records.map((record) => (this.isPlain(record) ? undefined : this.putSeveral(record)))),
    ]);
    let next = 0;
    return several.map((outcome) => outcome ?? (settled[next++] as Settled<unknown>));
  }

  /** Whether the record has no siblings, and no member expiry times that the bucket cannot hold. */
  private isPlain({ siblings, memberExpiries }: ImportedRecord): boolean {
    return siblings === undefined && (memberExpiries === undefined || this.merged !== undefined);
  }

  private async putSeveral(record: ImportedRecord): Promise<Settled<unknown>> {
    const { client, bucket } = this;
    const { timeoutMs, holdsSiblings = false } = this.options;
    const { key, siblings } = record;
    if (siblings === undefined || record.memberExpiries !== undefined)
      return { ok: false, error: noMemberExpiries(bucket) };
    if (!holdsSiblings) return { ok: false, error: siblingsNotSupported(bucket, siblings) };
    return storeSiblings(client, bucket, { key, siblings, options: this.writeOptions(record) }, timeoutMs);
  }

  private writeOptions({ expiresAtMs }: ImportedRecord, nowMs = (this.options.wallMs ?? Date.now)()): WriteOptions {
    const { timeoutMs, ifAbsent = false } = this.options;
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
    const merged = this.merged;
    if (merged !== undefined) {
      const timed = ({ memberExpiries: times }: ImportedRecord) =>
        times === undefined ? {} : { expiries: { times, nowMs } };
      return Promise.all(records.map((record) => merged.store({ ...withOptions(record), ...timed(record) })));
    }
    if (!records.some(({ expiresAtMs }) => expiresAtMs !== undefined)) {
      const putMany = (some: readonly ImportedRecord[]) =>
        this.client.putMany(
          this.bucket,
          some.map(({ key, value }) => [key, value] as const),
          options,
        );
      const paged = ifAbsent ? undefined : pagedWritesOf(this.client);
      if (paged === undefined) return putMany(records);
      const singly = (places: readonly number[]) =>
        putMany(places.map((at) => records[at] as ImportedRecord)) as Promise<Settled<PutResult>[]>;
      return paged.write(this.bucket, { records, options, singly });
    }
    const operations = records.map((record): BatchOperation => ({ op: 'put', ...withOptions(record) }));
    return this.client.batch(this.bucket, operations);
  }

  /**
   * Puts the record aside if the error is the record's own fault, and returns true. Any other error, such as an
   * unavailable cluster, stops the import.
   */
  private putAsideOrStop(record: ImportedRecord, error: Error, sameKey: readonly ImportedRecord[]): boolean {
    const { putAside } = this.options;
    const named = withLine(record.line, error);
    if (putAside === undefined || !isFaultOfInput(error)) {
      this.stop(Math.min(record.line, sameKey[0]?.line ?? record.line), named);
      return false;
    }
    putAside(badRecord(record.line, sourceOf(record), named));
    return true;
  }

  /** Records a failure that leaves the import undone from `line` on. The failure with the lowest line is reported. */
  private stop(line: number, failure: unknown): void {
    if (line < this.firstFailedLine) [this.firstFailedLine, this.done.failure] = [line, failure];
    if (isRingraftError(failure) && failure.happened === 'unknown') this.done.hasUnknownWrites = true;
  }
}

const withoutKey = (record: ImportedRecord): BadRecord =>
  badRecord(record.line, sourceOf(record), atLine(record.line, 'the key is empty'));

function withLine(line: number, error: unknown): unknown {
  if (!(error instanceof RingraftError)) return error;
  const { code, happened, fields } = error;
  const message = `line ${line}: ${error.message}`;
  return new RingraftError(code, message, { happened, fields: { ...fields, line }, cause: error });
}
