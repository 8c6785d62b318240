/**
 * Validates the steps of transactions (two-phase commit) before they are proposed, and adds the bucket settings that
 * the leader knows, such as TTL and history.
 *
 * Invariant: as with other writes, a step that the state machine could not process is refused here.
 */

import { concatLists, emptyBytes, messageOf, type ShardId, systemBucketId } from '../../../../base/index.js';
import { ringHash } from '../../../../protocol/ring/index.js';
import {
  Branch,
  type BucketIndex,
  ComparedPart,
  ComparisonOperator,
  decodeTransactionStep,
  encodeIndexIds,
  encodeTransactionStep,
  enforcesUniqueness,
  hasIndexId,
  hasWriteFlags,
  isCopyOperation,
  type KeyName,
  keysOfStep,
  type MapBucket,
  maxAnchorBuckets,
  maxTtlMs,
  mirrorsBucket,
  type Operation,
  OperationKind,
  type OperationResult,
  StepKind,
  type TransactionOperation,
  type TransactionStep,
} from '../../../../protocol/wire/index.js';
import { isWriteInTransaction, parseInteger } from '../../../../storage/state-machine/index.js';
import type { HostContext } from '../../context.js';
import type { PendingNodeOperation } from '../../groups/pending.js';
import { errorResult } from '../results.js';
import {
  appliesDefaultTtl,
  fitsIn48Bits,
  readOnlyMirrorMessage,
  validateSize,
  validateWriteFlags,
} from './operation-validator.js';
import { validateBucketKey, validateCopyStep } from './ordered-checks.js';
import { appendLimitOf, validateRestoredSize } from './value-limit.js';

const attemptIdBytes = 8;
const stepKinds: ReadonlySet<number> = new Set(Object.values(StepKind));
const branches: ReadonlySet<number> = new Set(Object.values(Branch));
const parts: ReadonlySet<number> = new Set(Object.values(ComparedPart));
const operators: ReadonlySet<number> = new Set(Object.values(ComparisonOperator));

/** Whether the coordinator needs the step's response. */
const needsResponse = (kind: StepKind): boolean => kind !== StepKind.Finish && kind !== StepKind.Forget;
/** Whether the step has comparisons and operations. */
const hasOperations = (kind: StepKind): boolean =>
  kind === StepKind.Transact || kind === StepKind.Prepare || kind === StepKind.Decide;

function validateStepOperation(operation: TransactionOperation): string | undefined {
  const { kind, value, ttlMs } = operation;
  if (isWriteInTransaction(kind) === undefined && !isCopyOperation({ kind }))
    return `a transaction does not support operations of kind ${kind}`;
  if (kind === OperationKind.Increment && Number.isNaN(parseInteger(value)))
    return 'the increment must be an integer between -2^53 and 2^53';
  const flagError = hasWriteFlags(operation) && validateWriteFlags(operation, kind);
  if (flagError) return flagError;
  return ttlMs <= maxTtlMs ? undefined : 'a TTL must be at most ten years';
}

const isAbsentOrId = (id: Buffer | undefined): boolean => !id?.length || id.length === attemptIdBytes;

function validateStep(step: TransactionStep, { sequence, maxOldValueBytes }: Operation): string | undefined {
  const { kind, attempt, home, comparisons, thenDo, elseDo, requestClient, requestAckedBelow, anchorClient, branch } =
    step;
  if (!stepKinds.has(kind) || !branches.has(branch)) return `invalid transaction step: unknown kind ${kind}`;
  if (needsResponse(kind) && (sequence === 0 || maxOldValueBytes === 0)) {
    return 'invalid transaction step: it requires a sequence number and a maximum response size';
  }
  const attempts = kind === StepKind.Forget ? step.attempts : [attempt];
  if (kind !== StepKind.Transact && attempts.some(({ length }) => length !== attemptIdBytes)) {
    return 'invalid transaction step: an attempt id must have 8 bytes';
  }
  if (kind === StepKind.Prepare && home === null)
    return 'invalid transaction step: a transaction over several shards requires a primary shard';
  if (!isAbsentOrId(requestClient) || !isAbsentOrId(anchorClient) || (requestAckedBelow && requestClient.length === 0))
    return 'invalid transaction step: the hash of the request id must have 8 bytes';
  const anchorBytes = step.anchorBuckets?.length ?? 0;
  if (anchorBytes > 2 * maxAnchorBuckets || anchorBytes % 2 !== 0)
    return 'invalid transaction step: its anchor has an invalid list of buckets';
  if (!fitsIn48Bits(step.requestSequence) || !fitsIn48Bits(requestAckedBelow ?? 0))
    return 'invalid transaction step: a sequence number must be below 2^48';
  if (!comparisons.every(({ part, operator }) => parts.has(part) && operators.has(operator)))
    return 'invalid transaction step: unknown comparison';
  for (const operation of concatLists(thenDo, elseDo)) {
    const validationError = validateStepOperation(operation);
    if (validationError !== undefined) return validationError;
  }
  return undefined;
}

/** A mutable view. A decoded step belongs to the validator, which may change it. */
type MutableView<T> = { -readonly [Name in keyof T]: T[Name] };

/** A mirror holds whatever its source holds. Its own TTL and size limit apply only after its promotion. */
const effectiveSettings = (bucket: MapBucket): MapBucket =>
  bucket.mirror === undefined ? bucket : { ...bucket, ttlMs: 0, maxValueBytes: 0 };

/** A unique index does not block a mirror. Changes arrive one by one, so two keys may briefly share a value. */
const isUniqueCheckedAtSource = ({ kind }: TransactionOperation, { mirror, indexes }: MapBucket): boolean =>
  mirror !== undefined && kind === OperationKind.Put && indexes?.some(enforcesUniqueness) === true;

function markUniquenessChecked(operation: MutableView<TransactionOperation>, indexes: readonly BucketIndex[]): void {
  operation.isUnique = true;
  operation.checkedIndexes = encodeIndexIds(indexes);
}

/** Whether the coordinator skipped a unique index, because its map may lack the newest one. */
const hasSkippedUniqueIndex = (
  { isUnique, checkedIndexes = emptyBytes }: TransactionOperation,
  { indexes = [] }: MapBucket,
): boolean =>
  isUnique === true && indexes.some((index) => enforcesUniqueness(index) && !hasIndexId(checkedIndexes, index.id));

export class TransactionStepValidator {
  constructor(private readonly deps: HostContext) {}

  /**
   * Returns the error if the step is refused. Otherwise it updates the operation to the form in which the step is
   * logged, and sets `transactionStep`.
   */
  validateAndComplete(
    pendingOp: Pick<PendingNodeOperation, 'operation' | 'transactionStep'>,
    shardId: ShardId,
    mapEpoch: number,
  ): OperationResult | undefined {
    const { operation } = pendingOp;
    const { requestId } = operation;
    let step: TransactionStep;
    try {
      step = decodeTransactionStep(operation.value);
    } catch (error) {
      return errorResult(requestId, 'BAD_REQUEST', messageOf(error));
    }
    const validationError = validateStep(step, operation);
    if (validationError !== undefined) return errorResult(requestId, 'BAD_REQUEST', validationError);
    pendingOp.transactionStep = step;
    // A step without comparisons and operations finishes a started transaction, and must pass even if a bucket was
    // removed meanwhile.
    if (!hasOperations(step.kind)) return undefined;
    for (const keyName of keysOfStep(step)) {
      const refusal = this.checkStepKey(requestId, keyName, shardId, mapEpoch);
      if (refusal !== undefined) return refusal;
    }
    if (step.thenDo.some(isCopyOperation) || step.elseDo.some(isCopyOperation)) {
      const copyError = validateCopyStep(step, (id) => this.deps.localMap.bucket(id) as MapBucket);
      if (copyError !== undefined) return errorResult(requestId, 'BAD_REQUEST', copyError);
    }
    for (const { part, bucketId } of step.comparisons) {
      const bucket = part === ComparedPart.LastRevision ? this.deps.localMap.bucket(bucketId) : undefined;
      if (bucket !== undefined && bucket.ordered !== true)
        return errorResult(
          requestId,
          'BAD_REQUEST',
          `this comparison requires an ordered bucket, and ${bucket.name} is not ordered`,
        );
    }
    let isChanged = false;
    for (const stepOperation of concatLists(step.thenDo, step.elseDo)) {
      const { bucketId, key, ttlMs, kind } = stepOperation;
      // A copied version was accepted when it was first written.
      const value = isCopyOperation(stepOperation) ? emptyBytes : stepOperation.value;
      const bucket = effectiveSettings(this.deps.localMap.bucket(bucketId) as MapBucket);
      const sizeError =
        validateSize({ key, value, expectedValue: emptyBytes }, bucket, this.deps) ??
        (kind === OperationKind.Replay ? validateRestoredSize(this.deps, stepOperation.value) : undefined);
      if (sizeError !== undefined) return errorResult(requestId, 'TOO_LARGE', sizeError);
      if (bucket.mirror !== undefined && kind !== OperationKind.Get && !this.isMirrorWrite(step)) {
        return errorResult(requestId, 'BAD_REQUEST', readOnlyMirrorMessage(bucket));
      }
      if (isUniqueCheckedAtSource(stepOperation, bucket)) {
        markUniquenessChecked(stepOperation, (bucket.indexes ?? []).filter(enforcesUniqueness));
        isChanged = true;
      } else if (hasSkippedUniqueIndex(stepOperation, bucket)) {
        (stepOperation as MutableView<TransactionOperation>).isUnique = false;
        isChanged = true;
      }
      const needsDefaultTtl = ttlMs === 0 && appliesDefaultTtl(kind) && bucket.ttlMs > 0;
      if (needsDefaultTtl || (ttlMs > 0 && bucket.mirror !== undefined)) {
        (stepOperation as MutableView<TransactionOperation>).isDefaultTtl = true;
        isChanged = true;
      }
      const needsBucketSettings = kind === OperationKind.Append || (bucket.history ?? 0) > 1;
      if (!needsDefaultTtl && !needsBucketSettings) continue;
      isChanged = true;
      this.addBucketSettings(stepOperation, bucket, needsDefaultTtl);
    }
    if (this.extendTtlsForSkew(step)) isChanged = true;
    // The step is re-encoded only if it was changed, which is rare.
    if (isChanged) operation.value = encodeTransactionStep(step);
    return undefined;
  }

  /**
   * While the nodes' clocks disagree, a TTL counts from the latest of them. Returns whether the step may have been
   * changed.
   */
  private extendTtlsForSkew({ thenDo, elseDo }: TransactionStep): boolean {
    const { ttlSkewMarginMs } = this.deps.clock;
    if (ttlSkewMarginMs === 0) return false;
    for (const stepOperation of [...thenDo, ...elseDo])
      if (stepOperation.ttlMs > 0) (stepOperation as MutableView<TransactionOperation>).ttlMs += ttlSkewMarginMs;
    return true;
  }

  /** Whether the step also records a mirror's position, which identifies it as a write of the mirror's replicator. */
  private isMirrorWrite({ thenDo }: TransactionStep): boolean {
    return thenDo.some(({ bucketId }) => this.deps.localMap.bucket(bucketId)?.name === mirrorsBucket);
  }

  private checkStepKey(
    requestId: number,
    { bucketId, key }: KeyName,
    shardId: ShardId,
    mapEpoch: number,
  ): OperationResult | undefined {
    const { localMap, store } = this.deps;
    const bucket = localMap.bucket(bucketId);
    if (bucket === undefined || bucketId === systemBucketId || store.isDropped(bucketId)) {
      const { code, message } = localMap.missingBucketError(bucketId, mapEpoch);
      return errorResult(requestId, code, message);
    }
    if (bucket.merging !== undefined) {
      return errorResult(
        requestId,
        'BAD_REQUEST',
        `bucket ${bucket.name} is leaderless and does not support transactions`,
      );
    }
    const validationError = key.length === 0 ? 'the key is empty' : validateBucketKey(bucket, key);
    if (validationError !== undefined) return errorResult(requestId, 'BAD_REQUEST', validationError);
    // Keys are checked against the shards as they were at bootstrap. A key that a split has since moved away is left to
    // the state machine, which may already have applied this step.
    return localMap.founding.shardAt(ringHash(key)) === localMap.founding.shardAt(localMap.arcOf(shardId).start)
      ? undefined
      : errorResult(
          requestId,
          'WRONG_SHARD',
          'a key of the transaction step belongs to another shard; retry with the current cluster map',
        );
  }

  private addBucketSettings(operation: TransactionOperation, bucket: MapBucket, usesBucketTtl: boolean): void {
    const mutableOperation = operation as MutableView<TransactionOperation>;
    if (usesBucketTtl) mutableOperation.ttlMs = bucket.ttlMs;
    if (operation.kind === OperationKind.Append)
      mutableOperation.maxValueBytes = appendLimitOf(this.deps, bucket, operation.key);
    // A copied version brings its source's setting, which the mirror may not have adopted yet.
    mutableOperation.maxVersions = Math.max(
      bucket.history ?? 0,
      isCopyOperation(operation) ? operation.maxVersions : 0,
    );
  }
}
