/** What comes to the groups here from other nodes: messages of their replicas, and what is noticed of the nodes themselves. */
import type { Clock, Logger, NodeId, ShardId } from '../../../base/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import type { Contradiction, Message } from '../../../raft/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { MemoryRoom } from '../groups/memory-room.js';
import type { PeersEvents, PeersMemory, RaftPeers } from './peers.js';
import type { Ticker } from './ticker.js';

/** What this node is able to do, as its disks are. */
export type Fitness = {
  /** The disk does not answer: the node turns a deaf ear to its peers. */
  readonly isStalled: boolean;
  /** False: the log has no room. Entries count as lost, and the leader sends them again. */
  readonly takesEntries: boolean;
  /** Asked to lead by that node, this one should not. */
  refusesToLead(by: NodeId): boolean;
};

/** The part that looks for signs of an older disk, as the inbox sees it. */
export type RollbackPort = PeersMemory & {
  /** Whether the replica may process the message. */
  admits(group: Group, message: Message, nowMs: number): boolean;
  /** The replica's core has found this, and takes no messages. */
  onContradiction(group: Group, contradiction: Contradiction): void;
};

export type GroupInboxParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly groups: RaftGroups;
  readonly peers: RaftPeers;
  readonly ticker: Pick<Ticker, 'hasten'>;
  readonly fitness: Fitness;
  readonly rollback: RollbackPort;
  /** Whether the first entries of the shard's log are about keys that the map gives to others. */
  readonly wasSplit: (shardId: ShardId) => boolean;
  readonly memory?: MemoryRoom | undefined;
};

export class GroupInbox implements PeersEvents {
  readonly counters = { connectionsLost: 0 };

  constructor(private readonly parts: GroupInboxParts) {}

  start(): void {
    const { bus, peers, rollback } = this.parts;
    peers.start(this, rollback);
    bus.onConnectionChange((lane, connected) => this.onConnectionChange(lane, connected));
  }

  stop(): void {
    this.parts.peers.stop();
  }

  onMessage(from: NodeId, shardId: ShardId, message: Message, nowMs: number): void {
    const { groups, fitness, memory, rollback } = this.parts;
    const group = groups.get(shardId);
    if (group === undefined || message.to !== group.replicaId || fitness.isStalled) return;
    const known = group.nodes.get(message.from);
    // A member this replica has not heard of yet lives where its message comes from.
    if (known === undefined) group.nodes.set(message.from, from);
    else if (known !== from) return;
    if (groups.hasEnded || !rollback.admits(group, message, nowMs)) return;
    // Asked to lead, a replica that should not says nothing.
    if (message.type === 'TimeoutNow' && (group.damage !== undefined || fitness.refusesToLead(from))) return;
    if (message.type === 'AppendRequest' && message.entries.length > 0 && !fitness.takesEntries) return;
    if (message.type === 'AppendRequest' && memory?.takesEntries(message.entries) === false) return;
    const { raft } = group;
    if (message.type === 'AppendRequest' && message.prevIndex === 0 && this.needsSnapshot(group)) return;
    // As `guard` does, without a closure for each message.
    try {
      raft.step(message, nowMs, raft.isQuiescent ? this.leaderHeardMs(group) : undefined);
      if (raft.contradiction !== undefined) rollback.onContradiction(group, raft.contradiction);
      // Most answers to heartbeats, and the second follower's to an append, leave nothing for a turn to do.
      if (raft.hasReady()) groups.mark(group);
      // What leaves nothing to do may have woken it, or shown that the clock jumped back.
      group.dueMs = Math.min(group.dueMs, raft.nextDeadlineMs);
    } catch (error) {
      groups.fail(error);
    }
  }

  /** A replica that is no member yet may be here beside the other half. Its leader sends a snapshot once it has applied the split. */
  private needsSnapshot({ shardId, raft }: Group): boolean {
    return raft.lastIndex === 0 && raft.configuration.voters.length === 0 && this.parts.wasSplit(shardId);
  }

  /** The peer's process is gone, or a partition between NATS servers hides it: only the core may tell what follows. */
  onUnreachable(peer: NodeId): void {
    const { clock, groups, ticker } = this.parts;
    if (groups.hasEnded) return;
    const nowMs = clock.nowMs();
    ticker.hasten();
    groups.guard(() => {
      for (const group of groups) {
        if (group.leaderNode === peer) {
          group.raft.leaderUnreachable(nowMs);
          groups.mark(group);
        } else if (group.raft.isLeader) {
          for (const [id, node] of group.nodes) if (node === peer) group.raft.reportUnreachable(id, nowMs);
          groups.mark(group);
        }
      }
    });
  }

  /** Something happened to a node: the quiet groups that have a member there look around. */
  onSuspicion(peer: NodeId): void {
    const { clock, groups } = this.parts;
    const nowMs = clock.nowMs();
    for (const group of groups) {
      if (!group.raft.isQuiescent || !group.isMember(peer)) continue;
      group.raft.wake(nowMs, this.leaderHeardMs(group));
      groups.mark(group);
    }
  }

  private leaderHeardMs({ leaderNode }: Group): number | undefined {
    return leaderNode === undefined ? undefined : this.parts.peers.lastHeardMs(leaderNode);
  }

  private onConnectionChange(lane: string, connected: boolean): void {
    if (!connected) this.counters.connectionsLost++;
    const { logger, groups } = this.parts;
    logger[connected ? 'info' : 'warn']({ lane }, connected ? 'connected to NATS' : 'lost NATS');
    if (!connected) for (const group of groups) group.spans.onConnectionLost();
    if (lane === 'raft' && !connected) for (const group of groups) group.raft.voidLease();
  }
}
