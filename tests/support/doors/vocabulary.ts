/**
 * The model's own names for operations and options. Each adapter has a table from these names to its API's spelling.
 * Keys and values are Latin-1 strings, one character for each byte.
 */

export type ModelScalar = string | number | boolean | null;

/** The type of each option's value, which determines how an adapter encodes it and what a mistyped value is. */
export const optionTypes = {
  ifAbsent: 'flag',
  ifRevision: 'count',
  ifValue: 'bytes',
  ttlMs: 'duration',
  keepTtl: 'flag',
  keepLifetime: 'flag',
  requestId: 'text',
  purge: 'flag',
  lease: 'bytes',
  leaseRevision: 'count',
  maxOldValueBytes: 'count',
  by: 'amount',
  revision: 'count',
  consistency: 'word',
  readQuorum: 'count',
  maxStalenessMs: 'duration',
  available: 'flag',
  timeoutMs: 'duration',
  signal: 'signal',
  initial: 'any',
  dryRun: 'flag',
  field: 'bytes',
  strict: 'flag',
  context: 'text',
  writeQuorum: 'count',
  // Scans and finds.
  prefix: 'bytes',
  filter: 'text',
  gte: 'bytes',
  lt: 'bytes',
  afterKey: 'bytes',
  afterToken: 'text',
  reverse: 'flag',
  limit: 'count',
  keysOnly: 'flag',
  withExpiry: 'flag',
  withOver: 'flag',
  snapshot: 'flag',
  everyPlace: 'flag',
  stallTimeoutMs: 'duration',
  onLevel: 'callback',
  onMore: 'callback',
  // The conditions of a find. `equals` is the value alone, in place of an object of conditions.
  equals: 'operand',
  eq: 'operand',
  above: 'operand',
  atLeast: 'operand',
  below: 'operand',
  atMost: 'operand',
  startsWith: 'operand',
  // Parts of a transaction.
  is: 'word',
  hasRevision: 'count',
  hasValue: 'bytes',
  hasNumber: 'amount',
  inBucket: 'text',
  // Administration.
  mode: 'word',
  defaultLevel: 'word',
  maxValueBytes: 'count',
  cacheShare: 'fraction',
  cacheEvict: 'word',
  maxBytes: 'count',
  evict: 'word',
  history: 'count',
  ordered: 'flag',
  markerTtlMs: 'count',
  announce: 'flag',
  merge: 'word',
  unique: 'flag',
  ifMissing: 'flag',
} as const;

export type OptionName = keyof typeof optionTypes;
export type OptionType = (typeof optionTypes)[OptionName];

type ValueOfType = {
  flag: boolean;
  count: number;
  amount: number;
  fraction: number;
  duration: number;
  bytes: string;
  text: string;
  word: string;
  any: string;
  operand: ModelScalar;
  callback: true;
  /** `abortedMeanwhile`: by the function of a transaction. `abortedLater`: once the call is in flight. */
  signal: 'live' | 'aborted' | 'abortedMeanwhile' | 'abortedLater';
};

export type ModelOptions = { readonly [Name in OptionName]?: ValueOfType[(typeof optionTypes)[Name]] };

const callOptions = ['timeoutMs', 'signal'] as const;
const leaderlessOptions = ['field', 'strict'] as const;
const readOptions = [
  ...callOptions,
  ...leaderlessOptions,
  'consistency',
  'readQuorum',
  'maxStalenessMs',
  'available',
] as const;
const leaderlessWriteOptions = [...callOptions, ...leaderlessOptions, 'context', 'writeQuorum'] as const;
export const conditions = ['ifAbsent', 'ifRevision', 'ifValue'] as const;
const writeOptions = [...leaderlessWriteOptions, ...conditions, 'requestId'] as const;
const raftWriteOptions = [...callOptions, ...conditions, 'requestId'] as const;
const leaseOptions = ['ttlMs', 'lease', 'leaseRevision'] as const;
const rangeOptions = [...callOptions, 'prefix', 'consistency', 'available', 'stallTimeoutMs', 'onLevel'] as const;
const countOptions = [...rangeOptions, 'filter', 'gte', 'lt', 'withOver', 'snapshot'] as const;
const listOptions = [...countOptions, 'afterKey', 'reverse', 'limit'] as const;
const transactionPartOptions = ['inBucket', ...conditions] as const;
const bucketSettings = [
  'mode',
  'defaultLevel',
  'ttlMs',
  'maxValueBytes',
  'cacheShare',
  'cacheEvict',
  'maxBytes',
  'evict',
  'history',
  'ordered',
  'markerTtlMs',
  'announce',
  'merge',
  'writeQuorum',
  'readQuorum',
  'strict',
] as const;

/** The options of each operation, in any API. A name with a dot is a part of the operation before the dot. */
const operationOptions = {
  get: [...readOptions, 'revision'],
  history: [...callOptions, 'consistency', 'readQuorum', 'maxStalenessMs', 'available', 'revision'],
  exists: readOptions,
  ttl: readOptions,
  put: [...writeOptions, ...leaseOptions, 'keepTtl', 'keepLifetime'],
  putIfAbsent: [...callOptions, 'requestId', ...leaseOptions],
  cas: [...raftWriteOptions, ...leaseOptions, 'keepTtl', 'keepLifetime'],
  del: [...writeOptions, 'purge'],
  getdel: [...raftWriteOptions, 'maxOldValueBytes'],
  incr: [...writeOptions, 'ttlMs', 'keepTtl', 'by'],
  append: [...raftWriteOptions, 'ttlMs', 'keepTtl'],
  touch: [...writeOptions, 'ttlMs'],
  grant: ['timeoutMs', 'ttlMs', 'requestId'],
  renew: ['timeoutMs', 'ifRevision'],
  revoke: ['timeoutMs', 'ifRevision'],
  lease: ['timeoutMs', 'ifRevision'],
  add: [...leaderlessWriteOptions, 'ttlMs'],
  remove: leaderlessWriteOptions,
  contains: [...callOptions, ...leaderlessOptions, 'consistency', 'readQuorum', 'available'],
  members: [...callOptions, ...leaderlessOptions, 'consistency', 'readQuorum', 'available'],
  edit: [...leaderlessWriteOptions, 'ttlMs'],
  enable: [...leaderlessWriteOptions, 'ttlMs'],
  disable: leaderlessWriteOptions,
  update: [...callOptions, ...leaderlessOptions, 'ttlMs', 'keepTtl', 'requestId', 'initial'],
  getMany: readOptions,
  putMany: [...writeOptions, ...leaseOptions, 'keepTtl', 'keepLifetime'],
  deleteMany: [...writeOptions, 'purge'],
  deletePrefix: ['timeoutMs', 'dryRun'],
  getTogether: callOptions,
  scan: [...listOptions, 'keysOnly', 'withExpiry'],
  keys: listOptions,
  count: [...countOptions, 'limit'],
  find: [...rangeOptions, 'reverse', 'limit', 'keysOnly', 'afterToken', 'onMore', 'everyPlace'],
  findCount: [...rangeOptions, 'everyPlace'],
  findRank: [...rangeOptions, 'reverse'],
  'find.where': ['equals', 'eq', 'above', 'atLeast', 'below', 'atMost', 'startsWith'],
  txn: [...callOptions, 'requestId'],
  'txn.when': ['inBucket', 'is', 'hasRevision', 'hasValue', 'hasNumber'],
  'txn.get': ['inBucket'],
  'txn.put': [...transactionPartOptions, 'ttlMs', 'keepTtl', 'keepLifetime'],
  'txn.del': transactionPartOptions,
  'txn.incr': [...transactionPartOptions, 'ttlMs', 'keepTtl', 'by'],
  'txn.append': [...transactionPartOptions, 'ttlMs', 'keepTtl'],
  'txn.touch': [...transactionPartOptions, 'ttlMs'],
  transact: [...callOptions, 'requestId'],
  'transact.get': ['inBucket'],
  'transact.put': [...transactionPartOptions, 'ttlMs', 'keepTtl', 'keepLifetime'],
  'transact.del': transactionPartOptions,
  'transact.incr': [...transactionPartOptions, 'ttlMs', 'keepTtl', 'by'],
  buckets: [],
  createBucket: [...bucketSettings, 'ifMissing'],
  changeBucket: bucketSettings,
  removeBucket: [],
  createIndex: ['unique', 'signal'],
  dropIndex: [],
} as const satisfies Record<string, readonly OptionName[]>;

export type ModelOp = keyof typeof operationOptions;
const ops = Object.keys(operationOptions) as readonly ModelOp[];
export const optionsOf = (op: ModelOp): readonly OptionName[] => operationOptions[op];

/** The operations of src/protocol/operations/catalogue.ts. */
export const keyOps: readonly ModelOp[] = ops.slice(0, ops.indexOf('disable') + 1);
export const adminOps: readonly ModelOp[] = ops.slice(ops.indexOf('buckets'));
export const findOps: readonly ModelOp[] = ['find', 'findCount', 'findRank'];
export const queryOps: readonly ModelOp[] = ['scan', 'keys', 'count', ...findOps];
export const leaseOps: readonly ModelOp[] = ['grant', 'renew', 'revoke', 'lease'];

const partsByOp = new Map(ops.map((parentOp) => [parentOp, ops.filter((op) => op.startsWith(`${parentOp}.`))]));
export const partsOf = (parentOp: ModelOp): readonly ModelOp[] => partsByOp.get(parentOp) ?? [];

export const readOps: readonly ModelOp[] = [
  'get',
  'history',
  'exists',
  'ttl',
  'lease',
  'contains',
  'members',
  'getMany',
  'getTogether',
  ...queryOps,
  'buckets',
];

export type CallMistake =
  /** An extra option whose name resembles none, which makes an API list the ones that it knows. */
  | { readonly type: 'unknown'; readonly option?: never }
  /** The option has a good value. `foreign`: it belongs to other operations. */
  | { readonly type: 'misspelt' | 'foreign'; readonly option: OptionName }
  | { readonly type: 'mistyped'; readonly option: OptionName; readonly value: unknown };

/** An operation, or a part of one. */
export type ModelCall = {
  readonly op: ModelOp;
  readonly bucket: string;
  /** Also the name of a lease or of an index, and the prefix of `deletePrefix`. */
  readonly key: string;
  /** Also a member, and the path of an index. */
  readonly value: string;
  readonly options: ModelOptions;
  /** The keys of a multi-key call. */
  readonly keys?: readonly string[];
  /** The conditions of a find; the comparisons and operations of a transaction, in this order. */
  readonly parts?: readonly ModelCall[];
  /** The part belongs to the branch that runs when a comparison fails. */
  readonly isElse?: boolean;
  readonly mistake?: CallMistake;
};

export const callOf = (op: ModelOp, bucket: string, key = '', value = '', options: ModelOptions = {}): ModelCall => ({
  op,
  bucket,
  key,
  value,
  options,
});

type SetChange<Member> = { readonly op: 'add' | 'remove'; readonly members: readonly Member[] };

/** What an `edit` does: it adds the value of its call and one more member, and removes two others. */
export const changesOf = <Member>(value: string, encode: (member: string) => Member): SetChange<Member>[] => [
  { op: 'add', members: [value, 'extra'].map((member) => encode(member)) },
  { op: 'remove', members: [value === 'x' ? 'yz' : 'x', 'never'].map((member) => encode(member)) },
];

export const withParts = (call: ModelCall): readonly ModelCall[] => [call, ...(call.parts ?? [])];

/** Whether one `kind` can express the settings. None means "not ordered", or both ordered and leaderless. */
export const hasOneKind = ({ options: { ordered, mode } }: ModelCall): boolean =>
  ordered === undefined || (ordered === true && mode !== 'leaderless');

/** Changes the call itself or its first part that is an `op`. */
export function withChangedPart(call: ModelCall, op: ModelOp, change: (focus: ModelCall) => ModelCall): ModelCall {
  if (call.op === op) return change(call);
  const at = (call.parts ?? []).findIndex((part) => part.op === op);
  return { ...call, parts: (call.parts ?? []).map((part, index) => (index === at ? change(part) : part)) };
}

export function withoutOption(call: ModelCall, option: OptionName): ModelCall {
  const { [option]: _dropped, ...options } = call.options;
  return { ...call, options };
}

export type ModelFields = Readonly<Record<string, unknown>>;

/** The result of a call, or `{ error: { code, happened, ... } }`. */
export type CallOutcome = ModelFields & { readonly error?: ModelFields };

export const hourMs = 3_600_000;
/** No read shows the TTL of a member or a flag. So they get this one, which expires before the next call. */
export const instantTtlMs = 1;
/** No key reaches this revision. */
export const futureRevision = 999_999_999;

/** Without these a call does more, so they must not be named and left without a value. */
export const restrictingOptions: readonly string[] = [
  ...['ifAbsent', 'ifRevision', 'ifValue', 'context'],
  ...['field', 'prefix', 'filter', 'gte', 'lt'],
];
