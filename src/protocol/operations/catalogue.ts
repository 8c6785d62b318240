/**
 * The catalogue of single-key operations, each described once. The NATS API, the client, permissions, `kvctl` and the
 * tables of docs/api.md are derived from it. The effect of each write is implemented in
 * src/storage/state-machine/commands. The options of each operation are in request-options.ts.
 *
 * If the state machine has a command for it, a new operation needs only an entry here and a method in
 * src/client/core/client.ts.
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
export type ResponseBody = 'value' | 'found' | 'ttlMs' | 'number' | 'members' | 'versions' | 'keys';

export type ArgumentKind = 'value' | 'amount' | 'member' | 'changes';

export type CatalogueEntry = {
  /** A one-line summary for help texts and docs. */
  readonly summary: string;
  /** The client method. Several operations may share one method with different options. */
  readonly method: string;
  /** The operation code in requests to nodes. */
  readonly kind: OperationKind;
  readonly access: 'read' | 'write';
  /** The argument besides the key. An amount defaults to 1. */
  readonly argument?: ArgumentKind;
  /** A description of that argument. */
  readonly argumentSummary?: string;
  /**
   * For a write: by default a condition is optional. `needed` requires one, and `absent` means that the key must not
   * exist.
   */
  readonly condition?: 'needed' | 'absent';
  /** The key is the name of a lease. */
  readonly isLeaseOperation?: true;
  readonly result: ResultKind;
  readonly responseBody?: ResponseBody;
  /** A missing key is a normal result, not an error. */
  readonly allowsMissingKey?: true;
  /**
   * The merge kinds of a leaderless bucket (or map field) that support the operation. Absent means all, and empty means
   * that leaderless buckets do not support it.
   */
  readonly merges?: readonly MergeKind[];
  /** Only leaderless buckets support the operation. */
  readonly isLeaderlessOnly?: true;
};

export const operations = {
  get: {
    summary: 'Read a value',
    method: 'get',
    kind: OperationKind.Get,
    access: 'read',
    result: 'value',
    responseBody: 'value',
  },
  history: {
    summary: 'List the stored versions of a key',
    method: 'history',
    kind: OperationKind.History,
    access: 'read',
    result: 'versions',
    responseBody: 'versions',
    merges: [],
  },
  exists: {
    summary: 'Check whether a key exists',
    method: 'exists',
    kind: OperationKind.Exists,
    access: 'read',
    result: 'facts',
    responseBody: 'found',
    allowsMissingKey: true,
  },
  ttl: {
    summary: 'Get the remaining TTL of a key',
    method: 'exists',
    kind: OperationKind.Exists,
    access: 'read',
    result: 'facts',
    responseBody: 'ttlMs',
  },
  put: {
    summary: 'Store a value',
    method: 'put',
    kind: OperationKind.Put,
    access: 'write',
    argument: 'value',
    argumentSummary: 'the value',
    result: 'revision',
    merges: ['siblings', 'newest'],
  },
  putIfAbsent: {
    summary: 'Store a value if the key does not exist',
    method: 'put',
    kind: OperationKind.Put,
    access: 'write',
    argument: 'value',
    argumentSummary: 'the value',
    condition: 'absent',
    result: 'revision',
    merges: ['siblings', 'newest'],
  },
  cas: {
    summary: 'Replace a value only if it is unchanged (compare-and-swap)',
    method: 'put',
    kind: OperationKind.Put,
    access: 'write',
    argument: 'value',
    argumentSummary: 'the new value',
    condition: 'needed',
    result: 'revision',
    merges: ['siblings', 'newest'],
  },
  del: {
    summary: 'Delete a key',
    method: 'delete',
    kind: OperationKind.Delete,
    access: 'write',
    result: 'found',
    allowsMissingKey: true,
  },
  getdel: {
    summary: 'Atomically get the value of a key and delete the key',
    method: 'getdel',
    kind: OperationKind.Delete,
    access: 'write',
    result: 'oldValue',
    responseBody: 'value',
    merges: [],
  },
  incr: {
    summary: 'Increment a number',
    method: 'incr',
    kind: OperationKind.Increment,
    access: 'write',
    argument: 'amount',
    argumentSummary: 'the amount as decimal text; empty: 1',
    result: 'number',
    responseBody: 'number',
    merges: ['counter'],
  },
  append: {
    summary: 'Append to a value',
    method: 'append',
    kind: OperationKind.Append,
    access: 'write',
    argument: 'value',
    argumentSummary: 'the bytes to append',
    result: 'length',
    merges: [],
  },
  touch: {
    summary: 'Change the TTL of a key',
    method: 'touch',
    kind: OperationKind.Touch,
    access: 'write',
    result: 'found',
    allowsMissingKey: true,
    merges: ['siblings', 'newest'],
  },
  grant: {
    summary: 'Create a lease that keys can be attached to',
    method: 'grant',
    kind: OperationKind.GrantLease,
    access: 'write',
    isLeaseOperation: true,
    result: 'revision',
    merges: [],
  },
  renew: {
    summary: 'Restart the TTL of a lease',
    method: 'renew',
    kind: OperationKind.RenewLease,
    access: 'write',
    isLeaseOperation: true,
    result: 'revision',
    merges: [],
  },
  revoke: {
    summary: 'End a lease and delete its keys',
    method: 'revoke',
    kind: OperationKind.EndLease,
    access: 'write',
    isLeaseOperation: true,
    result: 'found',
    allowsMissingKey: true,
    merges: [],
  },
  lease: {
    summary: 'Get the remaining TTL and the keys of a lease',
    method: 'lease',
    kind: OperationKind.ShowLease,
    access: 'read',
    isLeaseOperation: true,
    result: 'lease',
    responseBody: 'keys',
    merges: [],
  },
  add: {
    summary: 'Add a member to a set',
    method: 'add',
    kind: OperationKind.Add,
    access: 'write',
    argument: 'member',
    argumentSummary: 'the member',
    result: 'done',
    merges: ['set'],
    isLeaderlessOnly: true,
  },
  remove: {
    summary: 'Remove a member from a set',
    method: 'remove',
    kind: OperationKind.Remove,
    access: 'write',
    argument: 'member',
    argumentSummary: 'the member',
    result: 'done',
    merges: ['set'],
    isLeaderlessOnly: true,
  },
  contains: {
    summary: 'Check whether a set contains a member',
    method: 'contains',
    kind: OperationKind.Contains,
    access: 'read',
    argument: 'member',
    argumentSummary: 'the member',
    result: 'membership',
    responseBody: 'found',
    allowsMissingKey: true,
    merges: ['set'],
    isLeaderlessOnly: true,
  },
  members: {
    summary: 'List the members of a set, or the siblings of a key',
    method: 'members',
    kind: OperationKind.Get,
    access: 'read',
    result: 'members',
    responseBody: 'members',
    allowsMissingKey: true,
    merges: ['set', 'siblings'],
    isLeaderlessOnly: true,
  },
  edit: {
    summary: 'Change many members or fields in one write',
    method: 'edit',
    kind: OperationKind.Edit,
    access: 'write',
    argument: 'changes',
    argumentSummary: 'a JSON list of changes',
    result: 'done',
    merges: ['set', 'map'],
    isLeaderlessOnly: true,
  },
  enable: {
    summary: 'Turn a flag on',
    method: 'enable',
    kind: OperationKind.Enable,
    access: 'write',
    result: 'done',
    merges: ['flag'],
    isLeaderlessOnly: true,
  },
  disable: {
    summary: 'Turn a flag off',
    method: 'disable',
    kind: OperationKind.Disable,
    access: 'write',
    result: 'done',
    merges: ['flag'],
    isLeaderlessOnly: true,
  },
} as const satisfies Readonly<Record<string, CatalogueEntry>>;

export type OperationName = keyof typeof operations;
export const operationNames = Object.keys(operations) as readonly OperationName[];

/** The compiler asks for a name here when a kind is added that no operation of the catalogue has. */
const internalOperationNames: Readonly<
  Record<number, string> & Record<Exclude<OperationKind, (typeof operations)[OperationName]['kind']>, string>
> = {
  [OperationKind.Purge]: 'purge',
  [OperationKind.Trim]: 'trim',
  [OperationKind.Refuse]: 'refused write',
  [OperationKind.Transaction]: 'txn',
  [OperationKind.Decision]: 'txn decision',
  [OperationKind.Restore]: 'restore',
  [OperationKind.TakeOver]: 'mirror',
  [OperationKind.Replay]: 'replay',
  [OperationKind.PutPage]: 'import',
  [OperationKind.RestorePage]: 'restore',
  [OperationKind.Fence]: 'fence',
  [OperationKind.FenceKey]: 'fence',
  [OperationKind.LoggedGet]: 'get',
  [OperationKind.LoggedExists]: 'exists',
};

/** Returns the user-facing name for a wire operation code. */
export const operationNameOf = (kind: number): string =>
  operationNames.find((name) => operations[name].kind === kind) ?? internalOperationNames[kind] ?? `kind ${kind}`;
