/**
 * The state of one operation from call to outcome. It is on the hot path, so it is a mutable object with a single
 * shape.
 */
import type { RingraftError, ShardId } from '../../base/index.js';
import {
  isEditRepeatable,
  isReadKind,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../protocol/wire/index.js';
import type { CallScope } from './call-scope.js';
import type { NodeLink } from './node-link.js';

export const OperationState = {
  /** Queued in the client and not yet admitted. */
  Waiting: 0,
  /** Will be sent with the next batch. */
  Outgoing: 1,
  /** An attempt is outstanding; `dueMs` is when it counts as lost. */
  Sent: 2,
  /** The last attempt was refused or lost; the operation is resent at `dueMs`. */
  BackingOff: 3,
  Settled: 4,
} as const;
export type OperationState = (typeof OperationState)[keyof typeof OperationState];

/** Receives the outcome. It is called once per operation, unless that is cancelled. */
export type OutcomeSink = {
  /** @internal The scope for further steps of the operation's call. */
  readonly scope?: CallScope | undefined;
  succeed(operation: PendingOperation, result: OperationResult): void;
  fail(operation: PendingOperation, error: RingraftError): void;
};

/** An attempt that was neither answered nor refused while a later one was made. */
export type LostAttempt = { readonly requestId: number; readonly link: NodeLink; readonly sentMs: number };

/** Why the last answered attempt failed. */
export type Refusal = 'none' | 'noLeader' | 'unreachable' | 'busy' | 'noQuorum' | 'wrongShard';

const noShard = 0 as ShardId;

export const isWriteKind = (kind: OperationKind): boolean => !isReadKind(kind);

export class PendingOperation {
  state: OperationState = OperationState.Waiting;
  /** The shard whose session the write's sequence belongs to: the key's shard at the time of admission. */
  shard: ShardId = noShard;
  /** Position in the pipeline's list of live operations. */
  slot = -1;
  dueMs = 0;
  sentMs = 0;
  /** The wall-clock time of the first attempt. */
  firstSentWallMs = 0;
  /** Where the last attempt went. */
  link: NodeLink | undefined = undefined;
  attempts = 0;
  /** The number of attempts that timed out. It determines the timeout of the next attempt. */
  silences = 0;
  /** `backOffs` counts the retries after a backoff, and `hops` the immediate retries since the last backoff. */
  backOffs = 0;
  hops = 0;
  lost: LostAttempt[] | undefined = undefined;
  /** A node reported that it may have proposed the write and does not know the outcome. */
  maybeHappened = false;
  refusal: Refusal = 'none';
  /** The message of the last refusal. */
  refusalMessage = '';

  constructor(
    readonly operation: Operation,
    readonly ringPosition: number,
    public deadlineMs: number,
    readonly timeoutMs: number,
    readonly sink: OutcomeSink,
    /** Whether the bucket is leaderless. */
    readonly isMerging: boolean,
  ) {}

  get isWrite(): boolean {
    return isWriteKind(this.operation.kind);
  }

  /** Whether this is a write that shards deduplicate. */
  get isRemembered(): boolean {
    return !this.isMerging && this.isWrite && !this.endsTransaction;
  }

  /** The Finish and Forget steps of a transaction, which return nothing and are idempotent. */
  private get endsTransaction(): boolean {
    return this.operation.kind === OperationKind.Transaction && this.operation.maxOldValueBytes === 0;
  }

  /** Whether this client assigns the sequence. A write with a request id derives it from that id. */
  get takesSequence(): boolean {
    return this.isRemembered && this.operation.clientId.length === 0;
  }

  /** Whether it may be sent again while an earlier attempt may have been executed, or may yet be. */
  get isRepeatable(): boolean {
    if (!this.isMerging) return true;
    const { kind, value } = this.operation;
    return kind === OperationKind.Edit ? isEditRepeatable(value) : kind !== OperationKind.Increment;
  }

  /** Whether an attempt may have been executed, or may yet be, without the client knowing. */
  get isUncertain(): boolean {
    return this.maybeHappened || this.state === OperationState.Sent || this.lost !== undefined;
  }
}
