/** Distributed locks, semaphores and leader elections. Each is held through a lease and a place in a queue (`LockQueue`). */
import {
  checkArgument,
  isRingraftError,
  optionKind,
  RingraftError,
  refuseExtraOptions,
  withDeadline,
} from '../../base/index.js';
import { copyIfBytes, type Key } from '../../protocol/calls/index.js';
import { withErrorContext } from '../core/index.js';
import type { LockDeps } from './deps.js';
import { checkHolderName } from './holder-name.js';
import { KeptLease } from './kept-lease.js';
import { type LockKind, type LockQueue, LockWaiter, lockQueueOf, newWaiterId } from './lock-queue.js';
import { LockWait, type LockWaitLimits } from './lock-wait.js';

const maxWithdrawalWaitMs = 1000;
/** A program may exit without closing its store, which would leave its ticket in the queue for a TTL. */
const briefWithdrawalWaitMs = 200;

export type HoldOptions = LockWaitLimits & {
  /** A holder that does not renew for this long loses the lock. */
  readonly ttlMs: number;
  /** The name that operators see for this client. */
  readonly holder?: string | undefined;
};

export class Held {
  /** @internal */
  constructor(
    readonly name: string,
    /** The fencing token, greater than that of any earlier holder. The guarded resource should refuse a smaller one than it has seen. */
    readonly fencing: number,
    protected readonly lease: KeptLease,
  ) {}

  /** Aborted when the lock may be lost, even if the event loop was blocked until now. `release` does not abort it. */
  get signal(): AbortSignal {
    return this.lease.signal;
  }

  /** Whether the lock is certainly held at this moment. */
  get isHeld(): boolean {
    return this.lease.isHeld;
  }

  /** Releases the lock, which passes to the next waiter. */
  release(): Promise<void> {
    return this.lease.release();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}

/** A won election. The leader's value is stored under one key, which is attached to the lease. */
export class Elected<Value = Key> extends Held {
  /** @internal */
  constructor(
    private readonly deps: LockDeps,
    private readonly encode: (value: Value) => Key,
    name: string,
    fencing: number,
    lease: KeptLease,
  ) {
    super(name, fencing, lease);
  }

  /** Replaces the leader's value. Rejects with LEASE_OVER if this client no longer leads. */
  async proclaim(value: Value, ...extraArgs: []): Promise<void> {
    refuseExtraOptions('proclaim', extraArgs);
    const { keyClient, bucket } = this.deps;
    // This client's key in the election queue may have been removed while its lease lives on, and the value's key may
    // belong to the next leader by now.
    this.signal.throwIfAborted();
    const { name: lease, revision: leaseRevision } = this.lease;
    await keyClient
      .put(bucket, leaderKey(this.name), this.encode(value), { lease, leaseRevision })
      .catch((error: unknown) => {
        throw withErrorContext(error, { events: this.deps.lifetime?.events, bucket });
      });
  }
}

/**
 * Accepts text and numbers, because JavaScript programs also lock by numeric ids. Other values would become text such
 * as `undefined`, so unrelated callers would share one lock.
 */
const lockNameKind = optionKind<string>(
  'text',
  (value) => typeof value === 'string' || typeof value === 'bigint' || Number.isFinite(value),
);

/** Puts all keys of a lock into one shard: by the `{tag}` in its name, or else with the whole name as the tag. */
export function taggedName(name: string): string {
  checkArgument('the name', name, lockNameKind);
  if (name === '')
    throw new RingraftError('BAD_REQUEST', 'the name of a lock, semaphore or election must not be empty');
  return /\{[^}]+\}/.test(name) ? name : `{${name}}`;
}

/** The key of the elected leader's value. */
export const leaderKey = (name: string): string => `${taggedName(name)}/leader`;

type Acquisition = { readonly lease: KeptLease; readonly fencing: number };
/**
 * The last step of an acquisition. If the lease is lost meanwhile, the client joins the queue again and repeats all
 * steps.
 */
type AcquisitionFinisher = (lockWaiter: LockWaiter) => Promise<void>;

/**
 * Joins the lock's queue once, and waits to become a holder. Returns undefined if the client lost its place in the
 * queue, after cleaning up its keys.
 */
async function tryAcquire(
  deps: LockDeps,
  queue: LockQueue,
  { ttlMs, holder = deps.defaultHolder }: HoldOptions,
  wait: LockWait,
  finishAcquisition?: AcquisitionFinisher,
): Promise<Acquisition | undefined> {
  const id = newWaiterId(deps);
  const lease = await KeptLease.grantUniqueWithRetry(deps, queue.ticketPrefix + id, ttlMs, id, wait);
  try {
    const lockWaiter = new LockWaiter(
      deps,
      queue,
      id,
      holder,
      lease,
      wait,
      AbortSignal.any([wait.signal, lease.signal]),
    );
    const fencing = await lockWaiter.acquire();
    await finishAcquisition?.(lockWaiter);
    if (lease.isHeld) return { lease, fencing };
    throw lease.signal.reason;
  } catch (error) {
    if (isRingraftError(error, 'LEASE_OVER') && !wait.signal.aborted) {
      // Revoke the lost lease. A new shard leader would restart its TTL, and the client would wait behind its own old
      // place in the queue.
      await wait.retry(() => lease.release());
      wait.onBlocked(error);
      return undefined;
    }
    const failure = wait.signal.aborted ? wait.signal.reason : error;
    // If this fails, the lease expires.
    const withdrawal = lease.release().catch(() => {});
    // Only a store stays open for background work. The ticket of a refused try-lock could refuse the caller's next one.
    const waitMs = deps.lifetime === undefined || wait.isRefusedTryLock ? maxWithdrawalWaitMs : briefWithdrawalWaitMs;
    await withDeadline(deps.clock, waitMs, withdrawal, undefined);
    throw failure;
  }
}

async function acquire(
  deps: LockDeps,
  kind: LockKind,
  name: string,
  limit: number,
  options: HoldOptions,
  finishAcquisition?: AcquisitionFinisher,
): Promise<Acquisition> {
  const queue = lockQueueOf(taggedName(name), kind, limit);
  if (options.holder !== undefined) checkHolderName(options.holder);
  const wait = new LockWait(deps.clock, name, options);
  deps.lifetime?.addCloseListener(wait.abort);
  try {
    for (;;) {
      const attemptResult = tryAcquire(deps, queue, options, wait, finishAcquisition);
      deps.lifetime?.keepOpenFor(attemptResult);
      const acquisition = await attemptResult;
      if (acquisition !== undefined) return acquisition;
    }
  } finally {
    deps.lifetime?.removeCloseListener(wait.abort);
    wait.end();
  }
}

export async function lock(deps: LockDeps, name: string, options: HoldOptions): Promise<Held> {
  const { lease, fencing } = await acquire(deps, 'lock', name, 1, options);
  return new Held(name, fencing, lease);
}

/** Acquires one of `limit` permits. All clients must give the same limit. */
export async function semaphore(deps: LockDeps, name: string, limit: number, options: HoldOptions): Promise<Held> {
  if (!Number.isSafeInteger(limit) || limit < 1) {
    throw new RingraftError('BAD_REQUEST', `the limit of a semaphore must be a positive integer, not ${limit}`);
  }
  const { lease, fencing } = await acquire(deps, 'semaphore', name, limit, options);
  return new Held(name, fencing, lease);
}

/** Resolves once this client is the leader and its value can be read. */
export async function elect<Value>(
  deps: LockDeps,
  name: string,
  value: Value,
  encode: (value: Value) => Key,
  options: HoldOptions,
): Promise<Elected<Value>> {
  const encoded = copyIfBytes(encode(value));
  const proclaim: AcquisitionFinisher = (lockWaiter) => lockWaiter.publish(leaderKey(name), encoded);
  const { lease, fencing } = await acquire(deps, 'election', name, 1, options, proclaim);
  return new Elected(deps, encode, name, fencing, lease);
}
