/**
 * Keeps a place for the replica that is to follow one that still votes and acknowledges: the new one is a learner of the group, under an
 * id drawn for it, before the old one is given up.
 *
 * Invariant: of a group no two replicas are given up at once for the damage of their states. A replica goes only when its successor is the
 * first learner and every other voter is known to have that in its log; whoever has it there gives up nothing until the change is over.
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
  /** The one in which it is a learner, with an entry of the log at or after which it is in force: where the log begins it moves on. */
  configuration: Configuration | undefined;
  index: number;
  /** All other voters have it. */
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

  /** The id under which this node's replica may be begun anew now; undefined: not yet. Asks for what is missing: call it again. */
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
      // Another change is under way: it comes first.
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
   * A learner that has its place on this node, beside the replica here: what is to follow that. Where this life has not asked for it an earlier
   * one has. Nobody else can begin it, and all other changes of the membership wait for it.
   */
  placeHere({ raft, replicaId, nodes }: Group): ReplicaId | undefined {
    const { voters, learners } = raft.configuration;
    if (learners.length === 0 || !voters.includes(replicaId)) return undefined;
    return learners.find((id) => nodes.get(id) === this.parts.options.nodeId);
  }

  /** The replica is another one now. */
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

  /** What the leader knows of the others: each has its log up to there, under the id it votes with. */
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
