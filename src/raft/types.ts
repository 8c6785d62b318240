/** The inputs and outputs of the consensus core, as plain data. See `raft.ts` for the caller's duties. */
import type { ReplicaId } from '../base/index.js';

/** These values are stored in the log on disk. Never change them. */
export const EntryType = { Normal: 0, NoOp: 1, Configuration: 2 } as const;
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

export type RaftEntry = {
  readonly term: number;
  /** Log indexes start at 1. */
  readonly index: number;
  readonly type: EntryType;
  readonly data: Buffer;
};

/** The state that must be durable before any message that depends on it is sent (Raft Figure 2, "persistent state"). */
export type HardState = {
  readonly currentTerm: number;
  /** `noReplica` if the replica has not voted in this term. */
  readonly votedFor: ReplicaId;
  /** Written together with other state. A change of it alone never causes a write. */
  readonly commitIndex: number;
};

/**
 * Membership (thesis §4). `outgoing` is empty unless the configuration is joint: then `voters` is C_new, `outgoing`
 * C_old, and every decision needs a majority of both. `learnersNext` are outgoing voters that stay as learners.
 */
export type Configuration = {
  readonly voters: readonly ReplicaId[];
  readonly outgoing: readonly ReplicaId[];
  readonly learners: readonly ReplicaId[];
  readonly learnersNext: readonly ReplicaId[];
  /** The node that hosts each member. The core only carries it for the host. */
  readonly nodes?: Readonly<Record<number, string>>;
  /**
   * The epoch of the placement plan that this configuration follows, 0 if absent. The core only carries it for the
   * host.
   */
  readonly epoch?: number;
};

/** The goal of a membership change. `nodes` gives the nodes of new members. */
export type MembershipTarget = {
  readonly voters: readonly ReplicaId[];
  readonly learners: readonly ReplicaId[];
  readonly nodes?: Readonly<Record<number, string>>;
  /** If absent, the epoch stays unchanged. */
  readonly epoch?: number;
};

/** Describes a snapshot, whose data is transferred outside the core. `configuration` is the one in force at `index`. */
export type SnapshotMetadata = {
  readonly index: number;
  readonly term: number;
  readonly configuration: Configuration;
};

type MessageHeader = { readonly from: ReplicaId; readonly to: ReplicaId; readonly term: number };

export type AppendRequest = MessageHeader & {
  readonly type: 'AppendRequest';
  readonly prevIndex: number;
  readonly prevTerm: number;
  readonly entries: readonly RaftEntry[];
  readonly commitIndex: number;
};

export type AppendResponse = MessageHeader & {
  readonly type: 'AppendResponse';
  /** Accepted: the last index known to match the leader. Rejected: the `prevIndex` that did not match. */
  readonly index: number;
  readonly rejected: boolean;
  /** When rejected: the highest index at which the logs may still agree, and the term of that entry (Raft §5.3). */
  readonly hintIndex: number;
  readonly hintTerm: number;
};

export type HeartbeatRequest = MessageHeader & {
  readonly type: 'HeartbeatRequest';
  readonly commitIndex: number;
  /** The heartbeat round. Each round has a new number, so a response proves leadership after the round began. */
  readonly round: number;
  /** These three fields let a follower bound its staleness; see `StalenessTracker`. Absent means 0. */
  readonly answeredRound?: number;
  readonly confirmedRound?: number;
  readonly leaderCommitIndex?: number;
  /** The leader is quiescing. A follower that has its whole log may quiesce too. */
  readonly quiesce?: boolean;
};

export type HeartbeatResponse = MessageHeader & {
  readonly type: 'HeartbeatResponse';
  readonly round: number;
  /** The follower gets staleness queries, so it needs every heartbeat. */
  readonly asksAge: boolean;
};

export type VoteRequest = MessageHeader & {
  readonly type: 'VoteRequest';
  readonly preVote: boolean;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /**
   * Set for an election that the leader requested: voters may grant their vote even though they recently heard from
   * that leader (thesis §3.10).
   */
  readonly leadershipTransfer: boolean;
};

export type VoteResponse = MessageHeader & {
  readonly type: 'VoteResponse';
  readonly preVote: boolean;
  readonly granted: boolean;
};

/** Delivered to the receiver's core only after the host has transferred and staged the snapshot's data. */
export type SnapshotRequest = MessageHeader & { readonly type: 'SnapshotRequest'; readonly snapshot: SnapshotMetadata };

export type TimeoutNow = MessageHeader & { readonly type: 'TimeoutNow' };

export type RaftMessage =
  | AppendRequest
  | AppendResponse
  | HeartbeatRequest
  | HeartbeatResponse
  | VoteRequest
  | VoteResponse
  | SnapshotRequest
  | TimeoutNow;

export type MessageType = RaftMessage['type'];

/**
 * An observation that is impossible unless some member lost synced writes. `forgotten`: this replica has lost what it
 * acknowledged. `leaderLacksCommitted` and `twoLeaders`: other members have lost entries or votes.
 */
export type Contradiction = {
  readonly type: 'forgotten' | 'leaderLacksCommitted' | 'twoLeaders';
  /** The term of the message. */
  readonly term: number;
  readonly detail: string;
};

export type RaftRole = 'follower' | 'preCandidate' | 'candidate' | 'leader';

/** Answers `readIndex(context)`: once `index` is applied, the read is linearizable (thesis §6.4). */
export type ReadState = { readonly context: unknown; readonly index: number };

/**
 * One batch of work for the host. Duties, in this order for one group (batches may overlap: the next may be taken
 * while this one is being written, and then its writes come after):
 *
 * 1. Send `messages` at any time.
 * 2. When `snapshot` is set: install its staged bytes, and put it into the log before `entries`.
 * 3. Write `entries` (whatever the log holds at or after the first one's index is replaced), with them `commitIndex`, and
 *    `hardState`.
 * 4. Once that is durable: send `messagesAfterPersist`, then call `persisted(...)`. A batch without `entries`,
 *    `snapshot` and with `mustSync` false needs no sync of its own, but its `messagesAfterPersist` still wait for
 *    every earlier batch.
 * 5. Apply `committedEntries` in order, then call `applied(index)`. They are durable here already.
 */
export type Ready = {
  /** Set if the term or vote changed. */
  readonly hardState: HardState | undefined;
  /** If `entries` is not empty, this is at most the index of the last entry. */
  readonly commitIndex: number;
  /** Whether `hardState`, `entries` or `snapshot` must be durable before `messagesAfterPersist` leave. */
  readonly mustSync: boolean;
  readonly entries: readonly RaftEntry[];
  readonly snapshot: SnapshotMetadata | undefined;
  readonly messages: readonly RaftMessage[];
  readonly messagesAfterPersist: readonly RaftMessage[];
  readonly committedEntries: readonly RaftEntry[];
  readonly readStates: readonly ReadState[];
  /** Read contexts that will never be answered (leadership lost): answer them NOT_LEADER. */
  readonly droppedReads: readonly unknown[];
};

export type RaftStatus = {
  readonly replicaId: ReplicaId;
  readonly role: RaftRole;
  readonly leader: ReplicaId;
  readonly currentTerm: number;
  readonly votedFor: ReplicaId;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly persistedIndex: number;
  readonly configuration: Configuration;
  readonly transferringTo: ReplicaId;
  /** On a leader: the progress of the other members. */
  readonly progress: readonly {
    readonly replicaId: ReplicaId;
    readonly matchIndex: number;
    readonly nextIndex: number;
    readonly state: 'probe' | 'replicate' | 'snapshot';
    readonly recentlyActive: boolean;
  }[];
};

/** Times are milliseconds of the node's monotonic clock, passed in by the host with every input. */
export type RaftOptions = {
  readonly replicaId: ReplicaId;
  /** An election starts after a silence of [electionTimeoutMs, 2 * electionTimeoutMs), redrawn each time. */
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  /**
   * The vote hold: how long after hearing from a leader a replica refuses votes and pre-votes, even if the leader is
   * reported unreachable. An early election after such a report also waits for it to expire.
   */
  readonly voteHoldMs: number;
  /**
   * The length of the leader lease, from the start of a round or entry that a quorum acknowledged. It is less than
   * `voteHoldMs` by the clock drift bound.
   */
  readonly leaseMs: number;
  /** Largest sum of entry data in one AppendRequest; at least one entry is always sent. */
  readonly maxAppendBytes: number;
  /** The maximum number of unacknowledged AppendRequests to one follower. */
  readonly maxInflightAppends: number;
  /** The maximum total data size of uncommitted entries. Beyond it, `propose` is refused. */
  readonly maxUncommittedBytes: number;
  /**
   * A group quiesces after this long without requests, if all members have the whole log. It then has no heartbeats or
   * timers until there is activity or the host calls `wake`. If absent, the group never quiesces.
   */
  readonly quiesceAfterMs?: number;
};

/** What a replica knows when it starts, read from the log by the host. */
export type RaftInitialState = {
  readonly hardState: HardState;
  /** The log begins after this snapshot. A new group has index 0 and its initial configuration. */
  readonly snapshot: SnapshotMetadata;
  /** The entries after `snapshot.index`, without gaps, all durable. */
  readonly entries: readonly RaftEntry[];
  /** The last index in the state machine: at least `snapshot.index`, at most `hardState.commitIndex`. */
  readonly appliedIndex: number;
  /**
   * The replica does not campaign for this long after its first tick, so that the preferred leader goes first. Defaults
   * to 0.
   */
  readonly campaignDelayMs?: number;
  /**
   * The least time for which an election waits for its votes, until the group has had a leader. Votes are slow while hundreds of groups
   * elect at once, and retries would slow them further. Defaults to 0.
   */
  readonly firstRetryMs?: number;
};
