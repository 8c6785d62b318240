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
  type Clock,
  type Logger,
  type Moment,
  momentOf,
  type NodeId,
  noReplica,
  type ShardId,
  withItem,
} from '../../../base/index.js';
import type { Entry, Message, Ready, SnapshotRequest } from '../../../raft/index.js';
import type { AppliedEntry } from '../../../storage/state-machine/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { TurnSubscribers } from './subscribers.js';

/** The loop's interface to the state machine. */
export type ApplyPort = {
  apply(shardId: ShardId, entries: readonly Entry[], done: (applied: readonly AppliedEntry[]) => void): void;
};

/** The loop's interface to the peer links. */
export type LinkPort = {
  /** Queues a message for the end of the turn. */
  send(to: NodeId, shardId: ShardId, message: Message): void;
};

/** The loop's interface to snapshot transfer. */
export type SnapshotPort = {
  /** Sends a snapshot to the follower for which the Raft core requested one. */
  send(group: Group, request: SnapshotRequest): void;
  /** Installs a staged snapshot that the Raft core accepted, then calls `done`. The group is paused until then. */
  install(group: Group, ready: Ready, done: () => void): void;
};

/** A group's output that waits for a log sync. */
type PersistWaiter = {
  readonly group: Group;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly snapshotIndex: number;
  readonly messages: readonly Message[];
};

export type TurnParts = {
  readonly groups: RaftGroups;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly wal: Wal;
  readonly store: ApplyPort;
  readonly links: LinkPort;
  readonly snapshots: SnapshotPort;
  readonly subscribers: TurnSubscribers;
  /** Called before a vote request to `node` is queued. */
  readonly beforeVote: (node: NodeId) => void;
};

export class TurnLoop {
  private running = false;
  private persistWaiters: PersistWaiter[] = [];
  private commitWanted = false;
  /** The start of the current or most recent turn. */
  private beganAt: Moment = 0;
  private commits = 0;
  private commitsAtProposal = 0;
  /** The groups whose commands wait for the log write in flight. */
  private readonly gated: Group[] = [];
  readonly counters = { turns: 0 };

  constructor(private readonly parts: TurnParts) {
    parts.groups.onTurn = () => {
      this.running = true;
      try {
        this.run();
      } finally {
        this.running = false;
      }
    };
  }

  private run(): void {
    this.counters.turns++;
    const { clock, groups, subscribers } = this.parts;
    const { proposers, readAsker, turnEnders } = subscribers;
    const nowMs = clock.nowMs();
    this.beganAt = momentOf(nowMs);
    const mayPropose = this.mayPropose();
    for (const group of groups.takeMarked()) {
      group.isMarked = false;
      if (group.isRemoved) continue;
      for (let at = 0; at < proposers.length; at++) {
        if (mayPropose) proposers[at]?.propose(group);
        else if (proposers[at]?.hasGathered(group)) this.gate(group);
      }
      readAsker.ask(group, nowMs);
      this.takeOutput(group);
    }
    if (this.commitWanted) this.commit();
    for (let at = 0; at < turnEnders.length; at++) turnEnders[at]?.flush(nowMs);
  }

  /**
   * New commands accumulate during a log write, because fewer and larger entries raise throughput. One completed write
   * is enough to propose again, even if other groups keep the log busy.
   */
  private mayPropose(): boolean {
    if (this.parts.wal.writingSinceMs !== undefined && this.commits === this.commitsAtProposal) return false;
    this.commitsAtProposal = this.commits;
    return true;
  }

  private gate(group: Group): void {
    this.gated.push(group);
    // The commit's callback fires when the write in flight completes, whichever component started it.
    this.commitWanted = true;
  }

  private takeOutput(group: Group): void {
    const { readAsker, membershipFollowers } = this.parts.subscribers;
    while (!group.installing && group.raft.hasReady()) {
      const ready = group.raft.ready();
      if (group.learnNodes()) for (const follower of membershipFollowers) follower.onMembership(group);
      this.route(group, ready.messages);
      if (ready.snapshot !== undefined) {
        assert(ready.committedEntries.length === 0, 'nothing is applied before the snapshot it builds on');
        this.installSnapshot(group, ready);
        return;
      }
      this.persist(group, ready);
      readAsker.onReadStates(group, ready.readStates, ready.droppedReads);
      if (ready.committedEntries.length > 0) this.apply(group, ready.committedEntries);
    }
    this.noteRole(group);
    group.dueMs = group.raft.nextDeadlineMs;
  }

  private noteRole(group: Group): void {
    const { shardId, raft } = group;
    if (raft.leader !== group.noticedLeader) {
      group.noticedLeader = raft.leader;
      if (raft.leader !== noReplica) {
        for (const follower of this.parts.subscribers.leaderFollowers) follower.onLeader(group);
      }
    }
    const term = raft.isLeader ? raft.currentTerm : 0;
    if (term === group.leaderTerm) return;
    group.leaderTerm = term;
    group.snapshotProgress.clear();
    const { logger, subscribers } = this.parts;
    if (term > 0) logger.info({ shardId, term }, 'became leader');
    else logger.info({ shardId, leader: group.leaderNode, term: raft.currentTerm }, 'no longer leader');
    for (const follower of subscribers.roleFollowers) follower.onRole(group);
  }

  private route(group: Group, messages: readonly Message[]): void {
    for (const message of messages) {
      if (message.type === 'SnapshotRequest') {
        this.parts.snapshots.send(group, message);
        continue;
      }
      const node = group.nodes.get(message.to);
      if (node === undefined) continue;
      if (message.type === 'VoteRequest') this.parts.beforeVote(node);
      this.parts.links.send(node, group.shardId, message);
    }
  }

  private persist(group: Group, ready: Ready): void {
    const waits = ready.messagesAfterPersist.length > 0 && group.persisting > 0;
    if (ready.mustSync || waits) this.write(group, ready);
    else this.route(group, ready.messagesAfterPersist);
  }

  /** Appends the group's output to the log. The dependent messages are sent after the next commit. */
  private write(group: Group, { entries, hardState, commitIndex, snapshot, messagesAfterPersist }: Ready): void {
    const { wal } = this.parts;
    if (snapshot !== undefined) wal.appendSnapshot(group.shardId, snapshot);
    if (entries.length > 0) wal.appendEntries(group.shardId, entries, commitIndex);
    if (hardState !== undefined) wal.appendHardState(group.shardId, hardState);
    const last = entries[entries.length - 1];
    group.persisting++;
    this.commitWanted = true;
    this.persistWaiters = withItem(this.persistWaiters, {
      group,
      lastIndex: last?.index ?? 0,
      lastTerm: last?.term ?? 0,
      snapshotIndex: snapshot?.index ?? 0,
      messages: messagesAfterPersist,
    });
  }

  private commit(): void {
    this.commitWanted = false;
    const waiters = this.persistWaiters;
    this.persistWaiters = [];
    const { clock, groups, wal } = this.parts;
    wal.commit((error) => {
      if (groups.hasEnded) return;
      if (error !== undefined) {
        groups.fail(error);
        return;
      }
      this.commits++;
      const now = momentOf(clock.nowMs());
      for (const waiter of waiters) this.onPersisted(waiter, now);
      if (this.gated.length > 0) for (const group of this.gated.splice(0)) groups.mark(group);
    });
  }

  private onPersisted(waiter: PersistWaiter, now: Moment): void {
    const { group } = waiter;
    group.persisting--;
    if (group.isRemoved) return;
    if (waiter.snapshotIndex > 0) group.raft.snapshotPersisted(waiter.snapshotIndex);
    if (waiter.lastIndex > 0) {
      group.raft.persisted(waiter.lastIndex, waiter.lastTerm);
      group.noteDurable(waiter.lastIndex, now);
    }
    this.route(group, waiter.messages);
    // A follower usually has no more output until it learns of the commit. A turn is still needed to send its response.
    if (group.raft.hasReady()) this.parts.groups.mark(group);
    else this.parts.groups.schedule();
  }

  private apply(group: Group, entries: readonly Entry[]): void {
    group.onApplied ??= (applied) => this.noteApplied(group, applied);
    group.noteCommitted((entries[entries.length - 1] as Entry).index, this.beganAt);
    this.parts.store.apply(group.shardId, entries, group.onApplied);
  }

  private noteApplied(group: Group, applied: readonly AppliedEntry[]): void {
    if (this.parts.groups.hasEnded || group.isRemoved) return;
    const last = applied[applied.length - 1];
    assert(last !== undefined, 'apply returns a result for every entry');
    group.raft.applied(last.entry.index);
    const { appliedFollowers } = this.parts.subscribers;
    for (let at = 0; at < appliedFollowers.length; at++) appliedFollowers[at]?.onApplied(group, applied);
    // Inside a turn, the loop and the final flush handle the resulting output. Otherwise a turn must be scheduled.
    if (!this.running) this.parts.groups.mark(group);
  }

  /** Installation takes many turns. The group's other output waits, because it depends on the snapshot. */
  private installSnapshot(group: Group, ready: Ready): void {
    group.installing = true;
    group.installations++;
    this.parts.snapshots.install(group, ready, () => {
      assert(ready.snapshot !== undefined, 'an installation has a snapshot');
      group.installing = false;
      if (group.isRemoved) return;
      this.write(group, ready);
      this.parts.subscribers.readAsker.onReadStates(group, ready.readStates, ready.droppedReads);
      this.parts.groups.mark(group);
    });
  }
}
