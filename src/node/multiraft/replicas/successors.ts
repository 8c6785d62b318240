/**
 * Reserves a membership for the successor (the replacement) of a damaged replica that still votes and acknowledges. The
 * successor is added as a learner under a new id before the old replica is discarded.
 *
 * Invariant: no two replicas of a group are discarded at once because of state damage. A replica is discarded only when
 * its successor is the first learner and every other voter is known to have that configuration in its log. A voter that
 * has it discards nothing until the change is complete.
 */
import { drawReplicaId, type Random, type ReplicaId, type ShardId } from '../../../base/index.js';
import type { Bus, BusSubscription } from '../../../protocol/transport/index.js';
import { type AdminAnswer, type AdminRequest, adminSubject } from '../../../protocol/wire/index.js';
import type { Configuration } from '../../../raft/index.js';
import type { Group } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import { replacementRequest } from './replica-repair.js';

export type SuccessorsParts = {
  readonly bus: Bus;
  readonly random: Random;
  readonly options: HostOptions;
};

type Successor = {
  readonly id: ReplicaId;
  /**
   * The configuration in which the successor is a learner. `index` is a log index at which it applies, saved because
   * compaction advances the core's value.
   */
  configuration: Configuration | undefined;
  index: number;
  /** Whether all other voters have that configuration. */
  isKnown: boolean;
};

export class Successors {
  private readonly byShard = new Map<ShardId, Successor>();
  private readonly inbox: string;
  private subscription: BusSubscription | undefined;

  constructor(private readonly parts: SuccessorsParts) {
    this.inbox = parts.bus.newInbox();
  }

  stop(): void {
    this.subscription?.unsubscribe();
  }

  /**
   * Returns the id under which the local replica may be rebuilt now. Otherwise it sends the next request and returns
   * undefined, and must be called again.
   */
  of(group: Group): ReplicaId | undefined {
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
    let successor = this.byShard.get(shardId);
    if (successor === undefined) {
      const id = this.placeHere(group) ?? drawReplicaId(this.parts.random);
      successor = { id, configuration: undefined, index: 0, isKnown: false };
      this.byShard.set(shardId, successor);
    }
    const { id } = successor;
    if (!learners.includes(id)) {
      // If there is another learner, its membership change comes first.
      if (learners.length === 0) this.ask(group, replacementRequest(this.parts.options, shardId, id), 0);
      return undefined;
    }
    if (learners[0] !== id || !raft.isConfigurationCommitted) return undefined;
    if (successor.configuration !== raft.configuration) {
      successor.configuration = raft.configuration;
      successor.index = raft.configurationIndex;
      successor.isKnown = false;
    }
    if (successor.isKnown) return id;
    this.ask(group, { op: 'status', shardId }, successor.index);
    return undefined;
  }

  /**
   * Finds a learner on this node beside the local voter, which must be its successor. This incarnation or an earlier
   * one requested it. Only this node can create it, and all other membership changes wait for it.
   */
  placeHere({ raft, replicaId, nodes }: Group): ReplicaId | undefined {
    const { voters, learners } = raft.configuration;
    if (learners.length === 0 || !voters.includes(replicaId)) return undefined;
    return learners.find((id) => nodes.get(id) === this.parts.options.nodeId);
  }

  /** Called when the replica has been replaced. */
  forget(shardId: ShardId): void {
    this.byShard.delete(shardId);
  }

  private ask(group: Group, request: AdminRequest, index: number): void {
    const { bus, options } = this.parts;
    const { leaderNode, shardId } = group;
    if (leaderNode === undefined) return;
    this.subscription ??= bus.subscribe('client', `${this.inbox}.*`, ({ payload, noResponders, subject }) => {
      if (!noResponders) this.answered(subject, JSON.parse(payload.toString()) as AdminAnswer);
    });
    const replyTo = `${this.inbox}.${shardId}-${group.replicaId}-${index}`;
    bus.publish('client', adminSubject(options.cluster, leaderNode), Buffer.from(JSON.stringify(request)), { replyTo });
  }

  /** Checks in the leader's status whether every other voter's log has reached the configuration's index. */
  private answered(subject: string, answer: AdminAnswer): void {
    if (!('status' in answer)) return;
    const [shardId, replicaId, index] = subject
      .slice(this.inbox.length + 1)
      .split('-')
      .map(Number) as [number, number, number];
    const successor = this.byShard.get(shardId as ShardId);
    const shard = answer.status.shards.find((each) => each.shardId === shardId);
    if (successor?.index !== index || shard?.role !== 'leader' || shard.detail === undefined) return;
    const { voters, followers } = shard.detail;
    const others = voters.filter((id) => id !== replicaId && id !== shard.replicaId);
    const isKnown = others.every((id) => followers.some((one) => one.replicaId === id && one.matchIndex >= index));
    if (isKnown) successor.isKnown = true;
  }
}
