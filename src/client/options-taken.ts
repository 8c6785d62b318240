/**
 * Which options each operation takes, and of what type. Everything else is refused, unless leaving it out promises nothing
 * less: programs share one object of options among operations.
 */
import {
  described,
  type KnownOptions,
  knownOptions,
  type OptionKind,
  oneOf,
  optionKinds,
  orNull,
  RingraftError,
  refused,
  unknownName,
  wrongOption,
} from '../base/index.js';
import { type OperationDescription, operations } from '../operations/index.js';
import { natsOptionNames } from '../transport/index.js';
import { OperationKind } from '../wire/index.js';
import { type BatchOperation, consistencies, type Key, type ReadOptions, type WriteOptions } from './types.js';

/** One object for all who give none: it need not be looked through. */
export const noOptions: ReadOptions & WriteOptions = Object.freeze({});

type Kinds = Readonly<Record<string, OptionKind>>;

const { flag, number, text, milliseconds, bytes, object, action, anything, unused } = optionKinds;

const kindsOfAll = (names: Iterable<string>, kind: OptionKind): Kinds =>
  Object.fromEntries([...names].map((name) => [name, kind]));

const reading = {
  consistency: orNull(oneOf(consistencies)),
  readQuorum: number,
  maxStalenessMs: milliseconds,
  available: orNull(flag),
} satisfies Kinds;

const conditions = { ifAbsent: orNull(flag), ifRevision: number, ifValue: bytes } satisfies Kinds;
const timeoutMs = orNull(milliseconds);

const meansNothing = (to: string): OptionKind => refused(`means nothing to ${to}`);

/** Writes are linearizable, whatever reads are content with. */
const writeKinds: Kinds = {
  ...conditions,
  ttlMs: milliseconds,
  requestId: text,
  timeoutMs,
  ...kindsOfAll(Object.keys(reading), unused),
};

const keyLike: OptionKind = {
  is: 'text or bytes',
  accepts: (value) => typeof value === 'string' || ArrayBuffer.isView(value),
};
/** Of leaderless buckets alone. */
const ofLeaderless = { field: keyLike, strict: flag, context: text, writeQuorum: number } satisfies Kinds;
const notWithLeader: Kinds = kindsOfAll(
  Object.keys(ofLeaderless),
  refused('is for leaderless buckets: this one has leaders'),
);
/** What rests on an order of all writes. */
const notLeaderless: Kinds = {
  ...kindsOfAll(Object.keys(conditions), refused('is no condition of a leaderless bucket: give the context of a read')),
  requestId: refused('is not for a leaderless bucket: it does not remember what writes came to'),
};

/** A read may be repeated, with a name or without. */
const notOfReads = (to: string): Kinds => ({
  ...kindsOfAll([...Object.keys(conditions), 'ttlMs'], meansNothing(to)),
  requestId: unused,
});

const readKinds: Kinds = { ...reading, timeoutMs, ...notOfReads('a read') };

const scanKinds: Kinds = {
  prefix: bytes,
  gte: bytes,
  lt: bytes,
  reverse: orNull(flag),
  keysOnly: orNull(flag),
  limit: number,
  // Levels between the two are served as linearizable.
  consistency: reading.consistency,
  available: reading.available,
  onLevel: action,
  timeoutMs,
  stallTimeoutMs: timeoutMs,
  withExpiry: orNull(flag),
  withOver: orNull(flag),
  readQuorum: meansNothing('a scan'),
  maxStalenessMs: meansNothing('a scan'),
  ...notOfReads('a scan'),
};

/** What an operation takes depends on its bucket. */
export type TakenOptions = {
  readonly withLeader: KnownOptions;
  readonly leaderless: KnownOptions;
  /** Where it is not known yet what the bucket is. */
  readonly either: KnownOptions;
};

const takenWrites = (more: Kinds = {}): TakenOptions => ({
  withLeader: knownOptions({ ...writeKinds, ...more, ...notWithLeader }),
  leaderless: knownOptions({ ...writeKinds, ...more, ...ofLeaderless, ...notLeaderless }),
  either: knownOptions({ ...writeKinds, ...more, ...ofLeaderless }),
});

const withoutVersions = refused('is not for a leaderless bucket: it keeps no older versions');

/** What a writer had seen is nothing to a read, and leaving it out promises nothing less. */
const ofLeaderlessReads: Kinds = { ...ofLeaderless, context: unused, writeQuorum: unused };

const takenReads = (more: Kinds = {}): TakenOptions => ({
  withLeader: knownOptions({ ...readKinds, ...more, ...notWithLeader }),
  leaderless: knownOptions({
    ...readKinds,
    ...kindsOfAll(Object.keys(more), withoutVersions),
    ...ofLeaderlessReads,
    maxStalenessMs: refused('is not for a leaderless bucket: no node knows what it lacks'),
  }),
  either: knownOptions({ ...readKinds, ...more, ...ofLeaderlessReads }),
});

export const readOptions = takenReads();
const versionOptions = takenReads({ revision: number });
export const writeOptions = takenWrites();

const leases = { lease: keyLike, leaseRevision: number } satisfies Kinds;
const putOptions: TakenOptions = {
  ...takenWrites(leases),
  leaderless: takenWrites(
    kindsOfAll(Object.keys(leases), refused('is not for a leaderless bucket: leases need a leader')),
  ).leaderless,
};

/** A lease has no value, so there is little to say of it. */
const takenByLeases = (more: Kinds): TakenOptions => {
  const known = knownOptions({
    ...kindsOfAll(Object.keys(conditions), meansNothing('a lease')),
    ...kindsOfAll(Object.keys(reading), unused),
    ...{ ttlMs: meansNothing('a lease that there is'), requestId: unused, timeoutMs },
    ...more,
  });
  return { withLeader: known, leaderless: known, either: known };
};
const grantOptions = takenByLeases({ ttlMs: milliseconds, requestId: text });
const leaseOptions = takenByLeases({ ifRevision: number });

const ttlOfDeletion: Kinds = { ttlMs: meansNothing('a deletion') };
export const deleteOptions: TakenOptions = {
  ...takenWrites({ ...ttlOfDeletion, purge: orNull(flag) }),
  leaderless: takenWrites({ ...ttlOfDeletion, purge: withoutVersions }).leaderless,
};

/** What a method takes that is described so. */
export function optionsOf(description: OperationDescription): TakenOptions {
  const { access, hasNoTimeToLive, readsVersions, mayPurge, mayHang, isOfLease, kind, tells } = description;
  if (isOfLease === true) return kind === OperationKind.GrantLease ? grantOptions : leaseOptions;
  if (mayHang === true) return putOptions;
  if (access === 'read') return readsVersions === true ? versionOptions : readOptions;
  if (mayPurge === true) return deleteOptions;
  if (tells !== 'oldValue') return hasNoTimeToLive === true ? takenWrites(ttlOfDeletion) : writeOptions;
  return takenWrites({ ...(hasNoTimeToLive === true ? ttlOfDeletion : {}), maxOldValueBytes: number });
}

export const scanOptions = knownOptions(scanKinds);
export const transactionOptions = knownOptions({ requestId: text, timeoutMs });

const notOfFinds: OptionKind = refused('is for scans: an index is asked by conditions');
export const findOptions = knownOptions({
  ...scanKinds,
  ...{ gte: notOfFinds, lt: notOfFinds, withExpiry: notOfFinds, withOver: notOfFinds },
  after: text,
  onMore: action,
  everyPlace: flag,
});

export const connectKinds: Kinds = {
  cluster: text,
  timeoutMs,
  maxInFlight: orNull(number),
  clock: orNull(object),
  random: orNull(object),
  ownsBus: orNull(flag),
  door: orNull(object),
  node: orNull(text),
  traceparent: orNull(action),
};
const connectOptions = knownOptions(connectKinds);
/** One object may hold what `connectNats` takes, too. */
const sharedConnectOptions = knownOptions({ ...kindsOfAll(natsOptionNames, unused), ...connectKinds });

export function wrongConnectOption(options: object): RingraftError | undefined {
  const isShared = object.accepts(options) && 'servers' in options;
  const wrong = wrongOption(options, isShared ? sharedConnectOptions : connectOptions);
  if (wrong !== undefined || (options as { readonly cluster?: string }).cluster !== undefined) return wrong;
  return new RingraftError('BAD_REQUEST', 'the option cluster is missing');
}

/** Throws BAD_REQUEST for the first mistake. */
export function checkOptions(options: object, known: KnownOptions): void {
  const wrong = wrongOption(options, known);
  if (wrong !== undefined) throw wrong;
}

/** Throws BAD_REQUEST for what is wrong with all of them; a single key that is wrong has an outcome of its own. */
export function checkMany(list: readonly unknown[], options: ReadOptions | WriteOptions, known: KnownOptions): void {
  // Text has a length and places, too: its letters would be taken for keys.
  if (!Array.isArray(list)) throw new RingraftError('BAD_REQUEST', `keys are a list, not ${described(list)}`);
  checkOptions(options, known);
}

/** Conditions behind a key and its value would be left out. */
export function checkedPair(pair: readonly [key: Key, value: Key]): readonly [key: Key, value: Key] {
  if (Array.isArray(pair) && (pair as readonly unknown[])[2] === undefined) return pair;
  throw new RingraftError('BAD_REQUEST', 'a pair is a list of a key and its value, nothing else');
}

type InBatch = { readonly fields: KnownOptions; readonly options: TakenOptions };

const takenFields = { value: 'value', amount: 'by', member: 'member' } as const;
/** What was written is often read back with the same objects. */
const unusedInReads = kindsOfAll(Object.values(takenFields), unused);

/** An option beside `options` instead of in it would be left out. */
function inBatchOf(description: OperationDescription): InBatch {
  const { takes, access } = description;
  const options = optionsOf(description);
  const { kinds } = options.either;
  const misplaced = [...kinds.keys()].filter((name) => kinds.get(name)?.isUnused !== true);
  const fields = {
    ...kindsOfAll(misplaced, refused('belongs into the options of the operation')),
    ...(access === 'read' ? unusedInReads : {}),
    ...(takes === undefined ? {} : { [takenFields[takes]]: takes === 'amount' ? orNull(number) : anything }),
    op: anything,
    key: anything,
    options: anything,
  };
  return { fields: knownOptions(fields, 'field'), options };
}

const batchOperations: ReadonlyMap<string, InBatch> = new Map(
  Object.values<OperationDescription>(operations).map((description) => [description.method, inBatchOf(description)]),
);

/** What is wrong with an operation beside its options. */
export function wrongField(operation: BatchOperation): RingraftError | undefined {
  if (!object.accepts(operation)) {
    return new RingraftError('BAD_REQUEST', 'an operation of a batch is an object');
  }
  const known = batchOperations.get(operation.op);
  if (known !== undefined) return wrongOption(operation, known.fields);
  return new RingraftError('BAD_REQUEST', unknownName('operation', String(operation.op), [...batchOperations.keys()]));
}

export function wrongBatchOperation(
  operation: BatchOperation,
  bucket: keyof TakenOptions = 'either',
): RingraftError | undefined {
  const wrong = wrongField(operation);
  if (wrong !== undefined || operation.options === undefined) return wrong;
  return wrongOption(operation.options, (batchOperations.get(operation.op) as InBatch).options[bucket]);
}
