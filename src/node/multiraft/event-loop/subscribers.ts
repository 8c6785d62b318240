/**
 * The interfaces through which components take part in a turn of the event loop, besides the log, the state machine and
 * the peer links. The loop knows them only by role. `wiring.ts` lists them in call order, and new ones are added there.
 */

import type { ReadState } from '../../../raft/index.js';
import type { AppliedEntry } from '../../../storage/state-machine/index.js';
import type { RaftGroup } from '../groups/group.js';

/** Produces log entries for the groups led here. */
export type Proposer = {
  /** Whether something waits to be proposed to the group. */
  hasPendingCommands(group: RaftGroup): boolean;
  /**
   * Proposes what has accumulated. Not called during a log write, so that commands are batched into fewer and larger
   * entries.
   */
  propose(group: RaftGroup): void;
};

/** Issues a group's ReadIndex requests and receives their results. */
export type ReadIndexRequester = {
  requestReadIndex(group: RaftGroup, nowMs: number): void;
  /** `droppedContexts` holds the contexts of requests that will never be answered. */
  onReadStates(group: RaftGroup, readStates: readonly ReadState[], droppedContexts: readonly unknown[]): void;
};

/** Observes the entries that the local state machine applies, in order. Only a snapshot causes a gap. */
export type AppliedListener = {
  /** When this is called, `group.raft.appliedIndex` is already at or beyond the last entry. */
  onApplied(group: RaftGroup, appliedEntries: readonly AppliedEntry[]): void;
};

export type RoleListener = {
  /** Called when the replica gains or loses leadership, or leads in a new term. See `group.leaderTerm`. */
  onRole(group: RaftGroup): void;
};

type LeaderListener = {
  /** Called when the group has a new leader on any node (`group.leaderNode`). Not called while there is no leader. */
  onLeader(group: RaftGroup): void;
};

type MembershipListener = {
  /** Called when the group's members or their nodes change (`group.nodes`). */
  onMembership(group: RaftGroup): void;
};

/** Buffers output during a turn and sends it at the end. */
export type TurnFlusher = { flush(nowMs: number): void };

export type TurnSubscribers = {
  readonly proposers: readonly Proposer[];
  /**
   * There is only one, so that all of a group's reads in a turn share one ReadIndex round. Other components go through
   * it.
   */
  readonly readIndexRequester: ReadIndexRequester;
  readonly appliedListeners: readonly AppliedListener[];
  readonly roleListeners: readonly RoleListener[];
  readonly leaderListeners: readonly LeaderListener[];
  readonly membershipListeners: readonly MembershipListener[];
  readonly flushers: readonly TurnFlusher[];
};
