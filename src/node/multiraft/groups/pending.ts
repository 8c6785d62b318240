/**
 * The records of operations that the node has accepted but not yet answered. They are plain mutable objects, for the
 * hot path.
 */
import type { CompactTimestamp } from '../../../base/index.js';
import type { ReplyTo } from '../../../protocol/transport/index.js';
import {
  type ConsistencyLevel,
  type KeyName,
  type Operation,
  type SessionReference,
  writerIdOfClient,
} from '../../../protocol/wire/index.js';

export type PendingNodeOperation = {
  readonly operation: Operation;
  readonly replyTo: ReplyTo;
  /** The client id of the batch in which it arrived. */
  readonly clientId?: string;
  /** When the request message arrived. */
  readonly receivedAt: CompactTimestamp;
  /**
   * The timestamps of its progress, shared by all operations of the same batch. Undefined before the first step.
   * Operations on leaderless buckets have no such steps.
   */
  steps: WriteStepTimestamps | ReadStepTimestamps | 'leaderless' | undefined;
  /** When the transaction that had locked its key ended, if there was one. */
  unlockedAt?: CompactTimestamp;
};

/** The client that made the call, which a node may have forwarded. */
export const writerOf = ({ operation, clientId = '' }: PendingNodeOperation): number =>
  operation.writer || writerIdOfClient(clientId);

/** When the writes of one entry reached each step. Undefined for a step not yet reached. */
export type WriteStepTimestamps = {
  readonly proposedAt: CompactTimestamp;
  /** When the entry became durable in the local log. */
  durableAt: CompactTimestamp | undefined;
  /** When the entry was committed and passed to the state machine. */
  committedAt: CompactTimestamp | undefined;
};

/** When the reads of one ReadIndex round reached each step. Undefined for a step not yet reached. */
export type ReadStepTimestamps = {
  /** When it was confirmed that this replica was the leader when the reads arrived. */
  readonly confirmedAt: CompactTimestamp;
  /** When the local state had reached the read index. */
  appliedAt: CompactTimestamp | undefined;
  /** Only for a large value: when it was found and queued for sending. */
  readonly foundAt?: CompactTimestamp;
  /** Present if a follower serves the reads. */
  readonly followerRound?: FollowerRound;
};

/** What a follower needs to validate the results of the gets that share one read index. */
export type FollowerRound = {
  /** The number of snapshot installations that the replica had started when it asked for the index. */
  readonly installCount: number;
  /** Added to the monotonic clock, it gives an upper bound of the leader's wall clock. */
  readonly leaderAheadMs: number;
};

/** A write that had no effect when it was applied, because a transaction had locked its key. */
export type LockedWrite = {
  readonly pendingOp: PendingNodeOperation;
  /** The client session, as recorded in the write's entry. */
  readonly session: SessionReference;
  /** The write is proposed again once none of these keys is locked. */
  readonly keys: readonly KeyName[];
  readonly deadlineMs: number;
};

/** One proposed log entry and the operations its commands came from, in the order of its commands. */
export type PendingProposal = {
  readonly index: number;
  readonly term: number;
  readonly operations: readonly PendingNodeOperation[];
  /** The timestamps shared by its operations. */
  readonly stepTimestamps?: WriteStepTimestamps;
  /** Called once with the entry's outcome. Set only for entries that this node originated. */
  readonly onOutcome?: (outcome: ProposalOutcome) => void;
};

/** `lost` means that the entry never took effect and never will. */
export type ProposalOutcome = 'applied' | 'lost' | 'unknown';

/** Reads that may be served once the state machine has applied `index`. */
export type WaitingReads = {
  readonly index: number;
  readonly level: ConsistencyLevel;
  readonly reads: readonly PendingNodeOperation[];
  readonly confirmations: readonly ReadIndexCallback[];
  /** The timestamps shared by its reads. */
  readonly stepTimestamps?: ReadStepTimestamps;
};

/**
 * Called with the read index once it is applied. A read of the whole shard that arrived before the index was requested
 * may then be served. Called with undefined if leadership could not be confirmed.
 */
export type ReadIndexCallback = (index: number | undefined) => void;

/** The context of one ReadIndex request: every read of one group in one turn. */
export type ReadRound = {
  readonly reads: readonly PendingNodeOperation[];
  readonly confirmations: readonly ReadIndexCallback[];
};
