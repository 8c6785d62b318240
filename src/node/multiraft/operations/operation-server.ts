/** The entry point for client operations. Each one is refused, or routed to the write or read path of its group. */
import { type Clock, isRingraftError, type Logger, momentOf } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Bus, BusMessage, BusSubscription, LocalChannel, ReplyTo } from '../../../protocol/transport/index.js';
import {
  type ClusterMap,
  ConsistencyLevel,
  decodeOperationBatch,
  isLeaseKind,
  maxReturnedValueBytes,
  nodeSubject,
  type OperationBatch,
  OperationKind,
  type OperationResult,
} from '../../../protocol/wire/index.js';
import { type Leaderless, type LeaderlessBucket, tooLate } from '../../leaderless/index.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { PendingOperation } from '../groups/pending.js';
import { HistoryCheck, otherHistoryWords } from '../map/history-check.js';
import type { LocalMap } from '../map/local-map.js';
import type { BucketQuotas } from '../quotas/bucket-quotas.js';
import type { Answers } from './answers.js';
import type { FollowerReads } from './follower-reads.js';
import type { ShardReads } from './reads.js';
import { errorResult } from './results.js';
import type { StepValidator } from './step-validator.js';
import { faultOfBatch, isOfTransaction, isRead, isWrite, type Validator } from './validator.js';
import type { ShardWrites } from './writes.js';

export type OperationServerParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly options: Pick<HostOptions, 'cluster' | 'nodeId'>;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  readonly judge: Validator;
  readonly stepJudge: StepValidator;
  readonly answers: Answers;
  readonly writes: ShardWrites;
  readonly reads: ShardReads;
  readonly followerReads: FollowerReads;
  readonly bounds?: Pick<BucketQuotas, 'delayOf'>;
  /** Returns undefined until leaderless storage has started on this node. */
  readonly leaderless: () => Leaderless | undefined;
  readonly diskSpace?: { readonly isFull: boolean };
};

export class OperationServer {
  private subscription: BusSubscription | undefined;
  private readonly bucketFollowers: ((map: ClusterMap) => void)[] = [];
  private buckets: ClusterMap['buckets'] | undefined;
  private level: ClusterMap['level'];
  private readonly history = new HistoryCheck();
  readonly counters = { batches: 0 };

  constructor(private readonly parts: OperationServerParts) {}

  start(): void {
    const { bus, options } = this.parts;
    const subject = nodeSubject(options.cluster, options.nodeId);
    this.subscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  stop(): void {
    this.subscription?.unsubscribe();
  }

  /** The in-process channel for this node's own client. */
  get door(): LocalChannel {
    const { followerReads, groups, options, writes } = this.parts;
    return {
      nodeId: options.nodeId,
      get isOpen() {
        return !groups.hasEnded;
      },
      beforeTurn: (action) => groups.beforeTurn(action),
      pacesWrites: () => writes.pacing.isActive,
      take: (batch, tell) => this.take(batch, tell),
      servesAsFollower: (operation, shardId) => followerReads.accepts(operation, shardId),
      map: () => this.parts.maps.current,
      followBuckets: (onMap) => void this.bucketFollowers.push(onMap),
    };
  }

  /**
   * Passes bucket changes to the in-process client. It decides some requests by its map alone, so it must not keep
   * buckets that the node knows are removed. It needs a new feature level too, or it would forward writes without their call order.
   */
  onMap(map: ClusterMap): void {
    if (map.buckets === this.buckets && map.level === this.level) return;
    this.buckets = map.buckets;
    this.level = map.level;
    for (const onMap of this.bucketFollowers) onMap(map);
  }

  private receive({ replyTo, payload }: BusMessage): void {
    if (replyTo === undefined) return;
    let batch: OperationBatch;
    try {
      batch = decodeOperationBatch(payload);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.parts.logger.warn(
        { error: error.message },
        'dropped a malformed batch of operations: if this recurs, check what else publishes on the subjects of the cluster',
      );
      return;
    }
    this.take(batch, replyTo);
  }

  /**
   * Accepts one client's operations, from NATS or in process. The node takes ownership of the batch, and answers each
   * operation once. The duplicate of a write may share the response of the other copy.
   */
  take(batch: OperationBatch, replyTo: ReplyTo): void {
    const { clock, maps, groups, writes } = this.parts;
    const fault = faultOfBatch(batch);
    const { clientId, operations } = batch;
    const takenAt = momentOf(clock.nowMs());
    if (fault === undefined && this.history.admits(maps.current, batch.mapEpoch, batch.mapBranches)) {
      this.counters.batches++;
      const wallMs = clock.wallMs();
      for (const operation of operations)
        this.accept({ operation, replyTo, clientId, takenAt, steps: undefined }, batch, wallMs);
    } else {
      const code = fault === undefined ? 'WRONG_SHARD' : 'BAD_REQUEST';
      for (const operation of operations) {
        const refusal = errorResult(operation.requestId, code, fault ?? otherHistoryWords);
        this.refuse({ operation, replyTo, clientId, takenAt, steps: undefined }, refusal);
      }
    }
    writes.refusals.flush();
    groups.schedule();
  }

  /**
   * Accepts an operation on a leaderless bucket, which any node can coordinate. `leftMs` is the time until the client
   * abandons the attempt.
   */
  private acceptLeaderless(pending: PendingOperation, bucket: LeaderlessBucket, leftMs: number): void {
    const { operation, replyTo } = pending;
    const { groups, maps, answers, judge, leaderless, diskSpace } = this.parts;
    if (leftMs < 0 && !isRead(operation)) {
      answers.refuse(replyTo, tooLate(operation.requestId));
      return;
    }
    // A node that has left the cluster takes no writes, because no other node would fetch them from it.
    const isGone = !isRead(operation) && !maps.hasNode(this.parts.options.nodeId);
    const lacksSpace = diskSpace?.isFull === true && !isRead(operation) && !judge.isTakenWhileFull(operation);
    const isElsewhere = groups.isParting || !maps.isFounded || isGone || lacksSpace;
    const here = leaderless();
    if (here === undefined || isElsewhere) {
      answers.refuse(replyTo, answers.notLeader(operation.requestId, undefined, false));
      return;
    }
    answers.begin(pending);
    pending.steps = 'leaderless';
    const answer = (result: OperationResult): void => {
      answers.answer(pending, result);
      groups.schedule();
    };
    // A read whose deadline has passed on arrival is served anyway, because its client's clock may be wrong.
    here.take(operation, bucket, answer, leftMs < 0 ? undefined : leftMs);
  }

  private accept(pending: PendingOperation, batch: OperationBatch, wallMs: number): void {
    const { operation, replyTo } = pending;
    const { bus, maps, groups, judge, stepJudge, answers, writes, reads, followerReads } = this.parts;
    const bucket = maps.bucket(operation.bucketId);
    const refusal = judge.refusalOf(operation, bucket, batch.mapEpoch);
    if (refusal !== undefined) {
      this.refuse(pending, refusal);
      return;
    }
    if (bucket?.merging !== undefined && !isOfTransaction(operation)) {
      const { notAfterMs = 0 } = batch;
      this.acceptLeaderless(
        pending,
        bucket as LeaderlessBucket,
        notAfterMs > 0 ? notAfterMs - wallMs : Number.POSITIVE_INFINITY,
      );
      return;
    }
    // `bucket` is undefined for a transaction step that names a removed bucket.
    const misfit = bucket && judge.misfitOf(operation, bucket);
    if (misfit !== undefined) {
      this.refuse(pending, misfit);
      return;
    }
    const group = groups.get(maps.shardAt(ringHash(operation.key)));
    if (group === undefined) {
      answers.refuse(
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
    if (isForAnyReplica && isRead(operation) && !isLeaseKind(operation.kind) && reads.takeForReplica(group, pending))
      return;
    // A client elsewhere gains nothing from a follower, and is told the leader instead.
    if (typeof replyTo !== 'string' && followerReads.accepts(operation, group.shardId)) {
      followerReads.take(group, pending);
      return;
    }
    const { isParting } = groups;
    if (!group.raft.isLeader || isParting || !maps.isFounded) {
      const leader = isParting && group.raft.isLeader ? undefined : group.leaderNode;
      this.refuse(pending, answers.notLeader(operation.requestId, leader, false));
      return;
    }
    const isStep = operation.kind === OperationKind.Transaction;
    const obstacle =
      judge.obstacleTo(operation, group) ??
      (isStep ? stepJudge.complete(operation, group.shardId, batch.mapEpoch) : undefined);
    if (obstacle !== undefined) {
      this.refuse(pending, obstacle);
      return;
    }
    const delay = this.parts.bounds?.delayOf(group, operation);
    if (delay !== undefined) {
      this.refuse(pending, errorResult(operation.requestId, 'BUSY', delay));
      return;
    }
    if (!isWrite(operation)) reads.take(group, pending);
    else {
      // A value that the write removes and returns must fit into the response.
      operation.maxOldValueBytes = Math.min(operation.maxOldValueBytes, maxReturnedValueBytes(bus.maxPayloadBytes));
      writes.take(group, pending, batch, bucket, wallMs);
    }
    groups.mark(group);
  }

  private refuse(pending: PendingOperation, refusal: OperationResult): void {
    const { answers, groups, maps, writes } = this.parts;
    const { operation, replyTo } = pending;
    const group = isWrite(operation) ? groups.get(maps.shardAt(ringHash(operation.key))) : undefined;
    if (group === undefined) answers.refuse(replyTo, refusal);
    else writes.refusals.add(group, pending, refusal, false);
  }
}
