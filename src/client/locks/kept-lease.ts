/**
 * A lease that is renewed in the background until it is released or lost.
 *
 * Invariants:
 * 1. The client counts the TTL from when it sent the last successful renewal. The shard's leader counts from a later moment, so `signal` is
 *    aborted before the lease can expire.
 * 2. A renewal succeeds only if the required keys still exist. So `signal` is aborted within the TTL after one of them is removed.
 * 3. A renewal waits for no other call of its client. It names the lease's revision, so it needs no order.
 * 4. Nothing that the holder reads depends on a timer having fired, because the event loop may have been blocked.
 */
import {
  isRingraftError,
  messageOf,
  pauseUnlessAborted,
  RingraftError,
  randomId,
  type Timer,
} from '../../base/index.js';
import { type Abortable, abortSignal, type PutResult, unorderedOption } from '../../protocol/calls/index.js';
import { addErrorContext, type ErrorContext, type Origin, originKey, reportInBackground } from '../core/index.js';
import { checkBeforeUse } from './checked-signal.js';
import { type LeaseDeps, linearizable } from './deps.js';
import { LeaseTerm } from './lease-term.js';
import type { LockWait } from './lock-wait.js';

/** The fraction of the TTL between two renewals. */
const renewalTtlFraction = 1 / 3;
/** The fraction of the TTL before a failed renewal is retried. */
const retryTtlFraction = 1 / 20;
/** The delay before each watch of `checkOnChange`, so that a briefly held lock costs no watch. */
const watchDelayMs = 250;

/** With `revision`, the key must not have been overwritten either. */
export type RequiredKey = { readonly key: string; readonly revision?: number };

/** Rejects with LEASE_OVER if one of the keys is gone. */
export async function throwIfKeysMissing(
  { keyClient, bucket }: LeaseDeps,
  requiredKeys: readonly RequiredKey[],
  options: Abortable & { readonly timeoutMs?: number },
): Promise<void> {
  const check = async ({ key, revision }: RequiredKey): Promise<void> => {
    const keyInfo = await keyClient.exists(bucket, key, { ...linearizable, ...options });
    if (keyInfo !== undefined && keyInfo.revision === (revision ?? keyInfo.revision)) return;
    throw new RingraftError('LEASE_OVER', `the key ${key} was ${keyInfo === undefined ? 'removed' : 'overwritten'}`);
  };
  await Promise.all(requiredKeys.map(check));
}

/**
 * Undoes a grant with an unknown outcome. A lease of that name may be another client's. Repeating the grant under its
 * request id returns the revision if it is not, and CONFLICT if it is.
 */
async function revokeIfOwn(
  { keyClient, bucket }: LeaseDeps,
  name: string,
  repeatGrant: () => Promise<PutResult>,
): Promise<void> {
  // The repetition would take a free name, and make the program's next attempt fail.
  if ((await keyClient.lease(bucket, name)) === undefined) return;
  await keyClient.revoke(bucket, name, { ifRevision: (await repeatGrant()).revision });
}

export class KeptLease {
  private readonly abortController = new AbortController();
  private renewalTimer: Timer | undefined;
  private expiryTimer: Timer | undefined;
  private lastRenewalError: unknown;
  /** Aborted when the lease is released or lost, which ends the background work. */
  private readonly backgroundAbortController = new AbortController();
  private requiredKeys: readonly RequiredKey[] = [];

  private constructor(
    private readonly deps: LeaseDeps,
    readonly name: string,
    readonly ttlMs: number,
    /** The revision of the grant, which distinguishes the lease from others of the same name. */
    readonly revision: number,
    private term: LeaseTerm,
    /** The program gets the lease of a lock only when this wait has ended. Until then, the waiter replaces a lost lease. */
    private readonly lockWait?: LockWait,
  ) {
    checkBeforeUse(this.abortController.signal, this.markLostIfOver);
    this.restartTimers();
    deps.lifetime?.addCloseListener(this.onClose);
  }

  /** The lease is not revoked, because its holder may need the rest of the TTL to stop its work. */
  private readonly onClose = (error: RingraftError): void => this.markLost(error);

  /** @internal */
  static async grant(deps: LeaseDeps, name: string, ttlMs: number): Promise<KeptLease> {
    if (deps.lifetime?.isClosed === true) throw new RingraftError('CLOSED', 'the client is closed');
    const term = new LeaseTerm(deps.clock, ttlMs);
    const requestId = randomId(deps.random).toString('hex');
    const grant = () => deps.keyClient.grant(deps.bucket, name, ttlMs, { requestId });
    const grantPromise = grant().then(
      async ({ revision }) => {
        const lease = new KeptLease(deps, name, ttlMs, revision, term);
        if (deps.lifetime?.isClosed !== true) return lease;
        await lease.release().catch(() => {});
        throw new RingraftError('CLOSED', 'the client was closed', { happened: 'unknown' });
      },
      (error: unknown) => {
        if (isRingraftError(error) && error.happened === 'unknown') {
          // If this fails, the lease expires.
          const revocation = revokeIfOwn(deps, name, grant).catch(() => {});
          deps.lifetime?.keepOpenFor(revocation);
        }
        throw error;
      },
    );
    deps.lifetime?.keepOpenFor(grantPromise);
    return grantPromise;
  }

  /**
   * Grants a lease with a unique name, and retries until that succeeds. After an outage the lease may be lost from the start.
   * @internal
   */
  static async grantUniqueWithRetry(
    deps: LeaseDeps,
    name: string,
    ttlMs: number,
    requestId: string,
    wait: LockWait,
  ): Promise<KeptLease> {
    const { keyClient, bucket } = deps;
    const term = new LeaseTerm(deps.clock, ttlMs);
    const options = { requestId, [abortSignal]: wait.signal };
    let mayExist = Promise.resolve(false);
    const grant = () => {
      const mayExistBefore = mayExist;
      const grantPromise = keyClient.grant(bucket, name, ttlMs, options);
      mayExist = grantPromise.then(
        () => true,
        (error: unknown) => (isRingraftError(error) && error.happened === 'unknown') || mayExistBefore,
      );
      return grantPromise;
    };
    try {
      return new KeptLease(deps, name, ttlMs, (await wait.retry(grant)).revision, term, wait);
    } catch (error) {
      // No other client uses the name, so the revocation needs no revision. If it fails, the lease expires.
      const revocation = mayExist
        .then((mayExist) => (mayExist ? keyClient.revoke(bucket, name) : undefined))
        .catch(() => {});
      deps.lifetime?.keepOpenFor(revocation);
      throw error;
    }
  }

  /** @internal */
  get [originKey](): Origin {
    return { cluster: this.deps.clusterIdentity, bucket: this.deps.bucket };
  }

  /** Aborted when the lease may have expired, but not by `release`. The reason is an error that says why. */
  get signal(): AbortSignal {
    // `AbortSignal.any` bypasses the signal's getters, so it depends on this check.
    this.markLostIfOver();
    return this.abortController.signal;
  }

  /** Whether the lease is live at this moment. Correct even if the process was paused and no timer ran. */
  get isHeld(): boolean {
    this.markLostIfOver();
    return !this.backgroundAbortController.signal.aborted;
  }

  private readonly markLostIfOver = (): void => {
    if (!this.backgroundAbortController.signal.aborted && this.term.isOver) this.markLost();
  };

  /** @internal For locks. From now on the lease counts as lost if one of these keys is gone. */
  require(keys: readonly RequiredKey[]): void {
    this.requiredKeys = [...this.requiredKeys, ...keys];
  }

  /** @internal For locks. Checks the required keys whenever `waitForChange` resolves, and so notices a removal before the next renewal. */
  checkOnChange(waitForChange: (signal: AbortSignal) => Promise<void>): void {
    const { signal } = this.backgroundAbortController;
    const watch = async (): Promise<void> => {
      while (!signal.aborted) {
        await pauseUnlessAborted(this.deps.clock, watchDelayMs, signal);
        await waitForChange(signal);
        await this.checkRequiredKeys({ [abortSignal]: signal }).catch((error: unknown) => this.markLostIfFinal(error));
      }
    };
    // If the watch fails, the next renewal still detects a removed key.
    watch().catch(() => {});
  }

  private restartTimers(): void {
    const { clock } = this.deps;
    const { startMs, endMs } = this.term;
    const nowMs = clock.nowMs();
    this.lastRenewalError = undefined;
    this.expiryTimer?.cancel();
    this.expiryTimer = clock.after(Math.max(0, endMs - nowMs), this.markLostIfOver);
    this.scheduleRenewal(Math.max(0, startMs + this.ttlMs * renewalTtlFraction - nowMs));
  }

  private scheduleRenewal(delayMs: number): void {
    this.renewalTimer = this.deps.clock.after(delayMs, () => void this.renew());
  }

  private async renew(): Promise<void> {
    if (!this.isHeld) return;
    const { keyClient, bucket } = this.deps;
    const nextTerm = new LeaseTerm(this.deps.clock, this.ttlMs);
    const remainingMs = this.term.endMs - nextTerm.startMs;
    const timeoutMs = Math.max(1, Math.ceil(Math.min(this.ttlMs * renewalTtlFraction, remainingMs)));
    const options = { timeoutMs, [unorderedOption]: true, [abortSignal]: this.backgroundAbortController.signal };
    try {
      const renewal = keyClient.renew(bucket, this.name, { ifRevision: this.revision, ...options });
      await Promise.all([renewal, this.checkRequiredKeys(options)]);
      if (!this.isHeld) return;
      this.term = nextTerm;
      this.restartTimers();
    } catch (error) {
      this.lastRenewalError = error;
      this.markLostIfFinal(error);
      if (this.isHeld) this.scheduleRenewal(this.ttlMs * retryTtlFraction);
    }
  }

  private checkRequiredKeys(options: Abortable): Promise<void> {
    return throwIfKeysMissing(this.deps, this.requiredKeys, options);
  }

  /** Gives the lease up if the error is final. NOT_FOUND means that the bucket was removed. */
  private markLostIfFinal(error: unknown): void {
    if (!this.isHeld || !isRingraftError(error) || !['LEASE_OVER', 'NOT_FOUND', 'CLOSED'].includes(error.code)) return;
    this.markLost(error);
  }

  private markLost(cause?: unknown): void {
    this.stop();
    const reason = cause === undefined ? 'it could not be renewed in time' : messageOf(cause);
    const { lifetime } = this.deps;
    const error = new RingraftError('LEASE_OVER', `lease ${this.name} may have ended: ${reason}`, {
      cause: cause ?? lifetime?.events.refusal ?? this.lastRenewalError,
    });
    if (lifetime?.isClosed === false && this.lockWait?.hasEnded !== false) reportInBackground(error, this.errorContext);
    this.abortController.abort(error);
  }

  private get errorContext(): ErrorContext {
    return { events: this.deps.lifetime?.events, bucket: this.deps.bucket };
  }

  static {
    addErrorContext(KeptLease.prototype, ['release'], ({ errorContext }) => errorContext);
  }

  /** Stops the background work permanently. A renewal in flight does not restart the timers. */
  private stop(): void {
    this.deps.lifetime?.removeCloseListener(this.onClose);
    this.backgroundAbortController.abort();
    this.renewalTimer?.cancel();
    this.expiryTimer?.cancel();
  }

  /** Revokes the lease, and resolves once its keys are gone. If that fails, the lease expires. */
  async release(): Promise<void> {
    this.markLostIfOver();
    this.stop();
    const { keyClient, bucket } = this.deps;
    const revocation = keyClient.revoke(bucket, this.name, { ifRevision: this.revision });
    this.deps.lifetime?.keepOpenFor(revocation);
    await revocation;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
