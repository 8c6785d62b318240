/**
 * The state of one call from the moment it is made to its outcome. It is on the hot path, so it is one mutable object
 * that the scheduler and the transport share.
 */
import { bytesToMapKey, type Happened } from '../../base/index.js';
import type { CurrentGet } from './overlapping-gets.js';

export const CallState = {
  /** Waits for earlier calls on its keys. */
  Queued: 0,
  /** Has its turn on its keys, and waits for admission. */
  Ready: 1,
  /** The transport has it. */
  Dispatched: 2,
  Settled: 3,
} as const;
export type CallState = (typeof CallState)[keyof typeof CallState];

export type KeyAccess = { readonly bucket: string; readonly key: Buffer; readonly isWrite: boolean };

export const keyIdOfAccess = ({ bucket, key }: Pick<KeyAccess, 'bucket' | 'key'>): string =>
  `${bucket} ${bytesToMapKey(key)}`;

/** A transport's handle on a call. */
export type Cancellable = {
  /** Sends nothing more for the call, and frees what it holds. Does not settle it. Returns whether it may take effect. */
  cancel(): Happened;
};

export type CallOwner = {
  /** The error that the program gets for a call that is about to fail. */
  errorOf(call: Call, error: Error): Error;
  onSettled(call: Call, error: Error | undefined): void;
  release(call: Call): void;
  /** Dispatches a read again, which keeps its turn, its slot and its deadline. */
  resend(read: Call): void;
  hasSuccessor(call: Call): boolean;
};

/** The calls of one `getMany`, `putMany`, `deleteMany` or `batch`. */
export type BulkGroup = { submittedMs?: number | undefined };

/** The place of an operation in an application's session, as the shards know it. */
export type SessionPlace = { readonly clientId: Buffer; readonly sequence: number; readonly ackedBelow: number };

export abstract class Call {
  state: CallState = CallState.Queued;
  /** A random id of the client, below 2^48. It is 0 for a call without an order. */
  writer = 0;
  /** The call's number among those of its writer, from 1. */
  sequence = 0;
  /**
   * The writer has given up an earlier write of a key that this call writes. Before this call takes effect, the
   * transport must set a fence: the log then refuses the writer's lower sequences on those keys.
   */
  needsFence = false;
  /** Set on a node for an application's call. A read that has it goes through the log, and is remembered like a write. */
  session: SessionPlace | undefined = undefined;
  /** Set by the transport if a copy of the write could take effect again after the call has succeeded. */
  mayApplyAgain = false;
  /** Infinity while a call of a bulk group has not been dispatched. */
  deadlineMs = Number.POSITIVE_INFINITY;
  /** The caller's W3C trace context. */
  traceparent: string | undefined = undefined;
  signal: AbortSignal | undefined = undefined;
  bulkGroup: BulkGroup | undefined = undefined;
  /** Set by the transport before it sends anything. While it is unset, the transport must check `isSettled` after a wait. */
  transportHandle: Cancellable | undefined = undefined;

  // The remaining fields belong to the scheduler.
  owner: CallOwner | undefined = undefined;
  /** The queues of its keys, as `KeyQueues` records them. */
  keyQueues: unknown = undefined;
  /** The position in the list of calls that wait, or in that of admitted calls. */
  slot = -1;
  admittedMs = 0;
  /** @internal How many calls of its pool had succeeded when it was admitted. */
  earlierSuccesses = 0;
  /** The lane of `CallAdmission` in which it occupies a slot. */
  lane: unknown = undefined;
  /** It has its turn in a batch whose calls all run as transactions (`MixedBatches`). */
  isInMixedBatch = false;

  constructor(readonly timeoutMs: number) {}

  /** Its one key, or its distinct keys. Calls of the two forms share only mixed batches. With an empty list it has no order. */
  abstract get access(): KeyAccess | readonly KeyAccess[];
  /** The approximate size of its request. */
  abstract get bytes(): number;
  protected abstract reject(error: Error): void;

  /** For a write with a request id: a name that its repeats share. */
  get idempotencyKey(): string | undefined {
    return undefined;
  }

  get isTransaction(): boolean {
    return false;
  }

  /** Whether it is a transaction, or one can stand in for it. */
  get canRunAsTransaction(): boolean {
    return this.isTransaction;
  }

  /** Whether it bypasses admission, as a lease renewal does. */
  get isUrgent(): boolean {
    return false;
  }

  /** @internal Whether `failFast` lets it wait for the connection, because a lease or a lock depends on it. */
  get outlastsDisconnect(): boolean {
    return false;
  }

  /** Whether it is a read that might be served at a level that permits stale data (see `StuckReadBypass`). */
  get mayBeStale(): boolean {
    return false;
  }

  /** For such a read: a call without an order, which settles this one if it is served at such a level. */
  unorderedCopy(): Call | undefined {
    return undefined;
  }

  /** The call itself, if it is a get of the current value that may be served as linearizable. */
  get asCurrentGet(): CurrentGet<unknown> | undefined {
    return undefined;
  }

  get isSettled(): boolean {
    return this.state === CallState.Settled;
  }

  /** Whether a later call waits for this one. */
  get hasSuccessor(): boolean {
    return this.owner?.hasSuccessor(this) ?? false;
  }

  /** Lets later calls on its keys go ahead, for a call whose order is not promised. */
  release(): void {
    this.owner?.release(this);
  }

  /** Does nothing if the call is settled. A write that may still take effect must fail with `happened: 'unknown'`. */
  fail(error: Error): void {
    if (this.isSettled) return;
    this.reject(this.owner?.errorOf(this, error) ?? error);
    this.settle(error);
  }

  protected settle(error: Error | undefined): void {
    this.transportHandle = undefined;
    if (this.owner === undefined) this.state = CallState.Settled;
    else this.owner.onSettled(this, error);
  }
}

/** One call, or calls that must take effect in this order. */
export type CallTurn = Call | Call[];

export const isMultiKey = (keyAccess: Call['access']): keyAccess is readonly KeyAccess[] => Array.isArray(keyAccess);

export const accessesOf = ({ access: keyAccess }: Call): readonly KeyAccess[] =>
  isMultiKey(keyAccess) ? keyAccess : [keyAccess];

export const writesAnyKey = ({ access: keyAccess }: Call): boolean =>
  isMultiKey(keyAccess) ? keyAccess.some(({ isWrite }) => isWrite) : keyAccess.isWrite;

export const isReady = (turn: CallTurn): boolean =>
  Array.isArray(turn) ? turn.some(isReady) : turn.state === CallState.Ready;
