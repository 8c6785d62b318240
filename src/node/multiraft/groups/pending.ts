/**
 * The records of operations that the node has accepted but not yet answered. They are plain mutable objects, for the
 * hot path.
 */
import type { CompactTimestamp } from '../../../base/index.js';
import type { ReplyTo } from '../../../protocol/transport/index.js';
import {
  type KeyName,
  type Operation,
  type SessionReference,
  type TransactionStep,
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
  /** The decoded value of a transaction step, once it has been validated. */
  transactionStep?: TransactionStep;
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

/** When the reads that share a read index reached each step. Undefined for a step not yet reached. */
export type ReadStepTimestamps = {
  /** When the read index was confirmed. */
  readonly confirmedAt: CompactTimestamp;
  /** When the local state had reached the read index. */
  appliedAt: CompactTimestamp | undefined;
  /** Only for a large value: when it was found and queued for sending. */
  readonly foundAt?: CompactTimestamp;
  /** Whether a follower serves the reads. */
  readonly isAtFollower: boolean;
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

/**
 * Called with the read index once it is applied. A read that arrived before the index was requested may then be served.
 * Called with undefined if the read barrier refuses.
 */
export type ReadIndexCallback = (index: number | undefined) => void;
