/**
 * Which options each operation takes, and of what type. Everything else is refused, unless leaving it out promises nothing
 * less: programs share one object of options among operations.
 */
import {
  checkArgument,
  checkedOptions,
  described,
  isRecord,
  type OptionDescription as Kinds,
  type KnownOptions,
  knownOptions,
  type OptionKind,
  optionKinds,
  orNull,
  RingraftError,
  refused,
  unknownName,
  wrongOption,
} from '../../base/index.js';
import { type OperationDescription, operations } from '../../protocol/operations/index.js';
import { natsOptionNames } from '../../protocol/transport/index.js';
import { OperationKind } from '../../protocol/wire/index.js';
import {
  calling,
  conditions,
  connecting,
  finding,
  leaderless,
  leaderlessWrites,
  leases,
  oldValues,
  purging,
  reading,
  scanning,
  timed,
  versions,
  writing,
} from './option-descriptions.js';
import type { BatchOperation, ReadOptions, WriteOptions } from './types.js';

/** One object for all who give none: it need not be looked through. */
export const noOptions: ReadOptions & WriteOptions = Object.freeze({});

const { number, text, object, anything, unused } = optionKinds;

const kindsOfAll = (names: Iterable<string>, kind: OptionKind): Kinds =>
  Object.fromEntries([...names].map((name) => [name, kind]));

const meansNothing = (to: string): OptionKind => refused(`means nothing to ${to}`);

/** Writes are linearizable, whatever reads are content with. */
const writeKinds: Kinds = { ...writing, ...kindsOfAll(Object.keys(reading), unused) };

const ofLeaderless = { ...leaderless, ...leaderlessWrites };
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

const readKinds: Kinds = { ...reading, ...timed, ...notOfReads('a read') };

const scanKinds: Kinds = {
  ...scanning,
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
const versionOptions = takenReads(versions);
export const writeOptions = takenWrites();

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
    ...{ ttlMs: meansNothing('a lease that there is'), requestId: unused, ...timed },
    ...more,
  });
  return { withLeader: known, leaderless: known, either: known };
};
const grantOptions = takenByLeases({ ttlMs: writing.ttlMs, requestId: writing.requestId });
const leaseOptions = takenByLeases({ ifRevision: conditions.ifRevision });

const ttlOfDeletion: Kinds = { ttlMs: meansNothing('a deletion') };
export const deleteOptions: TakenOptions = {
  ...takenWrites({ ...ttlOfDeletion, ...purging }),
  leaderless: takenWrites({ ...ttlOfDeletion, purge: withoutVersions }).leaderless,
};

const kindsByBucket = [putOptions, deleteOptions, versionOptions].flatMap(({ withLeader, leaderless: merging }) => [
  withLeader.kinds,
  merging.kinds,
]);

/** The option that a node's message refuses for the kind of the bucket. The public errors have no field for it. */
export function optionRefusedIn(message: string): string | undefined {
  const [name = ''] = message.split(' ', 1);
  const refusal = message.slice(name.length + 1);
  return kindsByBucket.some((kinds) => kinds.get(name)?.refusal === refusal) ? name : undefined;
}

/** What a method takes that is described so. */
export function optionsOf(description: OperationDescription): TakenOptions {
  const { access, hasNoTimeToLive, readsVersions, mayPurge, mayHang, isOfLease, kind, tells } = description;
  if (isOfLease === true) return kind === OperationKind.GrantLease ? grantOptions : leaseOptions;
  if (mayHang === true) return putOptions;
  if (access === 'read') return readsVersions === true ? versionOptions : readOptions;
  if (mayPurge === true) return deleteOptions;
  if (tells !== 'oldValue') return hasNoTimeToLive === true ? takenWrites(ttlOfDeletion) : writeOptions;
  return takenWrites({ ...(hasNoTimeToLive === true ? ttlOfDeletion : {}), ...oldValues });
}

export const scanOptions = knownOptions(scanKinds);
const notOfReplicas: OptionKind = refused('means nothing to a scan of given replicas, which is at level one');
export const replicaScanOptions = knownOptions({ ...scanKinds, consistency: notOfReplicas, available: notOfReplicas });
/** Keys that are read together are always read linearizably. */
export const togetherOptions = knownOptions({
  ...timed,
  ...kindsOfAll([...Object.keys(reading), 'requestId'], unused),
});
export const transactionOptions = knownOptions({ requestId: text, ...timed });

const notOfFinds: OptionKind = refused('is for scans: an index is asked by conditions');
export const findOptions = knownOptions({
  ...scanKinds,
  ...{ gte: notOfFinds, lt: notOfFinds, withExpiry: notOfFinds, withOver: notOfFinds },
  ...finding,
});

export const connectKinds: Kinds = { cluster: text, ...calling, ...connecting };
const connectOptions = knownOptions(connectKinds);
/** One object may hold what `connectNats` takes, too. */
const sharedConnectOptions = knownOptions({ ...kindsOfAll(natsOptionNames, unused), ...connectKinds });

export function wrongConnectOption(options: object): RingraftError | undefined {
  const isShared = object.accepts(options) && 'servers' in options;
  const wrong = wrongOption(options, isShared ? sharedConnectOptions : connectOptions);
  if (wrong !== undefined || (options as { readonly cluster?: string }).cluster !== undefined) return wrong;
  return new RingraftError('BAD_REQUEST', 'the option cluster is missing');
}

/** For a timeout that is an argument of its own. A caller may well pass an object of options in its place. */
export function checkedTimeoutMs(timeoutMs: number): number {
  checkArgument('timeoutMs', timeoutMs, optionKinds.milliseconds);
  return timeoutMs;
}

/** Throws BAD_REQUEST unless it is a list. Text has a length and indexes too: its letters would be taken for keys. */
export function checkList(list: readonly unknown[], what = 'keys'): void {
  if (!Array.isArray(list)) throw new RingraftError('BAD_REQUEST', `${what} are a list, not ${described(list)}`);
}

/** Throws BAD_REQUEST for a mistake that concerns all keys; a single key that is wrong has an outcome of its own. */
export function checkedMany<Options extends object>(
  list: readonly unknown[],
  options: Options,
  known: KnownOptions,
): Options {
  checkList(list);
  return checkedOptions(options, known);
}

/** Conditions behind a key and its value would be left out. */
export function checkedPair<Pair extends readonly [unknown, unknown]>(pair: Pair): Pair {
  if (Array.isArray(pair) && (pair as readonly unknown[])[2] === undefined) return pair;
  throw new RingraftError('BAD_REQUEST', 'a pair is a list of a key and its value, nothing else');
}

type InBatch = { readonly fields: KnownOptions; readonly options: TakenOptions };

const takenFields = { value: 'value', amount: 'by', member: 'member', changes: 'changes' } as const;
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
  if (!isRecord(operation as unknown)) {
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
