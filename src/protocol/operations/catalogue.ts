/**
 * Every operation on one key, described once. The public API, the client, permissions, `kvctl` and the tables of
 * docs/api.md take theirs from here. What a write does to its key stands in src/storage/state-machine/commands.
 *
 * A new operation is an entry here and a method in src/client/direct/key-methods.ts, where the state machine has a command for it.
 */
import { type MergeKind, OperationKind } from '../wire/index.js';

/** What an operation tells once it is done; how that looks is for each door. */
export type Told =
  /** The value with its facts (revision, how it was read, when it expires); nothing of a key that is not there. */
  | 'value'
  /** The same without the value. */
  | 'facts'
  | 'revision'
  /** Whether the key was there, and the revision of the write. */
  | 'found'
  /** What a number came to. */
  | 'number'
  /** How long a value is now. */
  | 'length'
  /** The value that a write replaced or removed, and the revision of the write; nothing where the key was not there. */
  | 'oldValue'
  /** All members of a set; none where there is no such key. */
  | 'members'
  /** Whether a member is in a set. */
  | 'membership'
  /** What was written under a key, the newest last; nothing of a key that has no version left. */
  | 'versions'
  /** That it is done: there is nothing else to tell of it. */
  | 'done'
  /** How long a lease has left, and what hangs on it; nothing where there is no such lease. */
  | 'lease';

/** The field that is the whole body of an answer where the key stands in the subject. */
export type AnswerBody = 'value' | 'found' | 'ttlMs' | 'number' | 'members' | 'versions' | 'keys';

export type OperationDescription = {
  /** In one line, for whoever looks for it. */
  readonly about: string;
  /** What the client calls it. Several operations may be one method with other options. */
  readonly method: string;
  /** How nodes are asked. */
  readonly kind: OperationKind;
  readonly access: 'read' | 'write';
  /** Beside the key. An amount is 1 where it is left out. */
  readonly takes?: 'value' | 'amount' | 'member' | 'changes';
  /** What that is, in words. */
  readonly taken?: string;
  /** Of a write: one may be given unless this says otherwise. `absent`: there must be no such key. */
  readonly condition?: 'needed' | 'absent';
  /** Of a write that leaves nothing behind. */
  readonly hasNoTimeToLive?: true;
  /** Of a read: a revision may be named. */
  readonly readsVersions?: true;
  /** Of a write: the key may hang on a lease. */
  readonly mayHang?: true;
  /** Its key is the name of a lease. */
  readonly isOfLease?: true;
  /** Of a removal: the older versions may go with it. */
  readonly mayPurge?: true;
  readonly tells: Told;
  readonly answerBody?: AnswerBody;
  /** A key that is not there is an answer, no error. */
  readonly tellsOfMissingKeys?: true;
  /** In leaderless buckets: how values must merge for it, or those of a map's field. Absent: in whatever way. Empty: it is not for them. */
  readonly merges?: readonly MergeKind[];
  /** Buckets with a leader do not have it. */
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
    about: 'List the versions of a value that are kept',
    method: 'history',
    kind: OperationKind.History,
    access: 'read',
    readsVersions: true,
    tells: 'versions',
    answerBody: 'versions',
    merges: [],
  },
  exists: {
    about: 'Say whether there is such a key',
    method: 'exists',
    kind: OperationKind.Exists,
    access: 'read',
    tells: 'facts',
    answerBody: 'found',
    tellsOfMissingKeys: true,
  },
  ttl: {
    about: 'Say how long a key has to live',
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
    tells: 'revision',
    merges: ['siblings', 'newest'],
  },
  putIfAbsent: {
    about: 'Store a value where there is none',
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
    about: 'Replace a value only if nobody changed it meanwhile',
    method: 'put',
    kind: OperationKind.Put,
    access: 'write',
    takes: 'value',
    taken: 'the new value',
    condition: 'needed',
    mayHang: true,
    tells: 'revision',
    merges: ['siblings', 'newest'],
  },
  del: {
    about: 'Remove a key',
    method: 'delete',
    kind: OperationKind.Delete,
    access: 'write',
    hasNoTimeToLive: true,
    mayPurge: true,
    tells: 'found',
    tellsOfMissingKeys: true,
  },
  getdel: {
    about: 'Read a value and remove the key, in one step',
    method: 'getdel',
    kind: OperationKind.Delete,
    access: 'write',
    hasNoTimeToLive: true,
    tells: 'oldValue',
    answerBody: 'value',
    merges: [],
  },
  incr: {
    about: 'Add to a number',
    method: 'incr',
    kind: OperationKind.Increment,
    access: 'write',
    takes: 'amount',
    taken: 'the amount as decimal text; empty: 1',
    tells: 'number',
    answerBody: 'number',
    merges: ['counter'],
  },
  append: {
    about: 'Add to the end of a value',
    method: 'append',
    kind: OperationKind.Append,
    access: 'write',
    takes: 'value',
    taken: 'what is added to the end',
    tells: 'length',
    merges: [],
  },
  touch: {
    about: 'Give a key another time to live',
    method: 'touch',
    kind: OperationKind.Touch,
    access: 'write',
    tells: 'found',
    tellsOfMissingKeys: true,
    merges: ['siblings', 'newest'],
  },
  grant: {
    about: 'Begin a lease, which keys can hang on',
    method: 'grant',
    kind: OperationKind.GrantLease,
    access: 'write',
    isOfLease: true,
    tells: 'revision',
    merges: [],
  },
  renew: {
    about: 'Give a lease its whole time again',
    method: 'renew',
    kind: OperationKind.RenewLease,
    access: 'write',
    hasNoTimeToLive: true,
    isOfLease: true,
    tells: 'revision',
    merges: [],
  },
  revoke: {
    about: 'End a lease: the keys that hang on it go',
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
    about: 'Say how long a lease has left, and which keys hang on it',
    method: 'lease',
    kind: OperationKind.ShowLease,
    access: 'read',
    isOfLease: true,
    tells: 'lease',
    answerBody: 'keys',
    merges: [],
  },
  add: {
    about: 'Put a member into a set',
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
    about: 'Take a member out of a set',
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
    about: 'Say whether a member is in a set',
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
    about: 'List the members of a set, or all values that stand side by side',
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

/** As users know what has this kind on the wire. */
export const nameOfKind = (kind: number): string =>
  operationNames.find((name) => operations[name].kind === kind) ?? `kind ${kind}`;
