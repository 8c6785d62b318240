/**
 * The state of the reference model. Its revisions are one counter for all writes, which `Bindings` maps to those of the
 * cluster.
 */
import type { Options, Outcome } from './vocabulary.js';

export type Version = {
  readonly op: 'put' | 'del' | 'expire';
  readonly value: string;
  readonly revision: number;
  readonly purged?: true;
};

export type Entry = {
  /** The newest last. */
  readonly versions: readonly Version[];
  readonly ttlMs?: number | undefined;
  readonly lease?: string | undefined;
};

/** A key of a leaderless bucket, or a field of one: values, members or increments, each with the write that brought it. */
export type Cell = {
  readonly items: readonly { readonly value: string; readonly event: number }[];
  readonly ttlMs?: number | undefined;
};

export type Bucket = {
  readonly name: string;
  settings: Options;
  readonly entries: Map<string, Entry>;
  readonly cells: Map<string, Cell>;
  readonly leases: Map<string, { readonly revision: number; readonly ttlMs: number }>;
  readonly indexes: Map<string, { readonly on: string; readonly unique: boolean }>;
};

/** The model refuses the call. */
export class Refusal {
  constructor(
    readonly code: string,
    readonly fields: object = {},
  ) {}

  get outcome(): Outcome {
    return { error: { code: this.code, happened: 'no', ...this.fields } };
  }
}

export function refuseIf(isSo: boolean, code = 'BAD_REQUEST'): void {
  if (isSo) throw new Refusal(code);
}

/** Thrown when the model has no prediction for a call, so that the generator draws another one. */
export const unmodelled = Symbol('unmodelled');

export function skipIf(isSo: boolean): void {
  if (isSo) throw unmodelled;
}

/** Marks a field of an expected outcome that an API may omit. */
export const maybe = (value: unknown): object => ({ maybe: value });

export class State {
  private readonly own = new Set<Bucket>();

  constructor(
    readonly buckets = new Map<string, Bucket>(),
    /** The first outcome under each request id. */
    public remembered: ReadonlyMap<string, Outcome> = new Map(),
    public clock = 0,
  ) {}

  /** Copy on write: the copy shares each bucket with this state until `bucket` returns it. */
  copy(): State {
    return new State(new Map(this.buckets), this.remembered, this.clock);
  }

  bucket(name: string): Bucket {
    const shared = this.buckets.get(name);
    if (shared === undefined) throw new Refusal('NOT_FOUND');
    if (this.own.has(shared)) return shared;
    const { settings, entries, cells, leases, indexes } = shared;
    const maps = { entries: new Map(entries), cells: new Map(cells), leases: new Map(leases) };
    const bucket = { name, settings, ...maps, indexes: new Map(indexes) };
    this.own.add(bucket);
    this.buckets.set(name, bucket);
    return bucket;
  }
}

export const isLeaderless = ({ settings }: Bucket): boolean => settings.mode === 'leaderless';

export const isOrdered = ({ settings }: Bucket): boolean => settings.ordered === true;

/** The version that a read gives. */
export function current(bucket: Bucket, key: string): Version | undefined {
  const newest = bucket.entries.get(key)?.versions.at(-1);
  return newest?.op === 'put' ? newest : undefined;
}

export const liveKeys = (bucket: Bucket): string[] =>
  [...bucket.entries.keys()].filter((key) => current(bucket, key) !== undefined).sort();

export const compare = <T>(one: T, other: T): number => (one < other ? -1 : one > other ? 1 : 0);
