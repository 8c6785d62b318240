/**
 * The operations of ordered buckets that treat markers as JetStream does. They serve the JetStream API and the copying of
 * a JetStream bucket. All other operations reach an ordered bucket through the client's usual methods.
 */
import { emptyBytes, toStoredKey } from '../../base/index.js';
import {
  applyBucketPrefix,
  checkedRevision,
  errorOfOutcome,
  type Key,
  keyBytes,
  readOperation,
  type Settled,
  type WriteOptions,
  writeOperation,
} from '../../protocol/calls/index.js';
import {
  Branch,
  ComparedPart,
  ComparisonOperator,
  ConditionKind,
  type CopiedRange,
  decodeVersions,
  encodeCopiedRange,
  encodeRestoredKey,
  encodeRevision,
  encodeRevisionSkip,
  type KeyName,
  type MapBucket,
  type Mark,
  type Operation,
  OperationKind,
  StepKind,
  type TransactionOperation,
  TransactionStatus,
  type Version,
  type VersionPage,
} from '../../protocol/wire/index.js';
import { decodeStepResponse, type SubmitOperation, stepOperation } from '../transactions/steps.js';
import type { BulkOperations } from '../writes/bulk-operations.js';
import { readVersionPage, type VersionPagesDeps } from './version-pages.js';

export type OrderedCallsDeps = VersionPagesDeps & {
  readonly bulkOperations: BulkOperations;
  readonly submit: SubmitOperation;
};

/** Unlike elsewhere, `ifRevision` also matches a marker, and 0 does not. `ttlMs` may also be that of a transient marker. */
export type OrderedWriteOptions = Pick<WriteOptions, 'ifRevision' | 'requestId' | 'ttlMs' | 'timeoutMs'>;

/** Drops the versions of a key whose revisions are below `below`. More than `maxCount` of them are a CONFLICT. */
export type VersionTrim = { readonly key: Key; readonly below: number; readonly maxCount?: number };

export type ReplayedVersion = Version & {
  readonly key: Key;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAtMs: number;
};

/** What a mirror writes in one transaction. */
export type CopyStep = CopiedRange & {
  /** In ascending order. */
  readonly versions?: readonly ReplayedVersion[];
  /** The number of versions that the source keeps of each key. */
  readonly history?: number;
  readonly trims?: readonly VersionTrim[];
};

/** The key with a mirror's progress, in the shard of its bucket: the revision that it must have, and its next value. */
export type ProgressWrite = KeyName & { readonly revision: number; readonly value: Buffer };

function trimOperation({ id }: MapBucket, { key, below, maxCount }: VersionTrim): Operation {
  const value = maxCount === undefined ? emptyBytes : Buffer.of(Math.min(maxCount, 0xff));
  return { ...writeOperation(OperationKind.Trim, id, key, value, {}), expectedRevision: below };
}

export const prefixedTrimOperation = (bucket: MapBucket, trim: VersionTrim): Operation =>
  applyBucketPrefix(bucket, trimOperation(bucket, trim));

/** See `OrderedCalls.write`. */
export function orderedWriteOperation(
  bucket: MapBucket,
  key: Key,
  valueOrMarker: Buffer | Mark,
  options: OrderedWriteOptions,
): Operation {
  const operation =
    typeof valueOrMarker === 'number'
      ? writeOperation(OperationKind.Delete, bucket.id, key, Buffer.of(valueOrMarker), options)
      : writeOperation(OperationKind.Put, bucket.id, key, valueOrMarker, options);
  if (options.ifRevision !== undefined) operation.condition = ConditionKind.LastRevision;
  // In a bucket with a history, JetStream raises a TTL to the marker TTL.
  if (typeof valueOrMarker === 'number' && operation.ttlMs > 0 && (bucket.history ?? 1) > 1)
    operation.ttlMs = Math.max(operation.ttlMs, bucket.markerTtlMs ?? 0);
  return applyBucketPrefix(bucket, operation);
}

/** The methods that take a `MapBucket` reject with NOT_FOUND if it was removed, even if another has its name now. */
export class OrderedCalls {
  constructor(private readonly deps: OrderedCallsDeps) {}

  /** The key's newest version, which may be a marker. The read is linearizable. */
  async lastVersion(
    bucket: MapBucket,
    key: Key,
    timeoutMs = this.deps.timeoutMs,
  ): Promise<(Version & { readonly expiresAtMs: number }) | undefined> {
    const operation = readOperation(bucket.id, key, { consistency: 'linearizable' }, OperationKind.History);
    operation.condition = ConditionKind.LastRevision;
    const { found, value, expiresAtMs } = await this.deps.submit(applyBucketPrefix(bucket, operation), timeoutMs);
    const version = found ? decodeVersions(value).versions[0] : undefined;
    return version && { ...version, expiresAtMs };
  }

  /** The key's version with this revision, which may be a marker or have expired. The read is linearizable. */
  async versionAt(
    bucket: MapBucket,
    key: Key,
    revision: number,
    timeoutMs = this.deps.timeoutMs,
  ): Promise<Version | undefined> {
    const operation = readOperation(bucket.id, key, { consistency: 'linearizable', revision }, OperationKind.History);
    const { found, value } = await this.deps.submit(applyBucketPrefix(bucket, operation), timeoutMs);
    return found ? decodeVersions(value).versions.find((version) => version.revision === revision) : undefined;
  }

  /** Writes a value, or a marker whether or not the key exists. Returns the revision. */
  async write(
    bucket: MapBucket,
    key: Key,
    valueOrMarker: Buffer | Mark,
    options: OrderedWriteOptions,
  ): Promise<number> {
    const operation = orderedWriteOperation(bucket, key, valueOrMarker, options);
    return (await this.deps.submit(operation, options.timeoutMs ?? this.deps.timeoutMs)).revision;
  }

  /** Returns the number of dropped versions for each key. */
  trim(bucket: MapBucket, trims: readonly VersionTrim[]): Promise<Settled<number>[]> {
    const build = (trim: VersionTrim): Operation => trimOperation(bucket, trim);
    return this.deps.bulkOperations.runInExactBucket(bucket, trims, { build, convert: ({ number }) => number });
  }

  /** Like `trim`, for one key. */
  async trimKey(bucket: MapBucket, trim: VersionTrim, timeoutMs = this.deps.timeoutMs): Promise<number> {
    return (await this.deps.submit(prefixedTrimOperation(bucket, trim), timeoutMs)).number;
  }

  /**
   * Writes versions with their own revisions and times, in ascending order, to a bucket whose newest revision is `after`.
   * A version that does not directly follow its predecessor fails with CONFLICT, whose `revision` is the bucket's newest.
   * That happens after a write of another client, and when a retry has changed the order.
   */
  replay(bucket: MapBucket, after: number, versions: readonly ReplayedVersion[]): Promise<Settled<void>[]> {
    const build = (index: number): Operation => {
      const { key, expiresAtMs, ...version } = versions[index] as ReplayedVersion;
      const value = encodeRestoredKey({ versions: [version], expiresAtMs });
      const expectedRevision = checkedRevision(versions[index - 1]?.revision ?? after, 0);
      return { ...writeOperation(OperationKind.Replay, bucket.id, key, value, {}), expectedRevision };
    };
    return this.deps.bulkOperations.runInExactBucket(bucket, [...versions.keys()], { build, convert: () => {} });
  }

  /** Like `replay`, for revisions without versions: the bucket's newest revision goes from `after` to `revision`. */
  async skip(bucket: MapBucket, after: number, revision: number): Promise<void> {
    // The key only routes the operation.
    const operation = writeOperation(OperationKind.Replay, bucket.id, 'skip', encodeRevisionSkip(revision), {});
    operation.expectedRevision = checkedRevision(after, 0);
    await this.deps.submit(applyBucketPrefix(bucket, operation), this.deps.timeoutMs);
  }

  /** See `readVersionPage`. */
  versions(bucket: MapBucket, after: number, maxCount: number): Promise<VersionPage> {
    return readVersionPage(this.deps, bucket, after, maxCount);
  }

  /**
   * Writes to a mirror. Returns the new revision of its progress. Nothing is written if the progress has another revision
   * (`superseded`), or the bucket's newest revision is not `step.after` (`outdated`).
   */
  async copy(bucket: MapBucket, step: CopyStep, progress: ProgressWrite): Promise<number | 'superseded' | 'outdated'> {
    const { versions = [], trims = [], history = 0 } = step;
    const { bucketId, key, revision, value } = progress;
    const operationDefaults = { ttlMs: 0, place: 0, maxValueBytes: 0, maxVersions: 0 };
    const copyOperation = (kind: OperationKind, key: Key, value: Buffer): TransactionOperation => ({
      ...operationDefaults,
      kind,
      value,
      maxVersions: history,
      bucketId: bucket.id,
      key: toStoredKey(bucket, keyBytes(key)),
    });
    const thenDo = [
      { ...operationDefaults, kind: OperationKind.Put, bucketId, key, value },
      ...versions.map(({ key, expiresAtMs, ...version }) =>
        copyOperation(OperationKind.Replay, key, encodeRestoredKey({ versions: [version], expiresAtMs })),
      ),
      ...trims.map(({ key, below }) => copyOperation(OperationKind.Trim, key, encodeRevision(below))),
      copyOperation(OperationKind.Restore, 'range', encodeCopiedRange(step)),
    ];
    const comparison = { part: ComparedPart.Revision, operator: ComparisonOperator.Equal, value: emptyBytes };
    const transactStep = { kind: StepKind.Transact, comparisons: [{ ...comparison, bucketId, key, revision }], thenDo };
    const response = decodeStepResponse(
      await this.deps.submit(stepOperation(progress, transactStep), this.deps.timeoutMs),
    );
    if (response.status === TransactionStatus.Outdated) return 'outdated';
    const [outcome] = response.outcomes;
    if (response.branch !== Branch.Then || outcome === undefined) return 'superseded';
    if (response.status === TransactionStatus.Impossible) throw errorOfOutcome(undefined, outcome);
    return outcome.revision;
  }
}
