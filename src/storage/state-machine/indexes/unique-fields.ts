/**
 * The unique indexes of a shard's buckets. They are declared in the log, so that from the same entry on every replica
 * refuses the same writes: those that add a unique value without a uniqueness check. Only other shards know whether
 * another key has the value, so the writer checks with them (`src/router/unique`).
 */
import { type BucketId, bytesToMapKey, emptyBytes } from '../../../base/index.js';
import {
  addsNoElement,
  type IndexSource,
  isRoundedEntry,
  largeIntegersOf,
  parseIndexSource,
  uniqueValuesOf,
} from '../../../protocol/indexes/index.js';
import { hasIndexId, type KeyName, type UniqueRule } from '../../../protocol/wire/index.js';
import type { IndexableValue } from './field-entries.js';

type DeclaredUniqueRule = UniqueRule & {
  /** The log time of the entry that declared the rule. */
  readonly sinceMs: number;
  readonly sources: readonly IndexSource[];
};

type StoredUniqueRule = readonly [BucketId, UniqueRule, sinceMs: number];

export class UniqueFields {
  private readonly rulesByBucket = new Map<BucketId, DeclaredUniqueRule>();

  static decode(record: Buffer): UniqueFields {
    const fields = new UniqueFields();
    for (const [bucketId, rule, sinceMs] of JSON.parse(record.toString()) as readonly StoredUniqueRule[])
      fields.set(bucketId, rule, sinceMs);
    return fields;
  }

  encode(): Buffer {
    const storedRules = Array.from(this.rulesByBucket, ([bucketId, { epoch, indexes, sinceMs }]): StoredUniqueRule => {
      return [bucketId, { epoch, indexes }, sinceMs];
    });
    return Buffer.from(JSON.stringify(storedRules));
  }

  private set(bucketId: BucketId, rule: UniqueRule, sinceMs: number): void {
    this.rulesByBucket.set(bucketId, { ...rule, sinceMs, sources: rule.indexes.map(({ on }) => parseIndexSource(on)) });
  }

  /** Sets the bucket's rule. Returns false if it already has one of the same or a later epoch. */
  setIfNewer(bucketId: BucketId, rule: UniqueRule, nowMs: number): boolean {
    if (rule.epoch <= (this.rulesByBucket.get(bucketId)?.epoch ?? 0)) return false;
    this.set(bucketId, rule, nowMs);
    return true;
  }

  drop(bucketId: BucketId): boolean {
    return this.rulesByBucket.delete(bucketId);
  }

  get isEmpty(): boolean {
    return this.rulesByBucket.size === 0;
  }

  /** Whether the bucket has a unique index, so that a write needs the key's old value. */
  has(bucketId: BucketId): boolean {
    return !this.isEmpty && (this.rulesByBucket.get(bucketId)?.sources.length ?? 0) > 0;
  }

  find(bucketId: BucketId): DeclaredUniqueRule | undefined {
    return this.rulesByBucket.get(bucketId);
  }

  all(): ReadonlyMap<BucketId, DeclaredUniqueRule> {
    return this.rulesByBucket;
  }

  /** What a write would add to the unique indexes of its bucket. `checkedIndexIds` holds the ids of indexes to leave out. */
  additionsOf(
    { bucketId, key }: KeyName,
    oldValue: IndexableValue | undefined,
    value: Buffer,
    checkedIndexIds = emptyBytes,
  ): UniqueAdditions {
    const { sources: allSources = [], indexes = [] } = this.rulesByBucket.get(bucketId) ?? {};
    const sources =
      checkedIndexIds.length === 0
        ? allSources
        : allSources.filter((_, i) => !hasIndexId(checkedIndexIds, indexes[i]?.id ?? 0));
    if (sources.length === 0) return noAdditions;
    const oldUniqueValues = oldValue === undefined ? undefined : uniqueValuesOf(sources, key, oldValue.value);
    const values = uniqueValuesOf(sources, key, value);
    return {
      hasNewValue: values.some(({ entries }, i) => hasNewEntry(entries, oldUniqueValues?.[i]?.entries ?? [])),
      hasNewInteger: values.some(({ entries }, i) =>
        hasNewInteger(sources[i] as IndexSource, key, oldValue?.value, value, entries),
      ),
      hasTooManyElements: values.some(
        ({ isTruncated }, i) => isTruncated && !isGrandfathered(sources[i] as IndexSource, oldValue?.value, value),
      ),
    };
  }
}

export type UniqueAdditions = {
  /** The key gets an entry that it did not have. */
  readonly hasNewValue: boolean;
  /** The key gets a large integer that it did not have, even if its entry stays the same. */
  readonly hasNewInteger: boolean;
  /** The key's value gets a new list element, and has more elements than an index holds for one key (`maxIndexedElements`). */
  readonly hasTooManyElements: boolean;
};

const noAdditions: UniqueAdditions = { hasNewValue: false, hasNewInteger: false, hasTooManyElements: false };

function hasNewEntry(entries: readonly Buffer[], oldEntries: readonly Buffer[]): boolean {
  if (entries.length > oldEntries.length) return true;
  const oldNames = new Set(oldEntries.map(bytesToMapKey));
  return entries.some((entry) => !oldNames.has(bytesToMapKey(entry)));
}

function hasNewInteger(
  source: IndexSource,
  key: Buffer,
  oldValue: Buffer | undefined,
  value: Buffer,
  entries: readonly Buffer[],
): boolean {
  if (!entries.some(isRoundedEntry)) return false;
  const oldIntegers = largeIntegersOf(source, key, oldValue ?? emptyBytes);
  return [...largeIntegersOf(source, key, value).keys()].some((digits) => !oldIntegers.has(digits));
}

/**
 * A key that got a list of more than `maxIndexedElements` elements before such lists were refused may keep it, if the write
 * adds no element.
 */
const isGrandfathered = (source: IndexSource, oldValue: Buffer | undefined, value: Buffer): boolean =>
  oldValue !== undefined && addsNoElement(source, oldValue, value);
