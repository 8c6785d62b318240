/**
 * Enforces unique indexes: checks that a transaction writes no unique value that another key holds
 * (docs/internals/protocol.md, "Unique indexes"). Each value has a gate, an internal key that every writer of the value
 * also writes.
 *
 * Invariant: a value's gate is read before the value is looked up. A concurrent writer of the same value changes the
 * gate, so the comparison of the gate's revision fails and the check is repeated.
 */
import { type BucketId, emptyBytes, mapKey, RingraftError } from '../../../base/index.js';
import {
  addsNoElement,
  type Indexed,
  parseSource,
  type Source,
  tooManyElementsMessage,
  uniqueValuesOf,
} from '../../../protocol/indexes/index.js';
import {
  type BucketIndex,
  type ClusterMap,
  ComparedPart,
  type Comparison,
  ComparisonOperator,
  encodeIndexIds,
  gatesBucketId,
  isKeptUnique,
  type KeyName,
  type MapBucket,
  nameOf,
  OperationKind,
  type OperationOutcome,
  type TransactionOperation,
} from '../../../protocol/wire/index.js';
import { maxTransactionSteps, readOperation } from '../../core/index.js';
import type { RoutingTable } from '../routing-table.js';
import { type RefusableTransaction, recordedRefusal } from '../transactions/recorded-refusals.js';
import type { Submit } from '../transactions/steps.js';
import type { ValueHolders, ValueLookups } from './value-lookups.js';

/** The unique indexes of a bucket in one cluster map. */
type Rules = {
  readonly bucket: MapBucket;
  readonly indexes: readonly BucketIndex[];
  readonly sources: readonly Source[];
  readonly ids: Buffer;
};

/** A value of a unique index, with the result of its look-up. */
type Value = ValueHolders & { readonly index: BucketIndex };

/** An operation with the unique values that its key has afterwards. */
type OperationWithValues = {
  readonly operation: TransactionOperation;
  readonly rules?: Rules;
  readonly values: readonly Value[];
  /** The index that cannot hold all elements of the value. */
  readonly overfilled?: BucketIndex;
};

/** A branch without the operations that its indexes refuse, and a refusal for each of those. */
type CheckedBranch = {
  readonly operations: readonly TransactionOperation[];
  readonly refusals: readonly OperationOutcome[];
};

/** `hasNewValues`: nothing is refused, and at least one of the values is not held by any key yet. */
export type CheckedTransaction = RefusableTransaction & { readonly hasNewValues: boolean };

/** `mayBeStale`: see `ValueQuery`. */
export type CheckOptions = { readonly timeoutMs: number; readonly mayBeStale: boolean };

export type UniqueChecksParts = {
  readonly routes: RoutingTable;
  readonly lookUps: Pick<ValueLookups, 'lookUp'>;
  readonly submit: Submit;
};

/** Whether the operation sets the key's value. */
export const isValued = ({ kind }: TransactionOperation): boolean =>
  kind === OperationKind.Put || kind === OperationKind.Increment || kind === OperationKind.Append;

export const revisionIs = ({ bucketId, key }: KeyName, revision: number): Comparison => ({
  bucketId,
  key,
  part: ComparedPart.Revision,
  operator: ComparisonOperator.Equal,
  revision,
  value: emptyBytes,
});

const neededRevision = (name: KeyName, revision: number): Comparison => ({
  ...revisionIs(name, revision),
  isNeeded: true,
});

export class UniqueChecks {
  private readonly rules = new WeakMap<ClusterMap, ReadonlyMap<BucketId, Rules>>();

  constructor(private readonly parts: UniqueChecksParts) {}

  async check(asked: RefusableTransaction, options: CheckOptions): Promise<CheckedTransaction> {
    const needed: Comparison[] = [];
    const { thenDo, elseDo } = asked;
    // Each operation can remove a value from at most one key. If more keys hold the value than a branch has operations,
    // it is a duplicate, so the look-up can stop there.
    const maxHolders = Math.max(thenDo.length, elseDo.length) + 1;
    const brought = await Promise.all(
      [...thenDo, ...elseDo].map((operation) => this.broughtBy(operation, needed, maxHolders, options)),
    );
    const values = brought.flatMap((one) => one.values);
    const first = checkedBranch(brought.slice(0, thenDo.length));
    const second = checkedBranch(brought.slice(thenDo.length));
    return {
      ...asked,
      comparisons: [...asked.comparisons, ...needed, ...gateComparisons(values)],
      thenDo: first.operations,
      elseDo: second.operations,
      thenRefusals: [...(asked.thenRefusals ?? []), ...first.refusals],
      elseRefusals: [...(asked.elseRefusals ?? []), ...second.refusals],
      hasNewValues:
        first.refusals.length + second.refusals.length === 0 && values.some(({ holders }) => holders.length === 0),
    };
  }

  /** Returns undefined if the key's bucket has no unique index in the cached map. */
  rulesOf({ bucketId }: KeyName): Rules | undefined {
    const { map } = this.parts.routes;
    const known = this.rules.get(map) ?? rulesIn(map);
    this.rules.set(map, known);
    return known.get(bucketId);
  }

  private async broughtBy(
    operation: TransactionOperation,
    needed: Comparison[],
    maxHolders: number,
    { timeoutMs, mayBeStale }: CheckOptions,
  ): Promise<OperationWithValues> {
    const rules = isValued(operation) ? this.rulesOf(operation) : undefined;
    if (rules === undefined) return { operation, values: [] };
    const { bucket, indexes, sources } = rules;
    const isPut = operation.kind === OperationKind.Put;
    let before = isPut ? undefined : await this.heldBy(operation, needed, timeoutMs);
    const value = before === undefined ? operation.value : valueAfter(operation, before);
    const indexed = uniqueValuesOf(sources, operation.key, value);
    for (const [at, index] of indexes.entries()) {
      if (indexed[at]?.isCut !== true) continue;
      // A key whose list is already too long may keep its elements, but not add any.
      before ??= await this.heldBy(operation, needed, timeoutMs);
      if (!addsNoElement(sources[at] as Source, before, value)) return { operation, values: [], overfilled: index };
    }
    const values = indexes.map(async (index, at) => {
      const { entries } = indexed[at] as Indexed;
      const found = await this.parts.lookUps.lookUp({ bucket, index, entries, maxHolders, mayBeStale, timeoutMs });
      return found.map((one): Value => ({ ...one, index }));
    });
    return { operation, rules, values: (await Promise.all(values)).flat() };
  }

  /** Reads the key's value, and adds a required comparison that the key keeps its revision. */
  private async heldBy(name: KeyName, needed: Comparison[], timeoutMs: number): Promise<Buffer> {
    const read = readOperation(name.bucketId, name.key, { consistency: 'linearizable' });
    const { value, revision } = await this.parts.submit(read, timeoutMs);
    needed.push(neededRevision(name, revision));
    return value;
  }
}

/** The value after an append or an increment. */
function valueAfter({ kind, value }: TransactionOperation, before: Buffer): Buffer {
  if (kind === OperationKind.Append) return Buffer.concat([before, value]);
  return Buffer.from(String(Number(before.toString()) + Number(value.toString())));
}

function rulesIn({ buckets }: ClusterMap): ReadonlyMap<BucketId, Rules> {
  const rules = new Map<BucketId, Rules>();
  for (const bucket of buckets) {
    const indexes = (bucket.indexes ?? []).filter(isKeptUnique);
    if (indexes.length === 0) continue;
    const sources = indexes.map(({ on }) => parseSource(on));
    rules.set(bucket.id, { bucket, indexes, sources, ids: encodeIndexIds(indexes) });
  }
  return rules;
}

/**
 * The comparisons that no gate key has been written since it was read. If two look-ups read the same gate, the lower
 * revision counts, since that read precedes both look-ups.
 */
function gateComparisons(values: readonly Value[]): readonly Comparison[] {
  const earliest = new Map<string, Value>();
  for (const value of values) {
    const name = mapKey(value.gate);
    if (value.gateRevision < (earliest.get(name)?.gateRevision ?? Number.POSITIVE_INFINITY)) earliest.set(name, value);
  }
  return Array.from(earliest.values(), ({ gate, gateRevision }) =>
    neededRevision({ bucketId: gatesBucketId, key: gate }, gateRevision),
  );
}

/** The operations of a branch, flagged as checked, followed by a put of the gate of each of their values. */
function checkedBranch(branch: readonly OperationWithValues[]): CheckedBranch {
  const isTaken = takenIn(branch);
  const operations: TransactionOperation[] = [];
  const refusals: OperationOutcome[] = [];
  const gates = new Map<string, Buffer>();
  for (const { operation, rules, values, overfilled } of branch) {
    const taken = values.find((value) => isTaken(value, operation));
    if (overfilled !== undefined) refusals.push(recordedRefusal(operation.place, tooManyElements(overfilled)));
    else if (taken !== undefined) refusals.push(recordedRefusal(operation.place, notUnique(taken.index)));
    else if (rules === undefined || values.length === 0) operations.push(operation);
    else {
      operations.push({ ...operation, isUnique: true, checkedIndexes: rules.ids });
      for (const { gate } of values) gates.set(mapKey(gate), gate);
    }
  }
  return { operations: [...operations, ...Array.from(gates.values(), gatePut)], refusals };
}

const nameOfValue = ({ index, entry }: Value): string => `${index.id} ${mapKey(entry)}`;

/**
 * Returns a test of whether another key holds a value or gets it in the same branch. A key that the branch overwrites
 * or deletes releases its values.
 */
function takenIn(branch: readonly OperationWithValues[]): (value: Value, name: KeyName) => boolean {
  const released = new Set(branch.filter(({ operation }) => releases(operation)).map((one) => nameOf(one.operation)));
  const seen = new Set<string>();
  // A branch writes each key once, so a value that occurs twice belongs to two keys.
  const repeated = new Set<string>();
  if (branch.length > 1)
    for (const name of branch.flatMap(({ values }) => values.map(nameOfValue)))
      (seen.has(name) ? repeated : seen).add(name);
  return (value, { bucketId }) =>
    (repeated.size > 0 && repeated.has(nameOfValue(value))) ||
    value.holders.some((key) => !released.has(nameOf({ bucketId, key })));
}

const gateValue = Buffer.from([1]);

const gatePut = (key: Buffer, at: number): TransactionOperation => ({
  kind: OperationKind.Put,
  bucketId: gatesBucketId,
  key,
  value: gateValue,
  ttlMs: 0,
  place: maxTransactionSteps + at,
  maxValueBytes: 0,
  maxVersions: 0,
});

/** Whether the operation replaces or deletes the key's value. */
const releases = (operation: TransactionOperation): boolean =>
  isValued(operation) || operation.kind === OperationKind.Delete;

/** The error for a duplicate value. It does not name the other key, which the caller may not be permitted to see. */
const notUnique = ({ name, on }: BucketIndex): RingraftError =>
  new RingraftError(
    'NOT_UNIQUE',
    `another key has the same ${name} (${on}), which must be unique; nothing was changed`,
    {
      fields: { index: name },
    },
  );

const tooManyElements = (index: BucketIndex): RingraftError =>
  new RingraftError('TOO_LARGE', tooManyElementsMessage(index), { fields: { index: index.name } });
