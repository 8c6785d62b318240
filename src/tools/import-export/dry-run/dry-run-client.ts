/**
 * The client of a dry run. The importer writes to it as to a cluster, and gets the refusals that the cluster would give.
 *
 * Invariant: it sends only reads. Even a write whose condition cannot hold could evict keys from a cache.
 */
import { bytesToMapKey, emptyBytes, isRingraftError, RingraftError } from '../../../base/index.js';
import { pluralize } from '../../../base/text/index.js';
import type { KeyClient } from '../../../client/core/index.js';
import type { BatchOperation, Change, Key, RingRange, Settled, WriteOptions } from '../../../protocol/calls/index.js';
import {
  defaultMaxValueBytes,
  enforcesUniqueness,
  largePayloadBytes,
  type MapBucket,
} from '../../../protocol/wire/index.js';
import type { ImportClient } from '../record.js';
import { checkLimits, type DryRunLimits, type DryRunWrite, type WrittenValue } from './limits.js';
import { QuotaForecast } from './quota-forecast.js';
import { mapEntryBytes, UniqueForecast } from './unique-forecast.js';

export type DryRunTarget = DryRunLimits & {
  readonly client: Pick<KeyClient, 'getMany' | 'exists' | 'scan' | 'find'>;
  readonly bucket: MapBucket;
  /** Undefined with an application's login. */
  readonly shards: readonly RingRange[] | undefined;
  readonly timeoutMs: number;
};

const bytesOf = (key: Key): Buffer => (Buffer.isBuffer(key) ? key : Buffer.from(key));

function valuesOf(change: Change | BatchOperation): readonly Key[] {
  if ('members' in change) return change.members;
  if ('member' in change) return [change.member];
  return ['value' in change ? change.value : emptyBytes];
}

function writeOf(operation: BatchOperation): DryRunWrite {
  const { ifAbsent = false, ...sharedOptions } = (operation.options ?? {}) as WriteOptions;
  const partsOf = (change: Change | BatchOperation): readonly WrittenValue[] => {
    const { field = '', ttlMs } = { ...sharedOptions, ...change } as WriteOptions;
    const [fieldBytes, isMember] = [Buffer.byteLength(field), change.op === 'add'];
    return valuesOf(change).map((value) => ({ value: bytesOf(value), fieldBytes, isMember, ttlMs }));
  };
  const parts = 'changes' in operation ? operation.changes.flatMap(partsOf) : partsOf(operation);
  return { key: bytesOf(operation.key), parts, ifAbsent };
}

/** The operations of one leaderless record all go to the same key, and count against its limits together. */
const mergeWrites = (writes: readonly DryRunWrite[]): DryRunWrite => ({
  ...(writes[0] as DryRunWrite),
  parts: writes.flatMap(({ parts }) => parts),
});

const pairOf = ({ key, parts }: DryRunWrite) => ({ key, value: parts[0]?.value ?? emptyBytes });

/** The memory for the rows that later rows are checked against. It holds about 200,000 short rows with a unique value. */
const maxTrackedBytes = 48 * 1024 * 1024;

export class DryRunClient implements ImportClient {
  /** What the real import may refuse although the dry run does not. */
  readonly skippedChecks = new Set<string>();
  private quotaForecast: QuotaForecast | undefined;
  private uniqueForecasts: readonly UniqueForecast[];
  /** The size of each key that would have been written. It is kept only for a quota or `ifAbsent`. */
  private readonly writtenBytes = new Map<string, number>();
  private readonly trackedUsage = { rows: 0, bytes: 0 };
  private isMemoryFull = false;
  private longestAcceptedKey = 0;
  private shortestRefusedKey: { readonly bytes: number; readonly error: Error } | undefined;
  /** The calls are checked one after another, because each depends on the writes before it. */
  private previousCheck: Promise<unknown> | undefined;

  /** Without a target, only the limits of every cluster are checked. */
  constructor(private readonly target: DryRunTarget | undefined) {
    const bucket = target?.bucket;
    this.quotaForecast = bucket?.maxBytes === undefined ? undefined : new QuotaForecast(bucket, target?.shards);
    this.uniqueForecasts =
      bucket?.indexes?.filter(enforcesUniqueness).map((index) => new UniqueForecast(bucket.name, index)) ?? [];
    if (bucket === undefined) return;
    if (target?.shards === undefined) this.skippedChecks.add('whether this login may write');
    if (bucket.merging !== undefined && bucket.merging.kind !== 'newest') {
      this.skippedChecks.add('whether the values merge with those that the keys already have');
    }
    if (this.quotaForecast === undefined) return;
    if (bucket.history !== undefined || bucket.ordered)
      this.skippedChecks.add('the exact part of the quota that versions use');
    if (target?.shards === undefined && !bucket.ordered) this.skippedChecks.add("each shard's share of the quota");
  }

  /** The current value of a counter changes only the amount of the increment. */
  readonly get: ImportClient['get'] = async () => undefined;

  readonly lookUp: ImportClient['lookUp'] = async () => ({ context: '' });

  readonly putMany: ImportClient['putMany'] = (bucket, pairs, options = {}) =>
    this.batch(
      bucket,
      pairs.map(([key, value]): BatchOperation => ({ op: 'put', key, value, options })),
    );

  readonly batch: ImportClient['batch'] = async (_bucket, operations) => {
    if (operations.every(({ op }) => op === 'touch')) return operations.map(() => ({ ok: true, result: undefined }));
    const writes = operations.map(writeOf);
    const isOneKey = writes.length > 1 && writes.every(({ key }) => key.equals((writes[0] as DryRunWrite).key));
    this.previousCheck ??= this.measureQuota();
    const pendingCheck = this.previousCheck.then(() =>
      this.predictWriteErrors(isOneKey ? [mergeWrites(writes)] : writes),
    );
    this.previousCheck = pendingCheck;
    const errors = await pendingCheck;
    return writes.map((_, position): Settled<unknown> => {
      const error = errors[isOneKey ? 0 : position];
      return error === undefined ? { ok: true, result: undefined } : { ok: false, error };
    });
  };

  private async measureQuota(): Promise<void> {
    if (this.target === undefined) return;
    const { client, timeoutMs } = this.target;
    await this.skipCheckIfDenied(
      this.quotaForecast?.measure(client, timeoutMs),
      'how much of the quota is already used',
    );
  }

  /** A login that is limited to some keys may write them, but may not read the whole bucket. */
  private async skipCheckIfDenied(pendingRead: Promise<void> | undefined, checkName: string): Promise<void> {
    try {
      await pendingRead;
    } catch (error) {
      if (!isRingraftError(error, 'DENIED')) throw error;
      this.skippedChecks.add(checkName);
    }
  }

  private async predictWriteErrors(writes: readonly DryRunWrite[]): Promise<readonly (Error | undefined)[]> {
    const { target } = this;
    const errors: (Error | undefined)[] = writes.map((write) => checkLimits(write, target ?? {}));
    if (target === undefined) return errors;
    for (const [position, write] of writes.entries()) {
      if (write.key.length > this.longestAcceptedKey) errors[position] ??= await this.probeKeyLength(target, write.key);
      if (errors[position] === undefined) this.noteUncheckedValueLimit(target, write);
    }
    const validWrites = writes.filter((_, position) => errors[position] === undefined);
    this.trackMemoryOrStopChecks(validWrites);
    const storedSizes = await this.readStoredSizes(target, validWrites);
    for (const index of this.uniqueForecasts) {
      const lookups = index.prefetchOwners(target.client, validWrites.map(pairOf), target.timeoutMs);
      await this.skipCheckIfDenied(lookups, 'the unique values of the stored keys');
    }
    return writes.map((write, position) => errors[position] ?? this.simulateWrite(write, storedSizes.get(write)));
  }

  /** When the memory is used up, ends the checks that need all earlier rows: they would refuse valid ones. */
  private trackMemoryOrStopChecks(writes: readonly DryRunWrite[]): void {
    const { uniqueForecasts, quotaForecast } = this;
    const checks = [
      ...(uniqueForecasts.length > 0 ? ['unique indexes'] : []),
      ...(quotaForecast === undefined ? [] : ['the quota']),
      ...(writes[0]?.ifAbsent ? ['repeated keys'] : []),
    ];
    if (checks.length === 0 || this.isMemoryFull) return;
    if (this.trackedUsage.bytes > maxTrackedBytes) {
      this.skippedChecks.add(`${checks.join(' and ')} beyond the first ${pluralize(this.trackedUsage.rows, 'row')}`);
      [this.isMemoryFull, this.uniqueForecasts, this.quotaForecast] = [true, [], undefined];
      return;
    }
    this.trackedUsage.rows += writes.length;
    for (const pair of writes.map(pairOf)) {
      this.trackedUsage.bytes += uniqueForecasts.reduce(
        (sum, index) => sum + index.memoryBytesFor(pair),
        mapEntryBytes(pair.key.length),
      );
    }
  }

  /** Only the nodes know `limits.maxKeyBytes`, and they apply it to reads too. */
  private async probeKeyLength({ client, bucket, timeoutMs }: DryRunTarget, key: Buffer): Promise<Error | undefined> {
    if (key.length >= (this.shortestRefusedKey?.bytes ?? Number.POSITIVE_INFINITY))
      return this.shortestRefusedKey?.error;
    try {
      await client.exists(bucket.name, key, { timeoutMs });
      this.longestAcceptedKey = key.length;
      return undefined;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (error.code === 'TOO_LARGE') this.shortestRefusedKey = { bytes: key.length, error };
      return error;
    }
  }

  private noteUncheckedValueLimit({ configured, maxPayloadBytes = 0 }: DryRunTarget, { parts }: DryRunWrite): void {
    if (configured !== undefined) return;
    const mayExceedLimit =
      maxPayloadBytes < largePayloadBytes && parts.some(({ value }) => value.length > defaultMaxValueBytes);
    if (mayExceedLimit)
      this.skippedChecks.add('values above 512 KiB, which the nodes refuse unless limits.maxValueBytes allows them');
    else this.skippedChecks.add("a lower limits.maxValueBytes in the nodes' configuration");
  }

  /**
   * Reads the size of each existing key, if it matters. For an application it always reads, to learn which keys the login
   * may use.
   */
  private async readStoredSizes(
    target: DryRunTarget,
    writes: readonly DryRunWrite[],
  ): Promise<ReadonlyMap<DryRunWrite, number | Error>> {
    const { client, bucket, shards, timeoutMs } = target;
    const writesToLookUp = writes.filter(
      ({ ifAbsent }) => ifAbsent || this.quotaForecast !== undefined || shards === undefined,
    );
    const keys = writesToLookUp.map(({ key }) => key);
    const outcomes = keys.length === 0 ? [] : await client.getMany(bucket.name, keys, { timeoutMs });
    const sizes = outcomes.map((outcome, position) => {
      const write = writesToLookUp[position] as DryRunWrite;
      if (!outcome.ok) return [write, outcome.error] as const;
      return [write, outcome.result === undefined ? 0 : write.key.length + outcome.result.value.length] as const;
    });
    return new Map<DryRunWrite, number | Error>(sizes);
  }

  /** `stored` is the size of the key with its value in the bucket, or 0 if it does not exist. */
  private simulateWrite(write: DryRunWrite, storedSize: number | Error = 0): Error | undefined {
    if (typeof storedSize !== 'number') return storedSize;
    const pair = pairOf(write);
    const name = bytesToMapKey(pair.key);
    const oldBytes = this.writtenBytes.get(name) ?? storedSize;
    if (write.ifAbsent && oldBytes > 0) return new RingraftError('CONFLICT', 'the key already exists');
    const bytes = pair.key.length + pair.value.length;
    const duplicateError = this.uniqueForecasts
      .map((index) => index.checkUnique(pair))
      .find((error) => error !== undefined);
    const refusal = duplicateError ?? this.quotaForecast?.admit(pair.key, bytes, oldBytes);
    if (refusal !== undefined) return refusal;
    for (const index of this.uniqueForecasts) index.add(pair);
    if (!this.isMemoryFull && (write.ifAbsent || this.quotaForecast !== undefined)) this.writtenBytes.set(name, bytes);
    return undefined;
  }
}
