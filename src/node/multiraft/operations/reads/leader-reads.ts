/**
 * Serves reads whose read index has been applied, once per turn: from the cache if possible, otherwise by engine lookups.
 *
 * Invariant: the bytes copied in one turn are bounded, however many large values are requested at once. Copying a
 * hundred megabytes would block the event loop for seconds, including the heartbeats of other groups. A large value or
 * version record is therefore read only when it reaches the front of the send queue, whether it is in memory or in a
 * value file.
 */
import { type Clock, compactTimestampOf, emptyBytes, pushOrCreate } from '../../../../base/index.js';
import type { Bus, LargeResponsePacer, ResponseTurn } from '../../../../protocol/transport/index.js';
import { type ConsistencyLevel, OperationKind, type OperationResult } from '../../../../protocol/wire/index.js';
import type { PointReadKey, PointReadResult, StateMachine } from '../../../../storage/state-machine/index.js';
import type { RaftGroup } from '../../groups/group.js';
import type { RaftGroups } from '../../groups/groups.js';
import type { PendingNodeOperation, ReadStepTimestamps } from '../../groups/pending.js';
import type { BucketQuotas } from '../../quotas/bucket-quotas.js';
import type { OperationResponder } from '../operation-responder.js';
import { largeValueBytes } from '../result-outbox.js';
import {
  damagedReadMessage,
  keyMovedResult,
  okResult,
  readFromCache,
  readKeyOf,
  readResult,
  sendQueueFullResult,
  stateReplacedResult,
} from '../results.js';

export type ServableRead = {
  readonly pendingOp: PendingNodeOperation;
  readonly level: ConsistencyLevel;
  readonly group: RaftGroup;
};

export type LeaderReadsDeps = {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly clock: Pick<Clock, 'nowMs' | 'wallMs'>;
  readonly store: StateMachine;
  readonly largeResponses: LargeResponsePacer;
  readonly responder: Pick<OperationResponder, 'unreadableResult'>;
  /** Receives the result of every read. `shouldSendNow` is as in `OperationResponder.respond`. */
  readonly respond: (read: ServableRead, result: OperationResult, shouldSendNow: boolean) => void;
  readonly groups: RaftGroups;
  readonly quotas?: Pick<BucketQuotas, 'recordRead'>;
  /**
   * Whether a transaction may have committed a write to the key that is not visible here yet. If so, this function
   * takes over the read, and requeues or answers it.
   */
  readonly deferIfLocked: (read: ServableRead) => boolean;
};

/** The target size of one batched engine lookup, based on an estimate. */
const lookupBatchBytes = 4 * 1024 * 1024;
/** The weight of the latest lookup in the moving average `averageValueBytes`. */
const smoothingFactor = 1 / 4;

export class LeaderReads {
  private servableReads: ServableRead[] = [];
  /** The estimated size of an uncached value. */
  private averageValueBytes = 1024;

  constructor(private readonly deps: LeaderReadsDeps) {}

  add(read: ServableRead): void {
    this.servableReads = pushOrCreate(this.servableReads, read);
  }

  serve(): void {
    if (this.servableReads.length === 0) return;
    const { store, clock, deferIfLocked } = this.deps;
    const reads = this.servableReads;
    this.servableReads = [];
    const wallMs = clock.wallMs();
    const cacheMisses: ServableRead[] = [];
    const metadataCacheMisses: ServableRead[] = [];
    for (const read of reads) {
      const { operation } = read.pendingOp;
      if (operation.kind === OperationKind.Decision) {
        // A request for a transaction's decision waits for no lock, because shards with locked keys may query each
        // other.
        this.respondWithDecision(read);
        continue;
      }
      if (deferIfLocked(read)) continue;
      const cacheHit = readFromCache(store, operation, wallMs, largeValueBytes);
      if (typeof cacheHit === 'number') this.queueLargeRead(read, cacheHit);
      else if (cacheHit !== undefined) this.respond(read, cacheHit.value);
      else (operation.kind === OperationKind.Exists ? metadataCacheMisses : cacheMisses).push(read);
    }
    if (cacheMisses.length > 0) this.lookUp(cacheMisses);
    if (metadataCacheMisses.length > 0) this.lookUpKeyMetadata(metadataCacheMisses);
  }

  private respond(read: ServableRead, value: PointReadResult, shouldSendNow = false): void {
    const { store, respond } = this.deps;
    const { pendingOp, level, group } = read;
    const { operation } = pendingOp;
    if (store.hasMovedKey(group.shardId, operation.key)) {
      respond(read, keyMovedResult(operation.requestId), shouldSendNow);
      return;
    }
    this.deps.quotas?.recordRead(group, operation, value);
    // The current applied index is reported. The value may reflect entries applied during the lookup, and the client
    // must not read an older state later.
    respond(read, readResult(operation, value, level, group.raft.appliedIndex), shouldSendNow);
  }

  private respondWithDecision(read: ServableRead): void {
    const { pendingOp, level, group } = read;
    const { requestId, key, value } = pendingOp.operation;
    if (this.deps.store.hasMovedKey(group.shardId, key)) {
      this.deps.respond(read, keyMovedResult(requestId), false);
      return;
    }
    const decision = this.deps.store.transactionsIn(group.shardId).decisionFor(value);
    const result = okResult(requestId, 0, decision !== undefined, emptyBytes, level);
    result.number = decision?.branch ?? 0;
    this.deps.respond(read, result, false);
  }

  /**
   * Queues a large value, to be read when it can be sent. The state may be newer by then, which is valid for an
   * unanswered read.
   */
  private queueLargeRead(read: ServableRead, bytes: number): void {
    const { store, clock, largeResponses, respond } = this.deps;
    const { pendingOp, group } = read;
    const { operation, replyTo } = pendingOp;
    pendingOp.steps = { ...(pendingOp.steps as ReadStepTimestamps), foundAt: compactTimestampOf(clock.nowMs()) };
    const refuse = (): void => respond(read, sendQueueFullResult(operation.requestId), true);
    const send = (turn: ResponseTurn): void => {
      const cacheHit = group.isReadable ? readFromCache(store, operation, clock.wallMs(), undefined) : undefined;
      if (typeof cacheHit === 'object') this.respond(read, cacheHit.value, true);
      else if (group.isReadable) this.lookUpLargeValue(read, turn.defer());
      else refuse();
    };
    largeResponses.add(replyTo, { bytes, bufferedBytes: 0, send, refuse });
  }

  private lookUp(reads: readonly ServableRead[]): void {
    const { store, clock } = this.deps;
    const batchSize = Math.max(1, Math.floor(lookupBatchBytes / this.averageValueBytes));
    const batch = reads.slice(0, batchSize);
    const largeBytesByIndex = new Map<number, number>();
    const onFound: Parameters<StateMachine['getMany']>[2] = (_, values, damageByIndex) => {
      let bytes = 0;
      batch.forEach((read, index) => {
        const largeBytes = largeBytesByIndex.get(index);
        bytes += values[index]?.value.length ?? 0;
        if (largeBytes === undefined) this.respondAfterLookup(read, damageByIndex.get(index), values[index]);
        else this.queueLargeRead(read, largeBytes);
      });
      this.averageValueBytes += (bytes / batch.length - this.averageValueBytes) * smoothingFactor;
      if (reads.length > batchSize) this.lookUp(reads.slice(batchSize));
    };
    const onSkipped = (index: number, bytes: number): void => void largeBytesByIndex.set(index, bytes);
    store.getMany(this.keysOf(batch), clock.wallMs(), onFound, { maxBytes: largeValueBytes, onSkipped });
  }

  private lookUpLargeValue(read: ServableRead, onSent: () => void): void {
    const { store, clock } = this.deps;
    store.getMany(this.keysOf([read]), clock.wallMs(), (damage, [value]) => {
      this.respondAfterLookup(read, damage, value, true);
      onSent();
    });
  }

  /**
   * Looks up the keys' metadata without their values. That may take several lookups per key, and a snapshot may clear
   * the replica between them.
   */
  private lookUpKeyMetadata(reads: readonly ServableRead[]): void {
    const { store, clock, respond, groups } = this.deps;
    const installCounts = reads.map(({ group }) => group.installCount);
    store.valueReader.getHeads(this.keysOf(reads), clock.wallMs(), (_, values, damageByIndex) => {
      for (const [index, read] of reads.entries()) {
        const { pendingOp, group } = read;
        const isStateUnchanged = group.isReadable && group.installCount === installCounts[index];
        if (isStateUnchanged || damageByIndex.has(index))
          this.respondAfterLookup(read, damageByIndex.get(index), values[index]);
        else respond(read, stateReplacedResult(pendingOp.operation.requestId), false);
      }
      groups.scheduleTurn();
    });
  }

  private keysOf(reads: readonly ServableRead[]): readonly PointReadKey[] {
    return reads.map(({ pendingOp }) => readKeyOf(pendingOp.operation, this.deps.bus.maxPayloadBytes));
  }

  private respondAfterLookup(
    read: ServableRead,
    damage: Error | undefined,
    value: PointReadResult,
    shouldSendNow = false,
  ): void {
    const { respond, responder, groups } = this.deps;
    const { pendingOp, group } = read;
    if (damage === undefined) this.respond(read, value, shouldSendNow);
    else
      respond(
        read,
        responder.unreadableResult(pendingOp.operation.requestId, group, damagedReadMessage(damage)),
        false,
      );
    // This response is produced outside a turn, so a turn is needed to send it.
    groups.scheduleTurn();
  }
}
