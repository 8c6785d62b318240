/**
 * Validates client operations and builds the error results. It changes no shard, but the memory guard that it consults
 * counts bytes and refusals, and may force a garbage collection.
 *
 * Invariant: an operation that the state machine could not process or store is refused here. Once in the log, it would
 * crash every replica at every restart.
 */

import {
  emptyBytes,
  levelFor,
  type NodeId,
  orderedPrefixBytes,
  supports,
  systemBucketId,
} from '../../../../base/index.js';
import { operations, writeFlagOptions } from '../../../../protocol/operations/index.js';
import {
  ConditionKind,
  ConsistencyLevel,
  hasRequestRecord,
  hasWriteFlags,
  isExistingLeaseOperation,
  isLoggedRead,
  isReadKind,
  isValidStamp,
  longestValueInEdit,
  type MapBucket,
  maxTtlMs,
  type Operation,
  type OperationBatch,
  OperationKind,
  type OperationResult,
  replayedValueOf,
  type WriteFlags,
} from '../../../../protocol/wire/index.js';
import { parseInteger } from '../../../../storage/state-machine/index.js';
import type { HostContext } from '../../context.js';
import { commandKindOf } from '../../groups/command-builder.js';
import type { RaftGroup } from '../../groups/group.js';
import type { HostLimits } from '../../groups/options.js';
import { type OperationResponder, writtenBytesOf } from '../operation-responder.js';
import { errorResult } from '../results.js';
import { validateLeaseOperation } from './lease-checks.js';
import { validateOrderedOperation } from './ordered-checks.js';
import { isRefusableViaLog, validateBucketLimits } from './oversized-writes.js';
import { isPageKind, validatePage } from './page-checks.js';
import { type ValueLimitDeps, validateRestoredSize, validateValueSize } from './value-limit.js';

export const isRead = ({ kind }: Operation): boolean => isReadKind(kind);
/** Whether the operation exists only for leaderless buckets. */
const isLeaderlessOnlyKind = (kind: OperationKind): boolean =>
  kind === OperationKind.TakeOver ||
  kind === OperationKind.Edit ||
  (kind >= OperationKind.Add && kind <= OperationKind.Disable);
/** Whether the operation goes through the log, which a logged read does too. */
export const isWrite = ({ kind }: Operation): boolean => commandKindOf(kind) !== undefined;

/** Whether the write applies the bucket's default TTL, if there is one. */
export const appliesDefaultTtl = (kind: OperationKind): boolean =>
  kind === OperationKind.Put ||
  kind === OperationKind.Increment ||
  kind === OperationKind.Append ||
  kind === OperationKind.PutPage;

/** Returns why an operation of this kind cannot have one of the write's flags, if it cannot. */
export const validateWriteFlags = (write: WriteFlags, kind: OperationKind): string | undefined =>
  writeFlagOptions.find(
    (row) => write[row.wireField] === true && !row.operations.some((name) => operations[name].kind === kind),
  )?.wrongKindMessage;

export const isTransactionOperation = ({ kind }: Operation): boolean =>
  kind === OperationKind.Transaction || kind === OperationKind.Decision;

const clientIdBytes = 8;
/** The state machine stores numbers in 48 bits. */
export const fitsIn48Bits = (value: number): boolean => Number.isSafeInteger(value) && value >= 0 && value < 2 ** 48;

const conditionKinds: ReadonlySet<number> = new Set(Object.values(ConditionKind));

/** Returns why the whole batch is invalid, if it is. */
export const validateBatch = ({ clientId, ackedBelow }: OperationBatch): string | undefined =>
  clientId.length === clientIdBytes && fitsIn48Bits(ackedBelow)
    ? undefined
    : 'a client id must have 8 bytes, and a sequence number must be below 2^48';

/** Returns why the operation is malformed, regardless of bucket and node. */
function validateStructure(operation: Operation): string | undefined {
  const { kind, clientId, condition, level } = operation;
  const isKnownKind =
    isRead(operation) || isWrite(operation) || isLeaderlessOnlyKind(kind) || isExistingLeaseOperation(kind);
  if (!isKnownKind || kind === OperationKind.Refuse) return `unknown kind of operation: ${kind}`;
  if (clientId.length !== 0 && clientId.length !== clientIdBytes) return 'a client id must have 8 bytes';
  if (kind === OperationKind.Increment && Number.isNaN(parseInteger(operation.value))) {
    return 'the increment must be an integer between -2^53 and 2^53';
  }
  if (!conditionKinds.has(condition) || !Number.isSafeInteger(operation.expectedRevision)) {
    return `unknown condition ${condition}, or a revision beyond 2^53`;
  }
  if (!fitsIn48Bits(operation.sequence) || !fitsIn48Bits(operation.ackedBelow ?? 0))
    return 'a sequence number must be below 2^48';
  if (operation.maxOldValueBytes > 0 && !hasRequestRecord(operation) && kind !== OperationKind.Transaction) {
    return 'a write that returns the old value requires its own client id, under which its response is recorded';
  }
  if (!(operation.ttlMs <= maxTtlMs)) return 'a TTL must be at most ten years';
  // `validatePage` refuses the flags of a bulk write with a message of its own.
  const flagError = hasWriteFlags(operation) && kind !== OperationKind.PutPage && validateWriteFlags(operation, kind);
  if (flagError) return flagError;
  if (operation.lease !== undefined || kind === OperationKind.GrantLease || isExistingLeaseOperation(kind))
    return validateLeaseOperation(operation);
  return level > ConsistencyLevel.One ? `unknown consistency level: ${level}` : undefined;
}

/** Returns why the stamp is invalid, or missing from a fence. */
function validateStamp(operation: Operation, bucket: MapBucket | undefined): string | undefined {
  const { kind, stamp, sequence, bucketId, value } = operation;
  if (kind === OperationKind.Fence && (stamp === undefined || bucketId !== systemBucketId || value.length > 0))
    return 'invalid write fence: it requires an ordering stamp, bucket 0 and an empty value';
  if (stamp === undefined) return undefined;
  if (!isValidStamp(stamp)) return 'invalid ordering stamp on a write';
  const isLogged = isWrite(operation) && bucket?.merging === undefined;
  return isLogged && sequence > 0
    ? undefined
    : 'an ordering stamp requires a write with a sequence number, in a sharded or ordered bucket';
}

/** Whether the operation exists only to keep calls in order. It changes no key. */
const isOrderingKind = (kind: OperationKind): boolean => kind === OperationKind.FenceKey || isLoggedRead(kind);

/** Returns why the operation's place in the order of calls is invalid. A leaderless bucket ignores a call sequence. */
function validateCallOrder(operation: Operation, bucket: MapBucket | undefined): string | undefined {
  const { kind, sequence, callSequence = 0, writer = 0, predecessor = 0 } = operation;
  if (callSequence === 0 && predecessor === 0 && !isOrderingKind(kind)) return undefined;
  if (callSequence === 0 || !fitsIn48Bits(callSequence) || !fitsIn48Bits(writer) || predecessor >= callSequence)
    return 'a call sequence must be above its predecessor and below 2^48, and a writer below 2^48';
  if (!isWrite(operation) || bucket?.merging !== undefined) {
    const needsLog = predecessor > 0 || isOrderingKind(kind);
    return needsLog ? 'key fences and batches require a write in a sharded or ordered bucket' : undefined;
  }
  if (kind === OperationKind.FenceKey) return predecessor > 0 ? 'a key fence cannot have a predecessor' : undefined;
  return sequence === 0 ? 'a write with a call sequence also requires a sequence number' : undefined;
}

/** Returns which size limit the key or value exceeds, if any. */
export function validateSize(
  operation: Pick<Operation, 'key' | 'value' | 'expectedValue'>,
  bucket: MapBucket,
  deps: ValueLimitDeps & {
    readonly options: { readonly limits: HostLimits };
    readonly localMap: { readonly featureLevel: number };
  },
  checksBucketLimits = true,
): string | undefined {
  const { limits } = deps.options;
  const prefixBytes = bucket.ringTag === undefined ? 0 : orderedPrefixBytes;
  if (operation.key.length - prefixBytes > limits.maxKeyBytes)
    return `a key can have at most ${limits.maxKeyBytes} bytes`;
  const sizeError = validateValueSize(deps, Math.max(operation.value.length, operation.expectedValue.length), bucket);
  if (sizeError !== undefined) return sizeError;
  return checksBucketLimits ? validateBucketLimits(operation, bucket, deps.localMap.featureLevel) : undefined;
}

/** The error message for a write to a mirror. */
export const readOnlyMirrorMessage = ({ name, mirror }: MapBucket): string =>
  `bucket ${name} is a read-only mirror of bucket ${mirror?.bucket} of ${mirror?.from}; write to the source, or make the mirror writable with kvctl mirror promote`;

/** The error message for a write on a full disk. */
function fullDiskMessage(node: NodeId, isLogFull: boolean): string {
  const acceptedText = isLogFull ? 'even deletes are refused' : 'only reads and deletes are accepted';
  return `nothing was written: the disk of ${node} is full, and ${acceptedText} until disk space is freed`;
}

/**
 * Whether the operation counts against the memory limit. Removals do not, unless they return the value. Neither do
 * transaction decisions, fences and lease operations.
 */
const countsAgainstMemory = ({ kind, maxOldValueBytes }: Operation): boolean =>
  !isReadKind(kind) &&
  !isExistingLeaseOperation(kind) &&
  (kind !== OperationKind.Delete || maxOldValueBytes > 0) &&
  kind !== OperationKind.Purge &&
  kind !== OperationKind.Trim &&
  kind !== OperationKind.Fence &&
  kind !== OperationKind.FenceKey &&
  kind !== OperationKind.Decision;

export type OperationValidatorDeps = HostContext & {
  readonly responder: OperationResponder;
};

export class OperationValidator {
  constructor(private readonly deps: OperationValidatorDeps) {}

  /** Returns an error if no replica on this node accepts the operation. `mapEpoch` is that of the sender's map. */
  checkNodeAccepts(operation: Operation, bucket: MapBucket | undefined, mapEpoch: number): OperationResult | undefined {
    const { localMap, store } = this.deps;
    const { requestId } = operation;
    const structureError =
      validateStructure(operation) ?? validateStamp(operation, bucket) ?? validateCallOrder(operation, bucket);
    if (structureError !== undefined) return errorResult(requestId, 'BAD_REQUEST', structureError);
    // A started transaction must finish even if its bucket was removed. `TransactionStepValidator` checks the buckets of other
    // steps.
    const needsBucket = !isTransactionOperation(operation) && operation.kind !== OperationKind.Fence;
    if (needsBucket && (bucket === undefined || store.isDropped(bucket.id))) {
      const { code, message } = localMap.missingBucketError(operation.bucketId, mapEpoch);
      return errorResult(requestId, code, message);
    }
    if (operation.key.length === 0) return errorResult(requestId, 'BAD_REQUEST', 'the key is empty');
    const orderedError = bucket === undefined ? undefined : validateOrderedOperation(operation, bucket);
    if (orderedError !== undefined) return errorResult(requestId, 'BAD_REQUEST', orderedError);
    const pageError = bucket && isPageKind(operation.kind) ? validatePage(operation, bucket, this.deps) : undefined;
    if (pageError !== undefined) return errorResult(requestId, 'BAD_REQUEST', pageError);
    const sizeError = bucket === undefined ? undefined : this.validateSize(operation, bucket);
    if (sizeError !== undefined) return errorResult(requestId, 'TOO_LARGE', sizeError);
    const retryReason = this.retryLaterReason(operation);
    return retryReason === undefined ? undefined : errorResult(requestId, 'BUSY', retryReason);
  }

  private validateSize(operation: Operation, bucket: MapBucket): string | undefined {
    const { deps } = this;
    const { kind, key, value, expectedValue } = operation;
    if (kind === OperationKind.Replay)
      return validateSize({ key, value: replayedValueOf(value) ?? emptyBytes, expectedValue }, bucket, deps);
    // `TransactionStepValidator` checks a transaction's values one by one, and `validatePage` those of a page. Restored values
    // were accepted when they were first written.
    if (isTransactionOperation(operation) || kind >= OperationKind.Restore) {
      return (
        validateSize({ key, value: emptyBytes, expectedValue }, bucket, deps) ??
        (kind === OperationKind.Restore ? validateRestoredSize(deps, value) : undefined)
      );
    }
    if (kind === OperationKind.Edit) return this.validateEditSize(operation, bucket);
    return validateSize(operation, bucket, deps, !isRefusableViaLog(operation, bucket));
  }

  /**
   * The value size limit applies to each member and each value of an edit. A malformed edit is refused where it is
   * applied.
   */
  private validateEditSize(operation: Operation, bucket: MapBucket): string | undefined {
    if (validateSize(operation, bucket, this.deps) === undefined) return undefined;
    return validateSize({ ...operation, value: longestValueInEdit(operation.value) }, bucket, this.deps);
  }

  /** Returns why the client should retry later, if it should. */
  private retryLaterReason(operation: Operation): string | undefined {
    const { options, localMap, store, responder, memory } = this.deps;
    const { maxInflightOperations, maxPendingWriteBytes } = options.limits;
    // The cluster may have reached the level a moment ago.
    if (operation.keepsLifetime === true && !supports(localMap.featureLevel, 'keptLifetimes'))
      return `keeping a key's lifetime requires feature level ${levelFor('keptLifetimes')}, which is not active on this node yet; upgrade all nodes, then retry`;
    if (responder.inflightCount >= maxInflightOperations)
      return `this node is overloaded: ${responder.inflightCount} operations are in flight; retry later`;
    if (memory !== undefined && countsAgainstMemory(operation)) {
      const memoryRefusal = memory.writeRefusalReason(writtenBytesOf(operation), responder.bytesAheadOf(operation));
      if (memoryRefusal !== undefined) return memoryRefusal;
    }
    return isWrite(operation) && store.pendingWriteBytes > maxPendingWriteBytes
      ? 'the disk of this node is not keeping up with writes; retry later'
      : undefined;
  }

  /** Returns an error if this Raft-replicated bucket does not support the operation. */
  checkBucketSupports(operation: Operation, bucket: MapBucket): OperationResult | undefined {
    const { requestId, kind, merging } = operation;
    if (
      bucket.mirror !== undefined &&
      isWrite(operation) &&
      !isTransactionOperation(operation) &&
      !isOrderingKind(kind)
    ) {
      return errorResult(requestId, 'BAD_REQUEST', readOnlyMirrorMessage(bucket));
    }
    if (bucket.mirror !== undefined && operation.maxStalenessMs > 0) {
      const message = `bucket ${bucket.name} is a mirror, whose reads cannot tell how far they lag behind the source; read without a maximum staleness, and check the lag with kvctl mirror status`;
      return errorResult(requestId, 'BAD_REQUEST', message);
    }
    if (!isLeaderlessOnlyKind(kind) && merging.length === 0) return undefined;
    return errorResult(
      requestId,
      'BAD_REQUEST',
      `this operation or option requires a leaderless bucket, and ${bucket.name} is not leaderless`,
    );
  }

  /** Whether a node with a full disk accepts this write, because it frees space and the log can hold it. */
  isAllowedOnFullDisk({ kind, maxOldValueBytes }: Operation): boolean {
    const isRemoval = kind === OperationKind.Delete || kind === OperationKind.Purge || kind === OperationKind.Trim;
    // A removal may need a fence first.
    const isNeeded = isRemoval || kind === OperationKind.Fence || kind === OperationKind.FenceKey;
    // A removal that returns the old value keeps that value on disk, with its request record.
    return isNeeded && maxOldValueBytes === 0 && this.deps.wal.fullSinceMs === undefined;
  }

  /** Returns an error if the leader cannot accept the operation, because its state is stuck or its disk is full. */
  checkShardWritable(operation: Operation, group: RaftGroup): OperationResult | undefined {
    const { options, wal, responder } = this.deps;
    const { requestId } = operation;
    if (group.isApplyStuck) return responder.stuckResult(requestId, group);
    if (group.fullDiskPolicy === 'taken' || !isWrite(operation)) return undefined;
    if (this.isAllowedOnFullDisk(operation)) return undefined;
    if (group.fullDiskPolicy === 'elsewhere') return responder.notLeaderResult(requestId, undefined, false);
    return errorResult(requestId, 'DISK_FULL', fullDiskMessage(options.nodeId, wal.fullSinceMs !== undefined));
  }
}
