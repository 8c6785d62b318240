/**
 * Reserves a membership for the successor (the replacement) of a damaged replica that still votes and acknowledges. The
 * successor is added as a learner under a new id before the old replica is discarded.
 *
 * Invariant: no two replicas of a group are discarded at once because of state damage. A replica is discarded only when
 * its successor is the first learner and every other voter is known to have that configuration in its log. A voter that
 * has it discards nothing until the change is complete.
 */
import { type ReplicaId, randomReplicaId, type ShardId } from '../../../base/index.js';
import { type BusRuntime, NodeCalls } from '../../../protocol/transport/index.js';
import { type AdminRequest, adminSubject, type NodeStatus } from '../../../protocol/wire/index.js';
import type { Configuration } from '../../../raft/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import { replacementRequest } from './replica-repair.js';

export type SuccessorReservationsDeps = Pick<BusRuntime, 'bus' | 'clock' | 'random'> & {
  readonly options: HostOptions;
};

type SuccessorState = {
  readonly id: ReplicaId;
  /**
   * The configuration in which the successor is a learner. `index` is a log index at which it applies, saved because
   * compaction advances the core's value.
   */
  configuration: Configuration | undefined;
  index: number;
  /** Whether all other voters have that configuration. */
  isKnownToVoters: boolean;
  /** The calls since that configuration. A status that was requested before it proves nothing. */
  calls: NodeCalls;
};

export class SuccessorReservations {
  private readonly successorsByShard = new Map<ShardId, SuccessorState>();

  constructor(private readonly deps: SuccessorReservationsDeps) {}

  stop(): void {
    for (const { calls } of this.successorsByShard.values()) calls.close();
  }

  /**
   * Returns the id under which the local replica may be rebuilt now. Otherwise it sends the next request and returns
   * undefined, and must be called again.
   */
  reserveSuccessor(group: RaftGroup): ReplicaId | undefined {
    const { raft, shardId, replicaId } = group;
    const { voters, outgoing, learners } = raft.configuration;
    if (
      raft.isLeader ||
      outgoing.length > 0 ||
      !voters.includes(replicaId) ||
      2 * (voters.length - 1) <= voters.length
    ) {
      return undefined;
    }
    let successor = this.successorsByShard.get(shardId);
    if (successor === undefined) {
      const id = this.localLearnerOf(group) ?? randomReplicaId(this.deps.random);
      successor = { id, configuration: undefined, index: 0, isKnownToVoters: false, calls: new NodeCalls(this.deps) };
      this.successorsByShard.set(shardId, successor);
    }
    const { id } = successor;
    if (!learners.includes(id)) {
      // If there is another learner, its membership change comes first.
      if (learners.length === 0) this.callLeader(group, successor, replacementRequest(this.deps.options, shardId, id));
      return undefined;
    }
    if (learners[0] !== id || !raft.isConfigurationCommitted) return undefined;
    if (successor.configuration !== raft.configuration) {
      successor.configuration = raft.configuration;
      successor.index = raft.configurationIndex;
      successor.isKnownToVoters = false;
      successor.calls.close();
      successor.calls = new NodeCalls(this.deps);
    }
    if (successor.isKnownToVoters) return id;
    this.callLeader(group, successor, { op: 'status', shardId });
    return undefined;
  }

  /**
   * Finds a learner on this node beside the local voter, which must be its successor. This incarnation or an earlier
   * one requested it. Only this node can create it, and all other membership changes wait for it.
   */
  localLearnerOf({ raft, replicaId, nodes }: RaftGroup): ReplicaId | undefined {
    const { voters, learners } = raft.configuration;
    if (learners.length === 0 || !voters.includes(replicaId)) return undefined;
    return learners.find((id) => nodes.get(id) === this.deps.options.nodeId);
  }

  /** Called when the replica has been replaced. */
  forget(shardId: ShardId): void {
    this.successorsByShard.get(shardId)?.calls.close();
    this.successorsByShard.delete(shardId);
  }

  private callLeader(group: RaftGroup, successor: SuccessorState, request: AdminRequest): void {
    if (group.leaderNode === undefined) return;
    successor.calls.call(adminSubject(this.deps.options.cluster, group.leaderNode), request, ({ status }) => {
      if (status !== undefined && haveOtherVotersReached(successor.index, group, status))
        successor.isKnownToVoters = true;
    });
  }
}

/** Whether the leader's status shows that the log of every voter but the local one has reached `index`. */
function haveOtherVotersReached(index: number, { shardId, replicaId }: RaftGroup, status: NodeStatus): boolean {
  const shard = status.shards.find((shardStatus) => shardStatus.shardId === shardId);
  if (shard?.role !== 'leader' || shard.detail === undefined) return false;
  const { voters, followers } = shard.detail;
  const otherVoters = voters.filter((id) => id !== replicaId && id !== shard.replicaId);
  return otherVoters.every((id) =>
    followers.some((follower) => follower.replicaId === id && follower.matchIndex >= index),
  );
}
