/**
 * What names of buckets stand for. A bucket may be created after this client's map, or removed and its name given to another
 * one; nodes asked for the map may be behind for a moment.
 */
import { type Clock, isRingraftError, ownOptions, pause, RingraftError } from '../../base/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import type { MapSource } from './map-source.js';
import type { Method } from './methods.js';
import { errorOfLostHistory } from './outcome.js';
import type { RoutingTable } from './routing-table.js';
import type { ReadOptions } from './types.js';

/** A map younger than this answers doubts about leaders and buckets. */
export const mapFreshMs = 100;
/** Before an unknown bucket is looked for again; a name that is misspelt fails after them all. */
const pausesMs = [100, 200, 400];
/** A refusal waits no longer for a newer map. */
const confirmMs = 1000;

/** The bucket was there and is no more. */
export const isGone = (error: unknown): error is RingraftError =>
  isRingraftError(error, 'NOT_FOUND') && error.happened === 'no' && error.fields.isOfVersion !== true;

export type BucketNamesParts = {
  readonly cluster: string;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** Throws CLOSED once the client is. */
  readonly checkOpen: () => void;
};

export class BucketNames {
  constructor(private readonly parts: BucketNamesParts) {}

  /** As far as the map at hand knows. */
  known(bucket: string): MapBucket | undefined {
    return this.parts.routes.bucket(bucket);
  }

  isLost(bucket: MapBucket): boolean {
    return this.parts.routes.isLost(bucket);
  }

  /** Whether two maps mean the same bucket. Ids recur in another history. */
  isSame(earlier: MapBucket, later: MapBucket | undefined): boolean {
    return later?.id === earlier.id && !this.isLost(earlier);
  }

  /** Throws NOT_FOUND if the bucket is of a history that is lost. */
  checkHistory(bucket: MapBucket): void {
    if (this.isLost(bucket)) throw errorOfLostHistory('no');
  }

  /** One that is not what is meant may have been changed after the map at hand; it is given all the same where it stays so. */
  async find(bucket: string, isMeant: (found: MapBucket) => boolean = () => true): Promise<MapBucket> {
    const { maps, routes, clock, cluster, timeoutMs, checkOpen } = this.parts;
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
    const fields = { bucket };
    throw new RingraftError('NOT_FOUND', `cluster ${cluster} has no bucket ${JSON.stringify(bucket)}`, { fields });
  }

  /** Fetches the map, for a response that no node would check. Where no node answers soon, the map at hand stays. */
  async renew(): Promise<void> {
    const { maps, timeoutMs } = this.parts;
    await maps.fetch(Math.min(timeoutMs, confirmMs)).catch((error: unknown) => {
      if (!isRingraftError(error)) throw error;
    });
  }

  /** The other bucket that a new map has under this one's name; undefined: there is no other. */
  async successorOf(bucket: MapBucket): Promise<MapBucket | undefined> {
    await this.renew();
    const next = this.known(bucket.name);
    return this.isSame(bucket, next) ? undefined : next;
  }

  /** The client refuses a request because of the bucket's kind. The refusal stands unless the name has gone to another bucket. */
  async refuse<T>(bucket: MapBucket, refusal: unknown, attempt: (next: MapBucket) => Promise<T>): Promise<T> {
    const next = await this.successorOf(bucket);
    if (next === undefined) throw refusal;
    return attempt(next);
  }

  /** What the name stands for after the bucket `gone`; undefined: nothing. */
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

  /** A bucket is gone; where its name stands for another one by now that is the one that was meant. */
  async again<T>(bucket: MapBucket, error: unknown, attempt: (next: MapBucket) => Promise<T>): Promise<T> {
    const next = isGone(error) ? await this.after(bucket) : undefined;
    if (next === undefined) throw error;
    return attempt(next);
  }
}

/** The leader alone knows of leases. */
const ofLeader: ReadOptions = { consistency: 'linearizable', available: false };

/** What a read asks for in this bucket. */
export const optionsIn = (bucket: MapBucket, { isOfLease }: Method<unknown>, options: ReadOptions): ReadOptions =>
  isOfLease ? { ...ownOptions(options), ...ofLeader } : withDefaults(bucket, options);

/** What the bucket has for reads that do not say; nearly always that changes nothing. */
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
