/**
 * Resolves bucket names. The cached map can be stale: a bucket may have been created since, or removed and its name
 * reused. A node that serves the map may lag too, so only the manager's map shows that something is missing.
 *
 * A method's `stepMs` returns the time that the caller has for the next request, and throws if the call has ended.
 */

import {
  type Clock,
  isRingraftError,
  notInClusterError,
  pause,
  RingraftError,
  withOwnProperties,
} from '../../base/index.js';
import type { Method, ReadOptions } from '../../protocol/calls/index.js';
import { CallDeadline, isBucketGone } from '../../protocol/calls/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';
import { lostHistoryError } from '../pipeline/operation-errors.js';
import { waitForServedLevel } from './level-gate.js';
import type { ManagerMap } from './manager-map.js';
import type { MapSource } from './map-source.js';
import type { RoutingTable } from './routing-table.js';

/** A map younger than this is not fetched again to look for a leader or a bucket. */
export const minMapRefetchAgeMs = 100;
/** Pauses between look-ups while no manager responds. The last one is repeated. */
const lookupPausesMs = [100, 200, 400];
/** Maximum wait for a newer map before a client-side refusal is returned. */
const refreshTimeoutMs = 1000;

type BucketNamesParts = {
  readonly cluster: string;
  readonly maps: MapSource;
  /** @internal */
  readonly managerMap: ManagerMap;
  readonly routes: RoutingTable;
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** Throws CLOSED once the client is closed. */
  readonly checkOpen: () => void;
};

export class BucketNames {
  constructor(private readonly deps: BucketNamesParts) {}

  private defaultStepMs(): () => number {
    return new CallDeadline(this.deps.clock, this.deps.timeoutMs).remainingMs;
  }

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

  /** See `ClusterMaps.latestMap`. */
  async latestMap(suffices: (nodeMap: ClusterMap) => boolean, timeoutMs = this.deps.timeoutMs): Promise<ClusterMap> {
    return this.fetchLatestMap(suffices, new CallDeadline(this.deps.clock, timeoutMs).remainingMs);
  }

  private async fetchLatestMap(suffices: (nodeMap: ClusterMap) => boolean, stepMs: () => number): Promise<ClusterMap> {
    const { maps, managerMap, routes, clock, checkOpen } = this.deps;
    const deadline = new CallDeadline(clock, stepMs());
    for (let retries = 0; ; retries++) {
      checkOpen();
      // Half of the time is kept for asking a node.
      if (await managerMap.sync(stepMs() / 2)) return routes.map;
      checkOpen();
      await maps.fetch(stepMs()).catch((error: unknown) => {
        if (retries === 0 || !isRingraftError(error)) throw error;
      });
      // A login that may not ask the manager can only give the nodes time to catch up.
      if (suffices(routes.map) || (managerMap.isDenied && retries === lookupPausesMs.length)) return routes.map;
      const pauseMs = lookupPausesMs[Math.min(retries, lookupPausesMs.length - 1)] as number;
      if (!deadline.hasTimeFor(pauseMs)) {
        if (managerMap.isDenied) return routes.map;
        throw this.noManager();
      }
      await pause(clock, pauseMs);
    }
  }

  /**
   * Looks the bucket up, in newer maps if it is missing or fails `isExpected`. A bucket that fails `isExpected` in the
   * manager's map too is returned anyway.
   */
  async find(
    bucket: string,
    isExpected: (candidate: MapBucket) => boolean = () => true,
    stepMs: () => number = this.defaultStepMs(),
  ): Promise<MapBucket> {
    const candidate = await this.lookUp(bucket, isExpected, stepMs);
    if (candidate === undefined) throw this.notFound(bucket);
    return candidate;
  }

  /** No bucket is known before this resolves. Rejects with CONFIG if the cluster's feature level stays too low. */
  waitUntilServed(stepMs: () => number): Promise<void> {
    return waitForServedLevel(this.deps, stepMs);
  }

  /** The manager is asked last, so a bucket that a node knows is found as fast without one. */
  private async lookUp(
    name: string,
    isExpected: (candidate: MapBucket) => boolean,
    stepMs: () => number,
  ): Promise<MapBucket | undefined> {
    const { maps, routes, checkOpen } = this.deps;
    if (!routes.isServed) await this.waitUntilServed(stepMs);
    const isFound = (): boolean => {
      const candidate = routes.bucket(name);
      return candidate !== undefined && isExpected(candidate);
    };
    if (!isFound() && maps.ageMs() >= minMapRefetchAgeMs) {
      checkOpen();
      await maps.fetch(stepMs());
    }
    if (!isFound()) await this.fetchLatestMap(isFound, stepMs);
    return routes.bucket(name);
  }

  /** @internal */
  noManager(): RingraftError {
    return new RingraftError(
      'NO_LEADER',
      `cannot tell whether the bucket exists as requested: the nodes know of none, and no manager of cluster ${this.deps.cluster} responds to confirm that. Check the name; \`kvctl status\` shows which nodes are missing`,
    );
  }

  notFound(bucket: string): RingraftError {
    return notInClusterError(this.deps.cluster, 'bucket', bucket);
  }

  /**
   * Refreshes the map before the client returns a result without asking a node, which would have detected a stale map.
   * Keeps the cached map if no node responds soon.
   */
  async renew(stepMs: () => number = this.defaultStepMs()): Promise<void> {
    await this.deps.maps.fetch(Math.min(stepMs(), refreshTimeoutMs)).catch((error: unknown) => {
      if (!isRingraftError(error)) throw error;
    });
  }

  /** @internal Like `renew`, before a refusal. It asks the manager, because a node's map may have what was just replaced. */
  async confirm(stepMs: () => number = this.defaultStepMs()): Promise<void> {
    if (!(await this.deps.managerMap.sync(stepMs() / 2))) await this.renew(stepMs);
  }

  /** Refreshes the map and returns the different bucket that now has this bucket's name, if any. */
  async successorOf(bucket: MapBucket): Promise<MapBucket | undefined> {
    await this.confirm();
    const successor = this.known(bucket.name);
    return this.isSame(bucket, successor) ? undefined : successor;
  }

  /** The bucket that has the name now that `removedBucket` is removed, if any. */
  async after(removedBucket: MapBucket, stepMs: () => number = this.defaultStepMs()): Promise<MapBucket | undefined> {
    const isSuccessor = (candidate: MapBucket | undefined): boolean => !this.isSame(removedBucket, candidate);
    const candidate = await this.lookUp(removedBucket.name, isSuccessor, stepMs);
    return isSuccessor(candidate) ? candidate : undefined;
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
