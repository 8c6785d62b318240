/**
 * The event loop of a node: takes everything that arrived, then, once, works through the groups it concerns.
 *
 * One turn: propose and ask for reads, take every group's output, write it with one append and sync, send, apply,
 * answer. While a sync is in flight the next turn's writes gather behind it in the log. Why in this order: docs/architecture.md,
 * "The turn".
 *
 * Invariants:
 * 1. Messages that depend on the log leave only once what they depend on is durable (`messagesAfterPersist`).
 * 2. What is applied was durable here before, and the applied position travels in the same engine batch.
 * 3. Per group, writes reach the log in the order the core handed them out.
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
} from '../../../base/index.js';
import type { Entry, Message, Ready, SnapshotRequest } from '../../../raft/index.js';
import type { AppliedEntry } from '../../../storage/state-machine/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { TurnSubscribers } from './subscribers.js';

/** The state machine as a turn sees it. */
export type ApplyPort = {
  apply(shardId: ShardId, entries: readonly Entry[], done: (applied: readonly AppliedEntry[]) => void): void;
};

/** The links to other nodes as a turn sees them. */
export type LinkPort = {
  /** Queues a message for the end of the turn. */
  send(to: NodeId, shardId: ShardId, message: Message): void;
};

/** What a turn leaves to the movers of snapshots. */
export type SnapshotPort = {
  /** The core wants this follower to get a snapshot. */
  send(group: Group, request: SnapshotRequest): void;
  /** The core accepted a staged snapshot: install it, then `done`; the group rests until then. */
  install(group: Group, ready: Ready, done: () => void): void;
};

/** What waits for one sync of the log. */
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
  /** Called before a request for the node's vote is queued. */
  readonly beforeVote: (node: NodeId) => void;
};

export class TurnLoop {
  private running = false;
  private persistWaiters: PersistWaiter[] = [];
  private commitWanted = false;
  /** Of the turn that runs, or of the last one. */
  private beganAt: Moment = 0;
  private commits = 0;
  private commitsAtProposal = 0;
  /** Groups whose commands wait for the write under way. */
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
    this.commit();
    for (let at = 0; at < turnEnders.length; at++) turnEnders[at]?.flush(nowMs);
  }

  /**
   * While the log writes, new commands gather: the next entries are fewer and larger, which is what throughput is made
   * of. One finished write is enough to go on, however busy the log is with others' entries.
   */
  private mayPropose(): boolean {
    if (this.parts.wal.writingSinceMs !== undefined && this.commits === this.commitsAtProposal) return false;
    this.commitsAtProposal = this.commits;
    return true;
  }

  private gate(group: Group): void {
    this.gated.push(group);
    // Whoever's write it is: be told when it is done.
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

  /** Into the log with the next commit, and then what waits for it. */
  private write(group: Group, { entries, hardState, commitIndex, snapshot, messagesAfterPersist }: Ready): void {
    const { wal } = this.parts;
    if (snapshot !== undefined) wal.appendSnapshot(group.shardId, snapshot);
    if (entries.length > 0) wal.appendEntries(group.shardId, entries, commitIndex);
    if (hardState !== undefined) wal.appendHardState(group.shardId, hardState);
    const last = entries[entries.length - 1];
    group.persisting++;
    this.commitWanted = true;
    this.persistWaiters.push({
      group,
      lastIndex: last?.index ?? 0,
      lastTerm: last?.term ?? 0,
      snapshotIndex: snapshot?.index ?? 0,
      messages: messagesAfterPersist,
    });
  }

  private commit(): void {
    if (!this.commitWanted) return;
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
      for (const group of this.gated.splice(0)) groups.mark(group);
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
    // What a follower wrote leaves nothing to do as a rule, before it hears that it is committed; its answer must leave.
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
    assert(last !== undefined, 'apply answers for every entry');
    group.raft.applied(last.entry.index);
    const { appliedFollowers } = this.parts.subscribers;
    for (let at = 0; at < appliedFollowers.length; at++) appliedFollowers[at]?.onApplied(group, applied);
    // Inside a turn its loop and its end take care of what this made possible; otherwise a turn must follow.
    if (!this.running) this.parts.groups.mark(group);
  }

  /** Installing takes many turns; the group's other output waits, for it builds on the snapshot. */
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
