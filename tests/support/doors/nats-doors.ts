/**
 * Adapters for plain NATS requests: the key in the subject with headers, or the bucket in the subject with JSON or
 * protobuf, alone or in a batch. Beside a body, each option is at random a field, a header or both.
 */
import { headers, type Msg, type NatsConnection } from 'nats';
import { type Random, randomBetween, toJsonBytes } from '../../../src/base/index.js';
import { errorTexts } from '../wordings.js';
import { ignoredListOptions } from './client-doors.js';
import {
  bytesOf,
  comparisonNames,
  type Door,
  hangTimeoutMs,
  isPlainText,
  normalizeResult,
  type OptionNames,
  sameNames,
  spellOptions,
  unknownOption,
  whereNames,
  whereOf,
} from './door.js';
import { dataBuckets } from './generator.js';
import { multiKeyOutcomeOf } from './model.js';
import { decodeMessage, encodeMessage } from './protobuf.js';
import {
  type CallOutcome,
  changesOf,
  findOps,
  keyOps,
  type ModelCall,
  type ModelFields,
  type ModelOp,
  type OptionName,
  optionTypes,
  partsOf,
  restrictingOptions,
} from './vocabulary.js';

export type NatsLogins = { readonly application: NatsConnection; readonly administrator: NatsConnection };

const statusByCode: Readonly<Record<string, string>> = {
  BAD_REQUEST: '400',
  NOT_FOUND: '404',
  CONFLICT: '409',
  NOT_UNIQUE: '409',
  LEASE_OVER: '410',
  TOO_LARGE: '413',
};

const unsupportedOptions = { count: ['limit'], lease: ['ifRevision'] } as const;
const queries: readonly ModelOp[] = ['scan', 'count', ...findOps, 'find.where'];
const singleOps: Partial<Record<ModelOp, ModelOp>> = { getMany: 'get', putMany: 'put', deleteMany: 'del' };
const endpointOf = (op: ModelOp): string => (findOps.includes(op) ? 'find' : op);
const takesValue = (op: ModelOp): boolean => /^(txn\.)?(put|putIfAbsent|cas|append)$/.test(op);
const takesMember = (op: ModelOp): boolean => ['add', 'remove', 'contains'].includes(op);

async function request(
  nats: NatsConnection,
  subject: string,
  body: Uint8Array | string,
  headerFields: ModelFields,
): Promise<Msg> {
  const requestHeaders = headers();
  for (const [name, value] of Object.entries(headerFields)) requestHeaders.set(name, String(value));
  const snapshotNotTaken = new RegExp(`^(BUSY|TIMEOUT|NO_LEADER): ${errorTexts.snapshotNotTaken}`);
  for (;;) {
    const response = await nats.request(subject, body, { headers: requestHeaders, timeout: 2 * hangTimeoutMs });
    // A node retries a snapshot only briefly, which may not be enough on a slow machine.
    if (!snapshotNotTaken.test(response.headers?.get('Nats-Service-Error') ?? '')) return response;
  }
}

/** Releases the snapshot of a scan that has more pages, and returns the other fields of its response. */
async function releaseSnapshot(
  nats: NatsConnection,
  bucket: string,
  { snapshotId, ...fields }: ModelFields,
): Promise<ModelFields> {
  if (snapshotId) await request(nats, `kv.scan.${bucket}`, JSON.stringify({ snapshotId, release: true }), {});
  return fields;
}

/** Here a snapshot continues after a key only by its id. */
const canExpress = ({ options }: ModelCall): boolean => options.snapshot !== true || options.afterKey === undefined;

/** These operations report a missing key as an error; the rest report `found: false`. */
const missingIsError: readonly ModelOp[] = ['get', 'ttl', 'history', 'getdel', 'lease'];

function resultOf(op: ModelOp, fields: ModelFields): CallOutcome {
  const { error, resumeAfter, ...result } = normalizeResult(fields) as CallOutcome;
  if (error !== undefined) {
    const isMissing = error.code === 'NOT_FOUND' && /^no such (key|lease)$/.test(String(error.message));
    return isMissing && missingIsError.includes(op) ? { found: false } : { error };
  }
  if (missingIsError.includes(op) && result.found === false) return { error: { code: 'found: false' } };
  return { ...result, ...(op === 'find' ? { next: resumeAfter } : {}) };
}

/** An error is in the headers and in the body, which must agree. */
function checkedHeaders({ headers: receivedHeaders }: Msg, fields: ModelFields): ModelFields {
  const { code } = (fields.error ?? {}) as { code?: string };
  const errorHeaders = [
    receivedHeaders?.get('Nats-Service-Error').split(':')[0] ?? '',
    receivedHeaders?.get('Nats-Service-Error-Code') ?? '',
  ];
  const isSame = errorHeaders[0] === (code ?? '') && errorHeaders[1] === (statusByCode[code ?? ''] ?? errorHeaders[1]);
  return isSame ? fields : { error: { code: `${code} with the headers ${errorHeaders}` } };
}

const headerNames: OptionNames = {
  ifRevision: 'Kv-Expected-Revision',
  ttlMs: 'Kv-Ttl',
  keepTtl: 'Kv-Keep-Ttl',
  keepLifetime: 'Kv-Keep-Lifetime',
  requestId: 'Kv-Request-Id',
  purge: 'Kv-Purge',
  lease: 'Kv-Lease',
  leaseRevision: 'Kv-Lease-Revision',
  by: 'Kv-By',
  revision: 'Kv-At-Revision',
  consistency: 'Kv-Consistency',
  readQuorum: 'Kv-Read-Quorum',
  maxStalenessMs: 'Kv-Max-Staleness',
  available: 'Kv-Available',
  timeoutMs: 'Kv-Timeout',
  field: 'Kv-Field',
  strict: 'Kv-Strict',
  context: 'Kv-Context',
  writeQuorum: 'Kv-Write-Quorum',
  filter: 'Kv-Filter',
  gte: 'Kv-Gte',
  lt: 'Kv-Lt',
  limit: 'Kv-Limit',
  afterKey: 'Kv-After',
  afterToken: 'Kv-After',
  reverse: 'Kv-Reverse',
  keysOnly: 'Kv-Keys-Only',
  snapshot: 'Kv-Snapshot',
};

/** The names that refer to an earlier snapshot, which the model does not have. A count takes only the first. */
export const snapshotHeaders = ['Kv-Snapshot-Id', 'Kv-Renew', 'Kv-Release'];
export const snapshotFields = ['snapshotId', 'renew', 'release'];
const snapshotNames = (op: ModelOp, names: readonly string[]): readonly string[] =>
  op === 'scan' || op === 'keys' ? names : names.slice(0, op === 'count' ? 1 : 0);

const responseHeaders = {
  revision: 'Kv-Revision',
  expiresAtMs: 'Kv-Expires-At',
  found: 'Kv-Found',
  bytes: 'Kv-Bytes',
  grantedMs: 'Kv-Granted',
  keyCount: 'Kv-Key-Count',
  overlap: 'Kv-Overlap',
};

/** The result field that the body of a response carries. */
const responseBodies: Partial<Record<ModelOp, string>> = {
  history: 'versions',
  exists: 'found',
  ttl: 'ttlMs',
  incr: 'number',
  lease: 'keys',
  contains: 'found',
  members: 'members',
  count: 'count',
  findCount: 'count',
  findRank: 'rank',
};

function rawFields(op: ModelOp, response: Msg): ModelFields {
  const header = (name: string): string | undefined => response.headers?.get(name) || undefined;
  if (header('Nats-Service-Error') !== undefined) return checkedHeaders(response, response.json());
  if (op === 'scan' || op === 'find') return response.json();
  const headerFields = Object.entries(responseHeaders).map(([name, headerName]) => [
    name,
    JSON.parse(header(headerName) ?? 'null'),
  ]);
  const field = responseBodies[op];
  const isJson = field !== undefined && response.data.length > 0;
  return {
    ...Object.fromEntries(headerFields),
    consistency: header('Kv-Consistency'),
    context: header('Kv-Context'),
    ...(isJson ? { [field]: response.json() } : { value: response.data }),
  };
}

function rawDoor({ application }: NatsLogins, flipCoin: () => boolean): Door {
  const names = (op: ModelOp): OptionNames => {
    if (op === 'find.where') return whereNames;
    return queries.includes(op) ? { ...headerNames, prefix: '(prefix)' } : headerNames;
  };
  async function send(call: ModelCall): Promise<CallOutcome> {
    const { op, bucket, key, value } = call;
    const { '(prefix)': prefix = '', [unknownOption]: unknown, ...options } = spellOptions(call, names(op));
    const headerFields: Record<string, unknown> = { 'Kv-Timeout': hangTimeoutMs, ...options };
    if (unknown !== undefined) headerFields[`Kv-${unknownOption}`] = unknown;
    if (op === 'findCount') headerFields['Kv-Count'] = true;
    if (op === 'findRank') headerFields['Kv-Rank'] = key;
    let body: Uint8Array | string = takesValue(op) || takesMember(op) ? bytesOf(value) : '';
    if (op === 'edit') body = changesText(value);
    if (findOps.includes(op)) body = JSON.stringify(whereOf(call));
    if (call.mistake === undefined && flipCoin()) {
      // The alternative encoding: the amount as the body, and bytes in base64.
      if (op === 'incr') body = String(headerFields['Kv-By'] ?? '');
      delete headerFields['Kv-By'];
      for (const name of ['Kv-Field', 'Kv-Lease', 'Kv-Gte', 'Kv-Lt'].filter((header) => header in headerFields)) {
        headerFields[`${name}-B64`] = bytesOf(headerFields[name]).toString('base64');
        delete headerFields[name];
      }
    }
    const subjectSuffix = queries.includes(op) ? String(prefix).replace(/(?<=^|\.)$/, '>') : key;
    const response = await request(application, `kv.${endpointOf(op)}.${bucket}.${subjectSuffix}`, body, headerFields);
    return resultOf(op, await releaseSnapshot(application, bucket, rawFields(op, response)));
  }
  return {
    name: 'raw NATS',
    ops: [...keyOps, ...queries],
    names,
    unsupportedOptions,
    ignoredOptions,
    canExpress,
    adapterNames: (op) =>
      findOps.includes(op)
        ? ['Kv-Count', 'Kv-Rank']
        : ['Kv-Session', ...snapshotNames(op, snapshotHeaders), ...(op === 'scan' ? ['Kv-Lifetimes'] : [])],
    omittedFields: (op) => (op === 'get' ? ['siblings'] : []),
    canMistype: (op, option, value) => (op === 'find.where' ? isJsonValue(value) : isBadAsText(option, value)),
    send,
  };
}

/** In a header or a flag every value is text, so options that take any text cannot be mistyped. */
export const isBadAsText = (option: OptionName, value: unknown): boolean =>
  !['bytes', 'text', 'operand'].includes(optionTypes[option]) && typeof value !== 'object' && value !== undefined;

/** JSON turns NaN into null, and a date into text. */
export const isJsonValue = (value: unknown): boolean =>
  value !== undefined && !Number.isNaN(value) && !(value instanceof Date);

const readOptions: readonly OptionName[] = ['consistency', 'readQuorum', 'maxStalenessMs', 'available'];

/** A lease is always read from the leader, and a second renewal or revocation does no harm. */
function ignoredOptions(op: ModelOp): readonly OptionName[] {
  if (op === 'lease') return readOptions;
  // A batch of reads is several `get` operations, and `get` has this option.
  if (op === 'getMany') return ['revision'];
  return op === 'renew' || op === 'revoke' ? ['requestId'] : (ignoredListOptions[op] ?? []);
}

const fieldNames: OptionNames = {
  ...sameNames('keepTtl', 'keepLifetime', 'filter'),
  ...sameNames('ifAbsent', 'ttlMs', 'requestId', 'purge', 'lease', 'leaseRevision', 'by', ...readOptions, 'timeoutMs'),
  ...sameNames('field', 'strict', 'context', 'writeQuorum', 'prefix', 'gte', 'lt', 'reverse', 'limit', 'keysOnly'),
  snapshot: 'snapshot',
  ifRevision: 'expectedRevision',
  ifValue: 'expectedValue',
  revision: 'atRevision',
  inBucket: 'bucket',
  afterKey: 'after',
  afterToken: 'after',
};

export function bodyNames(op: ModelOp): OptionNames {
  if (op === 'find.where') return whereNames;
  return op === 'txn.when' ? { ...fieldNames, ...comparisonNames } : fieldNames;
}

function fieldsOf(call: ModelCall): ModelFields {
  const { op, key, value } = call;
  const options = spellOptions(call, bodyNames(op), (optionValue, type) =>
    type === 'bytes' ? bytesOf(optionValue) : optionValue,
  );
  if (op === 'txn') return { ...transactionBody(call), ...options };
  if (op === 'findRank') return { where: whereOf(call), rank: bytesOf(key), ...options };
  if (findOps.includes(op)) return { where: whereOf(call), ...(op === 'find' ? {} : { count: true }), ...options };
  if (queries.includes(op)) return options;
  if (op === 'edit') return { key: bytesOf(key), changes: changesOf(value, bytesOf), ...options };
  const valueFields =
    takesValue(op) || takesMember(op) ? { [takesValue(op) ? 'value' : 'member']: bytesOf(value) } : {};
  return { key: bytesOf(key), ...valueFields, ...options };
}

function transactionBody({ parts = [] }: ModelCall): ModelFields {
  const branchOf = (isElse: boolean): ModelFields[] =>
    parts
      .filter((part) => part.op !== 'txn.when' && (part.isElse === true) === isElse)
      .map((part) => ({ op: part.op.slice('txn.'.length), ...fieldsOf(part) }));
  const branches = Object.fromEntries([
    ['then', branchOf(false)],
    ['else', branchOf(true)],
  ]);
  return { if: parts.filter(({ op }) => op === 'txn.when').map(fieldsOf), ...branches };
}

/** Bytes as text, or in base64 under the name with `B64`. */
function toJsonValue(value: unknown, prefersBase64: boolean): unknown {
  if (Buffer.isBuffer(value)) return prefersBase64 ? { base64: value.toString('base64') } : toJsonBytes(value);
  if (Array.isArray(value)) return value.map((item) => toJsonValue(item, prefersBase64));
  if (typeof value !== 'object' || value === null) return value;
  const fields = Object.entries(value).map(([name, item]) => {
    if (!Buffer.isBuffer(item)) return [name, toJsonValue(item, prefersBase64)];
    const text = item.toString('latin1');
    return isPlainText(text) && !prefersBase64 ? [name, text] : [`${name}B64`, item.toString('base64')];
  });
  return Object.fromEntries(fields);
}

export const changesText = (value: string): string => JSON.stringify(toJsonValue(changesOf(value, bytesOf), false));

export const jsonOf = (call: ModelCall): string => JSON.stringify(toJsonValue(fieldsOf(call), false));

/** The request and the response of each endpoint that is not about one key. */
const messageTypes: Readonly<Record<string, readonly [request: string, response: string]>> = {
  batch: ['KvBatchRequest', 'KvBatchAnswer'],
  txn: ['KvTransactionRequest', 'KvTransactionAnswer'],
  scan: ['KvScanRequest', 'KvScanAnswer'],
  count: ['KvScanRequest', 'KvAnswer'],
  find: ['KvFindRequest', 'KvScanAnswer'],
  findCount: ['KvFindRequest', 'KvAnswer'],
  findRank: ['KvFindRequest', 'KvAnswer'],
};

/** The fields of a body, and the headers beside it. */
type BodyRequest = readonly [fields: ModelFields, headerFields: ModelFields];
type BodyExchange = (nats: NatsConnection, subject: string, op: string, request: BodyRequest) => Promise<ModelFields>;

/** A body refuses these values, while in a header they are redundant. */
function isRedundantAsHeader({ op, bucket, options }: ModelCall, option: OptionName): boolean {
  if (option === 'ifRevision') return options.ifAbsent === true;
  const isLeaderless = dataBuckets[bucket]?.mode === 'leaderless';
  if (option === 'requestId') return ['put', 'del'].includes(singleOps[op] ?? op) && isLeaderless;
  if (option === 'strict' || option === 'writeQuorum') return !isLeaderless;
  if (option === 'purge') return isLeaderless;
  if (option === 'readQuorum' && options.consistency === 'one') return true;
  if (option === 'readQuorum' || option === 'maxStalenessMs')
    return !isLeaderless && options.consistency !== 'one' && options.consistency !== 'quorum';
  return option === 'consistency' && queries.includes(op) && ['lease', 'quorum'].includes(String(options.consistency));
}

/** Moves or copies some options of a call without an injected mistake from its `fields` to headers. */
function withHeaders(call: ModelCall, fields: ModelFields, flipCoin: () => boolean): BodyRequest {
  const bodyFields: Record<string, unknown> = { ...fields };
  const headerFields: Record<string, unknown> = {};
  for (const option of call.mistake === undefined ? (Object.keys(call.options) as OptionName[]) : []) {
    const [field = '', header] = [fieldNames[option], headerNames[option]];
    const value = fields[field];
    if (header === undefined || value === undefined || isRedundantAsHeader(call, option) || flipCoin()) continue;
    if (Buffer.isBuffer(value)) headerFields[`${header}-B64`] = value.toString('base64');
    else headerFields[header] = value;
    if (flipCoin() || flipCoin()) delete bodyFields[field];
  }
  return [bodyFields, headerFields];
}

const protobufExchange: BodyExchange = async (nats, subject, op, [{ where, ...fields }, headerFields]) => {
  const [requestType, responseType] = messageTypes[op] ?? ['KvRequest', 'KvAnswer'];
  const body = encodeMessage(requestType, where === undefined ? fields : { ...fields, where: JSON.stringify(where) });
  const response = await request(nats, subject, body, { 'Content-Type': 'application/protobuf', ...headerFields });
  return checkedHeaders(response, decodeMessage(responseType, response.data));
};

const nullFields = Object.fromEntries(
  Object.entries(fieldNames).flatMap(([option, field]) => (restrictingOptions.includes(option) ? [] : [[field, null]])),
);

/** As a language with fixed records would send it: null for each absent option that may be null, also in the items of lists. */
function withNulls(fields: ModelFields): ModelFields {
  const entries = Object.entries(fields).map(([name, value]) => [
    name,
    ['ops', 'if', 'then', 'else', 'changes'].includes(name) ? (value as ModelFields[]).map(withNulls) : value,
  ]);
  return { ...nullFields, ...Object.fromEntries(entries) };
}

const jsonExchange =
  (flipCoin: () => boolean): BodyExchange =>
  async (nats, subject, _op, [fields, headerFields]) => {
    const body = JSON.stringify(toJsonValue(flipCoin() ? withNulls(fields) : fields, flipCoin()));
    const response = await request(nats, subject, body, headerFields);
    return checkedHeaders(response, response.json());
  };

type BodySender = { readonly exchange: BodyExchange; readonly logins: NatsLogins; readonly flipCoin: () => boolean };

async function sendAlone({ exchange, logins, flipCoin }: BodySender, call: ModelCall): Promise<CallOutcome> {
  const { op, bucket, parts = [] } = call;
  if (!parts.some(({ options }) => options.inBucket !== undefined)) {
    const fields = { timeoutMs: hangTimeoutMs, ...fieldsOf(call) };
    const response = await exchange(
      logins.application,
      `kv.${endpointOf(op)}.${bucket}`,
      op,
      withHeaders(call, fields, flipCoin),
    );
    return resultOf(op, await releaseSnapshot(logins.application, bucket, response));
  }
  const partsWithBucket = parts.map((part) => ({ ...part, options: { inBucket: bucket, ...part.options } }));
  const fields = { timeoutMs: hangTimeoutMs, ...fieldsOf({ ...call, parts: partsWithBucket }) };
  const buckets = [...new Set(partsWithBucket.map(({ options }) => String(options.inBucket)))].sort();
  const hasBucketsInSubject = buckets.length > 1 && partsWithBucket.every(({ mistake }) => mistake === undefined);
  const [login, subject] = hasBucketsInSubject
    ? [logins.application, `kv.txn.+.${buckets.join('.')}`]
    : [logins.administrator, 'kv.txn'];
  return resultOf(op, await exchange(login, subject, op, withHeaders(call, fields, flipCoin)));
}

/** The last operation of each batch is invalid, which must not affect the rest. */
async function sendInBatch({ exchange, logins, flipCoin }: BodySender, call: ModelCall): Promise<CallOutcome> {
  const op = singleOps[call.op] ?? call.op;
  const [sharedFields, headerFields] = withHeaders(call, fieldsOf({ ...call, op }), flipCoin);
  const ops = (call.keys ?? [call.key]).map((key) => ({ op, ...sharedFields, key: bytesOf(key) }));
  const fields = { timeoutMs: headerFields['Kv-Timeout'] ?? hangTimeoutMs, ops: [...ops, { op: 'nothing' }] };
  const subject = `kv.batch.${call.bucket}`;
  const { error, results = [] } = await exchange(logins.application, subject, 'batch', [fields, headerFields]);
  if (error !== undefined && error !== null) return { error: error as ModelFields };
  const items = (results as ModelFields[]).map(({ siblings, ...result }) =>
    resultOf(op, (siblings as unknown[] | undefined)?.length ? { ...result, siblings } : result),
  );
  if (items.pop()?.error?.code !== 'BAD_REQUEST') return { error: { code: 'an unknown operation was accepted' } };
  return call.keys === undefined ? (items[0] ?? {}) : multiKeyOutcomeOf(items);
}

function bodyDoors(
  name: string,
  sender: BodySender,
  traits: Partial<Door> & Pick<Door, 'canMistype'>,
): [alone: Door, inBatch: Door] {
  const sharedTraits = { names: bodyNames, unsupportedOptions, ...traits } as const;
  const adapterNames = (op: ModelOp): string[] => [
    'op',
    'key',
    'value',
    'member',
    'changes',
    'session',
    ...(findOps.includes(op) ? ['where', 'count', 'rank'] : []),
    ...snapshotNames(op, snapshotFields),
    ...(op === 'scan' ? ['lifetimes'] : []),
    ...(op === 'txn' ? ['if', 'then', 'else'] : []),
  ];
  return [
    {
      name,
      ops: [...keyOps, ...queries, 'txn', ...partsOf('txn')],
      ...sharedTraits,
      ignoredOptions,
      adapterNames,
      canExpress,
      send: (call) => sendAlone(sender, call),
    },
    {
      name: `${name} in a batch`,
      ops: [...keyOps, 'getMany', 'putMany', 'deleteMany'],
      ...sharedTraits,
      ignoredOptions,
      adapterNames,
      send: (call) => sendInBatch(sender, call),
    },
  ];
}

/** Protobuf has two wire types, for numbers and for bytes, and no null. */
function isBadInProtobuf(op: ModelOp, option: OptionName, value: unknown): boolean {
  const type = optionTypes[option];
  if (op === 'find.where') return isJsonValue(value);
  if (type === 'flag' || type === 'amount') return typeof value === 'string';
  // -1 is a large number in a field of 32 bits.
  return typeof value === 'string' || (Number.isInteger(value) && !(option === 'readQuorum' && value === -1));
}

export function natsDoors(logins: NatsLogins, random: Random) {
  const flipCoin = (): boolean => randomBetween(random, 0, 1) === 0;
  const [json, jsonBatch] = bodyDoors(
    'JSON',
    { exchange: jsonExchange(flipCoin), logins, flipCoin },
    {
      // In a condition of a find, null is a value.
      canMistype: (op, _option, value) => isJsonValue(value) && (value !== null || op === 'find.where'),
    },
  );
  const [protobuf, protobufBatch] = bodyDoors(
    'protobuf',
    { exchange: protobufExchange, logins, flipCoin },
    {
      canMistype: isBadInProtobuf,
      hasNumericFields: true,
    },
  );
  return { raw: rawDoor(logins, flipCoin), json, jsonBatch, protobuf, protobufBatch };
}
