/**
 * Handles local replicas whose state in the engine is corrupt. Their logs and votes are still valid, so they keep
 * voting and acknowledging until they can be spared. Meanwhile other replicas lead, serve reads and send snapshots, and
 * then a new replica replaces them. A readable replica that has diverged from the majority (`ReplicaComparisons`) is treated
 * the same way.
 *
 * Invariants:
 * 1. A replica is discarded only when the other voters are a majority without it and know its successor
 *    (`successors.ts`).
 * 2. If no other replica can stand in, the damaged one serves whatever is readable, so that only damaged data is
 *    unavailable.
 */

import { noReplica, type ReplicaId, type ShardId } from '../../../base/index.js';
import type { HostContext } from '../context.js';
import type { RaftPeers } from '../event-loop/peers.js';
import type { RaftGroup } from '../groups/group.js';
import type { ReadBarrier } from '../operations/reads/read-barrier.js';
import type { Replicas } from './replicas.js';
import { SuccessorReservations } from './successors.js';

export type StateDamageHandlerDeps = HostContext & {
  readonly replicas: Pick<Replicas, 'isReplacing' | 'replaceWithSuccessor'>;
  readonly readBarrier: Pick<ReadBarrier, 'onApplyStuck'>;
  readonly peers: RaftPeers;
  /**
   * Rebuilds the engine, because compactions would fail on its damaged files forever. Called once, when every local
   * shard that has other replicas can spare this node for a while. The node must stop gracefully and restart on a new
   * engine with a copy of all readable data. If absent, damaged replicas are rebuilt one by one in the existing engine.
   */
  readonly renewState?: (reason: string) => void;
};

const replaceIntervalMs = 1000;
/**
 * The damage reason for a replica whose successor an earlier incarnation requested. It implies nothing about the
 * engine's files.
 */
// This text must stay: it is stored with the shard's damage record, and compared after a restart.
const earlierReplacementReason = 'an earlier life of this node asked for another replica';
/**
 * How long the leader's permission to be replaced is valid. The leader renews it every two seconds while all other
 * replicas are healthy.
 */
const replacePermissionMs = 5000;
/** The maximum lag of the other replicas at which a leader can be spared. */
const maxLagEntries = 1000;
/** An election usually takes no more than this many election timeouts. */
const maxElectionTimeouts = 2;

export class StateDamageHandler {
  /**
   * The first damage found in this incarnation. It concerns the engine's files, so replacing the shard's state does not
   * clear it.
   */
  private reason: string | undefined;
  /** Whether some replicas must be replaced although the engine is undamaged. */
  private hasReplicasToReplace = false;
  private isRebuildingEngine = false;
  private nextReplaceMs = 0;
  private nextResumeMs = 0;

  private readonly successorReservations: SuccessorReservations;

  constructor(private readonly deps: StateDamageHandlerDeps) {
    this.successorReservations = new SuccessorReservations(deps);
  }

  /** Handles the damage found so far, and subscribes to further reports. */
  start(): void {
    const { damagedShards } = this.deps.store;
    damagedShards.onDamaged = (shardId, reason) => this.onShardDamaged(shardId, reason);
    for (const [shardId, reason] of damagedShards.entries()) this.onShardDamaged(shardId, reason);
    damagedShards.onDamagedIndex = (reason) => this.onIndexDamaged(reason);
    if (damagedShards.indexDamage !== undefined) this.onIndexDamaged(damagedShards.indexDamage);
  }

  /**
   * Handles a damaged ordered key index. No shard has lost data, because a new engine rebuilds the index from the
   * shards' data.
   */
  private onIndexDamaged(reason: string): void {
    this.deps.logger.error(
      { reason },
      'the ordered index is damaged: other nodes serve scans until this node has rebuilt its state; check the disk',
    );
    this.reason ??= `the ordered index: ${reason}`;
  }

  private onShardDamaged(shardId: ShardId, reason: string): void {
    const { logger, groups } = this.deps;
    logger.error(
      { shardId, reason },
      'the state of a replica is damaged: other replicas will take over; check the disk',
    );
    if (reason === earlierReplacementReason) this.hasReplicasToReplace = true;
    else this.reason ??= `shard ${shardId}: ${reason}`;
    const group = groups.get(shardId);
    if (group !== undefined) this.markDamaged(group, reason);
  }

  private markDamaged(group: RaftGroup, reason: string): void {
    group.damage = reason;
    group.leaderLastSeenMs = undefined;
    group.handOver.forget('damage');
    // Until the next check, assume that another voter can take over if there is one.
    group.hasHealthyReplacement = group.raft.configuration.voters.length > 1;
  }

  /**
   * Handles the leader's report that this replica's digest at `index` differed from the majority's. See `AdminRequest`
   * for `canReplace`.
   */
  onOutvoted(group: RaftGroup, index: number, canReplace: boolean, nowMs: number): void {
    const { store, logger } = this.deps;
    const { shardId } = group;
    // An unreadable state is already being handled as engine damage.
    if (store.damagedShards.reasonOf(shardId) !== undefined || !this.isDigestCurrent(shardId, index)) return;
    if (group.damage === undefined) {
      const reason = `after entry ${index} its data differed from that of the majority of the replicas`;
      logger.error(
        { shardId, index },
        'a replica has diverged from the majority: other replicas will take over, and it is rebuilt automatically. Check the disk and memory of this machine',
      );
      this.markDamaged(group, reason);
    }
    group.outvoted = { index, replaceableUntilMs: canReplace ? nowMs + replacePermissionMs : 0 };
    this.hasReplicasToReplace = true;
  }

  /**
   * Whether the digest at `index` is still the current one. False once the state is replaced or a newer digest exists.
   */
  private isDigestCurrent(shardId: ShardId, index: number): boolean {
    return this.deps.store.digests.digestsOf(shardId).newest?.index === index;
  }

  stop(): void {
    this.successorReservations.stop();
  }

  get counters(): { readonly damageFound: number } {
    return { damageFound: this.deps.store.damagedShards.damageCount };
  }

  onTick(nowMs: number): void {
    if (nowMs >= this.nextResumeMs) this.resumeReplacements(nowMs);
    // A stopping node already transfers its leaderships to any replica that can take them.
    if ((this.reason === undefined && !this.hasReplicasToReplace) || this.deps.groups.isShuttingDown) return;
    for (const group of this.deps.groups) if (group.damage !== undefined) this.handleDamagedGroup(group, nowMs);
    if (nowMs < this.nextReplaceMs || this.isRebuildingEngine || this.deps.replicas.isReplacing) return;
    this.nextReplaceMs = nowMs + replaceIntervalMs;
    if (this.rebuildOneReplaceable(nowMs) || this.reason === undefined) return;
    this.rebuildEngineOrReplicas(this.reason, nowMs);
  }

  /**
   * Resumes replacements that an earlier incarnation started. The current incarnation might never read the damaged
   * data, and so never notice the damage.
   */
  private resumeReplacements(nowMs: number): void {
    const { store, groups } = this.deps;
    this.nextResumeMs = nowMs + replaceIntervalMs;
    for (const group of groups) {
      if (group.damage !== undefined || this.successorReservations.localLearnerOf(group) === undefined) continue;
      store.damagedShards.markDamaged(group.shardId, earlierReplacementReason);
    }
  }

  private handleDamagedGroup(group: RaftGroup, nowMs: number): void {
    const { store, readBarrier, options, groups } = this.deps;
    const { shardId, raft, handOver } = group;
    if (group.isInstallingSnapshot) return;
    const { outvoted } = group;
    if (store.damagedShards.reasonOf(shardId) !== undefined) group.outvoted = undefined;
    else if (outvoted === undefined || !this.isDigestCurrent(shardId, outvoted.index)) {
      // A snapshot has replaced the damaged state.
      group.damage = undefined;
      group.outvoted = undefined;
      group.isApplyStuck = false;
      return;
    }
    group.isApplyStuck = store.isApplyHalted(shardId);
    // Repeated at every check, because more reads may have been confirmed since the last one.
    if (group.isApplyStuck) readBarrier.onApplyStuck(group);
    // A replica that nothing can replace returns errors to clients. An election or a brief silence must not cause that.
    if (raft.leader !== noReplica || group.leaderLastSeenMs === undefined) group.leaderLastSeenMs = nowMs;
    if (!raft.isLeader) {
      group.hasHealthyReplacement =
        nowMs - group.leaderLastSeenMs <= maxElectionTimeouts * options.raft.electionTimeoutMs;
      return;
    }
    const { activeVoters } = handOver;
    if (handOver.request('damage', activeVoters, nowMs) !== undefined) groups.markForTurn(group);
    group.hasHealthyReplacement = handOver.undeclined('damage', activeVoters).length > 0;
  }

  /** Rebuilds one replica that may be replaced without renewing the engine. Returns whether it found one. */
  private rebuildOneReplaceable(nowMs: number): boolean {
    for (const group of this.deps.groups) {
      const isOutvoted = (group.outvoted?.replaceableUntilMs ?? 0) >= nowMs;
      const shouldReplace =
        isOutvoted || this.deps.store.damagedShards.reasonOf(group.shardId) === earlierReplacementReason;
      if (!shouldReplace || !this.areOtherVotersAlive(group, nowMs)) continue;
      if (this.rebuildWithSuccessor(group, this.successorReservations.reserveSuccessor(group))) return true;
    }
    return false;
  }

  private rebuildWithSuccessor(group: RaftGroup | undefined, successor: ReplicaId | undefined): boolean {
    if (group?.damage === undefined || successor === undefined) return false;
    this.successorReservations.forget(group.shardId);
    this.deps.replicas.replaceWithSuccessor(group, group.damage, successor);
    return true;
  }

  /** Renews the whole engine, or without `renewState` rebuilds the damaged replicas one by one. */
  private rebuildEngineOrReplicas(reason: string, nowMs: number): void {
    const { groups, renewState, logger } = this.deps;
    const localGroups = [...groups];
    const damagedGroups = localGroups.filter(({ damage, outvoted }) => damage !== undefined && outvoted === undefined);
    // Each damaged replica requests its successor independently of the rest.
    const successorIds = damagedGroups.map((group) =>
      this.areOtherVotersAlive(group, nowMs) ? this.successorReservations.reserveSuccessor(group) : undefined,
    );
    if (renewState === undefined) {
      const position = successorIds.findIndex((id) => id !== undefined);
      this.rebuildWithSuccessor(damagedGroups[position], successorIds[position]);
      return;
    }
    const isReady = successorIds.every((id) => id !== undefined);
    const isIntactAndReplicated = (group: RaftGroup): boolean =>
      !damagedGroups.includes(group) && this.hasOtherReplicas(group);
    if (
      !isReady ||
      !localGroups.every((group) => !isIntactAndReplicated(group) || this.canSpareLocalReplica(group, nowMs))
    )
      return;
    this.isRebuildingEngine = true;
    logger.warn(
      { reason },
      'every shard keeps its quorum without this node: rebuilding its damaged state; no action is needed',
    );
    renewState(reason);
  }

  private hasOtherReplicas({ shardId }: RaftGroup): boolean {
    return (this.deps.localMap.shard(shardId)?.replicas.length ?? 0) > 1;
  }

  /** Whether another replica leads, and the nodes of all other voters were heard recently. */
  private areOtherVotersAlive({ raft, replicaId, nodes }: RaftGroup, nowMs: number): boolean {
    const { peers, options } = this.deps;
    const otherVoters = raft.configuration.voters.filter((id) => id !== replicaId);
    if (!otherVoters.includes(raft.leader)) return false;
    return otherVoters.every((id) => {
      const node = nodes.get(id);
      return node !== undefined && nowMs - peers.lastContactMs(node) < options.raft.electionTimeoutMs;
    });
  }

  /**
   * Whether the other voters are alive and form a majority without the local replica, and no membership change is in
   * flight.
   */
  private canSpareLocalReplica(group: RaftGroup, nowMs: number): boolean {
    const { raft, replicaId } = group;
    const { voters, outgoing, learners } = raft.configuration;
    if (outgoing.length + learners.length > 0 || !raft.isConfigurationCommitted || !voters.includes(replicaId))
      return false;
    const otherVoters = voters.filter((id) => id !== replicaId);
    if (2 * otherVoters.length <= voters.length) return false;
    if (raft.isLeader) {
      return otherVoters.every((id) => {
        const progress = raft.progressOf(id);
        return (
          progress?.state === 'replicate' &&
          raft.isResponsive(id) &&
          raft.lastIndex - progress.matchIndex <= maxLagEntries
        );
      });
    }
    return this.areOtherVotersAlive(group, nowMs);
  }
}
