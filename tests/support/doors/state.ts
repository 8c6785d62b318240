/**
 * The state of the reference model. Its revisions are one counter for all writes, which `Bindings` maps to those of the
 * cluster.
 */
import type { CallOutcome, ModelOptions } from './vocabulary.js';

export type ModelVersion = {
  readonly op: 'put' | 'del' | 'expire';
  readonly value: string;
  readonly revision: number;
  readonly purged?: true;
};

export type ModelEntry = {
  /** The newest last. */
  readonly versions: readonly ModelVersion[];
  readonly ttlMs?: number | undefined;
  /** A write has given the key its TTL. */
  readonly hasOwnTtl?: boolean;
  readonly lease?: string | undefined;
};

/** A key of a leaderless bucket, or a field of one: values, members or increments, each with the write that brought it. */
export type LeaderlessCell = {
  readonly items: readonly { readonly value: string; readonly event: number }[];
  readonly ttlMs?: number | undefined;
};

export type ModelBucket = {
  readonly name: string;
  settings: ModelOptions;
  readonly entries: Map<string, ModelEntry>;
  readonly cells: Map<string, LeaderlessCell>;
  readonly leases: Map<string, { readonly revision: number; readonly ttlMs: number }>;
  readonly indexes: Map<string, { readonly on: string; readonly unique: boolean }>;
};

/** The model refuses the call. */
export class ModelRefusal {
  constructor(
    readonly code: string,
    readonly fields: object = {},
  ) {}

  get outcome(): CallOutcome {
    return { error: { code: this.code, happened: 'no', ...this.fields } };
  }
}

export function refuseIf(condition: boolean, code = 'BAD_REQUEST'): void {
  if (condition) throw new ModelRefusal(code);
}

/** Thrown when the model has no prediction for a call, so that the generator draws another one. */
export const unmodelled = Symbol('unmodelled');

export function skipIf(condition: boolean): void {
  if (condition) throw unmodelled;
}

/** Marks a field of an expected outcome that an API may omit. */
export const maybe = (value: unknown): object => ({ maybe: value });

export class ModelState {
  private readonly copiedBuckets = new Set<ModelBucket>();

  constructor(
    readonly buckets = new Map<string, ModelBucket>(),
    /** The first outcome under each request id. */
    public outcomesByRequestId: ReadonlyMap<string, CallOutcome> = new Map(),
    public clock = 0,
  ) {}

  /** Copy on write: the copy shares each bucket with this state until `bucket` returns it. */
  copy(): ModelState {
    return new ModelState(new Map(this.buckets), this.outcomesByRequestId, this.clock);
  }

  bucket(name: string): ModelBucket {
    const sharedBucket = this.buckets.get(name);
    if (sharedBucket === undefined) throw new ModelRefusal('NOT_FOUND');
    if (this.copiedBuckets.has(sharedBucket)) return sharedBucket;
    const { settings, entries, cells, leases, indexes } = sharedBucket;
    const maps = { entries: new Map(entries), cells: new Map(cells), leases: new Map(leases) };
    const bucket = { name, settings, ...maps, indexes: new Map(indexes) };
    this.copiedBuckets.add(bucket);
    this.buckets.set(name, bucket);
    return bucket;
  }
}

export const isLeaderless = ({ settings }: ModelBucket): boolean => settings.mode === 'leaderless';

export const isOrdered = ({ settings }: ModelBucket): boolean => settings.ordered === true;

/** The version that a read gives. */
export function currentVersionOf(bucket: ModelBucket, key: string): ModelVersion | undefined {
  const newest = bucket.entries.get(key)?.versions.at(-1);
  return newest?.op === 'put' ? newest : undefined;
}

export const liveKeys = (bucket: ModelBucket): string[] =>
  [...bucket.entries.keys()].filter((key) => currentVersionOf(bucket, key) !== undefined).sort();

export const compare = <T>(one: T, other: T): number => (one < other ? -1 : one > other ? 1 : 0);
