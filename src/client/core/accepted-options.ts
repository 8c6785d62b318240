/**
 * Which options each operation accepts, and their types. Any other option is refused, unless ignoring it weakens no
 * guarantee. That exception lets a program share one options object among operations.
 */
import {
  checkArgument,
  checkedOptions,
  described,
  isRecord,
  type OptionDescription as Kinds,
  type KnownOptions,
  kindsOfAll,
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
  keeping,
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

/** The shared default for calls without options. Comparing with it skips validation. */
export const noOptions: ReadOptions & WriteOptions = Object.freeze({});

const { number, text, object, anything, unused } = optionKinds;

const notApplicableTo = (target: string): OptionKind => refused(`does not apply to ${target}`);

/** Writes are always linearizable, so they ignore the read options. */
const writeKinds: Kinds = { ...writing, ...kindsOfAll(Object.keys(reading), unused) };

const ofLeaderless = { ...leaderless, ...leaderlessWrites };
const notWithLeader: Kinds = kindsOfAll(
  Object.keys(ofLeaderless),
  refused('is for leaderless buckets: this one has leaders'),
);
/** The options that need a total order of writes. */
const notLeaderless: Kinds = {
  ...kindsOfAll(Object.keys(conditions), refused('is no condition of a leaderless bucket: give the context of a read')),
  requestId: refused('is not for a leaderless bucket: it does not remember what writes came to'),
};

/** Reads ignore `requestId`, because they are safe to repeat anyway. */
const notOfReads = (refusal: OptionKind): Kinds => ({
  ...kindsOfAll([...Object.keys(conditions), 'ttlMs'], refusal),
  requestId: unused,
});

const readKinds: Kinds = { ...reading, ...timed, ...notOfReads(refused('means nothing to a read')) };

const scanKinds: Kinds = {
  ...scanning,
  readQuorum: notApplicableTo('a scan'),
  maxStalenessMs: notApplicableTo('a scan'),
  ...notOfReads(notApplicableTo('a scan')),
};

/** The options that an operation accepts, by kind of bucket. */
export type TakenOptions = {
  readonly withLeader: KnownOptions;
  readonly leaderless: KnownOptions;
  /** For use while the kind of the bucket is not known. */
  readonly either: KnownOptions;
};

const takenWrites = (more: Kinds = {}): TakenOptions => ({
  withLeader: knownOptions({ ...writeKinds, ...more, ...notWithLeader }),
  leaderless: knownOptions({ ...writeKinds, ...more, ...ofLeaderless, ...notLeaderless }),
  either: knownOptions({ ...writeKinds, ...more, ...ofLeaderless }),
});

const withoutVersions = refused('is not for a leaderless bucket: it keeps no older versions');

/** Reads ignore `context` and `writeQuorum`, which weakens no guarantee. */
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

const notKeptLeaderless: Kinds = {
  keepTtl: refused('is not for a leaderless bucket: its replicas may disagree on the expiry time'),
};

const putOptions: TakenOptions = {
  ...takenWrites({ ...leases, ...keeping }),
  leaderless: takenWrites({
    ...kindsOfAll(Object.keys(leases), refused('is not for a leaderless bucket: leases need a leader')),
    ...notKeptLeaderless,
  }).leaderless,
};

const modifyOptions: TakenOptions = { ...takenWrites(keeping), leaderless: takenWrites(notKeptLeaderless).leaderless };

/** A lease has no value, so most options do not apply to it. */
const takenByLeases = (more: Kinds): TakenOptions => {
  const known = knownOptions({
    ...kindsOfAll(Object.keys(conditions), notApplicableTo('a lease')),
    ...kindsOfAll(Object.keys(reading), unused),
    ttlMs: notApplicableTo('an existing lease'),
    requestId: unused,
    ...timed,
    ...more,
  });
  return { withLeader: known, leaderless: known, either: known };
};
const grantOptions = takenByLeases({ ttlMs: writing.ttlMs, requestId: writing.requestId });
const leaseOptions = takenByLeases({ ifRevision: conditions.ifRevision });

const ttlOfDeletion: Kinds = { ttlMs: refused('means nothing to a deletion') };
export const deleteOptions: TakenOptions = {
  ...takenWrites({ ...ttlOfDeletion, ...purging }),
  leaderless: takenWrites({ ...ttlOfDeletion, purge: withoutVersions }).leaderless,
};

/** The wording of these refusals is protocol: clients compare a node's message with it, in `optionRefusedIn`. */
const kindsByBucket = [putOptions, deleteOptions, versionOptions].flatMap(({ withLeader, leaderless: merging }) => [
  withLeader.kinds,
  merging.kinds,
]);

/**
 * Extracts from a node's error message the option that was refused for the bucket's kind. Nodes up to release 0.3
 * send no field for it.
 */
export function optionRefusedIn(message: string): string | undefined {
  const [name = ''] = message.split(' ', 1);
  const refusal = message.slice(name.length + 1);
  return kindsByBucket.some((kinds) => kinds.get(name)?.refusal === refusal) ? name : undefined;
}

/** The options that the described operation accepts. */
export function optionsOf(description: OperationDescription): TakenOptions {
  const { access, hasNoTimeToLive, readsVersions, mayPurge, mayHang, isOfLease, kind, tells } = description;
  if (isOfLease === true) return kind === OperationKind.GrantLease ? grantOptions : leaseOptions;
  if (mayHang === true) return putOptions;
  if (description.mayKeepTtl === true) return modifyOptions;
  if (access === 'read') return readsVersions === true ? versionOptions : readOptions;
  if (mayPurge === true) return deleteOptions;
  if (tells !== 'oldValue') return hasNoTimeToLive === true ? takenWrites(ttlOfDeletion) : writeOptions;
  return takenWrites({ ...(hasNoTimeToLive === true ? ttlOfDeletion : {}), ...oldValues });
}

export const scanOptions = knownOptions(scanKinds);
const notOfReplicas: OptionKind = notApplicableTo('a scan of specific replicas, which always has consistency one');
export const replicaScanOptions = knownOptions({
  ...scanKinds,
  consistency: notOfReplicas,
  available: notOfReplicas,
  snapshot: notOfReplicas,
});
/** Keys that are read together are always read linearizably. */
export const togetherOptions = knownOptions({
  ...timed,
  ...kindsOfAll([...Object.keys(reading), 'requestId'], unused),
});
export const transactionOptions = knownOptions({ requestId: text, ...timed });

const notOfFinds: OptionKind = refused('applies only to scans; query an index with conditions instead');
export const findOptions = knownOptions({
  ...scanKinds,
  filter: notOfFinds,
  gte: notOfFinds,
  lt: notOfFinds,
  withExpiry: notOfFinds,
  withOver: notOfFinds,
  snapshot: refused('applies only to scans, not to index queries'),
  ...finding,
});

export const connectKinds: Kinds = { cluster: text, ...calling, ...connecting };
const connectOptions = knownOptions(connectKinds);
/** The same object may also hold the options of `connectNats`. */
const sharedConnectOptions = knownOptions({ ...kindsOfAll(natsOptionNames, unused), ...connectKinds });

export function wrongConnectOption(options: object): RingraftError | undefined {
  const isShared = object.accepts(options) && 'servers' in options;
  const wrong = wrongOption(options, isShared ? sharedConnectOptions : connectOptions);
  if (wrong !== undefined) return wrong;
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
export function checkList(list: readonly unknown[], what = 'keys'): void {
  if (!Array.isArray(list)) throw new RingraftError('BAD_REQUEST', `${what} must be an array, not ${described(list)}`);
}

/** Throws BAD_REQUEST for a mistake that affects all keys. A single invalid key only fails its own operation. */
export function checkedMany<Options extends object>(
  list: readonly unknown[],
  options: Options,
  known: KnownOptions,
): Options {
  checkList(list);
  return checkedOptions(options, known);
}

/** Refuses a third element, such as conditions, which would otherwise be silently ignored. */
export function checkedPair<Pair extends readonly [unknown, unknown]>(pair: Pair): Pair {
  if (Array.isArray(pair) && (pair as readonly unknown[])[2] === undefined) return pair;
  throw new RingraftError('BAD_REQUEST', 'each pair must be an array of exactly two elements: [key, value]');
}

const takenFields = { value: 'value', amount: 'by', member: 'member', changes: 'changes' } as const;
/** Reads ignore these fields, because programs often read keys back with the objects that wrote them. */
const unusedInReads = kindsOfAll(Object.values(takenFields), unused);

/**
 * Refuses an option that is placed next to `options` instead of inside it, which would otherwise be silently ignored.
 */
function inBatchOf(description: OperationDescription): KnownOptions {
  const { takes, access } = description;
  const { kinds } = optionsOf(description).either;
  const misplaced = [...kinds.keys()].filter((name) => kinds.get(name)?.isUnused !== true);
  const fields = {
    ...kindsOfAll(misplaced, refused('must be in the options of the operation')),
    ...(access === 'read' ? unusedInReads : {}),
    ...(takes === undefined ? {} : { [takenFields[takes]]: takes === 'amount' ? orNull(number) : anything }),
    op: anything,
    key: anything,
    options: anything,
  };
  return knownOptions(fields, 'field');
}

const batchOperations: ReadonlyMap<string, KnownOptions> = new Map(
  Object.values<OperationDescription>(operations).map((description) => [description.method, inBatchOf(description)]),
);

/** Validates the fields of a batch operation, but not its options. Returns the error, if any. */
export function wrongField(operation: BatchOperation): RingraftError | undefined {
  if (!isRecord(operation as unknown)) {
    return new RingraftError('BAD_REQUEST', 'each operation of a batch must be an object');
  }
  const known = batchOperations.get(operation.op);
  if (known !== undefined) return wrongOption(operation, known);
  return new RingraftError('BAD_REQUEST', unknownName('operation', String(operation.op), [...batchOperations.keys()]));
}
