/**
 * Which options each operation accepts, and their types. Any other option is refused, unless ignoring it weakens no
 * guarantee. That exception lets a program share one options object among operations.
 */

import {
  checkArgument,
  checkedOptions,
  describeAllAs,
  describeValue,
  isRecord,
  type OptionDescription as Kinds,
  type KnownOptions,
  knownOptions,
  type OptionKind,
  optionKinds,
  orNull,
  RingraftError,
  refusedOption,
  unknownNameMessage,
  validateOptions,
} from '../../../base/index.js';
import {
  type CatalogueEntry,
  type OperationName,
  operationNames,
  operations,
  type RequestOption,
  requestOptions,
  requestOptionsOf,
} from '../../operations/index.js';
import type { BatchOperation, ReadOptions, WriteOptions } from '../types.js';
import { callOptionKinds, connectOptionKinds, findOptionKinds, scanOptionKinds } from './option-descriptions.js';
import { clientOptionKinds, describeOptions } from './request-option-kinds.js';

/** The shared default for calls without options. Comparing with it skips validation. */
export const noOptions: ReadOptions & WriteOptions = Object.freeze({});

const { number, text, anything, unused } = optionKinds;

const notApplicableTo = (target: string): OptionKind => refusedOption(`does not apply to ${target}`);

const timeoutOptionKinds = { timeoutMs: clientOptionKinds.timeoutMs };

/** The options of all reads or of all writes, in a bucket with leaders. */
const generalOptions = (scope: 'reads' | 'writes'): readonly RequestOption[] =>
  requestOptions.filter(({ operations: rowScope, isLeaderlessOnly }) => rowScope === scope && !isLeaderlessOnly);

/** For a call that is always linearizable, which satisfies each read option. */
const ignoredReadKinds = describeOptions(generalOptions('reads'), () => unused);

/** The write options in a call that only reads. */
const writeOptionKindsInRead = (refusal: OptionKind): Kinds =>
  describeOptions(generalOptions('writes'), ({ isIgnoredByReads }) => (isIgnoredByReads ? unused : refusal));

const scanKinds: Kinds = {
  ...scanOptionKinds,
  readQuorum: notApplicableTo('a scan'),
  maxStalenessMs: notApplicableTo('a scan'),
  ...writeOptionKindsInRead(notApplicableTo('a scan')),
};

/** The options that an operation accepts, by kind of bucket. */
export type TakenOptions = {
  readonly withLeader: KnownOptions;
  readonly leaderless: KnownOptions;
  /** For use while the kind of the bucket is not known. */
  readonly either: KnownOptions;
};

/** A flag that is false asks for nothing, so no kind of bucket refuses it. */
const isFalseFlag = ({ type }: RequestOption, value: unknown): boolean =>
  value === false && (type === 'flag' || type === 'writeFlag');

/** How an operation treats an option in a kind of bucket; undefined if it does not know the option. */
function kindOfOption(
  optionSpec: RequestOption,
  name: OperationName,
  isInScope: boolean,
  bucketType: keyof TakenOptions,
): OptionKind | undefined {
  if (
    optionSpec.isLeaderlessOnly &&
    bucketType === 'withLeader' &&
    (isInScope || typeof optionSpec.operations === 'string')
  )
    return refusedOption('is for leaderless buckets: this one has leaders');
  if (!isInScope) {
    if (typeof optionSpec.operations !== 'string') return undefined;
    // Writes are always linearizable, so they ignore the read options.
    return optionSpec.operations === 'reads' || optionSpec.isIgnoredByReads
      ? unused
      : refusedOption('means nothing to a read');
  }
  if (optionSpec.refusedBy?.includes(name)) return refusedOption('means nothing to a deletion');
  if (bucketType === 'leaderless' && optionSpec.leaderlessRefusal !== undefined)
    return {
      ...refusedOption(optionSpec.leaderlessRefusal),
      ...(optionSpec.meaningOfUndefined && { meaningOfUndefined: optionSpec.meaningOfUndefined }),
      accepts: (value) => isFalseFlag(optionSpec, value),
    };
  return clientOptionKinds[optionSpec.name];
}

/** A lease has no value, so most options do not apply to it. */
function leaseOptionsOf(name: OperationName): TakenOptions {
  const { ttlMs, requestId, ifRevision } = clientOptionKinds;
  const knownOptionSet = knownOptions({
    ...writeOptionKindsInRead(notApplicableTo('a lease')),
    ...ignoredReadKinds,
    ...timeoutOptionKinds,
    ...(name === 'grant' ? { ttlMs, requestId } : { ifRevision, ttlMs: notApplicableTo('an existing lease') }),
    ...describeOptions(requestOptionsOf(name).filter((optionSpec) => typeof optionSpec.operations !== 'string')),
  });
  return { withLeader: knownOptionSet, leaderless: knownOptionSet, either: knownOptionSet };
}

function deriveOptions(name: OperationName): TakenOptions {
  const { isLeaseOperation }: CatalogueEntry = operations[name];
  if (isLeaseOperation === true) return leaseOptionsOf(name);
  const rowsInScope = requestOptionsOf(name);
  const optionsIn = (bucketType: keyof TakenOptions): KnownOptions => {
    const kinds = new Map<string, OptionKind>();
    for (const optionSpec of requestOptions) {
      const kind = kindOfOption(optionSpec, name, rowsInScope.includes(optionSpec), bucketType);
      if (kind !== undefined) kinds.set(optionSpec.name, kind);
    }
    return { noun: 'option', kinds };
  };
  return { withLeader: optionsIn('withLeader'), leaderless: optionsIn('leaderless'), either: optionsIn('either') };
}

const optionsByMethod = new Map<string, TakenOptions>();

/** The options that the operation's method accepts. Operations that share a method have those of the first. */
export function optionsOf(name: OperationName): TakenOptions {
  const { method } = operations[name];
  const firstName = operationNames.find((otherName) => operations[otherName].method === method) ?? name;
  const options = optionsByMethod.get(method) ?? deriveOptions(firstName);
  optionsByMethod.set(method, options);
  return options;
}

export const scanOptions = knownOptions(scanKinds);
const replicaScanRefusal: OptionKind = notApplicableTo('a scan of specific replicas, which always has consistency one');
export const replicaScanOptions = knownOptions({
  ...scanKinds,
  consistency: replicaScanRefusal,
  available: replicaScanRefusal,
  snapshot: replicaScanRefusal,
});
/** Keys that are read together are always read linearizably. */
export const getTogetherOptions = knownOptions({
  ...timeoutOptionKinds,
  ...ignoredReadKinds,
  requestId: unused,
});
export const transactionOptions = knownOptions({ requestId: text, ...timeoutOptionKinds });

const scanOnlyRefusal: OptionKind = refusedOption('applies only to scans; query an index with conditions instead');
export const findOptions = knownOptions({
  ...scanKinds,
  filter: scanOnlyRefusal,
  gte: scanOnlyRefusal,
  lt: scanOnlyRefusal,
  withExpiry: scanOnlyRefusal,
  withOver: scanOnlyRefusal,
  snapshot: refusedOption('applies only to scans, not to index queries'),
  ...findOptionKinds,
});

export const connectKinds: Kinds = { cluster: text, ...callOptionKinds, ...connectOptionKinds };
const connectOptions = knownOptions(connectKinds);

export function validateConnectOptions(options: object): RingraftError | undefined {
  const validationError = validateOptions(options, connectOptions);
  if (validationError !== undefined) return validationError;
  const { cluster } = options as { readonly cluster?: string };
  if (cluster === undefined) return new RingraftError('BAD_REQUEST', 'the option cluster is required');
  // The name is part of subjects, and NATS closes a connection that sends one with white space.
  if (!/\s/.test(cluster)) return undefined;
  return new RingraftError('BAD_REQUEST', 'the option cluster must not contain whitespace', {
    fields: { option: 'cluster' },
  });
}

/** Validates a timeout that is a positional argument. A caller could easily pass an options object by mistake. */
export function checkedTimeoutMs(timeoutMs: number): number {
  // JavaScript programs also pass digits from the environment.
  if (typeof timeoutMs === 'string' && /^\d+$/.test(timeoutMs)) return Number(timeoutMs);
  checkArgument('timeoutMs', timeoutMs, optionKinds.milliseconds);
  return timeoutMs;
}

/** Throws BAD_REQUEST unless `list` is an array. Otherwise the characters of a string would be taken for keys. */
export function checkList(list: readonly unknown[], argumentName = 'keys'): void {
  if (!Array.isArray(list))
    throw new RingraftError('BAD_REQUEST', `${argumentName} must be an array, not ${describeValue(list)}`);
}

/** Throws BAD_REQUEST for a mistake that affects all keys. A single invalid key only fails its own operation. */
export function checkedBulkOptions<Options extends object>(
  list: readonly unknown[],
  options: Options,
  knownOptionSet: KnownOptions,
): Options {
  checkList(list);
  return checkedOptions(options, knownOptionSet);
}

/** Refuses a third element, such as conditions, which would otherwise be silently ignored. */
export function checkedPair<Pair extends readonly [unknown, unknown]>(pair: Pair): Pair {
  if (Array.isArray(pair) && (pair as readonly unknown[])[2] === undefined) return pair;
  throw new RingraftError('BAD_REQUEST', 'each pair must be an array of exactly two elements: [key, value]');
}

const argumentFieldNames = { value: 'value', amount: 'by', member: 'member', changes: 'changes' } as const;
/** Reads ignore these fields, because programs often read keys back with the objects that wrote them. */
const ignoredReadFields = describeAllAs(Object.values(argumentFieldNames), unused);

/**
 * Refuses an option that is placed next to `options` instead of inside it, which would otherwise be silently ignored.
 */
function batchFieldsOf(operation: OperationName): KnownOptions {
  const { argument, access }: CatalogueEntry = operations[operation];
  const { kinds } = optionsOf(operation).either;
  const misplacedNames = [...kinds.keys()].filter((name) => kinds.get(name)?.isUnused !== true);
  const fields = {
    ...describeAllAs(misplacedNames, refusedOption('must be in the options of the operation')),
    ...(access === 'read' ? ignoredReadFields : {}),
    ...(argument === undefined
      ? {}
      : { [argumentFieldNames[argument]]: argument === 'amount' ? orNull(number) : anything }),
    op: anything,
    key: anything,
    options: anything,
  };
  return knownOptions(fields, 'field');
}

const batchFieldsByMethod: ReadonlyMap<string, KnownOptions> = new Map(
  operationNames.map((name) => [operations[name].method, batchFieldsOf(name)]),
);

/** Validates the fields of a batch operation, but not its options. Returns the error, if any. */
export function validateBatchFields(operation: BatchOperation): RingraftError | undefined {
  if (!isRecord(operation as unknown)) {
    return new RingraftError('BAD_REQUEST', 'each operation of a batch must be an object');
  }
  const knownOptionSet = batchFieldsByMethod.get(operation.op);
  if (knownOptionSet !== undefined) return validateOptions(operation, knownOptionSet);
  return new RingraftError(
    'BAD_REQUEST',
    unknownNameMessage('operation', String(operation.op), [...batchFieldsByMethod.keys()]),
  );
}
