/**
 * Who takes part in turns, beside the log, the state machine and the links: the turn loop knows them by what they do, not by name.
 * `host.ts` lists them, in the order in which they are called, and is where another one is added.
 */

import type { ReadState } from '../../../raft/index.js';
import type { AppliedEntry } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';

/** Has entries for the logs of groups that are led here. */
export type Proposer = {
  /** Whether something waits to be proposed to the group. */
  hasGathered(group: Group): boolean;
  /** Proposes it. Not called while the log writes: what gathers meanwhile makes fewer and larger entries. */
  propose(group: Group): void;
};

/** Asks a group's core for read indexes, and is told them. */
export type ReadAsker = {
  ask(group: Group, nowMs: number): void;
  /** `dropped`: what it asked with, where there is no answer to come. */
  onReadStates(group: Group, readStates: readonly ReadState[], dropped: readonly unknown[]): void;
};

/** Follows what the state machine here has applied, in order and without gaps but for snapshots. */
export type AppliedFollower = {
  /** The core knows of it: `group.raft.appliedIndex` is that of the last entry, or further on. */
  onApplied(group: Group, applied: readonly AppliedEntry[]): void;
};

export type RoleFollower = {
  /** The replica leads in another term than before, or no more: `group.leaderTerm`. */
  onRole(group: Group): void;
};

export type LeaderFollower = {
  /** Another replica leads than before, here or elsewhere: `group.leaderNode`. Not told while nobody does. */
  onLeader(group: Group): void;
};

export type MembershipFollower = {
  /** Other replicas are members, or live elsewhere: `group.nodes`. */
  onMembership(group: Group): void;
};

/** Gathers during a turn what leaves at its end. */
export type TurnEnder = { flush(nowMs: number): void };

export type TurnSubscribers = {
  readonly proposers: readonly Proposer[];
  /** One alone: so all reads of a group in a turn are one question to its members. Who needs an index has it ask. */
  readonly readAsker: ReadAsker;
  readonly appliedFollowers: readonly AppliedFollower[];
  readonly roleFollowers: readonly RoleFollower[];
  readonly leaderFollowers: readonly LeaderFollower[];
  readonly membershipFollowers: readonly MembershipFollower[];
  readonly turnEnders: readonly TurnEnder[];
};
