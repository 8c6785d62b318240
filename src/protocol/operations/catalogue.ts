/**
 * The catalogue of single-key operations, each described once. The NATS API, the client, permissions, `kvctl` and the
 * tables of docs/api.md are derived from it. The effect of each write is implemented in
 * src/storage/state-machine/commands.
 *
 * If the state machine has a command for it, a new operation needs only an entry here and a method in
 * src/client/core/key-methods.ts.
 */
import { type MergeKind, OperationKind } from '../wire/index.js';

/** The kind of result that an operation returns. Each API decides how to present it. */
export type ResultKind =
  /** The value and its metadata (revision, how it was read, expiry). Nothing if the key does not exist. */
  | 'value'
  /** The metadata of the value, without the value. */
  | 'facts'
  | 'revision'
  /** Whether the key existed, and the revision of the write. */
  | 'found'
  /** The new value of a number. */
  | 'number'
  /** The new length of the value. */
  | 'length'
  /** The value that a write replaced or removed, and the revision of the write. Nothing if the key did not exist. */
  | 'oldValue'
  /** All members of a set. Empty if the key does not exist. */
  | 'members'
  /** Whether a member is in a set. */
  | 'membership'
  /** The stored versions of a key, oldest first. Nothing if no version is left. */
  | 'versions'
  /** Only an acknowledgement. */
  | 'done'
  /** A lease's remaining time and attached keys. Nothing if the lease does not exist. */
  | 'lease';

/** The field that forms the whole response body when the request has its key in the subject. */
export type AnswerBody = 'value' | 'found' | 'ttlMs' | 'number' | 'members' | 'versions' | 'keys';

export type OperationDescription = {
  /** A one-line summary for help texts and docs. */
  readonly about: string;
  /** The client method. Several operations may share one method with different options. */
  readonly method: string;
  /** The operation code in requests to nodes. */
  readonly kind: OperationKind;
  readonly access: 'read' | 'write';
  /** The argument besides the key. An amount defaults to 1. */
  readonly takes?: 'value' | 'amount' | 'member' | 'changes';
  /** A description of that argument. */
  readonly taken?: string;
  /**
   * For a write: by default a condition is optional. `needed` requires one, and `absent` means that the key must not
   * exist.
   */
  readonly condition?: 'needed' | 'absent';
  /** The write takes no TTL, because it stores nothing that could expire. */
  readonly hasNoTimeToLive?: true;
  /** The write can keep the expiry time of an existing key. */
  readonly mayKeepTtl?: true;
  /** The read accepts a revision. */
  readonly readsVersions?: true;
  /** The write can attach the key to a lease. */
  readonly mayHang?: true;
  /** The key is the name of a lease. */
  readonly isOfLease?: true;
  /** The delete can also purge the key's older versions. */
  readonly mayPurge?: true;
  readonly tells: ResultKind;
  readonly answerBody?: AnswerBody;
  /** A missing key is a normal result, not an error. */
  readonly tellsOfMissingKeys?: true;
  /**
   * The merge kinds of a leaderless bucket (or map field) that support the operation. Absent means all, and empty means
   * that leaderless buckets do not support it.
   */
  readonly merges?: readonly MergeKind[];
  /** Only leaderless buckets support the operation. */
  readonly isOfLeaderless?: true;
};

export const operations = {
  get: {
    about: 'Read a value',
    method: 'get',
    kind: OperationKind.Get,
    access: 'read',
    readsVersions: true,
    tells: 'value',
    answerBody: 'value',
  },
  history: {
    about: 'List the stored versions of a key',
    method: 'history',
    kind: OperationKind.History,
    access: 'read',
    readsVersions: true,
    tells: 'versions',
    answerBody: 'versions',
    merges: [],
  },
  exists: {
    about: 'Check whether a key exists',
    method: 'exists',
    kind: OperationKind.Exists,
    access: 'read',
    tells: 'facts',
    answerBody: 'found',
    tellsOfMissingKeys: true,
  },
  ttl: {
    about: 'Get the remaining TTL of a key',
    method: 'exists',
    kind: OperationKind.Exists,
    access: 'read',
    tells: 'facts',
    answerBody: 'ttlMs',
  },
  put: {
    about: 'Store a value',
    method: 'put',
    kind: OperationKind.Put,
    access: 'write',
    takes: 'value',
    taken: 'the value',
    mayHang: true,
    mayKeepTtl: true,
    tells: 'revision',
    merges: ['siblings', 'newest'],
  },
  putIfAbsent: {
    about: 'Store a value if the key does not exist',
    method: 'put',
    kind: OperationKind.Put,
    access: 'write',
    takes: 'value',
    taken: 'the value',
    condition: 'absent',
    mayHang: true,
    tells: 'revision',
    merges: ['siblings', 'newest'],
  },
  cas: {
    about: 'Replace a value only if it is unchanged (compare-and-swap)',
    method: 'put',
    kind: OperationKind.Put,
    access: 'write',
    takes: 'value',
    taken: 'the new value',
    condition: 'needed',
    mayKeepTtl: true,
    mayHang: true,
    tells: 'revision',
    merges: ['siblings', 'newest'],
  },
  del: {
    about: 'Delete a key',
    method: 'delete',
    kind: OperationKind.Delete,
    access: 'write',
    hasNoTimeToLive: true,
    mayPurge: true,
    tells: 'found',
    tellsOfMissingKeys: true,
  },
  getdel: {
    about: 'Atomically get the value of a key and delete the key',
    method: 'getdel',
    kind: OperationKind.Delete,
    access: 'write',
    hasNoTimeToLive: true,
    tells: 'oldValue',
    answerBody: 'value',
    merges: [],
  },
  incr: {
    about: 'Increment a number',
    method: 'incr',
    kind: OperationKind.Increment,
    access: 'write',
    takes: 'amount',
    taken: 'the amount as decimal text; empty: 1',
    mayKeepTtl: true,
    tells: 'number',
    answerBody: 'number',
    merges: ['counter'],
  },
  append: {
    about: 'Append to a value',
    method: 'append',
    kind: OperationKind.Append,
    access: 'write',
    takes: 'value',
    taken: 'the bytes to append',
    mayKeepTtl: true,
    tells: 'length',
    merges: [],
  },
  touch: {
    about: 'Change the TTL of a key',
    method: 'touch',
    kind: OperationKind.Touch,
    access: 'write',
    tells: 'found',
    tellsOfMissingKeys: true,
    merges: ['siblings', 'newest'],
  },
  grant: {
    about: 'Create a lease that keys can be attached to',
    method: 'grant',
    kind: OperationKind.GrantLease,
    access: 'write',
    isOfLease: true,
    tells: 'revision',
    merges: [],
  },
  renew: {
    about: 'Restart the TTL of a lease',
    method: 'renew',
    kind: OperationKind.RenewLease,
    access: 'write',
    hasNoTimeToLive: true,
    isOfLease: true,
    tells: 'revision',
    merges: [],
  },
  revoke: {
    about: 'End a lease and delete its keys',
    method: 'revoke',
    kind: OperationKind.EndLease,
    access: 'write',
    hasNoTimeToLive: true,
    isOfLease: true,
    tells: 'found',
    tellsOfMissingKeys: true,
    merges: [],
  },
  lease: {
    about: 'Get the remaining TTL and the keys of a lease',
    method: 'lease',
    kind: OperationKind.ShowLease,
    access: 'read',
    isOfLease: true,
    tells: 'lease',
    answerBody: 'keys',
    merges: [],
  },
  add: {
    about: 'Add a member to a set',
    method: 'add',
    kind: OperationKind.Add,
    access: 'write',
    takes: 'member',
    taken: 'the member',
    tells: 'done',
    merges: ['set'],
    isOfLeaderless: true,
  },
  remove: {
    about: 'Remove a member from a set',
    method: 'remove',
    kind: OperationKind.Remove,
    access: 'write',
    takes: 'member',
    taken: 'the member',
    hasNoTimeToLive: true,
    tells: 'done',
    merges: ['set'],
    isOfLeaderless: true,
  },
  contains: {
    about: 'Check whether a set contains a member',
    method: 'contains',
    kind: OperationKind.Contains,
    access: 'read',
    takes: 'member',
    taken: 'the member',
    tells: 'membership',
    answerBody: 'found',
    tellsOfMissingKeys: true,
    merges: ['set'],
    isOfLeaderless: true,
  },
  members: {
    about: 'List the members of a set, or the siblings of a key',
    method: 'members',
    kind: OperationKind.Get,
    access: 'read',
    tells: 'members',
    answerBody: 'members',
    tellsOfMissingKeys: true,
    merges: ['set', 'siblings'],
    isOfLeaderless: true,
  },
  edit: {
    about: 'Change many members or fields in one write',
    method: 'edit',
    kind: OperationKind.Edit,
    access: 'write',
    takes: 'changes',
    taken: 'a JSON list of changes',
    tells: 'done',
    merges: ['set', 'map'],
    isOfLeaderless: true,
  },
  enable: {
    about: 'Turn a flag on',
    method: 'enable',
    kind: OperationKind.Enable,
    access: 'write',
    tells: 'done',
    merges: ['flag'],
    isOfLeaderless: true,
  },
  disable: {
    about: 'Turn a flag off',
    method: 'disable',
    kind: OperationKind.Disable,
    access: 'write',
    hasNoTimeToLive: true,
    tells: 'done',
    merges: ['flag'],
    isOfLeaderless: true,
  },
} as const satisfies Readonly<Record<string, OperationDescription>>;

export type OperationName = keyof typeof operations;
export const operationNames = Object.keys(operations) as readonly OperationName[];

const internalNames: Readonly<Record<number, string>> = {
  [OperationKind.PutPage]: 'import',
  [OperationKind.RestorePage]: 'restore',
  [OperationKind.Fence]: 'fence',
  [OperationKind.FenceKey]: 'fence',
  [OperationKind.LoggedGet]: 'get',
  [OperationKind.LoggedExists]: 'exists',
};

/** Returns the user-facing name for a wire operation code. */
export const operationNameOf = (kind: number): string =>
  operationNames.find((name) => operations[name].kind === kind) ?? internalNames[kind] ?? `kind ${kind}`;
