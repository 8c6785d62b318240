/**
 * The model's own names for operations and options. Each adapter has a table from these names to its API's spelling.
 * Keys and values are Latin-1 strings, one character for each byte.
 */

export type Scalar = string | number | boolean | null;

/** The type of each option's value, which determines how an adapter encodes it and what a mistyped value is. */
export const optionTypes = {
  ifAbsent: 'flag',
  ifRevision: 'count',
  ifValue: 'bytes',
  ttlMs: 'duration',
  keepTtl: 'flag',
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

export type Option = keyof typeof optionTypes;
export type OptionType = (typeof optionTypes)[Option];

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
  operand: Scalar;
  callback: true;
  /** `abortedMeanwhile`: by the function of a transaction. `abortedLater`: once the call is in flight. */
  signal: 'live' | 'aborted' | 'abortedMeanwhile' | 'abortedLater';
};

export type Options = { readonly [Name in Option]?: ValueOfType[(typeof optionTypes)[Name]] };

const calling = ['timeoutMs', 'signal'] as const;
const merging = ['field', 'strict'] as const;
const reading = [...calling, ...merging, 'consistency', 'readQuorum', 'maxStalenessMs', 'available'] as const;
const mergingWrite = [...calling, ...merging, 'context', 'writeQuorum'] as const;
export const conditions = ['ifAbsent', 'ifRevision', 'ifValue'] as const;
const writing = [...mergingWrite, ...conditions, 'requestId'] as const;
const orderedWrite = [...calling, ...conditions, 'requestId'] as const;
const leased = ['ttlMs', 'lease', 'leaseRevision'] as const;
const ranging = [...calling, 'prefix', 'consistency', 'available', 'stallTimeoutMs', 'onLevel'] as const;
const counting = [...ranging, 'filter', 'gte', 'lt', 'withOver', 'snapshot'] as const;
const listing = [...counting, 'afterKey', 'reverse', 'limit'] as const;
const inTransaction = ['inBucket', ...conditions] as const;
const settings = [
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
export const operationOptions = {
  get: [...reading, 'revision'],
  history: [...calling, 'consistency', 'readQuorum', 'maxStalenessMs', 'available', 'revision'],
  exists: reading,
  ttl: reading,
  put: [...writing, ...leased, 'keepTtl'],
  putIfAbsent: [...calling, 'requestId', ...leased],
  cas: [...orderedWrite, ...leased, 'keepTtl'],
  del: [...writing, 'purge'],
  getdel: [...orderedWrite, 'maxOldValueBytes'],
  incr: [...writing, 'ttlMs', 'keepTtl', 'by'],
  append: [...orderedWrite, 'ttlMs', 'keepTtl'],
  touch: [...writing, 'ttlMs'],
  grant: ['timeoutMs', 'ttlMs', 'requestId'],
  renew: ['timeoutMs', 'ifRevision'],
  revoke: ['timeoutMs', 'ifRevision'],
  lease: ['timeoutMs', 'ifRevision'],
  add: [...mergingWrite, 'ttlMs'],
  remove: mergingWrite,
  contains: [...calling, ...merging, 'consistency', 'readQuorum', 'available'],
  members: [...calling, ...merging, 'consistency', 'readQuorum', 'available'],
  edit: [...mergingWrite, 'ttlMs'],
  enable: [...mergingWrite, 'ttlMs'],
  disable: mergingWrite,
  update: [...calling, ...merging, 'ttlMs', 'keepTtl', 'requestId', 'initial'],
  getMany: reading,
  putMany: [...writing, ...leased, 'keepTtl'],
  deleteMany: [...writing, 'purge'],
  deletePrefix: ['timeoutMs', 'dryRun'],
  getTogether: calling,
  scan: [...listing, 'keysOnly', 'withExpiry'],
  keys: listing,
  count: [...counting, 'limit'],
  find: [...ranging, 'reverse', 'limit', 'keysOnly', 'afterToken', 'onMore', 'everyPlace'],
  findCount: [...ranging, 'everyPlace'],
  findRank: [...ranging, 'reverse'],
  'find.where': ['equals', 'eq', 'above', 'atLeast', 'below', 'atMost', 'startsWith'],
  txn: [...calling, 'requestId'],
  'txn.when': ['inBucket', 'is', 'hasRevision', 'hasValue', 'hasNumber'],
  'txn.get': ['inBucket'],
  'txn.put': [...inTransaction, 'ttlMs', 'keepTtl'],
  'txn.del': inTransaction,
  'txn.incr': [...inTransaction, 'ttlMs', 'keepTtl', 'by'],
  'txn.append': [...inTransaction, 'ttlMs', 'keepTtl'],
  'txn.touch': [...inTransaction, 'ttlMs'],
  transact: [...calling, 'requestId'],
  'transact.get': ['inBucket'],
  'transact.put': [...inTransaction, 'ttlMs', 'keepTtl'],
  'transact.del': inTransaction,
  buckets: [],
  createBucket: [...settings, 'ifMissing'],
  changeBucket: settings,
  removeBucket: [],
  createIndex: ['unique', 'signal'],
  dropIndex: [],
} as const satisfies Record<string, readonly Option[]>;

export type Op = keyof typeof operationOptions;
export const ops = Object.keys(operationOptions) as readonly Op[];
export const optionsOf = (op: Op): readonly Option[] => operationOptions[op];

/** The operations of src/protocol/operations/catalogue.ts. */
export const keyOps: readonly Op[] = ops.slice(0, ops.indexOf('disable') + 1);
export const adminOps: readonly Op[] = ops.slice(ops.indexOf('buckets'));
export const findOps: readonly Op[] = ['find', 'findCount', 'findRank'];
export const queryOps: readonly Op[] = ['scan', 'keys', 'count', ...findOps];
export const leaseOps: readonly Op[] = ['grant', 'renew', 'revoke', 'lease'];

const partsByOp = new Map(ops.map((whole) => [whole, ops.filter((op) => op.startsWith(`${whole}.`))]));
export const partsOf = (whole: Op): readonly Op[] => partsByOp.get(whole) ?? [];

export const readOps: readonly Op[] = [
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

export type Mistake =
  /** An extra option whose name resembles none, which makes an API list the ones that it knows. */
  | { readonly type: 'unknown'; readonly option?: never }
  /** The option has a good value. `foreign`: it belongs to other operations. */
  | { readonly type: 'misspelt' | 'foreign'; readonly option: Option }
  | { readonly type: 'mistyped'; readonly option: Option; readonly value: unknown };

/** An operation, or a part of one. */
export type Call = {
  readonly op: Op;
  readonly bucket: string;
  /** Also the name of a lease or of an index, and the prefix of `deletePrefix`. */
  readonly key: string;
  /** Also a member, and the path of an index. */
  readonly value: string;
  readonly options: Options;
  /** The keys of a multi-key call. */
  readonly keys?: readonly string[];
  /** The conditions of a find; the comparisons and operations of a transaction, in this order. */
  readonly parts?: readonly Call[];
  /** The part belongs to the branch that runs when a comparison fails. */
  readonly isElse?: boolean;
  readonly mistake?: Mistake;
};

export const callOf = (op: Op, bucket: string, key = '', value = '', options: Options = {}): Call => ({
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

export const withParts = (call: Call): readonly Call[] => [call, ...(call.parts ?? [])];

/** Changes the call itself or its first part that is an `op`. */
export function changed(call: Call, op: Op, change: (focus: Call) => Call): Call {
  if (call.op === op) return change(call);
  const at = (call.parts ?? []).findIndex((part) => part.op === op);
  return { ...call, parts: (call.parts ?? []).map((part, place) => (place === at ? change(part) : part)) };
}

export function without(call: Call, option: Option): Call {
  const { [option]: _dropped, ...options } = call.options;
  return { ...call, options };
}

export type Fields = Readonly<Record<string, unknown>>;

/** The result of a call, or `{ error: { code, happened, ... } }`. */
export type Outcome = Fields & { readonly error?: Fields };

export const hourMs = 3_600_000;
/** No read shows the TTL of a member or a flag. So they get this one, which expires before the next call. */
export const instantMs = 1;
/** No key reaches this revision. */
export const futureRevision = 999_999_999;
