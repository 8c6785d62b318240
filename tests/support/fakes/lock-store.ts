/**
 * One shard in memory with what locks need: leases, keys, scans and watches on a virtual clock. It counts each client's requests and the keys
 * that the client receives. As on a node, a scan lists its keys first and reads their values later.
 */
import { lowerBound, pause, type Random, RingraftError, seededRandom } from '../../../src/base/index.js';
import type { ChangePage, WatchedChange, WatchedKeyRange } from '../../../src/client/api/index.js';
import type { LockDeps } from '../../../src/client/locks/index.js';
import { type ScanItem, type ScanOptions, scanBounds, type WriteOptions } from '../../../src/protocol/calls/index.js';
import { testSeed } from '../seed.js';
import { VirtualClock } from '../virtual-clock.js';
import { served, stubClient } from './stubs.js';

export type LockClientCost = { requests: number; keys: number };
/** `beforeValues` runs between the two halves of each scan, and `beforeCall` before each request takes effect. */
export type LockStoreHooks = {
  readonly beforeValues?: (options: ScanOptions) => Promise<void> | undefined;
  readonly beforeCall?: (operation: string, key: string) => Promise<void> | undefined;
};

type LockStoreEntry = { readonly value: Buffer; readonly revision: number; readonly leaseName: string | undefined };
type StoredLease = { readonly revision: number; readonly ttlMs: number; readonly keys: string[]; expiresAtMs: number };

const leaseOverError = (): RingraftError => new RingraftError('LEASE_OVER', 'there is no such lease');

export class LockStore {
  readonly clock = new VirtualClock();
  readonly random: Random = seededRandom(testSeed);
  readonly keys = new Map<string, LockStoreEntry>();
  readonly leases = new Map<string, StoredLease>();
  private readonly watchers = new Set<(key: string, change: WatchedChange) => void>();
  private revision = 0;
  private readonly sortedKeys: string[] = [];
  /** Every request fails with this. */
  failure: RingraftError | undefined;
  /** Watches report nothing, as on a partitioned node. */
  areWatchesSilent = false;

  /** Writes a key, or removes it if there is no value. */
  write(key: string, value?: string | Uint8Array, lease?: string): number {
    const revision = ++this.revision;
    const bytes = value === undefined ? undefined : Buffer.from(value);
    this.sortedKeys.splice(this.positionOf(key), this.keys.has(key) ? 1 : 0, ...(bytes === undefined ? [] : [key]));
    if (bytes === undefined) this.keys.delete(key);
    else this.keys.set(key, { value: bytes, revision, leaseName: lease });
    const change = {
      op: bytes ? 'put' : 'del',
      key: Buffer.from(key),
      value: bytes,
      revision,
      expiresAtMs: 0,
    } as const;
    for (const watcher of this.watchers) watcher(key, change);
    return revision;
  }

  endLease(name: string): void {
    const keys = this.leases.get(name)?.keys ?? [];
    this.leases.delete(name);
    for (const key of keys) if (this.keys.get(key)?.leaseName === name) this.write(key);
  }

  /** Like a new leader, the store then gives every lease its full TTL. */
  async simulateOutage(durationMs: number): Promise<void> {
    this.failure = new RingraftError('NO_LEADER', 'the shard has no leader');
    await this.clock.advance(durationMs);
    this.failure = undefined;
    for (const lease of this.leases.values()) lease.expiresAtMs = this.clock.nowMs() + lease.ttlMs;
  }

  private grant(name: string, ttlMs: number): { readonly revision: number } {
    const lease = { revision: ++this.revision, ttlMs, keys: [], expiresAtMs: this.clock.nowMs() + ttlMs };
    this.leases.set(name, lease);
    const expire = (): void => {
      if (!this.leases.has(name)) return;
      const remainingMs = this.failure === undefined ? lease.expiresAtMs - this.clock.nowMs() : ttlMs;
      if (remainingMs > 0) this.clock.after(remainingMs, expire);
      else this.endLease(name);
    };
    this.clock.after(ttlMs, expire);
    return lease;
  }

  private renew(name: string): StoredLease {
    const lease = this.leases.get(name);
    if (lease === undefined) throw leaseOverError();
    lease.expiresAtMs = this.clock.nowMs() + lease.ttlMs;
    return lease;
  }

  private put(key: string, value: string, { lease, ifRevision, requestId = '' }: WriteOptions): { revision: number } {
    if (requestId.length > 256) throw new RingraftError('BAD_REQUEST', 'a request id has 1 to 256 characters');
    if (!this.leases.has(String(lease))) throw leaseOverError();
    if (ifRevision !== undefined && this.keys.get(key)?.revision !== ifRevision) {
      throw new RingraftError('CONFLICT', 'the key has another revision');
    }
    this.leases.get(String(lease))?.keys.push(key);
    return { revision: this.write(key, value, String(lease)) };
  }

  private positionOf(key: string): number {
    return lowerBound(this.sortedKeys, (other) => other < key);
  }

  private keysIn(options: ScanOptions): readonly string[] {
    const bounds = scanBounds(options);
    const [gte, lt] = [String(bounds?.gte), String(bounds?.lt)];
    const keysInRange = this.sortedKeys.slice(this.positionOf(gte), this.positionOf(lt));
    return options.reverse === true ? keysInRange.reverse() : keysInRange;
  }

  private async *changes(
    watched: WatchedKeyRange,
    signal: AbortSignal,
    cost: LockClientCost,
  ): AsyncGenerator<ChangePage> {
    const prefix = watched.prefix.toString();
    const existingKeys = watched.isExact ? [prefix] : this.keysIn({ prefix: watched.prefix });
    const pending = existingKeys.flatMap((key): WatchedChange[] => {
      const stored = this.keys.get(key);
      return stored === undefined ? [] : [{ op: 'put', key: Buffer.from(key), expiresAtMs: 0, ...stored }];
    });
    let wake = (): void => {};
    const watcher = (key: string, change: WatchedChange): void => {
      if (watched.isExact ? key !== prefix : !key.startsWith(prefix)) return;
      pending.push(change);
      wake();
    };
    this.watchers.add(watcher);
    signal.addEventListener('abort', () => wake());
    try {
      while (!signal.aborted) {
        cost.requests++;
        cost.keys += pending.length;
        if (!this.areWatchesSilent) yield { changes: pending.splice(0), since: '', isCaughtUp: true, isReset: false };
        if (signal.aborted || (pending.length > 0 && !this.areWatchesSilent)) continue;
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      }
    } finally {
      this.watchers.delete(watcher);
    }
  }

  client(hooks: LockStoreHooks = {}): LockDeps & { readonly cost: LockClientCost } {
    const cost = { requests: 0, keys: 0 };
    const call = async <T>(operation: string, key: string, apply: () => T): Promise<T> => {
      cost.requests++;
      await hooks.beforeCall?.(operation, key);
      if (this.failure !== undefined) throw this.failure;
      return apply();
    };
    const stored = this.keys;
    const list = (options: ScanOptions) => call('scan', String(options.prefix), () => this.keysIn(options));
    const keyClient = stubClient({
      grant: (_, name, ttlMs) => call('grant', String(name), () => this.grant(String(name), ttlMs)),
      renew: (_, name) => call('renew', String(name), () => this.renew(String(name))),
      revoke: (_, name) =>
        call('revoke', String(name), () => {
          this.endLease(String(name));
          return { found: true, revision: this.revision };
        }),
      put: (_, key, value, options = {}) =>
        call('put', String(key), () => this.put(String(key), String(value), options)),
      delete: (_, key) => call('delete', String(key), () => ({ found: true, revision: this.write(String(key)) })),
      exists: (_, key) =>
        call('exists', String(key), () => {
          const entry = stored.get(String(key));
          return entry && { ...served, ...entry };
        }),
      async *scan(_, options = {}): AsyncGenerator<ScanItem> {
        const listedKeys = await list(options);
        await hooks.beforeValues?.(options);
        const items = listedKeys.filter((key) => stored.has(key)).slice(0, options.limit);
        cost.keys += items.length;
        yield* items.map((key) => {
          const { value, revision } = stored.get(key) as LockStoreEntry;
          return { key: Buffer.from(key), value, revision };
        });
      },
    });
    return {
      clock: this.clock,
      random: this.random,
      bucket: 'default',
      cost,
      keyClient,
      watchChanges: (watched, signal) => this.changes(watched, signal, cost),
    };
  }

  /** A client whose requests take up to `maxMs` each, so that clients overtake one another. */
  slowClient(maxMs: number): LockDeps & { readonly cost: LockClientCost } {
    const delay = (): Promise<void> => pause(this.clock, this.random.nextU32() % (maxMs + 1));
    return this.client({ beforeCall: delay, beforeValues: delay });
  }
}
