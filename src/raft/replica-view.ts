/**
 * What the components of a Raft replica may use of the replica and of each other.
 *
 * Some components call each other in both directions, such as heartbeats and followers. They depend on this type and
 * not on each other's classes, so their files form no import cycle. Each member is documented where it is implemented.
 */
import type { Random, ReplicaId } from '../base/index.js';
import type { RaftLog } from './log.js';
import type { Outbox } from './outbox.js';
import type { ReadIndexQueue } from './reads/read-index.js';
import type { StalenessTracker } from './reads/staleness.js';
import type { FollowerProgress } from './replication/progress.js';
import type { RoleState } from './role-state.js';
import type { SteadyClock } from './steady-clock.js';
import type { Configuration, Contradiction, RaftOptions } from './types.js';

export type RaftReplicaView = {
  readonly id: ReplicaId;
  readonly options: RaftOptions;
  readonly random: Random;
  readonly configuration: Configuration;
  readonly isSoleVoter: boolean;
  onLeaderContact(from: ReplicaId): void;
  becomeFollower(term: number, leader: ReplicaId): void;
  becomeLeader(): void;

  // These components call no other component.
  readonly clock: Readonly<SteadyClock>;
  readonly roleState: Readonly<RoleState>;
  readonly log: Readonly<RaftLog>;
  readonly outbox: Readonly<Outbox>;
  readonly stalenessTracker: Readonly<StalenessTracker>;
  readonly readIndexQueue: Readonly<ReadIndexQueue>;

  readonly electionTimer: {
    readonly withholdsVotes: boolean;
    reset(): void;
    recordCandidacy(): void;
    waitForWinner(): void;
    stop(): void;
    resume(leaderContactMs: number): void;
  };
  readonly rollbackAudit: { readonly contradiction: Contradiction | undefined };
  readonly pairedReads: { onHeartbeatResponse(from: ReplicaId, round: number): void };
  readonly replication: { requestAppends(): void; acknowledge(to: ReplicaId, index: number): void };
  readonly quiescence: {
    readonly isQuiescent: boolean;
    readonly canQuiesce: boolean;
    recordActivity(): void;
    begin(): void;
  };
  readonly followers: {
    readonly all: ReadonlyMap<ReplicaId, Readonly<FollowerProgress>>;
    readonly matchIndexOf: (id: ReplicaId) => number;
    readonly roundAckedBy: (id: ReplicaId) => number;
    get(id: ReplicaId): Readonly<FollowerProgress> | undefined;
    syncWithConfiguration(): void;
    takeActivityAndReset(): ReadonlyMap<ReplicaId, boolean>;
    assumeActive(): void;
  };
  readonly proposals: { readonly hasCommittedInTerm: boolean; assertCommittedInTerm(): void; maybeCommit(): void };
  readonly heartbeats: { readonly round: number; pause(): void; resume(): void };
  readonly lease: {
    readonly isInUse: boolean;
    recordRoundSent(round: number, sentMs: number): void;
    recordEntry(index: number, nowMs: number): void;
    confirmEntry(index: number): void;
    confirmRound(round: number): void;
    revoke(): void;
    forbidForTerm(): void;
  };
  readonly quorumCheck: { begin(): void; stop(): void };
  readonly leaderTransfer: {
    readonly isInProgress: boolean;
    onAccepted(from: ReplicaId, matchIndex: number): void;
    sendTimeoutNow(to: ReplicaId): void;
  };
};
