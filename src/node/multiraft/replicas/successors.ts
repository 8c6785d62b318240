/**
 * Reserves a membership for the successor (the replacement) of a damaged replica that still votes and acknowledges. The
 * successor is added as a learner under a new id before the old replica is discarded.
 *
 * Invariant: no two replicas of a group are discarded at once because of state damage. A replica is discarded only when
 * its successor is the first learner and every other voter is known to have that configuration in its log. A voter that
 * has it discards nothing until the change is complete.
 */
import { type ReplicaId, randomReplicaId, type ShardId } from '../../../base/index.js';
import type { BusRuntime, BusSubscription } from '../../../protocol/transport/index.js';
import { type AdminRequest, type AdminResponse, adminSubject } from '../../../protocol/wire/index.js';
import type { Configuration } from '../../../raft/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import { replacementRequest } from './replica-repair.js';

export type SuccessorReservationsDeps = Pick<BusRuntime, 'bus' | 'random'> & {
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
};

export class SuccessorReservations {
  private readonly successorsByShard = new Map<ShardId, SuccessorState>();
  private readonly inbox: string;
  private subscription: BusSubscription | undefined;

  constructor(private readonly deps: SuccessorReservationsDeps) {
    this.inbox = deps.bus.newInbox();
  }

  stop(): void {
    this.subscription?.unsubscribe();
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
      successor = { id, configuration: undefined, index: 0, isKnownToVoters: false };
      this.successorsByShard.set(shardId, successor);
    }
    const { id } = successor;
    if (!learners.includes(id)) {
      // If there is another learner, its membership change comes first.
      if (learners.length === 0) this.sendToLeader(group, replacementRequest(this.deps.options, shardId, id), 0);
      return undefined;
    }
    if (learners[0] !== id || !raft.isConfigurationCommitted) return undefined;
    if (successor.configuration !== raft.configuration) {
      successor.configuration = raft.configuration;
      successor.index = raft.configurationIndex;
      successor.isKnownToVoters = false;
    }
    if (successor.isKnownToVoters) return id;
    this.sendToLeader(group, { op: 'status', shardId }, successor.index);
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
    this.successorsByShard.delete(shardId);
  }

  private sendToLeader(group: RaftGroup, request: AdminRequest, index: number): void {
    const { bus, options } = this.deps;
    const { leaderNode, shardId } = group;
    if (leaderNode === undefined) return;
    this.subscription ??= bus.subscribe('client', `${this.inbox}.*`, ({ payload, noResponders, subject }) => {
      if (!noResponders) this.onResponse(subject, JSON.parse(payload.toString()) as AdminResponse);
    });
    const replyTo = `${this.inbox}.${shardId}-${group.replicaId}-${index}`;
    bus.publish('client', adminSubject(options.cluster, leaderNode), Buffer.from(JSON.stringify(request)), { replyTo });
  }

  /** Checks in the leader's status whether every other voter's log has reached the configuration's index. */
  private onResponse(subject: string, response: AdminResponse): void {
    if (!('status' in response)) return;
    const [shardId, replicaId, index] = subject
      .slice(this.inbox.length + 1)
      .split('-')
      .map(Number) as [number, number, number];
    const successor = this.successorsByShard.get(shardId as ShardId);
    const shard = response.status.shards.find((shardStatus) => shardStatus.shardId === shardId);
    if (successor?.index !== index || shard?.role !== 'leader' || shard.detail === undefined) return;
    const { voters, followers } = shard.detail;
    const otherVoters = voters.filter((id) => id !== replicaId && id !== shard.replicaId);
    const isKnownToVoters = otherVoters.every((id) =>
      followers.some((follower) => follower.replicaId === id && follower.matchIndex >= index),
    );
    if (isKnownToVoters) successor.isKnownToVoters = true;
  }
}
