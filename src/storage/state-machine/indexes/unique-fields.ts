/**
 * The unique indexes of a shard's buckets. They are declared in the log, so that from the same entry on every replica
 * refuses the same writes: those that add a unique value without a uniqueness check. Only other shards know whether
 * another key has the value, so the writer checks with them (`src/client/routing/unique`).
 */
import { type BucketId, emptyBytes, mapKey } from '../../../base/index.js';
import {
  addsNoElement,
  parseSource,
  type Source,
  tooManyElementsMessage,
  uniqueValuesOf,
} from '../../../protocol/indexes/index.js';
import { type BucketIndex, gateOf, hasIndexId, type KeyName, type UniqueRule } from '../../../protocol/wire/index.js';
import type { Held } from './field-entries.js';

type Known = UniqueRule & {
  /** The log time of the entry that declared the rule. */
  readonly sinceMs: number;
  readonly sources: readonly Source[];
};

type Recorded = readonly [BucketId, UniqueRule, sinceMs: number];

export class UniqueFields {
  private readonly buckets = new Map<BucketId, Known>();

  static decode(record: Buffer): UniqueFields {
    const fields = new UniqueFields();
    for (const [bucketId, rule, sinceMs] of JSON.parse(record.toString()) as readonly Recorded[])
      fields.set(bucketId, rule, sinceMs);
    return fields;
  }

  encode(): Buffer {
    const recorded = Array.from(this.buckets, ([bucketId, { epoch, indexes, sinceMs }]): Recorded => {
      return [bucketId, { epoch, indexes }, sinceMs];
    });
    return Buffer.from(JSON.stringify(recorded));
  }

  private set(bucketId: BucketId, rule: UniqueRule, sinceMs: number): void {
    this.buckets.set(bucketId, { ...rule, sinceMs, sources: rule.indexes.map(({ on }) => parseSource(on)) });
  }

  /** Sets the bucket's rule. Returns false if it already has one of the same or a later epoch. */
  take(bucketId: BucketId, rule: UniqueRule, nowMs: number): boolean {
    if (rule.epoch <= (this.buckets.get(bucketId)?.epoch ?? 0)) return false;
    this.set(bucketId, rule, nowMs);
    return true;
  }

  drop(bucketId: BucketId): boolean {
    return this.buckets.delete(bucketId);
  }

  get isEmpty(): boolean {
    return this.buckets.size === 0;
  }

  /** Whether the bucket has a unique index, so that a write needs the key's old value. */
  has(bucketId: BucketId): boolean {
    return !this.isEmpty && (this.buckets.get(bucketId)?.sources.length ?? 0) > 0;
  }

  find(bucketId: BucketId): Known | undefined {
    return this.buckets.get(bucketId);
  }

  all(): ReadonlyMap<BucketId, Known> {
    return this.buckets;
  }

  /** What a write would add to the unique indexes of its bucket. `checked` holds the ids of indexes to leave out. */
  additionsOf({ bucketId, key }: KeyName, before: Held | undefined, value: Buffer, checked = emptyBytes): Additions {
    const { sources: all = [], indexes = [] } = this.buckets.get(bucketId) ?? {};
    const sources = checked.length === 0 ? all : all.filter((_, at) => !hasIndexId(checked, indexes[at]?.id ?? 0));
    if (sources.length === 0) return noAdditions;
    const known = before === undefined ? undefined : uniqueValuesOf(sources, key, before.value);
    const values = uniqueValuesOf(sources, key, value);
    return {
      hasNewValue: values.some(({ entries }, at) => hasNew(entries, known?.[at]?.entries ?? [])),
      isTooLong: values.some(({ isCut }, at) => isCut && !isKept(sources[at] as Source, before?.value, value)),
    };
  }
}

export type Additions = {
  /** The key gets an entry that it did not have. */
  readonly hasNewValue: boolean;
  /** The key's value gets a new list element, and has more elements than an index holds for one key (`maxElements`). */
  readonly isTooLong: boolean;
};

const noAdditions: Additions = { hasNewValue: false, isTooLong: false };

function hasNew(entries: readonly Buffer[], known: readonly Buffer[]): boolean {
  if (entries.length > known.length) return true;
  const names = new Set(known.map(mapKey));
  return entries.some((entry) => !names.has(mapKey(entry)));
}

/**
 * A key that got a list of more than `maxElements` elements before such lists were refused may keep it, if the write
 * adds no element.
 */
const isKept = (source: Source, before: Buffer | undefined, value: Buffer): boolean =>
  before !== undefined && addsNoElement(source, before, value);

/**
 * The gate keys (`gateOf`) that a transaction writes when it puts this value, so that it conflicts with any other that
 * adds the same unique value.
 */
export function gatesOfValue(indexes: UniqueRule['indexes'], key: Buffer, value: Buffer): readonly Buffer[] {
  const sources = indexes.map(({ on }) => parseSource(on));
  const values = uniqueValuesOf(sources, key, value);
  return indexes.flatMap(({ id }, at) => values[at]?.entries.map((entry) => gateOf(id, entry)) ?? []);
}

/**
 * Explains why one of these unique indexes cannot take the value, or returns undefined if all can. `before` returns the
 * key's old value, if it is known.
 */
export function faultOfLists(
  indexes: readonly BucketIndex[],
  key: Buffer,
  value: Buffer,
  before: () => Buffer | undefined,
): string | undefined {
  const sources = indexes.map(({ on }) => parseSource(on));
  const values = uniqueValuesOf(sources, key, value);
  const index = indexes.find((_, at) => values[at]?.isCut === true && !isKept(sources[at] as Source, before(), value));
  return index && tooManyElementsMessage(index);
}
