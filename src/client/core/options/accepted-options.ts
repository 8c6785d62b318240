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
import { type OperationDescription, operations } from '../../../protocol/operations/index.js';
import { natsOptionNames } from '../../../protocol/transport/index.js';
import { OperationKind } from '../../../protocol/wire/index.js';
import type { BatchOperation, ReadOptions, WriteOptions } from '../types.js';
import {
  callOptionKinds,
  conditionOptionKinds,
  connectOptionKinds,
  findOptionKinds,
  keepTtlOptionKinds,
  leaderlessOptionKinds,
  leaderlessWriteOptionKinds,
  leaseOptionKinds,
  oldValueOptionKinds,
  purgeOptionKinds,
  readOptionKinds,
  scanOptionKinds,
  timeoutOptionKinds,
  versionOptionKinds,
  writeOptionKinds,
} from './option-descriptions.js';

/** The shared default for calls without options. Comparing with it skips validation. */
export const noOptions: ReadOptions & WriteOptions = Object.freeze({});

const { number, text, object, anything, unused } = optionKinds;

const notApplicableTo = (target: string): OptionKind => refusedOption(`does not apply to ${target}`);

/** Writes are always linearizable, so they ignore the read options. */
const writeKinds: Kinds = { ...writeOptionKinds, ...describeAllAs(Object.keys(readOptionKinds), unused) };

const leaderlessKinds = { ...leaderlessOptionKinds, ...leaderlessWriteOptionKinds };
const refusedWithLeader: Kinds = describeAllAs(
  Object.keys(leaderlessKinds),
  refusedOption('is for leaderless buckets: this one has leaders'),
);
/** The options that need a total order of writes. */
const refusedInLeaderless: Kinds = {
  ...describeAllAs(
    Object.keys(conditionOptionKinds),
    refusedOption('is no condition of a leaderless bucket: give the context of a read'),
  ),
  requestId: refusedOption('is not for a leaderless bucket: it does not remember what writes came to'),
};

/** Reads ignore `requestId`, because they are safe to repeat anyway. */
const writeOnlyKinds = (refusal: OptionKind): Kinds => ({
  ...describeAllAs([...Object.keys(conditionOptionKinds), 'ttlMs'], refusal),
  requestId: unused,
});

const readKinds: Kinds = {
  ...readOptionKinds,
  ...timeoutOptionKinds,
  ...writeOnlyKinds(refusedOption('means nothing to a read')),
};

const scanKinds: Kinds = {
  ...scanOptionKinds,
  readQuorum: notApplicableTo('a scan'),
  maxStalenessMs: notApplicableTo('a scan'),
  ...writeOnlyKinds(notApplicableTo('a scan')),
};

/** The options that an operation accepts, by kind of bucket. */
export type TakenOptions = {
  readonly withLeader: KnownOptions;
  readonly leaderless: KnownOptions;
  /** For use while the kind of the bucket is not known. */
  readonly either: KnownOptions;
};

const acceptedWriteOptions = (extraKinds: Kinds = {}): TakenOptions => ({
  withLeader: knownOptions({ ...writeKinds, ...extraKinds, ...refusedWithLeader }),
  leaderless: knownOptions({ ...writeKinds, ...extraKinds, ...leaderlessKinds, ...refusedInLeaderless }),
  either: knownOptions({ ...writeKinds, ...extraKinds, ...leaderlessKinds }),
});

const noVersionsRefusal = refusedOption('is not for a leaderless bucket: it keeps no older versions');

/** Reads ignore `context` and `writeQuorum`, which weakens no guarantee. */
const leaderlessReadKinds: Kinds = { ...leaderlessKinds, context: unused, writeQuorum: unused };

const acceptedReadOptions = (extraKinds: Kinds = {}): TakenOptions => ({
  withLeader: knownOptions({ ...readKinds, ...extraKinds, ...refusedWithLeader }),
  leaderless: knownOptions({
    ...readKinds,
    ...describeAllAs(Object.keys(extraKinds), noVersionsRefusal),
    ...leaderlessReadKinds,
    maxStalenessMs: refusedOption('is not for a leaderless bucket: no node knows what it lacks'),
  }),
  either: knownOptions({ ...readKinds, ...extraKinds, ...leaderlessReadKinds }),
});

export const readOptions = acceptedReadOptions();
const versionOptions = acceptedReadOptions(versionOptionKinds);
const writeOptions = acceptedWriteOptions();

const keepTtlRefusal: Kinds = {
  keepTtl: refusedOption('is not for a leaderless bucket: its replicas may disagree on the expiry time'),
};

const putOptions: TakenOptions = {
  ...acceptedWriteOptions({ ...leaseOptionKinds, ...keepTtlOptionKinds }),
  leaderless: acceptedWriteOptions({
    ...describeAllAs(
      Object.keys(leaseOptionKinds),
      refusedOption('is not for a leaderless bucket: leases need a leader'),
    ),
    ...keepTtlRefusal,
  }).leaderless,
};

const modifyOptions: TakenOptions = {
  ...acceptedWriteOptions(keepTtlOptionKinds),
  leaderless: acceptedWriteOptions(keepTtlRefusal).leaderless,
};

/** A lease has no value, so most options do not apply to it. */
const acceptedLeaseOptions = (extraKinds: Kinds): TakenOptions => {
  const knownOptionSet = knownOptions({
    ...describeAllAs(Object.keys(conditionOptionKinds), notApplicableTo('a lease')),
    ...describeAllAs(Object.keys(readOptionKinds), unused),
    ttlMs: notApplicableTo('an existing lease'),
    requestId: unused,
    ...timeoutOptionKinds,
    ...extraKinds,
  });
  return { withLeader: knownOptionSet, leaderless: knownOptionSet, either: knownOptionSet };
};
const grantOptions = acceptedLeaseOptions({ ttlMs: writeOptionKinds.ttlMs, requestId: writeOptionKinds.requestId });
const leaseOptions = acceptedLeaseOptions({ ifRevision: conditionOptionKinds.ifRevision });

const deleteTtlRefusal: Kinds = { ttlMs: refusedOption('means nothing to a deletion') };
export const deleteOptions: TakenOptions = {
  ...acceptedWriteOptions({ ...deleteTtlRefusal, ...purgeOptionKinds }),
  leaderless: acceptedWriteOptions({ ...deleteTtlRefusal, purge: noVersionsRefusal }).leaderless,
};

/** The wording of these refusals is protocol: clients compare a node's message with it, in `parseRefusedOption`. */
const kindsByBucketType = [putOptions, deleteOptions, versionOptions].flatMap(
  ({ withLeader, leaderless: leaderlessOptions }) => [withLeader.kinds, leaderlessOptions.kinds],
);

/**
 * Extracts from a node's error message the option that was refused for the bucket's kind. Nodes up to release 0.3
 * send no field for it.
 */
export function parseRefusedOption(message: string): string | undefined {
  const [name = ''] = message.split(' ', 1);
  const refusal = message.slice(name.length + 1);
  return kindsByBucketType.some((kinds) => kinds.get(name)?.refusal === refusal) ? name : undefined;
}

/** The options that the described operation accepts. */
export function optionsOf(description: OperationDescription): TakenOptions {
  const { access, hasNoTimeToLive, readsVersions, mayPurge, mayHang, isOfLease, kind, tells } = description;
  if (isOfLease === true) return kind === OperationKind.GrantLease ? grantOptions : leaseOptions;
  if (mayHang === true) return putOptions;
  if (description.mayKeepTtl === true) return modifyOptions;
  if (access === 'read') return readsVersions === true ? versionOptions : readOptions;
  if (mayPurge === true) return deleteOptions;
  if (tells !== 'oldValue') return hasNoTimeToLive === true ? acceptedWriteOptions(deleteTtlRefusal) : writeOptions;
  return acceptedWriteOptions({ ...(hasNoTimeToLive === true ? deleteTtlRefusal : {}), ...oldValueOptionKinds });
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
  ...describeAllAs([...Object.keys(readOptionKinds), 'requestId'], unused),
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
/** The same object may also hold the options of `connectNats`. */
const sharedConnectOptions = knownOptions({ ...describeAllAs(natsOptionNames, unused), ...connectKinds });

export function validateConnectOptions(options: object): RingraftError | undefined {
  const isShared = object.accepts(options) && 'servers' in options;
  const validationError = validateOptions(options, isShared ? sharedConnectOptions : connectOptions);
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
function batchFieldsOf(description: OperationDescription): KnownOptions {
  const { takes, access } = description;
  const { kinds } = optionsOf(description).either;
  const misplacedNames = [...kinds.keys()].filter((name) => kinds.get(name)?.isUnused !== true);
  const fields = {
    ...describeAllAs(misplacedNames, refusedOption('must be in the options of the operation')),
    ...(access === 'read' ? ignoredReadFields : {}),
    ...(takes === undefined ? {} : { [argumentFieldNames[takes]]: takes === 'amount' ? orNull(number) : anything }),
    op: anything,
    key: anything,
    options: anything,
  };
  return knownOptions(fields, 'field');
}

const batchFieldsByMethod: ReadonlyMap<string, KnownOptions> = new Map(
  Object.values<OperationDescription>(operations).map((description) => [
    description.method,
    batchFieldsOf(description),
  ]),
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
