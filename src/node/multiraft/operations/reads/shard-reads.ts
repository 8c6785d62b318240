/**
 * Reads of single keys at levels `linearizable` and `lease`. A read waits at the barrier (`read-barrier.ts`). At the end
 * of the turn in which it passes, its key is checked for a transaction's lock, and then read (`point-reader.ts`).
 *
 * The leader serves all of them. A follower serves the linearizable gets of its own node's API, instead of forwarding
 * each one to the leader (thesis §6.4).
 *
 * Invariants:
 * 1. A read sees every write to its key that was committed before it arrived, including a transaction decided in another
 *    shard.
 * 2. A follower never waits for its disk or for missing entries. Such a get is redirected to the leader.
 * 3. Whatever only the leader can decide is redirected too: a key that a transaction has locked, a key that may have
 *    expired by the leader's clock, and every error.
 */
import { compactTimestampOf, emptyBytes, pushOrCreate, type ShardId } from '../../../../base/index.js';
import {
  ConsistencyLevel,
  isExistingLeaseOperation,
  type KeyLock,
  type Operation,
  OperationKind,
  type OperationResult,
  okCode,
} from '../../../../protocol/wire/index.js';
import type { PointReadResult } from '../../../../storage/state-machine/index.js';
import type { TurnFlusher } from '../../event-loop/subscribers.js';
import type { RaftGroup } from '../../groups/group.js';
import type { PendingNodeOperation } from '../../groups/pending.js';
import type { BucketQuotas } from '../../quotas/bucket-quotas.js';
import { type LockResolver, mayHideWrite } from '../../transactions/lock-resolver.js';
import type { OperationResponder } from '../operation-responder.js';
import { errorResult, keyMovedResult, okResult, readResult } from '../results.js';
import { type PointRead, PointReader, type PointReaderDeps } from './point-reader.js';
import type { BarrierListener, ReadBarrier, ReadBatch, ReadRefusal } from './read-barrier.js';
import { LocalReplicaReads } from './replica-reads.js';
import type { TermChecks } from './term-checks.js';

/** A key that expires within this time goes to the leader. It covers clock drift and small corrections. */
const nearExpiryMs = 1000;
/** After a follower has lagged, its gets go straight to the leader for this long, since writes tend to continue. */
const lagPauseMs = 100;
const undecidedLockMessage =
  'the key is locked by a transaction, and the shard that decides its outcome is not responding; retry later';

export type ShardReadsDeps = PointReaderDeps & {
  /** Serves lease operations for the shards led here. */
  readonly leases: { serve(group: RaftGroup, pendingOp: PendingNodeOperation): void };
  readonly quotas?: Pick<BucketQuotas, 'recordRead'>;
  readonly responder: OperationResponder;
  readonly lockResolver: Pick<LockResolver, 'resolveOutcomes'>;
  readonly readBarrier: Pick<ReadBarrier, 'wait'>;
  readonly termChecks: Pick<TermChecks, 'canCheckTerm'>;
};

type GetBatch = ReadBatch<PendingNodeOperation>;
type PassedRead = PointRead & { readonly batch: GetBatch };

const levelOf = ({ isByLease }: GetBatch): ConsistencyLevel =>
  isByLease ? ConsistencyLevel.Lease : ConsistencyLevel.Linearizable;

/**
 * The current applied index is reported. The value may reflect entries applied during the lookup, and the client must not
 * read an older state later.
 */
const valueResult = ({ pendingOp, group, batch }: PassedRead, value: PointReadResult): OperationResult =>
  readResult(pendingOp.operation, value, levelOf(batch), group.raft.appliedIndex);

export class ShardReads implements BarrierListener<PendingNodeOperation>, TurnFlusher {
  readonly counters = { gets: 0, followerReads: 0, followerReadsRedirected: 0 };
  private readonly replicaReads: LocalReplicaReads;
  private readonly leaderReader: PointReader<PassedRead>;
  private readonly followerReader: PointReader<PassedRead>;
  /** The batches that have passed the barrier in this turn. */
  private passedBatches: GetBatch[] = [];
  /**
   * For each read of a locked key, how many times the transaction's primary shard was queried. After a query, the
   * decisions made before it are visible here.
   */
  private readonly primaryQueryCounts = new WeakMap<PendingNodeOperation, number>();

  constructor(private readonly deps: ShardReadsDeps) {
    const { clock, quotas, responder } = deps;
    const damageResult = ({ pendingOp, group }: PassedRead, message: string): OperationResult =>
      responder.unreadableResult(pendingOp.operation.requestId, group, message);
    this.replicaReads = new LocalReplicaReads(deps);
    this.leaderReader = new PointReader(deps, {
      expiryTimeMs: () => clock.wallMs(),
      valueResult: (read, value) => {
        quotas?.recordRead(read.group, read.pendingOp.operation, value);
        return valueResult(read, value);
      },
      damageResult,
      respond: ({ pendingOp }, result, shouldSendNow) => responder.respond(pendingOp, result, shouldSendNow),
    });
    this.followerReader = new PointReader(deps, {
      // At time 0 nothing has expired, so `respondAsFollower` sees the expiry time of every stored value.
      expiryTimeMs: () => 0,
      valueResult,
      damageResult,
      respond: (read, result, shouldSendNow) => this.respondAsFollower(read, result, shouldSendNow),
    });
  }

  /** Serves a read at a level that any replica may answer. Returns false if it needs the leader after all. */
  tryServeFromReplica(group: RaftGroup, pendingOp: PendingNodeOperation): boolean {
    const { responder } = this.deps;
    // The read is counted first, because it may be answered before the call returns.
    responder.inflightCount++;
    if (this.replicaReads.serve(group, pendingOp)) {
      this.counters.gets++;
      return true;
    }
    responder.inflightCount--;
    return false;
  }

  /** Queues a read for a group led here. */
  enqueue(group: RaftGroup, pendingOp: PendingNodeOperation): void {
    this.deps.responder.inflightCount++;
    this.counters.gets++;
    const policy = pendingOp.operation.level === ConsistencyLevel.Lease ? 'leaseGet' : 'leaderGet';
    this.deps.readBarrier.wait(group, policy, pendingOp, this);
  }

  /** Whether the local replica of the shard is a follower that would try to serve the operation now. Hot path. */
  canServeAsFollower({ kind, level, bucketId }: Operation, shardId: ShardId): boolean {
    if (kind !== OperationKind.Get || level > ConsistencyLevel.Linearizable) return false;
    const { clock, groups, localMap, termChecks } = this.deps;
    const group = groups.get(shardId);
    if (group === undefined || group.raft.isLeader || groups.isShuttingDown || !localMap.isFounded) return false;
    if (!group.isReadable || group.damage !== undefined || group.isApplyStuck) return false;
    if (group.lastLaggedMs !== undefined && Math.abs(clock.nowMs() - group.lastLaggedMs) < lagPauseMs) return false;
    group.lastLaggedMs = undefined;
    // The leader chooses which keys to evict by the reads that it sees.
    return localMap.bucket(bucketId)?.evict === undefined && termChecks.canCheckTerm(group);
  }

  /** Requires `canServeAsFollower`. */
  enqueueAsFollower(group: RaftGroup, pendingOp: PendingNodeOperation): void {
    this.deps.responder.inflightCount++;
    this.deps.readBarrier.wait(group, 'followerGet', pendingOp, this);
  }

  onPassed(batch: GetBatch): void {
    for (const pendingOp of batch.reads) {
      pendingOp.steps = batch.steps;
      if (isExistingLeaseOperation(pendingOp.operation.kind)) this.deps.leases.serve(batch.group, pendingOp);
    }
    this.passedBatches = pushOrCreate(this.passedBatches, batch);
  }

  onRefused({ group, policy, reads, steps }: GetBatch, refusal: ReadRefusal): void {
    const { clock, responder } = this.deps;
    if (refusal === 'behind') group.lastLaggedMs = clock.nowMs();
    for (const pendingOp of reads) pendingOp.steps = steps ?? pendingOp.steps;
    if (policy.role === 'follower') for (const pendingOp of reads) this.redirect(pendingOp, group);
    else if (refusal === 'stuck') responder.respondToAll(reads, (id) => responder.stuckResult(id, group));
    else responder.respondNotLeader(reads, group);
  }

  flush(): void {
    const batches = this.passedBatches;
    if (batches.length === 0) return;
    this.passedBatches = [];
    const wallMs = this.deps.clock.wallMs();
    for (const batch of batches) {
      const { group, installCount, policy } = batch;
      for (const pendingOp of batch.reads) {
        const read = { pendingOp, group, installCount, batch };
        if (policy.role === 'follower') this.serveAsFollower(read);
        else if (!isExistingLeaseOperation(pendingOp.operation.kind)) this.serveAsLeader(read, wallMs);
      }
    }
    this.leaderReader.lookUpMisses();
    this.followerReader.lookUpMisses();
  }

  private serveAsLeader(read: PassedRead, wallMs: number): void {
    const { pendingOp } = read;
    // A request for a transaction's decision waits for no lock, because shards with locked keys may query each other.
    if (pendingOp.operation.kind === OperationKind.Decision)
      this.deps.responder.respond(pendingOp, this.decisionResult(read));
    else if (!this.deferIfLocked(read)) this.leaderReader.read(read, wallMs);
  }

  private decisionResult({ pendingOp, group, batch }: PassedRead): OperationResult {
    const { store } = this.deps;
    const { requestId, key, value } = pendingOp.operation;
    if (store.hasMovedKey(group.shardId, key)) return keyMovedResult(requestId);
    const decision = store.transactionsIn(group.shardId).decisionFor(value);
    const result = okResult(requestId, 0, decision !== undefined, emptyBytes, levelOf(batch));
    result.number = decision?.branch ?? 0;
    return result;
  }

  /** The key's lock, if its transaction may have committed a write that is not visible here yet. */
  private lockHidingWrite({ pendingOp, group }: PassedRead): KeyLock | undefined {
    const table = this.deps.store.transactionsIn(group.shardId);
    const lock = table.hasLocks ? table.lockOf(pendingOp.operation) : undefined;
    return mayHideWrite(lock) ? lock : undefined;
  }

  /** Returns true if the read must wait for a transaction's outcome. It is then requeued or answered later. */
  private deferIfLocked(read: PassedRead): boolean {
    const lock = this.lockHidingWrite(read);
    if (lock === undefined) return false;
    const { clock, lockResolver, readBarrier, responder } = this.deps;
    const { pendingOp, group } = read;
    const queryCount = this.primaryQueryCounts.get(pendingOp) ?? 0;
    // One query of the primary shard is enough if the key has a value. If it has none, the old value may have expired
    // after that query, with a new one committed in between. A second query, made after the expiry, settles it.
    if (queryCount > 1 || (queryCount === 1 && this.hasCachedValue(pendingOp))) return false;
    lockResolver.resolveOutcomes(group, [lock], (isOutcomeKnown) => {
      pendingOp.unlockedAt = compactTimestampOf(clock.nowMs());
      this.primaryQueryCounts.set(pendingOp, queryCount + 1);
      if (!isOutcomeKnown)
        responder.respond(pendingOp, errorResult(pendingOp.operation.requestId, 'NO_QUORUM', undecidedLockMessage));
      else if (group.isRemoved) responder.respondNotLeader([pendingOp], group);
      // The read waits at the barrier again, because only a newer leader may know the transaction's outcome.
      else readBarrier.wait(group, 'leaderGet', pendingOp, this);
    });
    return true;
  }

  /** Whether the cache has an unexpired value for the key. */
  private hasCachedValue({ operation: { bucketId, key } }: PendingNodeOperation): boolean {
    const cachedEntry = this.deps.store.getCached(bucketId, key, this.deps.clock.wallMs(), 0);
    return typeof cachedEntry === 'number' || cachedEntry?.value !== undefined;
  }

  private serveAsFollower(read: PassedRead): void {
    if (read.group.isReadable && this.lockHidingWrite(read) === undefined) this.followerReader.read(read, 0);
    else this.redirect(read.pendingOp, read.group);
  }

  private respondAsFollower(read: PassedRead, result: OperationResult, shouldSendNow: boolean): void {
    const { responder, clock, groups } = this.deps;
    const { pendingOp, group, batch } = read;
    const { code, expiresAtMs } = result;
    const mayBeExpired = expiresAtMs > 0 && expiresAtMs < clock.nowMs() + batch.leaderAheadMs + nearExpiryMs;
    if (code === okCode && group.isReadable && !mayBeExpired) {
      this.counters.followerReads++;
      this.counters.gets++;
      responder.respond(pendingOp, result, shouldSendNow);
      return;
    }
    this.redirect(pendingOp, group);
    groups.scheduleTurn();
  }

  private redirect(pendingOp: PendingNodeOperation, group: RaftGroup): void {
    this.counters.followerReadsRedirected++;
    this.deps.responder.redirect(pendingOp, group);
  }
}
