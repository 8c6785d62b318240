/**
 * Rebuilds local replicas that must not continue, because their log is damaged or a rebuild was requested.
 *
 * Such a replica may have lost acknowledged entries or votes, so it never sends a message under its id again
 * (tests/unit/pitfalls.md 23, 35; "Protocol-Aware Recovery", FAST'18). The node draws a new id, asks the shard's
 * leader to add it as a learner, and creates an empty replica with it. The leader brings that replica up to date and
 * swaps it for the old one (`membership.ts`).
 *
 * Invariants:
 * 1. A drawn id is used for only one replica. It is durable in the log before the replica exists, and if the node stops
 *    before that, it draws another.
 * 2. No data of the old replica is removed before the leader has responded.
 * 3. A new replica's directory is marked for at least its leader's feature level, because this node's map may not show
 *    the active level yet.
 */
import {
  Backoff,
  lowestServedLevel,
  newestFeatureLevel,
  type ReplicaId,
  randomReplicaId,
  type ShardId,
  type Timer,
} from '../../../base/index.js';
import { NodeCalls } from '../../../protocol/transport/index.js';
import { type AdminRequest, adminSubject, type MapShard, type NodeResponse } from '../../../protocol/wire/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import type { DamagedReplica } from './open-groups.js';

const backoff = new Backoff(20, 250);

/** The request that asks a shard's leader to add a new replica on this node as a learner. */
export const replacementRequest = (
  { nodeId }: HostOptions,
  shardId: ShardId,
  newReplicaId: ReplicaId,
): AdminRequest => ({ op: 'replaceReplica', shardId, nodeId, newReplicaId, level: newestFeatureLevel });

export const administratorsReason = 'requested by an administrator';

type PendingRepair = DamagedReplica & { readonly newId: ReplicaId; isCreating: boolean };

export type ReplicaRepairDeps = HostContext & {
  /** Marks the directory for `level` and creates the empty replica. See `createReplica`. */
  readonly createReplica: (shard: MapShard, replicaId: ReplicaId, level: number) => Promise<RaftGroup>;
  /** Called when the new replica exists and can start participating. */
  readonly onCreated: (group: RaftGroup) => void;
};

export class ReplicaRepair {
  private readonly repairs = new Map<ShardId, PendingRepair>();
  private readonly calls: NodeCalls;
  private timer: Timer | undefined;
  private retries = 0;
  private isStarted = false;
  private isStopped = false;
  repairedCount = 0;
  /** Does not count the replicas that were only missing, or that an administrator had rebuilt. */
  damagedCount = 0;

  constructor(private readonly deps: ReplicaRepairDeps) {
    this.calls = new NodeCalls(deps);
  }

  /** The replicas that wait to be rebuilt. */
  get replicasAwaitingRebuild(): Iterable<DamagedReplica> {
    return this.repairs.values();
  }

  isAwaitingRebuild(shardId: ShardId): boolean {
    return this.repairs.has(shardId);
  }

  /** Whether an old state is being cleared for its new replica. */
  get isCreating(): boolean {
    return [...this.repairs.values()].some(({ isCreating }) => isCreating);
  }

  /** Queues a rebuild. `newId` is passed if the leader has already added that learner. */
  add(replica: DamagedReplica, newId: ReplicaId = randomReplicaId(this.deps.random)): void {
    const { logger } = this.deps;
    this.repairs.set(replica.shardId, { ...replica, newId, isCreating: false });
    const { shardId, replicaId, reason } = replica;
    if (reason === undefined) logger.info({ shardId, newId }, 'requesting to join a shard as a new replica');
    else
      logger.error(
        { shardId, replicaId, newId, reason },
        'a replica is unusable and will be rebuilt from its leader. This is automatic; check the disk if it recurs',
      );
    if (this.isStarted) this.restartRequests();
  }

  /**
   * Cancels a rebuild because the map places the shard elsewhere. A replica that is already being created is completed
   * and then removed.
   */
  cancel(shardId: ShardId): void {
    if (this.repairs.get(shardId)?.isCreating === false) this.repairs.delete(shardId);
  }

  start(): void {
    this.isStarted = true;
    this.restartRequests();
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.calls.close();
  }

  /**
   * Resets the backoff and asks the leader at once. Its first responses only say that the membership change is in
   * flight, which rarely takes long.
   */
  private restartRequests(): void {
    this.retries = 0;
    this.sendAndReschedule();
  }

  private sendAndReschedule(): void {
    this.timer?.cancel();
    if (this.isStopped) return;
    this.timer = this.deps.clock.after(backoff.delayMs(this.retries++), () => this.sendAndReschedule());
    this.sendRequests();
  }

  private sendRequests(): void {
    const { options, localMap } = this.deps;
    const { nodeId: ownNodeId } = options;
    for (const { shardId, newId, isCreating } of this.repairs.values()) {
      if (isCreating) continue;
      const request = replacementRequest(options, shardId, newId);
      const shard = localMap.shard(shardId);
      const replicaNodes = [...(shard?.replicas ?? []).map(({ nodeId }) => nodeId), ...(shard?.leaving ?? [])];
      for (const nodeId of replicaNodes) {
        if (nodeId === ownNodeId) continue;
        this.calls.call(adminSubject(options.cluster, nodeId), request, (response) =>
          this.onResponse(shardId, response),
        );
      }
    }
  }

  private onResponse(shardId: ShardId, { member, level = lowestServedLevel }: NodeResponse): void {
    const repair = this.repairs.get(shardId);
    if (repair === undefined || repair.isCreating || member !== repair.newId) return;
    const { localMap, groups, createReplica, onCreated } = this.deps;
    const shard = localMap.shard(shardId);
    // A node that a forced recovery has frozen must keep the old state, because it may have reported that state to the
    // recovery.
    if (shard === undefined || groups.hasNodeEnded) return;
    repair.isCreating = true;
    createReplica(shard, repair.newId, level).then(
      (group) => {
        this.repairs.delete(shardId);
        if (this.isStopped) return;
        this.repairedCount++;
        if (repair.reason !== undefined && repair.reason !== administratorsReason) this.damagedCount++;
        onCreated(group);
      },
      (error: unknown) => groups.fail(error),
    );
  }
}
