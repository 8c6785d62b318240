/**
 * The state of one operation from call to outcome. It is on the hot path, so it is a mutable object with a single
 * shape.
 */
import type { RingraftError, ShardId } from '../../base/index.js';
import { OperationState } from '../../protocol/calls/index.js';
import {
  isEditRepeatable,
  isLoggedRead,
  isReadKind,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../protocol/wire/index.js';
import type { CallScope } from '../call-scope.js';
import type { NodeLink } from '../links/node-link.js';

export { OperationState };

/** Receives the outcome. It is called once per operation, unless that is cancelled. */
export type OutcomeSink = {
  /** @internal The scope for further steps of the operation's call. */
  readonly scope?: CallScope | undefined;
  /** @internal Whether the operation is part of a multi-key call. */
  readonly isBulk?: boolean;
  /** @internal Called, possibly many times, once later calls should no longer wait for a leaderless operation. */
  onDelay?(): void;
  succeed(operation: PendingOperation, result: OperationResult): void;
  fail(operation: PendingOperation, error: RingraftError): void;
};

/** @internal What the pipeline needs of an `OperationChain`. */
export type PipelineChain = {
  readonly isLinked: boolean;
  readonly head: PendingOperation | undefined;
  /** Whether the head must wait for a fence, after which `resume` is called. */
  awaitsFence(head: PendingOperation, resume: (head: PendingOperation) => void): boolean;
  /** The operations to send directly behind the head. */
  takeSuccessors(head: PendingOperation, maySend: (successor: PendingOperation) => boolean): PendingOperation[];
  /** Returns the new head, if the head has changed. */
  onSettled(pending: PendingOperation, isAbandoned: boolean): PendingOperation | undefined;
};

/** An attempt that was neither answered nor refused while a later one was made. */
export type LostAttempt = { readonly requestId: number; readonly link: NodeLink; readonly sentMs: number };

/** Why the last answered attempt failed. */
export type Refusal = 'none' | 'noLeader' | 'unreachable' | 'busy' | 'noQuorum' | 'wrongShard';

const noShard = 0 as ShardId;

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
  /** @internal Whether the current attempt is a retry at a node that has answered nothing for a whole attempt's time. */
  isSentIntoSilence = false;
  /** `backOffs` counts the retries after a backoff, and `hops` the immediate retries since the last backoff. */
  backOffs = 0;
  hops = 0;
  lost: LostAttempt[] | undefined = undefined;
  /** A node reported that it may have proposed the write and does not know the outcome. */
  maybeHappened = false;
  refusal: Refusal = 'none';
  /** The message of the last refusal. */
  refusalMessage = '';
  /** @internal */
  chain: PipelineChain | undefined = undefined;
  /** @internal Set while the current attempt waits in the uplink. */
  backlog: { readonly position: number } | undefined = undefined;

  constructor(
    readonly operation: Operation,
    readonly ringPosition: number,
    public deadlineMs: number,
    readonly timeoutMs: number,
    readonly sink: OutcomeSink,
    /** Whether the bucket is leaderless. */
    readonly isMerging: boolean,
  ) {}

  /** @internal */
  backOffUntil(dueMs: number): void {
    this.state = OperationState.BackingOff;
    this.dueMs = dueMs;
    this.hops = 0;
    this.backOffs++;
  }

  /** @internal Its kind in `NodeLink.queueDelay`. A wait for an election must not delay leaderless operations. */
  get delayKind(): number {
    return Number(this.isMerging);
  }

  /** Whether it changes data. */
  get isWrite(): boolean {
    const { kind } = this.operation;
    return !isReadKind(kind) && !isLoggedRead(kind) && kind !== OperationKind.FenceKey;
  }

  /** Whether shards deduplicate it. A fence is idempotent, and must not wait for a sequence. */
  get isRemembered(): boolean {
    return !this.isMerging && (this.isWrite || isLoggedRead(this.operation.kind)) && !this.endsTransaction;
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
