/**
 * The node's Multi-Raft event loop. It first takes in everything that arrived, then processes each affected group once.
 *
 * One pass is a turn: propose commands and request read indexes, take each group's `Ready`, write them all with one
 * append and sync, send messages, apply entries, and respond. While a sync is in flight, the next turn's writes queue
 * behind it in the log (group commit). docs/internals/architecture.md, "The event loop", explains the order.
 *
 * Invariants:
 * 1. Messages that depend on the log are sent only once that data is durable (`messagesAfterPersist`).
 * 2. An entry is durable locally before it is applied, and the applied index is written in the same engine batch.
 * 3. Each group's writes reach the log in the order in which its Raft core produced them.
 */
import {
  assert,
  type CompactTimestamp,
  compactTimestampOf,
  type NodeId,
  noReplica,
  pushOrCreate,
  type Runtime,
  type ShardId,
} from '../../../base/index.js';
import type { RaftEntry, RaftMessage, Ready, SnapshotRequest } from '../../../raft/index.js';
import type { AppliedEntry } from '../../../storage/state-machine/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { TurnSubscribers } from './subscribers.js';

/** The loop's interface to the state machine. */
type ApplyPort = {
  apply(shardId: ShardId, entries: readonly RaftEntry[], done: (appliedEntries: readonly AppliedEntry[]) => void): void;
};

/** The loop's interface to the peer links. */
type LinkPort = {
  /** Queues a message for the end of the turn. */
  send(to: NodeId, shardId: ShardId, message: RaftMessage): void;
};

/** The loop's interface to snapshot transfer. */
type SnapshotPort = {
  /** Sends a snapshot to the follower for which the Raft core requested one. */
  send(group: RaftGroup, request: SnapshotRequest): void;
  /** Installs a staged snapshot that the Raft core accepted, then calls `done`. The group is paused until then. */
  install(group: RaftGroup, ready: Ready, done: () => void): void;
};

/** A group's output that waits for a log sync. */
type PersistWaiter = {
  readonly group: RaftGroup;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly snapshotIndex: number;
  readonly messages: readonly RaftMessage[];
};

export type TurnDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly groups: RaftGroups;
  readonly wal: Wal;
  readonly store: ApplyPort;
  readonly links: LinkPort;
  readonly snapshots: SnapshotPort;
  readonly subscribers: TurnSubscribers;
  /** Called before a vote request to `node` is queued. */
  readonly beforeVote: (node: NodeId) => void;
};

export class TurnLoop {
  private isRunning = false;
  private persistWaiters: PersistWaiter[] = [];
  private needsLogCommit = false;
  /** The start of the current or most recent turn. */
  private turnStartedAt: CompactTimestamp = 0;
  private logCommitCount = 0;
  private logCommitsAtLastProposal = 0;
  /** The groups whose commands wait for the log write in flight. */
  private readonly deferredGroups: RaftGroup[] = [];
  readonly counters = { turns: 0 };

  constructor(private readonly deps: TurnDeps) {
    deps.groups.onTurn = () => {
      this.isRunning = true;
      try {
        this.run();
      } finally {
        this.isRunning = false;
      }
    };
  }

  private run(): void {
    this.counters.turns++;
    const { clock, groups, subscribers } = this.deps;
    const { proposers, readIndexRequester, flushers } = subscribers;
    const nowMs = clock.nowMs();
    this.turnStartedAt = compactTimestampOf(nowMs);
    const canPropose = this.canPropose();
    for (const group of groups.takeMarkedGroups()) {
      group.isMarkedForTurn = false;
      if (group.isRemoved) continue;
      for (let index = 0; index < proposers.length; index++) {
        if (canPropose) proposers[index]?.propose(group);
        else if (proposers[index]?.hasPendingCommands(group)) this.deferProposals(group);
      }
      readIndexRequester.requestReadIndex(group, nowMs);
      this.processReady(group);
    }
    if (this.needsLogCommit) this.commit();
    for (let index = 0; index < flushers.length; index++) flushers[index]?.flush(nowMs);
  }

  /**
   * New commands accumulate during a log write, because fewer and larger entries raise throughput. One completed write
   * is enough to propose again, even if other groups keep the log busy.
   */
  private canPropose(): boolean {
    if (this.deps.wal.writingSinceMs !== undefined && this.logCommitCount === this.logCommitsAtLastProposal)
      return false;
    this.logCommitsAtLastProposal = this.logCommitCount;
    return true;
  }

  private deferProposals(group: RaftGroup): void {
    this.deferredGroups.push(group);
    // The commit's callback fires when the write in flight completes, whichever component started it.
    this.needsLogCommit = true;
  }

  private processReady(group: RaftGroup): void {
    const { readIndexRequester, membershipListeners } = this.deps.subscribers;
    while (!group.isInstallingSnapshot && group.raft.hasReady()) {
      const ready = group.raft.ready();
      if (group.refreshMemberNodes()) for (const listener of membershipListeners) listener.onMembership(group);
      this.sendMessages(group, ready.messages);
      if (ready.snapshot !== undefined) {
        assert(ready.committedEntries.length === 0, 'nothing is applied before the snapshot it builds on');
        this.installSnapshot(group, ready);
        return;
      }
      this.persist(group, ready);
      readIndexRequester.onReadStates(group, ready.readStates, ready.droppedReads);
      if (ready.committedEntries.length > 0) this.apply(group, ready.committedEntries);
    }
    this.notifyRoleChanges(group);
    group.dueMs = group.raft.nextDeadlineMs;
  }

  private notifyRoleChanges(group: RaftGroup): void {
    const { shardId, raft } = group;
    if (raft.leader !== group.lastSeenLeader) {
      group.lastSeenLeader = raft.leader;
      if (raft.leader !== noReplica) {
        for (const listener of this.deps.subscribers.leaderListeners) listener.onLeader(group);
      }
    }
    const term = raft.isLeader ? raft.currentTerm : 0;
    if (term === group.leaderTerm) return;
    group.leaderTerm = term;
    group.snapshotProgress.clear();
    const { logger, subscribers } = this.deps;
    if (term > 0) logger.info({ shardId, term }, 'became leader');
    else logger.info({ shardId, leader: group.leaderNode, term: raft.currentTerm }, 'no longer leader');
    for (const listener of subscribers.roleListeners) listener.onRole(group);
  }

  private sendMessages(group: RaftGroup, messages: readonly RaftMessage[]): void {
    for (const message of messages) {
      if (message.type === 'SnapshotRequest') {
        this.deps.snapshots.send(group, message);
        continue;
      }
      group.raft.assertMayBeSent(message);
      const node = group.nodes.get(message.to);
      if (node === undefined) continue;
      if (message.type === 'VoteRequest') this.deps.beforeVote(node);
      this.deps.links.send(node, group.shardId, message);
    }
  }

  private persist(group: RaftGroup, ready: Ready): void {
    const mustWaitForSync = ready.messagesAfterPersist.length > 0 && group.pendingLogWrites > 0;
    if (ready.mustSync || mustWaitForSync) this.write(group, ready);
    else this.sendMessages(group, ready.messagesAfterPersist);
  }

  /** Appends the group's output to the log. The dependent messages are sent after the next commit. */
  private write(group: RaftGroup, { entries, hardState, commitIndex, snapshot, messagesAfterPersist }: Ready): void {
    const { wal } = this.deps;
    if (snapshot !== undefined) wal.appendSnapshot(group.shardId, snapshot);
    if (entries.length > 0) wal.appendEntries(group.shardId, entries, commitIndex);
    if (hardState !== undefined) wal.appendHardState(group.shardId, hardState);
    const lastEntry = entries[entries.length - 1];
    group.pendingLogWrites++;
    this.needsLogCommit = true;
    this.persistWaiters = pushOrCreate(this.persistWaiters, {
      group,
      lastIndex: lastEntry?.index ?? 0,
      lastTerm: lastEntry?.term ?? 0,
      snapshotIndex: snapshot?.index ?? 0,
      messages: messagesAfterPersist,
    });
  }

  private commit(): void {
    this.needsLogCommit = false;
    const waiters = this.persistWaiters;
    this.persistWaiters = [];
    const { clock, groups, wal } = this.deps;
    wal.commit((error) => {
      if (groups.hasNodeEnded) return;
      if (error !== undefined) {
        groups.fail(error);
        return;
      }
      this.logCommitCount++;
      const now = compactTimestampOf(clock.nowMs());
      for (const waiter of waiters) this.onPersisted(waiter, now);
      if (this.deferredGroups.length > 0) for (const group of this.deferredGroups.splice(0)) groups.markForTurn(group);
    });
  }

  private onPersisted(waiter: PersistWaiter, now: CompactTimestamp): void {
    const { group } = waiter;
    group.pendingLogWrites--;
    if (group.isRemoved) return;
    if (waiter.snapshotIndex > 0) group.raft.snapshotPersisted(waiter.snapshotIndex);
    if (waiter.lastIndex > 0) {
      group.raft.persisted(waiter.lastIndex, waiter.lastTerm);
      group.recordDurable(waiter.lastIndex, now);
    }
    this.sendMessages(group, waiter.messages);
    // A follower usually has no more output until it learns of the commit. A turn is still needed to send its response.
    if (group.raft.hasReady()) this.deps.groups.markForTurn(group);
    else this.deps.groups.scheduleTurn();
  }

  private apply(group: RaftGroup, entries: readonly RaftEntry[]): void {
    group.onApplied ??= (appliedEntries) => this.handleApplied(group, appliedEntries);
    group.recordCommitted((entries[entries.length - 1] as RaftEntry).index, this.turnStartedAt);
    this.deps.store.apply(group.shardId, entries, group.onApplied);
  }

  private handleApplied(group: RaftGroup, appliedEntries: readonly AppliedEntry[]): void {
    if (this.deps.groups.hasNodeEnded || group.isRemoved) return;
    const lastEntry = appliedEntries[appliedEntries.length - 1];
    assert(lastEntry !== undefined, 'apply returns a result for every entry');
    group.raft.applied(lastEntry.entry.index);
    const { appliedListeners } = this.deps.subscribers;
    for (let index = 0; index < appliedListeners.length; index++)
      appliedListeners[index]?.onApplied(group, appliedEntries);
    // Inside a turn, the loop and the final flush handle the resulting output. Otherwise a turn must be scheduled.
    if (!this.isRunning) this.deps.groups.markForTurn(group);
  }

  /** Installation takes many turns. The group's other output waits, because it depends on the snapshot. */
  private installSnapshot(group: RaftGroup, ready: Ready): void {
    group.isInstallingSnapshot = true;
    group.installCount++;
    this.deps.snapshots.install(group, ready, () => {
      assert(ready.snapshot !== undefined, 'an installation has a snapshot');
      group.isInstallingSnapshot = false;
      if (group.isRemoved) return;
      this.write(group, ready);
      this.deps.subscribers.readIndexRequester.onReadStates(group, ready.readStates, ready.droppedReads);
      this.deps.groups.markForTurn(group);
    });
  }
}
