/** The entry point for client operations. Each one is refused, or routed to the write or read path of its group. */
import { type ErrorCode, isRingraftError } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { BusMessage, BusSubscription, LocalChannel, ReplyTo } from '../../../protocol/transport/index.js';
import {
  type ClusterMap,
  ConsistencyLevel,
  decodeOperationBatch,
  isExistingLeaseOperation,
  type MapBucket,
  maxReturnedValueBytes,
  nodeOperationsSubject,
  type Operation,
  type OperationBatch,
  OperationKind,
  type OperationResult,
  unservedLevelRefusal,
} from '../../../protocol/wire/index.js';
import { type LeaderlessBucket, type LeaderlessService, lateWriteResult } from '../../leaderless/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import type { PendingNodeOperation } from '../groups/pending.js';
import { MapHistoryCheck, otherHistoryMessage } from '../map/history-check.js';
import type { BucketQuotas } from '../quotas/bucket-quotas.js';
import { OperationIntake } from './operation-intake.js';
import type { OperationResponder } from './operation-responder.js';
import type { ShardReads } from './reads/shard-reads.js';
import { errorResult } from './results.js';
import {
  isRead,
  isTransactionOperation,
  isWrite,
  type OperationValidator,
  validateBatch,
} from './validation/operation-validator.js';
import type { TransactionStepValidator } from './validation/step-validator.js';
import type { ShardWrites } from './writes/shard-writes.js';

export type OperationServerDeps = HostContext & {
  readonly validator: OperationValidator;
  readonly stepValidator: TransactionStepValidator;
  readonly responder: OperationResponder;
  readonly writes: ShardWrites;
  readonly reads: ShardReads;
  readonly quotas?: Pick<BucketQuotas, 'quotaDelayReason'>;
  /** Returns undefined until leaderless storage has started on this node. */
  readonly leaderless: () => LeaderlessService | undefined;
};

type BatchRefusal = { readonly code: ErrorCode; readonly message: string };

const overloadRefusal: BatchRefusal = {
  code: 'BUSY',
  message: 'this node is overloaded: too many operations are waiting; retry later',
};

export class OperationServer {
  readonly intake: OperationIntake;
  private subscription: BusSubscription | undefined;
  private readonly bucketListeners: ((map: ClusterMap) => void)[] = [];
  private buckets: ClusterMap['buckets'] | undefined;
  private level: ClusterMap['level'];
  private readonly historyCheck = new MapHistoryCheck();
  readonly counters = { batches: 0 };

  constructor(private readonly deps: OperationServerDeps) {
    this.intake = new OperationIntake(deps, this.acceptBatch.bind(this));
  }

  start(): void {
    const { bus, options } = this.deps;
    const subject = nodeOperationsSubject(options.cluster, options.nodeId);
    this.subscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  stop(): void {
    this.subscription?.unsubscribe();
  }

  /** The in-process channel for this node's router. */
  get localChannel(): LocalChannel {
    const { groups, options, reads, writes } = this.deps;
    return {
      nodeId: options.nodeId,
      get isOpen() {
        return !groups.hasNodeEnded;
      },
      beforeTurn: (action) => groups.beforeTurn(action),
      pacesWrites: () => writes.pacing.isActive,
      take: (batch, onResults) => this.intake.add(batch, onResults),
      servesAsFollower: (operation, shardId) => reads.canServeAsFollower(operation, shardId),
      map: () => this.deps.localMap.current,
      leaderOf: (shardId) => groups.get(shardId)?.leaderNode,
      followBuckets: (onMap) => void this.bucketListeners.push(onMap),
    };
  }

  /**
   * Passes bucket changes to the in-process client. It decides some requests by its map alone, so it must not keep
   * buckets that the node knows are removed. It needs a new feature level too, or it would refuse that level's options.
   */
  onMap(map: ClusterMap): void {
    if (map.buckets === this.buckets && map.level === this.level) return;
    this.buckets = map.buckets;
    this.level = map.level;
    for (const onMap of this.bucketListeners) onMap(map);
  }

  private receive({ replyTo, payload }: BusMessage): void {
    if (replyTo === undefined) return;
    let batch: OperationBatch;
    try {
      batch = decodeOperationBatch(payload);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.deps.logger.warn(
        { error: error.message },
        'dropped a malformed batch of operations: if this recurs, check what else publishes on the subjects of the cluster',
      );
      return;
    }
    this.intake.add(batch, replyTo);
  }

  /**
   * Accepts one client's operations, from NATS or in process. The node takes ownership of the batch, and answers each
   * operation once. The duplicate of a write may share the response of the other copy.
   */
  private acceptBatch(
    batch: OperationBatch,
    operations: readonly Operation[],
    isShed: boolean,
    replyTo: ReplyTo,
    receivedAt: PendingNodeOperation['receivedAt'],
  ): void {
    const { clock, groups, writes } = this.deps;
    const { clientId } = batch;
    const refusal = this.checkBatch(batch) ?? (isShed ? overloadRefusal : undefined);
    if (refusal === undefined) {
      if (operations[0] === batch.operations[0]) this.counters.batches++;
      const wallMs = clock.wallMs();
      for (const operation of operations)
        this.acceptOperation({ operation, replyTo, clientId, receivedAt, steps: undefined }, batch, wallMs);
    } else {
      for (const operation of operations) {
        const result = errorResult(operation.requestId, refusal.code, refusal.message);
        this.refuse({ operation, replyTo, clientId, receivedAt, steps: undefined }, result);
      }
    }
    writes.refusals.flush();
    groups.scheduleTurn();
  }

  private checkBatch(batch: OperationBatch): BatchRefusal | undefined {
    const message = validateBatch(batch);
    if (message !== undefined) return { code: 'BAD_REQUEST', message };
    const map = this.deps.localMap.current;
    const levelRefusal = unservedLevelRefusal(map);
    if (levelRefusal !== undefined) return levelRefusal;
    if (this.historyCheck.sharesHistory(map, batch.mapEpoch, batch.mapBranches)) return undefined;
    return { code: 'WRONG_SHARD', message: otherHistoryMessage };
  }

  /**
   * Accepts an operation on a leaderless bucket, which any node can coordinate. `remainingMs` is the time until the client
   * abandons the attempt.
   */
  private acceptLeaderless(pendingOp: PendingNodeOperation, bucket: LeaderlessBucket, remainingMs: number): void {
    const { operation, replyTo } = pendingOp;
    const { groups, localMap, responder, validator, leaderless, diskSpace } = this.deps;
    if (remainingMs < 0 && !isRead(operation)) {
      responder.refuse(replyTo, lateWriteResult(operation.requestId));
      return;
    }
    // A node that has left the cluster takes no writes, because no other node would fetch them from it.
    const hasLeftCluster = !isRead(operation) && !localMap.hasNode(this.deps.options.nodeId);
    const isBlockedByFullDisk =
      diskSpace?.isFull === true && !isRead(operation) && !validator.isAllowedOnFullDisk(operation);
    const mustRedirect = groups.isShuttingDown || !localMap.isFounded || hasLeftCluster || isBlockedByFullDisk;
    const leaderlessService = leaderless();
    if (leaderlessService === undefined || mustRedirect) {
      responder.refuse(replyTo, responder.notLeaderResult(operation.requestId, undefined, false));
      return;
    }
    responder.beginInflight(pendingOp);
    pendingOp.steps = 'leaderless';
    const respond = (result: OperationResult): void => {
      responder.respond(pendingOp, result);
      groups.scheduleTurn();
    };
    // A read whose deadline has passed on arrival is served anyway, because its client's clock may be wrong.
    leaderlessService.coordinate(operation, bucket, respond, remainingMs < 0 ? undefined : remainingMs);
  }

  private acceptOperation(pendingOp: PendingNodeOperation, batch: OperationBatch, wallMs: number): void {
    const { operation, replyTo } = pendingOp;
    const { localMap, groups, validator, responder, reads } = this.deps;
    const bucket = localMap.bucket(operation.bucketId);
    const refusal = validator.checkNodeAccepts(operation, bucket, batch.mapEpoch);
    if (refusal !== undefined) {
      this.refuse(pendingOp, refusal);
      return;
    }
    if (bucket?.merging !== undefined && !isTransactionOperation(operation)) {
      const { notAfterMs = 0 } = batch;
      this.acceptLeaderless(
        pendingOp,
        bucket as LeaderlessBucket,
        notAfterMs > 0 ? notAfterMs - wallMs : Number.POSITIVE_INFINITY,
      );
      return;
    }
    // `bucket` is undefined for a transaction step that names a removed bucket.
    const bucketMismatch = bucket && validator.checkBucketSupports(operation, bucket);
    if (bucketMismatch !== undefined) {
      this.refuse(pendingOp, bucketMismatch);
      return;
    }
    const group = groups.get(localMap.shardAt(ringHash(operation.key)));
    if (group === undefined) {
      responder.refuse(
        replyTo,
        errorResult(
          operation.requestId,
          'WRONG_SHARD',
          'this node has no replica of the key; retry with the current cluster map',
        ),
      );
      return;
    }
    const { level } = operation;
    const isForAnyReplica = level === ConsistencyLevel.Quorum || level === ConsistencyLevel.One;
    if (
      isForAnyReplica &&
      isRead(operation) &&
      !isExistingLeaseOperation(operation.kind) &&
      reads.tryServeFromReplica(group, pendingOp)
    )
      return;
    // A client elsewhere gains nothing from a follower, and is told the leader instead.
    if (typeof replyTo !== 'string' && reads.canServeAsFollower(operation, group.shardId)) {
      reads.enqueueAsFollower(group, pendingOp);
      return;
    }
    const { isShuttingDown } = groups;
    if (!group.raft.isLeader || isShuttingDown || !localMap.isFounded) {
      const leader = isShuttingDown && group.raft.isLeader ? undefined : group.leaderNode;
      this.refuse(pendingOp, responder.notLeaderResult(operation.requestId, leader, false));
      return;
    }
    this.acceptAsLeader(group, pendingOp, batch, bucket, wallMs);
  }

  private acceptAsLeader(
    group: RaftGroup,
    pendingOp: PendingNodeOperation,
    batch: OperationBatch,
    bucket: MapBucket | undefined,
    wallMs: number,
  ): void {
    const { operation } = pendingOp;
    const { bus, groups, validator, stepValidator, writes, reads } = this.deps;
    const isTransactionStep = operation.kind === OperationKind.Transaction;
    const shardRefusal =
      validator.checkShardWritable(operation, group) ??
      (isTransactionStep ? stepValidator.validateAndComplete(pendingOp, group.shardId, batch.mapEpoch) : undefined);
    if (shardRefusal !== undefined) {
      this.refuse(pendingOp, shardRefusal);
      return;
    }
    const quotaDelayReason = this.deps.quotas?.quotaDelayReason(group, operation);
    if (quotaDelayReason !== undefined) {
      this.refuse(pendingOp, errorResult(operation.requestId, 'BUSY', quotaDelayReason));
      return;
    }
    if (!isWrite(operation)) reads.enqueue(group, pendingOp);
    else {
      // A value that the write removes and returns must fit into the response.
      operation.maxOldValueBytes = Math.min(operation.maxOldValueBytes, maxReturnedValueBytes(bus.maxPayloadBytes));
      writes.enqueue(group, pendingOp, batch, bucket, wallMs);
    }
    groups.markForTurn(group);
  }

  private refuse(pendingOp: PendingNodeOperation, refusal: OperationResult): void {
    const { responder, groups, localMap, writes } = this.deps;
    const { operation, replyTo } = pendingOp;
    const group = isWrite(operation) ? groups.get(localMap.shardAt(ringHash(operation.key))) : undefined;
    if (group === undefined) responder.refuse(replyTo, refusal);
    else writes.refusals.add(group, pendingOp, refusal, false);
  }
}
