/**
 * What the host remembers of operations it has accepted and not yet answered. Hot: plain mutable objects.
 */
import type { Moment } from '../../../base/index.js';
import type { ReplyTo } from '../../../protocol/transport/index.js';
import type { ConsistencyLevel, KeyName, Operation, SessionReference } from '../../../protocol/wire/index.js';

export type PendingOperation = {
  readonly operation: Operation;
  readonly replyTo: ReplyTo;
  /** When the message came that brought it. */
  readonly takenAt: Moment;
  /** How far it got: the same object for all that got there together. Undefined: not yet. Of a leaderless bucket it has no such steps. */
  steps: WriteSteps | ReadSteps | 'leaderless' | undefined;
  /** When the transaction was over that had its key, if one had. */
  freeAt?: Moment;
};

/** When the writes in an entry got ahead; undefined: not yet. */
export type WriteSteps = {
  readonly proposedAt: Moment;
  /** In the log here. */
  durableAt: Moment | undefined;
  /** A majority had it as well, and the state machine was given it. */
  committedAt: Moment | undefined;
};

/** When the reads in one question to the other replicas got ahead; undefined: not yet. */
export type ReadSteps = {
  /** This replica was known to lead when they came. */
  readonly confirmedAt: Moment;
  /** The state here was new enough. */
  appliedAt: Moment | undefined;
  /** Of a large value alone: it was found, and began to wait for its turn to be sent. */
  readonly foundAt?: Moment;
};

/** A write that did nothing when it was applied: a transaction had its key. */
export type LockedWrite = {
  readonly pending: PendingOperation;
  /** Whose it is, as its entry said. */
  readonly session: SessionReference;
  /** It is proposed again once none of these is locked. */
  readonly keys: readonly KeyName[];
  readonly givenUpMs: number;
};

/** One proposed log entry and the operations its commands came from, in the order of its commands. */
export type PendingProposal = {
  readonly index: number;
  readonly term: number;
  readonly operations: readonly PendingOperation[];
  /** Those of its operations. */
  readonly steps?: WriteSteps;
  /** Told once what became of the entry, when it came from this node itself. */
  readonly settle?: (fate: ProposalFate) => void;
};

/** `lost`: it never took effect and never will. */
export type ProposalFate = 'applied' | 'lost' | 'unknown';

/** Reads that may be served once the state machine has applied `index`. */
export type WaitingReads = {
  readonly index: number;
  readonly level: ConsistencyLevel;
  readonly reads: readonly PendingOperation[];
  readonly confirmations: readonly Confirmation[];
  /** Those of its reads. */
  readonly steps?: ReadSteps;
};

/** Told once the read index, once it is applied: a read of the whole shard that began before may be served. Undefined: never. */
export type Confirmation = (index: number | undefined) => void;

/** The context of one ReadIndex request: every read of one group in one turn. */
export type ReadRound = {
  readonly reads: readonly PendingOperation[];
  readonly confirmations: readonly Confirmation[];
};
