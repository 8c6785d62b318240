/**
 * Resolves bucket names. The cached map can be stale: a bucket may have been created since, or removed and its name
 * reused. A node that serves the map may also lag briefly.
 */

import { type Clock, isRingraftError, notInCluster, ownOptions, pause, type RingraftError } from '../../base/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import type { Method, ReadOptions } from '../core/index.js';
import { isGone } from '../core/index.js';
import type { MapSource } from './map-source.js';
import { errorOfLostHistory } from './operation-errors.js';
import type { RoutingTable } from './routing-table.js';

/** A map younger than this is not fetched again to look for a leader or a bucket. */
export const mapFreshMs = 100;
/** Pauses between look-ups of an unknown bucket. A misspelt name fails after all of them. */
const pausesMs = [100, 200, 400];
/** Maximum wait for a newer map before a client-side refusal is returned. */
const confirmMs = 1000;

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
  declare refuse: <T>(bucket: MapBucket, refusal: unknown, attempt: (next: MapBucket) => Promise<T>) => Promise<T>;

  constructor(private readonly parts: BucketNamesParts) {}

  /** Looks the bucket up in the cached map only. */
  known(bucket: string): MapBucket | undefined {
    return this.parts.routes.bucket(bucket);
  }

  isLost(bucket: MapBucket): boolean {
    return this.parts.routes.isLost(bucket);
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
    if (this.isLost(bucket)) throw errorOfLostHistory('no');
  }

  /**
   * Looks the bucket up, and refreshes the map while it is missing or fails `isMeant`. A bucket that still fails
   * `isMeant` after the last refresh is returned anyway.
   */
  async find(bucket: string, isMeant: (found: MapBucket) => boolean = () => true): Promise<MapBucket> {
    const { maps, routes, clock, timeoutMs, checkOpen } = this.parts;
    const known = routes.bucket(bucket);
    if (known !== undefined && isMeant(known)) return known;
    for (const pauseMs of [0, ...pausesMs]) {
      if (pauseMs > 0) await pause(clock, pauseMs);
      checkOpen();
      if (maps.ageMs() >= mapFreshMs) await maps.fetch(timeoutMs);
      const found = routes.bucket(bucket);
      if (found !== undefined && isMeant(found)) return found;
    }
    const other = routes.bucket(bucket);
    if (other !== undefined) return other;
    throw this.notFound(bucket);
  }

  notFound(bucket: string): RingraftError {
    return notInCluster(this.parts.cluster, 'bucket', bucket);
  }

  /**
   * Refreshes the map before the client returns a result without asking a node, which would have detected a stale map.
   * Keeps the cached map if no node responds soon.
   */
  async renew(): Promise<void> {
    const { maps, timeoutMs } = this.parts;
    await maps.fetch(Math.min(timeoutMs, confirmMs)).catch((error: unknown) => {
      if (!isRingraftError(error)) throw error;
    });
  }

  /** Refreshes the map and returns the different bucket that now has this bucket's name, if any. */
  async successorOf(bucket: MapBucket): Promise<MapBucket | undefined> {
    await this.renew();
    const next = this.known(bucket.name);
    return this.isSame(bucket, next) ? undefined : next;
  }

  /** The bucket that has the name now that `gone` is removed, if any. */
  async after(gone: MapBucket): Promise<MapBucket | undefined> {
    const { maps, routes, clock, timeoutMs } = this.parts;
    for (const pauseMs of pausesMs) {
      await maps.fetch(timeoutMs);
      const next = routes.bucket(gone.name);
      if (!this.isSame(gone, next)) return next;
      await pause(clock, pauseMs);
    }
    return undefined;
  }

  /**
   * If the error says that the bucket is gone and its name now belongs to another bucket, retries there. Otherwise
   * rethrows.
   */
  async again<T>(bucket: MapBucket, error: unknown, attempt: (next: MapBucket) => Promise<T>): Promise<T> {
    const next = isGone(error) ? await this.after(bucket) : undefined;
    if (next === undefined) throw error;
    return attempt(next);
  }
}

/** Only the leader knows the state of leases. */
const ofLeader: ReadOptions = { consistency: 'linearizable', available: false };

/** The effective options of a read in this bucket. */
export const optionsIn = (bucket: MapBucket, { isOfLease }: Method<unknown>, options: ReadOptions): ReadOptions =>
  isOfLease ? { ...ownOptions(options), ...ofLeader } : withDefaults(bucket, options);

/** Fills in the bucket's default level and mode. In the common case it returns `options` unchanged. */
function withDefaults({ defaultLevel, mode }: MapBucket, options: ReadOptions): ReadOptions {
  const { consistency, available } = options;
  const isLevelPlain = consistency != null || defaultLevel === 'linearizable';
  if (isLevelPlain && (available != null || mode === 'consistent')) return options;
  return {
    ...ownOptions(options),
    consistency: consistency ?? defaultLevel,
    available: available ?? mode === 'available',
  };
}
