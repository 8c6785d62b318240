/**
 * Validates the steps of transactions (two-phase commit) before they are proposed, and adds the bucket settings that
 * the leader knows, such as TTL and history.
 *
 * Invariant: as with other writes, a step that the state machine could not process is refused here.
 */

import { emptyBytes, mapKey, messageOf, type ShardId, systemBucketId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  Branch,
  type BucketIndex,
  ComparedPart,
  ComparisonOperator,
  decodeStep,
  encodeIndexIds,
  encodeStep,
  gatesBucketId,
  hasIndexId,
  isCopying,
  isKeptUnique,
  type KeyName,
  keysOfStep,
  type MapBucket,
  maxTtlMs,
  mirrorsBucket,
  type Operation,
  OperationKind,
  type OperationResult,
  StepKind,
  type TransactionOperation,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import {
  faultOfLists,
  gatesOfValue,
  isWriteInTransaction,
  numberIn,
  type StateMachine,
} from '../../../storage/state-machine/index.js';
import type { HostLimits } from '../groups/options.js';
import type { LocalMap } from '../map/local-map.js';
import { faultOfCopy, faultOfKey } from './ordered-checks.js';
import { errorResult } from './results.js';
import { faultOfSize, followsWords, givesTime, keptTtlWords } from './validator.js';
import { appendLimitOf, faultOfRestoredSize, type ValueLimitParts } from './value-limit.js';

const identityBytes = 8;
const kinds: ReadonlySet<number> = new Set(Object.values(StepKind));
const branches: ReadonlySet<number> = new Set(Object.values(Branch));
const parts: ReadonlySet<number> = new Set(Object.values(ComparedPart));
const operators: ReadonlySet<number> = new Set(Object.values(ComparisonOperator));

/** Whether the coordinator needs the step's response. */
const tells = (kind: StepKind): boolean => kind !== StepKind.Finish && kind !== StepKind.Forget;
/** Whether the step has comparisons and operations. */
const hasWork = (kind: StepKind): boolean =>
  kind === StepKind.Transact || kind === StepKind.Prepare || kind === StepKind.Decide;

function faultOfOperation({ kind, value, ttlMs, keepsTtl }: TransactionOperation): string | undefined {
  if (isWriteInTransaction(kind) === undefined && !isCopying({ kind }))
    return `a transaction does not support operations of kind ${kind}`;
  if (kind === OperationKind.Increment && Number.isNaN(numberIn(value)))
    return 'the increment must be an integer between -2^53 and 2^53';
  if (keepsTtl === true && !givesTime(kind)) return keptTtlWords;
  return ttlMs <= maxTtlMs ? undefined : 'a TTL must be at most ten years';
}

function faultOfStep(step: TransactionStep, { sequence, maxOldValueBytes }: Operation): string | undefined {
  const { kind, attempt, home, comparisons, thenDo, elseDo, requestClient, branch } = step;
  if (!kinds.has(kind) || !branches.has(branch)) return `invalid transaction step: unknown kind ${kind}`;
  if (tells(kind) && (sequence === 0 || maxOldValueBytes === 0)) {
    return 'invalid transaction step: it requires a sequence number and a maximum response size';
  }
  const attempts = kind === StepKind.Forget ? step.attempts : [attempt];
  if (kind !== StepKind.Transact && attempts.some(({ length }) => length !== identityBytes)) {
    return 'invalid transaction step: an attempt id must have 8 bytes';
  }
  if (kind === StepKind.Prepare && home === null)
    return 'invalid transaction step: a transaction over several shards requires a primary shard';
  if (requestClient.length !== 0 && requestClient.length !== identityBytes)
    return 'invalid transaction step: the hash of the request id must have 8 bytes';
  if (!comparisons.every(({ part, operator }) => parts.has(part) && operators.has(operator)))
    return 'invalid transaction step: unknown comparison';
  for (const operation of [...thenDo, ...elseDo]) {
    const fault = faultOfOperation(operation);
    if (fault !== undefined) return fault;
  }
  return undefined;
}

export type StepValidatorParts = {
  /** See `ClusterTime`. */
  readonly clock: { readonly disputedMs: number };
  readonly options: { readonly limits: HostLimits };
  readonly maps: LocalMap;
  readonly bus: ValueLimitParts['bus'];
  readonly store: Pick<StateMachine, 'isDropped' | 'getNow'>;
};

/** A mutable view. A decoded step belongs to the validator, which may change it. */
type Own<T> = { -readonly [Name in keyof T]: T[Name] };

/** A mirror holds whatever its source holds. Its own TTL and size limit apply only after its promotion. */
const inForce = (bucket: MapBucket): MapBucket =>
  bucket.mirror === undefined ? bucket : { ...bucket, ttlMs: 0, maxValueBytes: 0 };

/** A unique index does not block a mirror. Changes arrive one by one, so two keys may briefly share a value. */
const isCheckedAtSource = ({ kind }: TransactionOperation, { mirror, indexes }: MapBucket): boolean =>
  mirror !== undefined && kind === OperationKind.Put && indexes?.some(isKeptUnique) === true;

function markChecked(operation: Own<TransactionOperation>, indexes: readonly BucketIndex[]): void {
  operation.isUnique = true;
  operation.checkedIndexes = encodeIndexIds(indexes);
}

export class StepValidator {
  constructor(private readonly parts: StepValidatorParts) {}

  /**
   * Returns the error if the step is refused. Otherwise it updates the operation to the form in which the step is
   * logged.
   */
  complete(operation: Operation, shardId: ShardId, mapEpoch: number): OperationResult | undefined {
    const { requestId } = operation;
    let step: TransactionStep;
    try {
      step = decodeStep(operation.value);
    } catch (error) {
      return errorResult(requestId, 'BAD_REQUEST', messageOf(error));
    }
    const fault = faultOfStep(step, operation);
    if (fault !== undefined) return errorResult(requestId, 'BAD_REQUEST', fault);
    // A step without comparisons and operations finishes a started transaction, and must pass even if a bucket was
    // removed meanwhile.
    if (!hasWork(step.kind)) return undefined;
    for (const name of keysOfStep(step)) {
      const refusal = this.refusalOfKey(requestId, name, shardId, mapEpoch);
      if (refusal !== undefined) return refusal;
    }
    if (step.thenDo.some(isCopying) || step.elseDo.some(isCopying)) {
      const misfit = faultOfCopy(step, (id) => this.parts.maps.bucket(id) as MapBucket);
      if (misfit !== undefined) return errorResult(requestId, 'BAD_REQUEST', misfit);
    }
    for (const { part, bucketId } of step.comparisons) {
      const bucket = part === ComparedPart.LastRevision ? this.parts.maps.bucket(bucketId) : undefined;
      if (bucket !== undefined && bucket.ordered !== true)
        return errorResult(
          requestId,
          'BAD_REQUEST',
          `this comparison requires an ordered bucket, and ${bucket.name} is not ordered`,
        );
    }
    let isChanged = false;
    for (const one of [...step.thenDo, ...step.elseDo]) {
      const { bucketId, key, ttlMs, kind } = one;
      // A copied version was accepted when it was first written.
      const value = isCopying(one) ? emptyBytes : one.value;
      const bucket = inForce(this.parts.maps.bucket(bucketId) as MapBucket);
      const size =
        faultOfSize({ key, value, expectedValue: emptyBytes }, bucket, this.parts) ??
        (kind === OperationKind.Replay ? faultOfRestoredSize(this.parts, one.value) : undefined) ??
        this.faultOfOldCheck(one, bucket);
      if (size !== undefined) return errorResult(requestId, 'TOO_LARGE', size);
      if (bucket.mirror !== undefined && kind !== OperationKind.Get && !this.isOfMirror(step)) {
        return errorResult(requestId, 'BAD_REQUEST', followsWords(bucket));
      }
      if (isCheckedAtSource(one, bucket)) {
        markChecked(one, (bucket.indexes ?? []).filter(isKeptUnique));
        isChanged = true;
      } else if (this.missesIndex(one, step, bucket)) {
        (one as Own<TransactionOperation>).isUnique = false;
        isChanged = true;
      }
      const isToldTime = ttlMs === 0 && givesTime(kind) && bucket.ttlMs > 0;
      const isToldMore = kind === OperationKind.Append || (bucket.history ?? 0) > 1;
      if (!isToldTime && !isToldMore) continue;
      isChanged = true;
      this.addBucketSettings(one, bucket, isToldTime);
    }
    if (this.prolong(step)) isChanged = true;
    // The step is re-encoded only if it was changed, which is rare.
    if (isChanged) operation.value = encodeStep(step);
    return undefined;
  }

  /**
   * Returns an error if a put has more list elements than a unique index holds, because a client of release 0.2 does
   * not check the further ones for uniqueness. A key may keep a list that it already has. The key's current value is in
   * the cache, because the shard has just read it to refuse the client's first attempt.
   */
  private faultOfOldCheck(operation: TransactionOperation, { indexes = [] }: MapBucket): string | undefined {
    const { kind, bucketId, key, value, isUnique, checkedIndexes = emptyBytes } = operation;
    if (isUnique !== true || checkedIndexes.length > 0 || kind !== OperationKind.Put) return undefined;
    return faultOfLists(indexes.filter(isKeptUnique), key, value, () => {
      const found = this.parts.store.getNow(bucketId, key, 0);
      return typeof found === 'object' ? found.value?.value : undefined;
    });
  }

  /**
   * Whether the coordinator skipped a unique index, because its map may lack the newest one. Below feature level 15 the
   * shard cannot detect this, and a client of release 0.2 does not list the indexes it has checked. They are then
   * inferred from the step's gates (the internal keys on which writes of the same unique value conflict), except in a
   * Prepare step, which does not name all gates.
   */
  private missesIndex(operation: TransactionOperation, step: TransactionStep, { indexes }: MapBucket): boolean {
    const { kind, key, value, isUnique, checkedIndexes = emptyBytes } = operation;
    if (isUnique !== true || indexes === undefined) return false;
    const unnamed = indexes.filter((index) => isKeptUnique(index) && !hasIndexId(checkedIndexes, index.id));
    if (checkedIndexes.length > 0) return unnamed.length > 0;
    if (kind !== OperationKind.Put || step.kind === StepKind.Prepare) return false;
    const gates = [...step.keys, ...step.thenDo, ...step.elseDo].filter(({ bucketId }) => bucketId === gatesBucketId);
    const passed = new Set(gates.map((gate) => mapKey(gate.key)));
    return gatesOfValue(unnamed, key, value).some((gate) => !passed.has(mapKey(gate)));
  }

  /**
   * While the nodes' clocks disagree, a TTL counts from the latest of them. Returns whether the step may have been
   * changed.
   */
  private prolong({ thenDo, elseDo }: TransactionStep): boolean {
    const { disputedMs } = this.parts.clock;
    if (disputedMs === 0) return false;
    for (const one of [...thenDo, ...elseDo]) if (one.ttlMs > 0) (one as Own<TransactionOperation>).ttlMs += disputedMs;
    return true;
  }

  /** Whether the step also records a mirror's position, which identifies it as a write of the mirror's replicator. */
  private isOfMirror({ thenDo }: TransactionStep): boolean {
    return thenDo.some(({ bucketId }) => this.parts.maps.bucket(bucketId)?.name === mirrorsBucket);
  }

  private refusalOfKey(
    requestId: number,
    { bucketId, key }: KeyName,
    shardId: ShardId,
    mapEpoch: number,
  ): OperationResult | undefined {
    const { maps, store } = this.parts;
    const bucket = maps.bucket(bucketId);
    if (bucket === undefined || bucketId === systemBucketId || store.isDropped(bucketId)) {
      const { code, message } = maps.refusalOf(bucketId, mapEpoch);
      return errorResult(requestId, code, message);
    }
    if (bucket.merging !== undefined) {
      return errorResult(
        requestId,
        'BAD_REQUEST',
        `bucket ${bucket.name} is leaderless and does not support transactions`,
      );
    }
    const fault = key.length === 0 ? 'the key is empty' : faultOfKey(bucket, key);
    if (fault !== undefined) return errorResult(requestId, 'BAD_REQUEST', fault);
    // Keys are checked against the shards as they were at bootstrap. A key that a split has since moved away is left to
    // the state machine, which may already have applied this step.
    return maps.founding.shardAt(ringHash(key)) === maps.founding.shardAt(maps.arcOf(shardId).start)
      ? undefined
      : errorResult(
          requestId,
          'WRONG_SHARD',
          'a key of the transaction step belongs to another shard; retry with the current cluster map',
        );
  }

  private addBucketSettings(operation: TransactionOperation, bucket: MapBucket, hasTimeOfBucket: boolean): void {
    const own = operation as Own<TransactionOperation>;
    if (hasTimeOfBucket) own.ttlMs = bucket.ttlMs;
    if (operation.kind === OperationKind.Append) own.maxValueBytes = appendLimitOf(this.parts, bucket);
    // A copied version brings its source's setting, which the mirror may not have adopted yet.
    own.maxVersions = Math.max(bucket.history ?? 0, isCopying(operation) ? operation.maxVersions : 0);
  }
}
