/**
 * Enforces unique indexes: checks that a transaction writes no unique value that another key holds
 * (docs/internals/protocol.md, "Unique indexes"). Each value has a gate, an internal key that every writer of the value
 * also writes.
 *
 * Invariants:
 * 1. A value's gate is read before the value is looked up. A concurrent writer of the same value changes the gate, so the
 *    comparison of the gate's revision fails and the check is repeated.
 * 2. A transaction that takes the value of an expired key requires that key to be absent, and removes it. No clock but
 *    that of the key's shard therefore decides that the value is free.
 */
import { type BucketId, bytesToMapKey, emptyBytes, RingraftError, supports } from '../../base/index.js';
import { maxItemsPerTransactionList, readOperation } from '../../protocol/calls/index.js';
import {
  addsNoElement,
  type IndexedEntries,
  type IndexSource,
  isRoundedEntry,
  largeIntegersOf,
  parseIndexSource,
  tooManyElementsMessage,
  uniqueValuesOf,
} from '../../protocol/indexes/index.js';
import {
  type BucketIndex,
  type ClusterMap,
  ComparedPart,
  ComparisonOperator,
  encodeIndexIds,
  enforcesUniqueness,
  featureLevelOf,
  gatesBucketId,
  type KeyName,
  keyIdOf,
  type MapBucket,
  OperationKind,
  type OperationOutcome,
  type StepComparison,
  type TransactionOperation,
} from '../../protocol/wire/index.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import { type RefusableTransaction, recordedRefusal } from '../transactions/recorded-refusals.js';
import type { SubmitOperation } from '../transactions/steps.js';
import type { ValueHolders, ValueLookups } from './value-lookups.js';

/** The unique indexes of a bucket in one cluster map. */
type UniqueIndexRules = {
  readonly bucket: MapBucket;
  readonly indexes: readonly BucketIndex[];
  readonly sources: readonly IndexSource[];
  readonly encodedIndexIds: Buffer;
};

/** A value of a unique index, with the result of its look-up. Large integers that share an entry differ in `digits`. */
type UniqueValue = ValueHolders & { readonly index: BucketIndex; readonly digits?: string };

/** Twice the number of 64-bit integers that can share an entry. Beyond it, an integer counts as taken. */
const maxHoldersOfRoundedEntry = 4096;

/** An operation with the unique values that its key has afterwards. */
type OperationWithValues = {
  readonly operation: TransactionOperation;
  readonly rules?: UniqueIndexRules;
  readonly values: readonly UniqueValue[];
  /** The index that cannot hold all elements of the value. */
  readonly overflowingIndex?: BucketIndex;
};

/** A branch without the operations that its indexes refuse, and a refusal for each of those. */
type CheckedBranch = {
  readonly operations: readonly TransactionOperation[];
  readonly refusals: readonly OperationOutcome[];
};

/** Keys by their `keyIdOf`. */
type KeysById = ReadonlyMap<string, KeyName>;

/** `hasNewValues`: nothing is refused, and at least one of the values is not held by any live key. */
export type CheckedTransaction = RefusableTransaction & { readonly hasNewValues: boolean };

/** `mayBeStale`: see `ValueQuery`. */
export type UniqueCheckOptions = { readonly timeoutMs: number; readonly mayBeStale: boolean };

export type UniqueChecksDeps = {
  readonly routes: RoutingTable;
  readonly valueLookups: Pick<ValueLookups, 'lookUp'>;
  readonly submit: SubmitOperation;
};

/** Whether the operation sets the key's value. */
export const setsValue = ({ kind }: TransactionOperation): boolean =>
  kind === OperationKind.Put || kind === OperationKind.Increment || kind === OperationKind.Append;

export const revisionEquals = ({ bucketId, key }: KeyName, revision: number): StepComparison => ({
  bucketId,
  key,
  part: ComparedPart.Revision,
  operator: ComparisonOperator.Equal,
  revision,
  value: emptyBytes,
});

const requiredRevision = (name: KeyName, revision: number): StepComparison => ({
  ...revisionEquals(name, revision),
  isNeeded: true,
});

export class UniqueChecks {
  private readonly rules = new WeakMap<ClusterMap, ReadonlyMap<BucketId, UniqueIndexRules>>();

  constructor(private readonly deps: UniqueChecksDeps) {}

  async withUniquenessChecks(
    transaction: RefusableTransaction,
    options: UniqueCheckOptions,
    // Each operation can remove a value from at most one key. If more live keys hold the value than a branch has
    // operations, it is a duplicate, so the look-up can stop there.
    maxHolders = Math.max(transaction.thenDo.length, transaction.elseDo.length) + 1,
  ): Promise<CheckedTransaction> {
    const requiredComparisons: StepComparison[] = [];
    const { thenDo, elseDo } = transaction;
    const operationsWithValues = await Promise.all(
      [...thenDo, ...elseDo].map((operation) =>
        this.lookUpUniqueValues(operation, requiredComparisons, maxHolders, options),
      ),
    );
    const values = operationsWithValues.flatMap((item) => item.values);
    const thenItems = operationsWithValues.slice(0, thenDo.length);
    const elseItems = operationsWithValues.slice(thenDo.length);
    const rivals = new Map([...rivalsOf(thenItems), ...rivalsOf(elseItems)]);
    const expiredKeys = rivals.size === 0 ? rivals : await this.expiredAmong(rivals, options.timeoutMs);
    if (expiredKeys.size > 0 && values.some(({ holders }) => holders.length >= maxHolders))
      return this.withUniquenessChecks(transaction, options, 2 * maxHolders);
    for (const name of expiredKeys.values()) requiredComparisons.push(requiredRevision(name, 0));
    const thenBranch = checkedBranch(thenItems, expiredKeys);
    const elseBranch = checkedBranch(elseItems, expiredKeys);
    return {
      ...transaction,
      comparisons: [...transaction.comparisons, ...requiredComparisons, ...gateComparisons(values)],
      thenDo: thenBranch.operations,
      elseDo: elseBranch.operations,
      thenRefusals: [...(transaction.thenRefusals ?? []), ...thenBranch.refusals],
      elseRefusals: [...(transaction.elseRefusals ?? []), ...elseBranch.refusals],
      hasNewValues:
        thenBranch.refusals.length + elseBranch.refusals.length === 0 &&
        (expiredKeys.size > 0 || values.some(({ holders }) => holders.length === 0)),
    };
  }

  /** The keys that reads hide. They stay in an index until they are removed. */
  private async expiredAmong(keys: KeysById, timeoutMs: number): Promise<KeysById> {
    const reads = Array.from(keys.values(), ({ bucketId, key }) =>
      this.deps.submit(readOperation(bucketId, key, { consistency: 'linearizable' }, OperationKind.Exists), timeoutMs),
    );
    const results = await Promise.all(reads);
    return new Map([...keys].filter((_, index) => results[index]?.found === false));
  }

  /** Returns undefined if the key's bucket has no unique index in the cached map. */
  rulesOf({ bucketId }: KeyName): UniqueIndexRules | undefined {
    const { map } = this.deps.routes;
    const rulesByBucket = this.rules.get(map) ?? uniqueRulesOf(map);
    this.rules.set(map, rulesByBucket);
    return rulesByBucket.get(bucketId);
  }

  private async lookUpUniqueValues(
    operation: TransactionOperation,
    requiredComparisons: StepComparison[],
    maxHolders: number,
    { timeoutMs, mayBeStale }: UniqueCheckOptions,
  ): Promise<OperationWithValues> {
    const rules = setsValue(operation) ? this.rulesOf(operation) : undefined;
    if (rules === undefined) return { operation, values: [] };
    const { bucket, indexes, sources } = rules;
    const isPut = operation.kind === OperationKind.Put;
    let previousValue = isPut ? undefined : await this.readCurrentValue(operation, requiredComparisons, timeoutMs);
    const value = previousValue === undefined ? operation.value : valueAfter(operation, previousValue);
    const indexedValues = uniqueValuesOf(sources, operation.key, value);
    for (const [indexPosition, index] of indexes.entries()) {
      if (indexedValues[indexPosition]?.isTruncated !== true) continue;
      // A key whose list is already too long may keep its elements, but not add any.
      previousValue ??= await this.readCurrentValue(operation, requiredComparisons, timeoutMs);
      if (!addsNoElement(sources[indexPosition] as IndexSource, previousValue, value))
        return { operation, values: [], overflowingIndex: index };
    }
    const values = indexes.map(async (index, indexPosition) => {
      const { entries } = indexedValues[indexPosition] as IndexedEntries;
      const comparesDigits =
        entries.some(isRoundedEntry) && supports(featureLevelOf(this.deps.routes.map), 'exactUniqueIntegers');
      const valueHolders = await this.deps.valueLookups.lookUp({
        bucket,
        index,
        entries,
        maxHolders: comparesDigits ? Math.max(maxHolders, maxHoldersOfRoundedEntry) : maxHolders,
        mayBeStale,
        timeoutMs,
      });
      const uniqueValues = valueHolders.map((item): UniqueValue => ({ ...item, index }));
      if (!comparesDigits) return uniqueValues;
      return this.splitByDigits(uniqueValues, sources[indexPosition] as IndexSource, operation, value, timeoutMs);
    });
    return { operation, rules, values: (await Promise.all(values)).flat() };
  }

  /**
   * Replaces each rounded entry by the integers that `value` has there, with only the holders of the same digits. A holder
   * that changes its digits afterwards writes the entry's gate.
   */
  private async splitByDigits(
    values: readonly UniqueValue[],
    source: IndexSource,
    { bucketId, key }: KeyName,
    value: Buffer,
    timeoutMs: number,
  ): Promise<readonly UniqueValue[]> {
    const integers = [...largeIntegersOf(source, key, value)];
    const integersOf = async (holder: Buffer): Promise<ReadonlyMap<string, Buffer> | undefined> => {
      const result = await this.deps.submit(
        readOperation(bucketId, holder, { consistency: 'linearizable' }),
        timeoutMs,
      );
      return result.found ? largeIntegersOf(source, holder, result.value) : undefined;
    };
    const split = async (item: UniqueValue): Promise<readonly UniqueValue[]> => {
      if (!isRoundedEntry(item.entry) || item.holders.length >= maxHoldersOfRoundedEntry) return [item];
      const held = await Promise.all(item.holders.map(integersOf));
      // An expired holder shows no value, and stays a holder until it is removed.
      const holdersOf = (digits: string) => item.holders.filter((_, index) => held[index]?.has(digits) !== false);
      return integers.flatMap(([digits, entry]) =>
        entry.equals(item.entry) ? [{ ...item, digits, holders: holdersOf(digits) }] : [],
      );
    };
    return (await Promise.all(values.map(split))).flat();
  }

  /** Reads the key's value, and adds a required comparison that the key keeps its revision. */
  private async readCurrentValue(
    name: KeyName,
    requiredComparisons: StepComparison[],
    timeoutMs: number,
  ): Promise<Buffer> {
    const read = readOperation(name.bucketId, name.key, { consistency: 'linearizable' });
    const { value, revision } = await this.deps.submit(read, timeoutMs);
    requiredComparisons.push(requiredRevision(name, revision));
    return value;
  }
}

/** The value after an append or an increment. */
function valueAfter({ kind, value }: TransactionOperation, previousValue: Buffer): Buffer {
  if (kind === OperationKind.Append) return Buffer.concat([previousValue, value]);
  return Buffer.from(String(Number(previousValue.toString()) + Number(value.toString())));
}

function uniqueRulesOf({ buckets }: ClusterMap): ReadonlyMap<BucketId, UniqueIndexRules> {
  const rules = new Map<BucketId, UniqueIndexRules>();
  for (const bucket of buckets) {
    const indexes = (bucket.indexes ?? []).filter(enforcesUniqueness);
    if (indexes.length === 0) continue;
    const sources = indexes.map(({ on }) => parseIndexSource(on));
    rules.set(bucket.id, { bucket, indexes, sources, encodedIndexIds: encodeIndexIds(indexes) });
  }
  return rules;
}

/**
 * The comparisons that no gate key has been written since it was read. If two look-ups read the same gate, the lower
 * revision counts, since that read precedes both look-ups.
 */
function gateComparisons(values: readonly UniqueValue[]): readonly StepComparison[] {
  const earliestByGate = new Map<string, UniqueValue>();
  for (const value of values) {
    const name = bytesToMapKey(value.gate);
    if (value.gateRevision < (earliestByGate.get(name)?.gateRevision ?? Number.POSITIVE_INFINITY))
      earliestByGate.set(name, value);
  }
  return Array.from(earliestByGate.values(), ({ gate, gateRevision }) =>
    requiredRevision({ bucketId: gatesBucketId, key: gate }, gateRevision),
  );
}

/** The keys that hold a value which the branch writes, except those that it overwrites or deletes. */
function rivalsOf(branch: readonly OperationWithValues[]): KeysById {
  const rivals = new Map<string, KeyName>();
  for (const { operation, values } of branch) {
    for (const key of values.flatMap(({ holders }) => holders)) {
      const name = { bucketId: operation.bucketId, key };
      rivals.set(keyIdOf(name), name);
    }
  }
  if (rivals.size > 0)
    for (const { operation } of branch) if (releasesValue(operation)) rivals.delete(keyIdOf(operation));
  return rivals;
}

/**
 * The operations of a branch, flagged as checked. They are followed by a put of the gate of each of their values, and by
 * a delete of each expired key that has one of them.
 */
function checkedBranch(branch: readonly OperationWithValues[], expiredKeys: KeysById): CheckedBranch {
  const rivals = rivalsOf(branch);
  const isTaken = isTakenPredicate(branch, (keyId) => rivals.has(keyId) && !expiredKeys.has(keyId));
  const operations: TransactionOperation[] = [];
  const refusals: OperationOutcome[] = [];
  const gates = new Map<string, Buffer>();
  for (const { operation, rules, values, overflowingIndex } of branch) {
    const takenValue = values.find((value) => isTaken(value, operation));
    if (overflowingIndex !== undefined)
      refusals.push(recordedRefusal(operation.place, tooManyElementsError(overflowingIndex)));
    else if (takenValue !== undefined)
      refusals.push(recordedRefusal(operation.place, notUniqueError(takenValue.index)));
    else if (rules === undefined || values.length === 0) operations.push(operation);
    else {
      operations.push({ ...operation, isUnique: true, checkedIndexes: rules.encodedIndexIds });
      for (const { gate } of values) gates.set(bytesToMapKey(gate), gate);
    }
  }
  let place = maxItemsPerTransactionList;
  for (const key of gates.values())
    operations.push(addedWrite(OperationKind.Put, { bucketId: gatesBucketId, key }, gateValue, place++));
  for (const [keyId, name] of expiredKeys)
    if (rivals.has(keyId)) operations.push(addedWrite(OperationKind.Delete, name, emptyBytes, place++));
  return { operations, refusals };
}

const nameOfValue = ({ index, entry, digits = '' }: UniqueValue): string =>
  `${index.id} ${digits} ${bytesToMapKey(entry)}`;

/** Returns a test of whether another key keeps a value or gets it in the same branch. */
function isTakenPredicate(
  branch: readonly OperationWithValues[],
  keepsValues: (keyId: string) => boolean,
): (value: UniqueValue, name: KeyName) => boolean {
  const seenValues = new Set<string>();
  // A branch writes each key once, so a value that occurs twice belongs to two keys.
  const repeatedValues = new Set<string>();
  if (branch.length > 1)
    for (const name of branch.flatMap(({ values }) => values.map(nameOfValue)))
      (seenValues.has(name) ? repeatedValues : seenValues).add(name);
  return (value, { bucketId }) =>
    (repeatedValues.size > 0 && repeatedValues.has(nameOfValue(value))) ||
    value.holders.some((key) => keepsValues(keyIdOf({ bucketId, key })));
}

const gateValue = Buffer.from([1]);

const addedWrite = (
  kind: OperationKind,
  { bucketId, key }: KeyName,
  value: Buffer,
  place: number,
): TransactionOperation => ({
  kind,
  bucketId,
  key,
  value,
  ttlMs: 0,
  place,
  maxValueBytes: 0,
  maxVersions: 0,
});

/** Whether the operation replaces or deletes the key's value. */
const releasesValue = (operation: TransactionOperation): boolean =>
  setsValue(operation) || operation.kind === OperationKind.Delete;

/** The error for a duplicate value. It does not name the other key, which the caller may not be permitted to see. */
const notUniqueError = ({ name, on }: BucketIndex): RingraftError =>
  new RingraftError(
    'NOT_UNIQUE',
    `another key has the same ${name} (${on}), which must be unique; nothing was changed`,
    {
      fields: { index: name },
    },
  );

const tooManyElementsError = (index: BucketIndex): RingraftError =>
  new RingraftError('TOO_LARGE', tooManyElementsMessage(index), { fields: { index: index.name } });
