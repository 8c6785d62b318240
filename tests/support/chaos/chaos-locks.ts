/**
 * In-memory locks for clients in this process, with injectable faults. A lock has one holder at a time, whose lease is
 * renewed unless the holder is paused.
 */
import { type Clock, pause, RingraftError, seededRandom } from '../../../src/base/index.js';
import { type HeldLock, LockContender, type StartContender } from '../../harness/chaos/index.js';
import type { ChaosStore } from './chaos-store.js';

const pollIntervalMs = 20;

/** A client whose timers do not fire while it is paused. */
type PausableClient = { pausedUntilMs: number };

class MemoryLease implements HeldLock {
  private readonly abortController = new AbortController();
  private renewedAtMs: number;
  isReleased = false;

  constructor(
    private readonly clock: Clock,
    private readonly client: PausableClient,
    private readonly ttlMs: number,
    readonly fencing: number,
  ) {
    this.renewedAtMs = clock.nowMs();
  }

  get signal(): AbortSignal {
    return this.abortController.signal;
  }

  /** Whether the lease has expired as the store sees it. Until then, a holder that is not paused renews it. */
  get isExpired(): boolean {
    const nowMs = this.clock.nowMs();
    if (this.isReleased || nowMs >= this.renewedAtMs + this.ttlMs) return true;
    if (nowMs >= this.client.pausedUntilMs) this.renewedAtMs = nowMs;
    return false;
  }

  get isHeld(): boolean {
    if (!this.signal.aborted && !this.isExpired) return true;
    this.end(undefined);
    return false;
  }

  /** The store reports that the lease has ended. */
  end(cause: unknown): void {
    if (!this.isReleased) this.abortController.abort(new RingraftError('LEASE_OVER', 'over', { cause }));
  }

  async release(): Promise<void> {
    this.isReleased = true;
  }
}

export class MemoryLocks {
  private readonly holders = new Map<string, MemoryLease>();
  private readonly stuckLocks = new Set<string>();
  private fencingToken = 0;

  constructor(private readonly store: ChaosStore) {}

  private async lock(client: PausableClient, name: string, ttlMs: number, waitMs: number): Promise<HeldLock> {
    const { store } = this;
    const { clock } = store;
    const deadlineMs = clock.nowMs() + waitMs;
    if (store.triggersBug('stuckLock')) this.stuckLocks.add(name);
    for (;;) {
      await pause(clock, pollIntervalMs);
      const holder = this.holders.get(name);
      const isFree = holder === undefined || holder.isExpired || store.triggersBug('sharedLock');
      if (isFree && !this.stuckLocks.has(name)) break;
      if (clock.nowMs() > deadlineMs) throw new RingraftError('TIMEOUT', 'others hold it');
    }
    this.fencingToken += store.triggersBug('numberBack') ? -1 : 1;
    const lease = new MemoryLease(clock, client, ttlMs, this.fencingToken);
    this.holders.set(name, lease);
    if (store.triggersBug('leaseCutShort'))
      clock.after(pollIntervalMs, () => lease.end(new RingraftError('LEASE_OVER', 'gone')));
    return lease;
  }

  readonly contend: StartContender = async (_host, work, { nowMs, report, accessResource }) => {
    const { clock } = this.store;
    const client: PausableClient = { pausedUntilMs: 0 };
    const contender = new LockContender({
      ...work,
      clock,
      nowMs,
      report,
      random: seededRandom(work.seed),
      lock: (name, ttlMs, waitMs) => this.lock(client, name, ttlMs, waitMs),
      accessResource: async (lock, request) => accessResource(lock, request),
      freeze: (ms) => {
        client.pausedUntilMs = clock.nowMs() + ms;
        return pause(clock, ms);
      },
    });
    return {
      stop: () => contender.stop(),
      acquireFinal: (waitMs) => contender.acquireFinal(waitMs),
      close: async () => {},
    };
  };
}
