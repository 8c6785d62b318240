/** Delivers incoming Raft messages to the local groups, and notifies the groups when a peer node fails or returns. */
import type { NodeId, ShardId } from '../../../base/index.js';
import type { AppendRequest, Contradiction, RaftMessage } from '../../../raft/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import type { PeerEventListener, PeerRollbackListener, RaftPeers } from './peers.js';
import type { Ticker } from './ticker.js';

/** What the state of this node's disk allows it to do. */
export type DiskFitness = {
  /** Whether the disk is stalled. The node then ignores Raft messages from its peers. */
  readonly isStalled: boolean;
  /** False if the log has no space. Entries are then dropped, and the leader resends them. */
  readonly acceptsEntries: boolean;
  /** Whether the disk is full. The node then declines leadership transfers. */
  readonly isFull: boolean;
};

/** The inbox's interface to `RollbackDetector`, which detects a disk restored from an older copy. */
export type RollbackPort = PeerRollbackListener & {
  /** Whether the replica may process the message. */
  admitsMessage(group: RaftGroup, message: RaftMessage, nowMs: number): boolean;
  /**
   * Called when the replica's Raft core has found proof that some member lost synced writes, and has stopped accepting
   * messages.
   */
  onContradiction(group: RaftGroup, contradiction: Contradiction): void;
};

export type GroupInboxDeps = HostContext & {
  readonly peers: RaftPeers;
  readonly ticker: Pick<Ticker, 'tickSoon'>;
  readonly diskFitness: DiskFitness;
  readonly rollbackDetector: RollbackPort;
};

/**
 * Above this share of the limit on pending writes, old entries get `catchUpWriteShare` of what the engine writes. Alone they
 * then stay below the limit, at which this node's leaders refuse writes, and client writes below it cannot starve them.
 */
const busyPendingWriteShare = 1 / 2;
const catchUpWriteShare = 1 / 2;
/** The share of the limit on pending writes that one lagging replica may hold as unapplied entries. */
const maxUnappliedShare = 1 / 4;

export class GroupInbox implements PeerEventListener {
  readonly counters = { connectionsLost: 0 };
  /** The store's `writtenBytes` from which a busy engine takes further old entries. */
  private resumeAtWrittenBytes = 0;

  constructor(private readonly deps: GroupInboxDeps) {}

  start(): void {
    const { bus, peers, rollbackDetector } = this.deps;
    peers.start(this, rollbackDetector);
    bus.onConnectionChange((lane, isConnected) => this.onConnectionChange(lane, isConnected));
  }

  stop(): void {
    this.deps.peers.stop();
  }

  onMessage(from: NodeId, shardId: ShardId, message: RaftMessage, nowMs: number): void {
    const { groups, diskFitness, memory, rollbackDetector } = this.deps;
    const group = groups.get(shardId);
    if (group === undefined || message.to !== group.replicaId || diskFitness.isStalled) return;
    const knownNode = group.nodes.get(message.from);
    // A member that this replica does not know yet is assumed to be on the node that sent the message.
    if (knownNode === undefined) group.nodes.set(message.from, from);
    else if (knownNode !== from) return;
    if (groups.hasNodeEnded || !rollbackDetector.admitsMessage(group, message, nowMs)) return;
    // A replica that should not lead ignores a leadership transfer.
    if (message.type === 'TimeoutNow' && (group.damage !== undefined || diskFitness.isFull)) return;
    if (message.type === 'AppendRequest' && message.entries.length > 0 && !diskFitness.acceptsEntries) return;
    if (message.type === 'AppendRequest' && this.wouldOverloadEngine(group, message)) return;
    if (message.type === 'AppendRequest' && memory?.acceptsEntries(message.entries) === false) return;
    const { raft } = group;
    if (message.type === 'AppendRequest' && message.prevIndex === 0 && this.needsSnapshot(group)) return;
    // This inlines `groups.runGuarded` to avoid a closure per message.
    try {
      raft.step(message, nowMs, raft.isQuiescent ? this.leaderLastContactMs(group) : undefined);
      if (raft.rollbackContradiction !== undefined) rollbackDetector.onContradiction(group, raft.rollbackContradiction);
      // Most heartbeat responses, and the second follower's append response, leave no work for a turn.
      if (raft.hasReady()) groups.markForTurn(group);
      // Even a message without output may have woken the group, or revealed that the clock jumped back.
      group.dueMs = Math.min(group.dueMs, raft.nextDeadlineMs);
    } catch (error) {
      groups.fail(error);
    }
  }

  /**
   * A leader sends old entries as fast as the follower logs them, which may be much faster than its engine stores them. They are
   * dropped while too much waits in memory, and the leader resends them.
   */
  private wouldOverloadEngine(group: RaftGroup, { prevIndex, entries, commitIndex }: AppendRequest): boolean {
    if (commitIndex < prevIndex + entries.length || entries.length === 0) return false;
    const { store, diskSpace, options } = this.deps;
    // Such a replica may apply nothing more, but its shard may need its acknowledgements to replace it or to delete keys.
    if (group.damage !== undefined || diskSpace?.isFull === true) return false;
    const { maxPendingWriteBytes } = options.limits;
    const { pendingWriteBytes, writtenBytes } = store;
    if (pendingWriteBytes > maxPendingWriteBytes) return true;
    if (group.raft.unappliedBytes > maxUnappliedShare * maxPendingWriteBytes) return true;
    const isBusy = pendingWriteBytes > busyPendingWriteShare * maxPendingWriteBytes;
    if (isBusy && writtenBytes < this.resumeAtWrittenBytes) return true;
    // The engine writes in batches, so some unused share is carried over. A debt ends when the engine is not busy.
    const fromBytes = Math.max(
      Math.min(this.resumeAtWrittenBytes, writtenBytes),
      writtenBytes - maxPendingWriteBytes / 4,
    );
    this.resumeAtWrittenBytes =
      fromBytes + entries.reduce((bytes, { data }) => bytes + data.length, 0) / catchUpWriteShare;
    return false;
  }

  /**
   * A new replica of a split shard must not replay the log from the start, because the other half may be on this node
   * too. Its leader sends a snapshot once it has applied the split.
   */
  private needsSnapshot({ shardId, raft }: RaftGroup): boolean {
    const isEmpty = raft.lastIndex === 0 && raft.configuration.voters.length === 0;
    return isEmpty && this.deps.localMap.childShardsOf(shardId).length > 0;
  }

  /**
   * The peer's process is gone, or a partition between NATS servers hides it. Only the Raft core decides how to react.
   */
  onUnreachable(peer: NodeId): void {
    const { clock, groups, ticker } = this.deps;
    if (groups.hasNodeEnded) return;
    const nowMs = clock.nowMs();
    ticker.tickSoon();
    groups.runGuarded(() => {
      for (const group of groups) {
        if (group.leaderNode === peer) {
          group.raft.reportLeaderUnreachable(nowMs);
          groups.markForTurn(group);
        } else if (group.raft.isLeader) {
          for (const [id, node] of group.nodes) if (node === peer) group.raft.reportUnreachable(id, nowMs);
          groups.markForTurn(group);
        }
      }
    });
  }

  /** Wakes the quiescent groups that have a member on a peer that went silent, returned or restarted. */
  onPeerLivenessChange(peer: NodeId): void {
    const { clock, groups } = this.deps;
    const nowMs = clock.nowMs();
    for (const group of groups) {
      if (!group.raft.isQuiescent || !group.hasMemberOn(peer)) continue;
      group.raft.wake(nowMs, this.leaderLastContactMs(group));
      groups.markForTurn(group);
    }
  }

  private leaderLastContactMs({ leaderNode }: RaftGroup): number | undefined {
    return leaderNode === undefined ? undefined : this.deps.peers.lastContactMs(leaderNode);
  }

  private onConnectionChange(lane: string, isConnected: boolean): void {
    if (!isConnected) this.counters.connectionsLost++;
    const { logger, groups } = this.deps;
    // "lost NATS" must stay: the fault tools count it in the log.
    logger[isConnected ? 'info' : 'warn']({ lane }, isConnected ? 'connected to NATS' : 'lost NATS');
    if (!isConnected) for (const group of groups) group.spanOpener.onConnectionLost();
    if (lane === 'raft' && !isConnected) for (const group of groups) group.raft.revokeLease();
  }
}
