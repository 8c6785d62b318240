/**
 * A lease that is renewed in the background until it is released or lost.
 *
 * Invariants:
 * 1. The client counts the TTL from when it sent the last successful renewal. The shard's leader counts from a later moment, so `signal` is
 *    aborted before the lease can expire.
 * 2. A renewal succeeds only if the required keys still exist. So `signal` is aborted within the TTL after one of them is removed.
 * 3. A renewal waits for no other call of its client. It names the lease's revision, so it needs no order.
 */
import {
  isRingraftError,
  messageOf,
  pauseUnlessAborted,
  RingraftError,
  randomId,
  type Timer,
} from '../../base/index.js';
import { type Abortable, abortSignal, type PutResult, unordered } from '../core/index.js';
import { type LeaseParts, linearizable } from './parts.js';
import type { Wait } from './wait.js';

/** The fraction of the TTL between two renewals. */
const renewalFraction = 1 / 3;
/** The fraction of the TTL before a failed renewal is retried. */
const retryFraction = 1 / 20;
/** The delay before each watch of `checkOnChange`, so that a briefly held lock costs no watch. */
const watchDelayMs = 250;

/** With `revision`, the key must not have been overwritten either. */
export type RequiredKey = { readonly key: string; readonly revision?: number };

/** Rejects with LEASE_OVER if one of the keys is gone. */
export async function checkKeys(
  { keys, bucket }: LeaseParts,
  required: readonly RequiredKey[],
  options: Abortable & { readonly timeoutMs?: number },
): Promise<void> {
  const check = async ({ key, revision }: RequiredKey): Promise<void> => {
    const found = await keys.exists(bucket, key, { ...linearizable, ...options });
    if (found !== undefined && found.revision === (revision ?? found.revision)) return;
    throw new RingraftError('LEASE_OVER', `the key ${key} was ${found === undefined ? 'removed' : 'overwritten'}`);
  };
  await Promise.all(required.map(check));
}

/**
 * Undoes a grant with an unknown outcome. A lease of that name may be another client's. Repeating the grant under its
 * request id returns the revision if it is not, and CONFLICT if it is.
 */
async function revokeIfOwn(
  { keys, bucket }: LeaseParts,
  name: string,
  repeatGrant: () => Promise<PutResult>,
): Promise<void> {
  // The repetition would take a free name, and make the program's next attempt fail.
  if ((await keys.lease(bucket, name)) === undefined) return;
  await keys.revoke(bucket, name, { ifRevision: (await repeatGrant()).revision });
}

export class KeptLease {
  private readonly control = new AbortController();
  private untilMs = 0;
  private renewal: Timer | undefined;
  private end: Timer | undefined;
  private isReleased = false;
  /** Aborted when the background work ends. */
  private readonly running = new AbortController();
  private required: readonly RequiredKey[] = [];

  private constructor(
    private readonly parts: LeaseParts,
    readonly name: string,
    readonly ttlMs: number,
    /** The revision of the grant, which distinguishes the lease from others of the same name. */
    readonly revision: number,
    sentMs: number,
  ) {
    this.count(sentMs);
    parts.lifetime?.addListener(this.onClose);
  }

  /** The lease is not revoked, because its holder may need the rest of the TTL to stop its work. */
  private readonly onClose = (error: RingraftError): void => this.lose(error);

  /** @internal */
  static async grant(parts: LeaseParts, name: string, ttlMs: number): Promise<KeptLease> {
    if (parts.lifetime?.isClosed === true) throw new RingraftError('CLOSED', 'the client is closed');
    const sentMs = parts.clock.nowMs();
    const requestId = randomId(parts.random).toString('hex');
    const grant = () => parts.keys.grant(parts.bucket, name, ttlMs, { requestId });
    const granted = grant().then(
      async ({ revision }) => {
        const lease = new KeptLease(parts, name, ttlMs, revision, sentMs);
        if (parts.lifetime?.isClosed !== true) return lease;
        await lease.release().catch(() => {});
        throw new RingraftError('CLOSED', 'the client was closed', { happened: 'unknown' });
      },
      (error: unknown) => {
        if (isRingraftError(error) && error.happened === 'unknown') {
          // If this fails, the lease expires.
          const revoked = revokeIfOwn(parts, name, grant).catch(() => {});
          parts.lifetime?.keepOpenFor(revoked);
        }
        throw error;
      },
    );
    parts.lifetime?.keepOpenFor(granted);
    return granted;
  }

  /**
   * Grants a lease with a unique name, and retries until that succeeds. After an outage the lease may be lost from the start.
   * @internal
   */
  static async grantOwn(
    parts: LeaseParts,
    name: string,
    ttlMs: number,
    requestId: string,
    wait: Wait,
  ): Promise<KeptLease> {
    const { clock, keys, bucket } = parts;
    const sentMs = clock.nowMs();
    const options = { requestId, [abortSignal]: wait.signal };
    let mayExist = Promise.resolve(false);
    const grant = () => {
      const earlier = mayExist;
      const granted = keys.grant(bucket, name, ttlMs, options);
      mayExist = granted.then(
        () => true,
        (error: unknown) => (isRingraftError(error) && error.happened === 'unknown') || earlier,
      );
      return granted;
    };
    try {
      return new KeptLease(parts, name, ttlMs, (await wait.retry(grant)).revision, sentMs);
    } catch (error) {
      // No other client uses the name, so the revocation needs no revision. If it fails, the lease expires.
      const revoked = mayExist.then((may) => (may ? keys.revoke(bucket, name) : undefined)).catch(() => {});
      parts.lifetime?.keepOpenFor(revoked);
      throw error;
    }
  }

  /** Aborted when the lease may have expired, but not by `release`. The reason is an error that says why. */
  get signal(): AbortSignal {
    return this.control.signal;
  }

  /** Whether the lease is live at this moment. Correct even if the process was paused and no timer ran. */
  get isHeld(): boolean {
    if (this.isReleased || this.signal.aborted) return false;
    if (this.parts.clock.nowMs() < this.untilMs) return true;
    this.lose();
    return false;
  }

  /** For locks. From now on the lease counts as lost if one of these keys is gone. */
  require(keys: readonly RequiredKey[]): void {
    this.required = [...this.required, ...keys];
  }

  /** For locks. Checks the required keys whenever `untilChanged` resolves, and so notices a removal before the next renewal. */
  checkOnChange(untilChanged: (signal: AbortSignal) => Promise<void>): void {
    const { signal } = this.running;
    const watch = async (): Promise<void> => {
      while (!signal.aborted) {
        await pauseUnlessAborted(this.parts.clock, watchDelayMs, signal);
        await untilChanged(signal);
        await this.confirmKeys({ [abortSignal]: signal }).catch((error: unknown) => this.onFailure(error));
      }
    };
    // If the watch fails, the next renewal still detects a removed key.
    watch().catch(() => {});
  }

  private get isRunning(): boolean {
    return !this.running.signal.aborted && this.isHeld;
  }

  private count(sentMs: number): void {
    const { clock } = this.parts;
    const nowMs = clock.nowMs();
    this.untilMs = sentMs + this.ttlMs;
    this.end?.cancel();
    this.end = clock.after(Math.max(0, this.untilMs - nowMs), () => void this.isHeld);
    this.renewIn(Math.max(0, sentMs + this.ttlMs * renewalFraction - nowMs));
  }

  private renewIn(delayMs: number): void {
    this.renewal = this.parts.clock.after(delayMs, () => void this.renew());
  }

  private async renew(): Promise<void> {
    if (!this.isRunning) return;
    const { clock, keys, bucket } = this.parts;
    const sentMs = clock.nowMs();
    const timeoutMs = Math.max(1, Math.ceil(Math.min(this.ttlMs * renewalFraction, this.untilMs - sentMs)));
    const options = { timeoutMs, [unordered]: true, [abortSignal]: this.running.signal };
    try {
      const renewed = keys.renew(bucket, this.name, { ifRevision: this.revision, ...options });
      await Promise.all([renewed, this.confirmKeys(options)]);
      if (this.isRunning) this.count(sentMs);
    } catch (error) {
      this.onFailure(error);
      if (this.isRunning) this.renewIn(this.ttlMs * retryFraction);
    }
  }

  private confirmKeys(options: Abortable): Promise<void> {
    return checkKeys(this.parts, this.required, options);
  }

  /** Gives the lease up if the error is final. NOT_FOUND means that the bucket was removed. */
  private onFailure(error: unknown): void {
    if (!this.isRunning || !isRingraftError(error) || !['LEASE_OVER', 'NOT_FOUND', 'CLOSED'].includes(error.code))
      return;
    this.lose(error);
  }

  private lose(cause?: unknown): void {
    this.stop();
    const why = cause === undefined ? 'it could not be renewed in time' : messageOf(cause);
    this.control.abort(new RingraftError('LEASE_OVER', `lease ${this.name} may have ended: ${why}`, { cause }));
  }

  /** Stops the background work permanently. A renewal in flight does not restart the timers. */
  private stop(): void {
    this.parts.lifetime?.removeListener(this.onClose);
    this.running.abort();
    this.renewal?.cancel();
    this.end?.cancel();
  }

  /** Revokes the lease, and resolves once its keys are gone. If that fails, the lease expires. */
  async release(): Promise<void> {
    this.isReleased = true;
    this.stop();
    const { keys, bucket } = this.parts;
    const revoked = keys.revoke(bucket, this.name, { ifRevision: this.revision });
    this.parts.lifetime?.keepOpenFor(revoked);
    await revoked;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
