/**
 * Reads single keys from the local state, at every consistency level: from the cache if possible, otherwise by engine
 * lookups. The caller decides beforehand whether the replica may serve a read.
 *
 * Invariants:
 * 1. A value is at least as new as the state at the call of `read`.
 * 2. No value is returned if a split has moved its key, or if the replica's state was removed or replaced, even in part,
 *    since the read arrived. Both are checked after the value was read, since a lookup takes several turns.
 * 3. The bytes copied in one turn are bounded, however many large values are requested at once. Copying a hundred
 *    megabytes would block the event loop for seconds, including the heartbeats of other groups. A large value or
 *    version record is therefore read only when it reaches the front of the send queue, whether it is in memory or in a
 *    value file.
 */
import { compactTimestampOf, pushOrCreate } from '../../../../base/index.js';
import type { LargeResponsePacer, ResponseTurn } from '../../../../protocol/transport/index.js';
import {
  ConditionKind,
  maxReturnedValueBytes,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../../../protocol/wire/index.js';
import type { PointReadKey, PointReadResult, StateMachine } from '../../../../storage/state-machine/index.js';
import type { HostContext } from '../../context.js';
import type { RaftGroup } from '../../groups/group.js';
import type { PendingNodeOperation, ReadStepTimestamps } from '../../groups/pending.js';
import { largeValueBytes } from '../result-outbox.js';
import { damagedReadMessage, keyMovedResult, sendQueueFullResult, stateReplacedResult } from '../results.js';

export type PointRead = {
  readonly pendingOp: PendingNodeOperation;
  readonly group: RaftGroup;
  /** The number of snapshot installations that the replica had started when the read arrived. */
  readonly installCount: number;
};

export type PointReaderDeps = HostContext & {
  readonly largeResponses: LargeResponsePacer;
};

/** What differs between the reads of a leader, of a follower and of any replica. */
export type PointReadPolicy<Read> = {
  /** A value that expires at or before this time is absent. */
  expiryTimeMs(): number;
  /** Called before a queued large value is read. Returns a refusal if the replica may no longer serve it. */
  recheck?(read: Read): OperationResult | undefined;
  valueResult(read: Read, value: PointReadResult, wasLookedUp: boolean): OperationResult;
  damageResult(read: Read, message: string): OperationResult;
  /** Receives the result of every read. `shouldSendNow` is as in `OperationResponder.respond`. */
  respond(read: Read, result: OperationResult, shouldSendNow: boolean): void;
};

/** The target size of one batched engine lookup, based on an estimate. */
const lookupBatchBytes = 4 * 1024 * 1024;
/** The weight of the latest lookup in the moving average `averageValueBytes`. */
const smoothingFactor = 1 / 4;

export class PointReader<Read extends PointRead> {
  private valueMisses: Read[] = [];
  /** The cache misses of `exists`, which needs no value. */
  private headMisses: Read[] = [];
  /** The estimated size of an uncached value. */
  private averageValueBytes = 1024;

  constructor(
    private readonly deps: PointReaderDeps,
    private readonly policy: PointReadPolicy<Read>,
  ) {}

  /**
   * Answers a read from the cache, or keeps it for `lookUpMisses`. The caller passes the policy's `expiryTimeMs`, so that
   * many reads share one reading of the clock.
   */
  read(read: Read, expiryTimeMs: number): void {
    const { operation } = read.pendingOp;
    const cacheHit = this.readFromCache(operation, expiryTimeMs, largeValueBytes);
    if (typeof cacheHit === 'number') this.queueLargeRead(read, cacheHit);
    else if (cacheHit !== undefined) this.policy.respond(read, this.resultOf(read, cacheHit.value, false), false);
    else if (operation.kind === OperationKind.Exists) this.headMisses = pushOrCreate(this.headMisses, read);
    else this.valueMisses = pushOrCreate(this.valueMisses, read);
  }

  /** Looks up the keys that `read` did not find in the cache, together. */
  lookUpMisses(): void {
    if (this.valueMisses.length > 0) this.lookUpValues(this.valueMisses.splice(0));
    if (this.headMisses.length > 0) this.lookUpHeads(this.headMisses.splice(0));
  }

  /** Has the result of `StateMachine.getCached`. History reads always need a lookup. */
  private readFromCache(operation: Operation, expiryTimeMs: number, maxBytes: number | undefined) {
    const { store } = this.deps;
    const { kind, bucketId, key } = operation;
    if (kind === OperationKind.History) return undefined;
    if (kind === OperationKind.Exists) return store.valueReader.getCachedHead(operation, expiryTimeMs);
    return store.getCached(bucketId, key, expiryTimeMs, maxBytes);
  }

  private lookUpValues(reads: readonly Read[]): void {
    const batchSize = Math.max(1, Math.floor(lookupBatchBytes / this.averageValueBytes));
    const batch = reads.slice(0, batchSize);
    const largeBytesByIndex = new Map<number, number>();
    const onFound: Parameters<StateMachine['getMany']>[2] = (_, values, damageByIndex) => {
      let bytes = 0;
      batch.forEach((read, index) => {
        const largeBytes = largeBytesByIndex.get(index);
        bytes += values[index]?.value.length ?? 0;
        if (largeBytes === undefined) this.respondAfterLookup(read, values[index], damageByIndex.get(index), false);
        else this.queueLargeRead(read, largeBytes);
      });
      this.averageValueBytes += (bytes / batch.length - this.averageValueBytes) * smoothingFactor;
      if (reads.length > batchSize) this.lookUpValues(reads.slice(batchSize));
    };
    const onSkipped = (index: number, bytes: number): void => void largeBytesByIndex.set(index, bytes);
    const skipLarge = { maxBytes: largeValueBytes, onSkipped };
    this.deps.store.getMany(this.keysOf(batch), this.policy.expiryTimeMs(), onFound, skipLarge);
  }

  private lookUpHeads(reads: readonly Read[]): void {
    this.deps.store.valueReader.getHeads(this.keysOf(reads), this.policy.expiryTimeMs(), (_, values, damageByIndex) => {
      for (const [index, read] of reads.entries())
        this.respondAfterLookup(read, values[index], damageByIndex.get(index), false);
    });
  }

  /** The state may be newer by the time the value is read, which is valid for an unanswered read. */
  private queueLargeRead(read: Read, bytes: number): void {
    const { clock, largeResponses } = this.deps;
    const { pendingOp } = read;
    const steps = pendingOp.steps as ReadStepTimestamps | undefined;
    if (steps !== undefined) pendingOp.steps = { ...steps, foundAt: compactTimestampOf(clock.nowMs()) };
    const refuse = (): void => this.policy.respond(read, sendQueueFullResult(pendingOp.operation.requestId), true);
    const send = (turn: ResponseTurn): void => {
      const refusal = this.policy.recheck?.(read);
      if (refusal !== undefined) this.policy.respond(read, refusal, true);
      else if (read.group.isReadable) this.readLargeValue(read, turn);
      else refuse();
    };
    largeResponses.add(pendingOp.replyTo, { bytes, bufferedBytes: 0, send, refuse });
  }

  private readLargeValue(read: Read, turn: ResponseTurn): void {
    const expiryTimeMs = this.policy.expiryTimeMs();
    const cacheHit = this.readFromCache(read.pendingOp.operation, expiryTimeMs, undefined);
    if (typeof cacheHit === 'object') {
      this.policy.respond(read, this.resultOf(read, cacheHit.value, false), true);
      return;
    }
    const onSent = turn.defer();
    this.deps.store.getMany(this.keysOf([read]), expiryTimeMs, (damage, [value]) => {
      this.respondAfterLookup(read, value, damage, true);
      onSent();
    });
  }

  private keysOf(reads: readonly Read[]): readonly PointReadKey[] {
    return reads.map(({ pendingOp }) => lookupKeyOf(pendingOp.operation, this.deps.bus.maxPayloadBytes));
  }

  private respondAfterLookup(
    read: Read,
    value: PointReadResult,
    damage: Error | undefined,
    shouldSendNow: boolean,
  ): void {
    this.policy.respond(read, this.resultOf(read, value, true, damage), shouldSendNow);
    // This response is produced outside a turn, so a turn is needed to send it.
    this.deps.groups.scheduleTurn();
  }

  private resultOf(read: Read, value: PointReadResult, wasLookedUp: boolean, damage?: Error): OperationResult {
    const { group, installCount } = read;
    const { requestId, key } = read.pendingOp.operation;
    if (this.deps.store.hasMovedKey(group.shardId, key)) return keyMovedResult(requestId);
    if (damage !== undefined) return this.policy.damageResult(read, damagedReadMessage(damage));
    if (!group.hasWholeState || group.installCount !== installCount) return stateReplacedResult(requestId);
    return this.policy.valueResult(read, value, wasLookedUp);
  }
}

function lookupKeyOf(operation: Operation, maxPayloadBytes: number): PointReadKey {
  const { kind, bucketId, key, condition, expectedRevision } = operation;
  if (kind !== OperationKind.History) return operation;
  if (condition === ConditionKind.LastRevision) return { bucketId, key, versions: { isLast: true } };
  const isSingleRevision = condition === ConditionKind.Revision;
  const versions = isSingleRevision
    ? { revision: expectedRevision }
    : { upTo: expectedRevision, maxBytes: maxReturnedValueBytes(maxPayloadBytes) };
  return { bucketId, key, versions };
}
