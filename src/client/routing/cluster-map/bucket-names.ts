/**
 * Resolves bucket names. The cached map can be stale: a bucket may have been created since, or removed and its name
 * reused. A node that serves the map may also lag briefly.
 */

import {
  type Clock,
  isRingraftError,
  notInClusterError,
  pause,
  type RingraftError,
  withOwnProperties,
} from '../../../base/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { Method, ReadOptions } from '../../core/index.js';
import { isBucketGone } from '../../core/index.js';
import { lostHistoryError } from '../pipeline/operation-errors.js';
import type { MapSource } from './map-source.js';
import type { RoutingTable } from './routing-table.js';

/** A map younger than this is not fetched again to look for a leader or a bucket. */
export const minMapRefetchAgeMs = 100;
/** Pauses between look-ups of an unknown bucket. A misspelt name fails after all of them. */
const lookupPausesMs = [100, 200, 400];
/** Maximum wait for a newer map before a client-side refusal is returned. */
const refreshTimeoutMs = 1000;

export type BucketNamesParts = {
  readonly cluster: string;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** Throws CLOSED once the client is closed. */
  readonly checkOpen: () => void;
};

export class BucketNames {
  /** @deprecated Only declared, because release 0.3 exported the type of this internal class. */
  declare refuse: <T>(bucket: MapBucket, refusal: unknown, attempt: (successor: MapBucket) => Promise<T>) => Promise<T>;

  constructor(private readonly deps: BucketNamesParts) {}

  /** Looks the bucket up in the cached map only. */
  known(bucket: string): MapBucket | undefined {
    return this.deps.routes.bucket(bucket);
  }

  isLost(bucket: MapBucket): boolean {
    return this.deps.routes.isLost(bucket);
  }

  /**
   * Whether the entries of two maps are the same bucket. Equal ids are not enough, because a rollback or a new
   * bootstrap of the cluster reuses bucket ids.
   */
  isSame(earlier: MapBucket, later: MapBucket | undefined): boolean {
    return later?.id === earlier.id && !this.isLost(earlier);
  }

  /** Throws NOT_FOUND if the bucket belongs to a lost history (before a rollback or a new bootstrap). */
  checkHistory(bucket: MapBucket): void {
    if (this.isLost(bucket)) throw lostHistoryError('no');
  }

  /**
   * Looks the bucket up, and refreshes the map while it is missing or fails `isExpected`. A bucket that still fails
   * `isExpected` after the last refresh is returned anyway.
   */
  async find(bucket: string, isExpected: (candidate: MapBucket) => boolean = () => true): Promise<MapBucket> {
    const { maps, routes, clock, timeoutMs, checkOpen } = this.deps;
    const cachedBucket = routes.bucket(bucket);
    if (cachedBucket !== undefined && isExpected(cachedBucket)) return cachedBucket;
    for (const pauseMs of [0, ...lookupPausesMs]) {
      if (pauseMs > 0) await pause(clock, pauseMs);
      checkOpen();
      if (maps.ageMs() >= minMapRefetchAgeMs) await maps.fetch(timeoutMs);
      const candidate = routes.bucket(bucket);
      if (candidate !== undefined && isExpected(candidate)) return candidate;
    }
    const fallbackBucket = routes.bucket(bucket);
    if (fallbackBucket !== undefined) return fallbackBucket;
    throw this.notFound(bucket);
  }

  notFound(bucket: string): RingraftError {
    return notInClusterError(this.deps.cluster, 'bucket', bucket);
  }

  /**
   * Refreshes the map before the client returns a result without asking a node, which would have detected a stale map.
   * Keeps the cached map if no node responds soon.
   */
  async renew(): Promise<void> {
    const { maps, timeoutMs } = this.deps;
    await maps.fetch(Math.min(timeoutMs, refreshTimeoutMs)).catch((error: unknown) => {
      if (!isRingraftError(error)) throw error;
    });
  }

  /** Refreshes the map and returns the different bucket that now has this bucket's name, if any. */
  async successorOf(bucket: MapBucket): Promise<MapBucket | undefined> {
    await this.renew();
    const successor = this.known(bucket.name);
    return this.isSame(bucket, successor) ? undefined : successor;
  }

  /** The bucket that has the name now that `removedBucket` is removed, if any. */
  async after(removedBucket: MapBucket): Promise<MapBucket | undefined> {
    const { maps, routes, clock, timeoutMs } = this.deps;
    for (const pauseMs of lookupPausesMs) {
      await maps.fetch(timeoutMs);
      const successor = routes.bucket(removedBucket.name);
      if (!this.isSame(removedBucket, successor)) return successor;
      await pause(clock, pauseMs);
    }
    return undefined;
  }

  /**
   * If the error says that the bucket is gone and its name now belongs to another bucket, retries there. Otherwise
   * rethrows.
   */
  async again<T>(bucket: MapBucket, error: unknown, attempt: (successor: MapBucket) => Promise<T>): Promise<T> {
    const successor = isBucketGone(error) ? await this.after(bucket) : undefined;
    if (successor === undefined) throw error;
    return attempt(successor);
  }
}

/** Only the leader knows the state of leases. */
const leaderReadOptions: ReadOptions = { consistency: 'linearizable', available: false };

/** The effective options of a read in this bucket. */
export const effectiveReadOptions = (
  bucket: MapBucket,
  { isOfLease }: Method<unknown>,
  options: ReadOptions,
): ReadOptions =>
  isOfLease ? { ...withOwnProperties(options), ...leaderReadOptions } : withBucketReadDefaults(bucket, options);

/** Fills in the bucket's default level and mode. In the common case it returns `options` unchanged. */
function withBucketReadDefaults({ defaultLevel, mode }: MapBucket, options: ReadOptions): ReadOptions {
  const { consistency, available } = options;
  const needsNoDefaultLevel = consistency != null || defaultLevel === 'linearizable';
  if (needsNoDefaultLevel && (available != null || mode === 'consistent')) return options;
  return {
    ...withOwnProperties(options),
    consistency: consistency ?? defaultLevel,
    available: available ?? mode === 'available',
  };
}
