/**
 * In-memory locks for clients in this process, with injectable faults. A lock has one holder at a time, whose lease is
 * renewed unless the holder is paused.
 */
import { type Clock, pause, RingraftError, seededRandom } from '../../src/base/index.js';
import { type Contend, Contender, type HeldLock } from '../harness/chaos/index.js';
import type { ChaosStore } from './chaos-store.js';

const everyMs = 20;

/** A client whose timers do not fire while it is paused. */
type Client = { stillUntilMs: number };

class MemoryLease implements HeldLock {
  private readonly control = new AbortController();
  private renewedMs: number;
  isReleased = false;

  constructor(
    private readonly clock: Clock,
    private readonly client: Client,
    private readonly ttlMs: number,
    readonly fencing: number,
  ) {
    this.renewedMs = clock.nowMs();
  }

  get signal(): AbortSignal {
    return this.control.signal;
  }

  /** Whether the lease has expired as the store sees it. Until then, a holder that is not paused renews it. */
  get isOver(): boolean {
    const nowMs = this.clock.nowMs();
    if (this.isReleased || nowMs >= this.renewedMs + this.ttlMs) return true;
    if (nowMs >= this.client.stillUntilMs) this.renewedMs = nowMs;
    return false;
  }

  get isHeld(): boolean {
    if (!this.signal.aborted && !this.isOver) return true;
    this.end(undefined);
    return false;
  }

  /** The store reports that the lease has ended. */
  end(cause: unknown): void {
    if (!this.isReleased) this.control.abort(new RingraftError('LEASE_OVER', 'over', { cause }));
  }

  async release(): Promise<void> {
    this.isReleased = true;
  }
}

export class MemoryLocks {
  private readonly holders = new Map<string, MemoryLease>();
  private readonly stuck = new Set<string>();
  private number = 0;

  constructor(private readonly store: ChaosStore) {}

  private async lock(client: Client, name: string, ttlMs: number, waitMs: number): Promise<HeldLock> {
    const { store } = this;
    const { clock } = store;
    const untilMs = clock.nowMs() + waitMs;
    if (store.lies('stuckLock')) this.stuck.add(name);
    for (;;) {
      await pause(clock, everyMs);
      const holder = this.holders.get(name);
      const isFree = holder === undefined || holder.isOver || store.lies('sharedLock');
      if (isFree && !this.stuck.has(name)) break;
      if (clock.nowMs() > untilMs) throw new RingraftError('TIMEOUT', 'others hold it');
    }
    this.number += store.lies('numberBack') ? -1 : 1;
    const lease = new MemoryLease(clock, client, ttlMs, this.number);
    this.holders.set(name, lease);
    if (store.lies('leaseCutShort')) clock.after(everyMs, () => lease.end(new RingraftError('LEASE_OVER', 'gone')));
    return lease;
  }

  readonly contend: Contend = async (_host, work, { nowMs, tell, use }) => {
    const { clock } = this.store;
    const client: Client = { stillUntilMs: 0 };
    const contender = new Contender({
      ...work,
      clock,
      nowMs,
      tell,
      random: seededRandom(work.seed),
      lock: (name, ttlMs, waitMs) => this.lock(client, name, ttlMs, waitMs),
      use: async (lock, asked) => use(lock, asked),
      standStill: (ms) => {
        client.stillUntilMs = clock.nowMs() + ms;
        return pause(clock, ms);
      },
    });
    return {
      stop: () => contender.stop(),
      takeLast: (waitMs) => contender.takeLast(waitMs),
      close: async () => {},
    };
  };
}
