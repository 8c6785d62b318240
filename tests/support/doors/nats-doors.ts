/**
 * Adapters for plain NATS requests: the key in the subject with headers, or the bucket in the subject with JSON or
 * protobuf, alone or in a batch.
 */
import { headers, type Msg, type NatsConnection } from 'nats';
import { type Random, randomBetween, shownBytes } from '../../../src/base/index.js';
import { sharedWithLists } from './client-doors.js';
import {
  bytesOf,
  comparisonNames,
  type Door,
  hangTimeoutMs,
  isPlainText,
  type Names,
  plain,
  sameNames,
  spelt,
  unknownOption,
  whereNames,
  whereOf,
} from './door.js';
import { ofManyKeys } from './model.js';
import { decodeMessage, encodeMessage } from './protobuf.js';
import {
  type Call,
  changesOf,
  type Fields,
  findOps,
  keyOps,
  type Op,
  type Option,
  type Outcome,
  optionTypes,
  partsOf,
} from './vocabulary.js';

export type Logins = { readonly application: NatsConnection; readonly administrator: NatsConnection };

const statuses: Readonly<Record<string, string>> = {
  BAD_REQUEST: '400',
  NOT_FOUND: '404',
  CONFLICT: '409',
  NOT_UNIQUE: '409',
  LEASE_OVER: '410',
  TOO_LARGE: '413',
};

const lacks = { count: ['limit'], lease: ['ifRevision'] } as const;
const queries: readonly Op[] = ['scan', 'count', ...findOps, 'find.where'];
const singleOps: Partial<Record<Op, Op>> = { getMany: 'get', putMany: 'put', deleteMany: 'del' };
const endpointOf = (op: Op): string => (findOps.includes(op) ? 'find' : op);
const takesValue = (op: Op): boolean => /^(txn\.)?(put|putIfAbsent|cas|append)$/.test(op);
const takesMember = (op: Op): boolean => ['add', 'remove', 'contains'].includes(op);

async function request(nats: NatsConnection, subject: string, body: Uint8Array | string, given: Fields): Promise<Msg> {
  const sent = headers();
  for (const [name, value] of Object.entries(given)) sent.set(name, String(value));
  for (;;) {
    const response = await nats.request(subject, body, { headers: sent, timeout: 2 * hangTimeoutMs });
    // A node retries a snapshot only briefly, which may not be enough on a slow machine.
    if (!/^(BUSY|TIMEOUT|NO_LEADER): cannot take a snapshot/.test(response.headers?.get('Nats-Service-Error') ?? '')) {
      return response;
    }
  }
}

/** Releases the snapshot of a scan that has more pages, and returns the other fields of its response. */
async function released(nats: NatsConnection, bucket: string, { snapshotId, ...fields }: Fields): Promise<Fields> {
  if (snapshotId) await request(nats, `kv.scan.${bucket}`, JSON.stringify({ snapshotId, release: true }), {});
  return fields;
}

/** Here a snapshot continues after a key only by its id. */
const canSay = ({ options }: Call): boolean => options.snapshot !== true || options.afterKey === undefined;

/** These operations report a missing key as an error; the rest report `found: false`. */
const missingIsError: readonly Op[] = ['get', 'ttl', 'history', 'getdel', 'lease'];

function resultOf(op: Op, fields: Fields): Outcome {
  const { error, resumeAfter, ...result } = plain(fields) as Outcome;
  if (error !== undefined) {
    const isMissing = error.code === 'NOT_FOUND' && /^no such (key|lease)$/.test(String(error.message));
    return isMissing && missingIsError.includes(op) ? { found: false } : { error };
  }
  if (missingIsError.includes(op) && result.found === false) return { error: { code: 'found: false' } };
  return { ...result, ...(op === 'find' ? { next: resumeAfter } : {}) };
}

/** An error is in the headers and in the body, which must agree. */
function checkedHeaders({ headers: got }: Msg, fields: Fields): Fields {
  const { code } = (fields.error ?? {}) as { code?: string };
  const said = [got?.get('Nats-Service-Error').split(':')[0] ?? '', got?.get('Nats-Service-Error-Code') ?? ''];
  const isSame = said[0] === (code ?? '') && said[1] === (statuses[code ?? ''] ?? said[1]);
  return isSame ? fields : { error: { code: `${code} with the headers ${said}` } };
}

const headerNames: Names = {
  ifRevision: 'Kv-Expected-Revision',
  ttlMs: 'Kv-Ttl',
  keepTtl: 'Kv-Keep-Ttl',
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
const snapshotNames = (op: Op, names: readonly string[]): readonly string[] =>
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
const responseBodies: Partial<Record<Op, string>> = {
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

function rawFields(op: Op, response: Msg): Fields {
  const header = (name: string): string | undefined => response.headers?.get(name) || undefined;
  if (header('Nats-Service-Error') !== undefined) return checkedHeaders(response, response.json());
  if (op === 'scan' || op === 'find') return response.json();
  const facts = Object.entries(responseHeaders).map(([name, each]) => [name, JSON.parse(header(each) ?? 'null')]);
  const field = responseBodies[op];
  const isJson = field !== undefined && response.data.length > 0;
  return {
    ...Object.fromEntries(facts),
    consistency: header('Kv-Consistency'),
    context: header('Kv-Context'),
    ...(isJson ? { [field]: response.json() } : { value: response.data }),
  };
}

function rawDoor({ application }: Logins, toss: () => boolean): Door {
  const names = (op: Op): Names => {
    if (op === 'find.where') return whereNames;
    return queries.includes(op) ? { ...headerNames, prefix: '(prefix)' } : headerNames;
  };
  async function send(call: Call): Promise<Outcome> {
    const { op, bucket, key, value } = call;
    const { '(prefix)': prefix = '', [unknownOption]: unknown, ...options } = spelt(call, names(op));
    const given: Record<string, unknown> = { 'Kv-Timeout': hangTimeoutMs, ...options };
    if (unknown !== undefined) given[`Kv-${unknownOption}`] = unknown;
    if (op === 'findCount') given['Kv-Count'] = true;
    if (op === 'findRank') given['Kv-Rank'] = key;
    let body: Uint8Array | string = takesValue(op) || takesMember(op) ? bytesOf(value) : '';
    if (op === 'edit') body = changesText(value);
    if (findOps.includes(op)) body = JSON.stringify(whereOf(call));
    if (call.mistake === undefined && toss()) {
      // The alternative encoding: the amount as the body, and bytes in base64.
      if (op === 'incr') body = String(given['Kv-By'] ?? '');
      delete given['Kv-By'];
      for (const name of ['Kv-Field', 'Kv-Lease', 'Kv-Gte', 'Kv-Lt'].filter((each) => each in given)) {
        given[`${name}-B64`] = bytesOf(given[name]).toString('base64');
        delete given[name];
      }
    }
    const last = queries.includes(op) ? String(prefix).replace(/(?<=^|\.)$/, '>') : key;
    const response = await request(application, `kv.${endpointOf(op)}.${bucket}.${last}`, body, given);
    return resultOf(op, await released(application, bucket, rawFields(op, response)));
  }
  return {
    name: 'raw NATS',
    ops: [...keyOps, ...queries],
    names,
    lacks,
    ignores,
    canSay,
    ownNames: (op) =>
      findOps.includes(op)
        ? ['Kv-Count', 'Kv-Rank']
        : [...snapshotNames(op, snapshotHeaders), ...(op === 'scan' ? ['Kv-Lifetimes'] : [])],
    omits: (op) => (op === 'get' ? ['siblings'] : []),
    canMistype: (op, option, value) => (op === 'find.where' ? isJsonValue(value) : isBadAsText(option, value)),
    send,
  };
}

/** In a header or a flag every value is text, so options that take any text cannot be mistyped. */
export const isBadAsText = (option: Option, value: unknown): boolean =>
  !['bytes', 'text', 'operand'].includes(optionTypes[option]) && typeof value !== 'object' && value !== undefined;

/** JSON turns NaN into null, and a date into text. */
export const isJsonValue = (value: unknown): boolean =>
  value !== undefined && !Number.isNaN(value) && !(value instanceof Date);

const readOptions: readonly Option[] = ['consistency', 'readQuorum', 'maxStalenessMs', 'available'];

/** A lease is always read from the leader, and a second renewal or revocation does no harm. */
function ignores(op: Op): readonly Option[] {
  if (op === 'lease') return readOptions;
  // A batch of reads is several `get` operations, and `get` has this option.
  if (op === 'getMany') return ['revision'];
  return op === 'renew' || op === 'revoke' ? ['requestId'] : (sharedWithLists[op] ?? []);
}

const fieldNames: Names = {
  ...sameNames('keepTtl', 'filter'),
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

export function bodyNames(op: Op): Names {
  if (op === 'find.where') return whereNames;
  return op === 'txn.when' ? { ...fieldNames, ...comparisonNames } : fieldNames;
}

function fieldsOf(call: Call): Fields {
  const { op, key, value } = call;
  const options = spelt(call, bodyNames(op), (given, type) => (type === 'bytes' ? bytesOf(given) : given));
  if (op === 'txn') return { ...transactionBody(call), ...options };
  if (op === 'findRank') return { where: whereOf(call), rank: bytesOf(key), ...options };
  if (findOps.includes(op)) return { where: whereOf(call), ...(op === 'find' ? {} : { count: true }), ...options };
  if (queries.includes(op)) return options;
  if (op === 'edit') return { key: bytesOf(key), changes: changesOf(value, bytesOf), ...options };
  const taken = takesValue(op) || takesMember(op) ? { [takesValue(op) ? 'value' : 'member']: bytesOf(value) } : {};
  return { key: bytesOf(key), ...taken, ...options };
}

function transactionBody({ parts = [] }: Call): Fields {
  const work = (isElse: boolean): Fields[] =>
    parts
      .filter((part) => part.op !== 'txn.when' && (part.isElse === true) === isElse)
      .map((part) => ({ op: part.op.slice('txn.'.length), ...fieldsOf(part) }));
  const branches = Object.fromEntries([
    ['then', work(false)],
    ['else', work(true)],
  ]);
  return { if: parts.filter(({ op }) => op === 'txn.when').map(fieldsOf), ...branches };
}

/** Bytes as text, or in base64 under the name with `B64`. */
function inJson(value: unknown, prefersBase64: boolean): unknown {
  if (Buffer.isBuffer(value)) return prefersBase64 ? { base64: value.toString('base64') } : shownBytes(value);
  if (Array.isArray(value)) return value.map((each) => inJson(each, prefersBase64));
  if (typeof value !== 'object' || value === null) return value;
  const fields = Object.entries(value).map(([name, each]) => {
    if (!Buffer.isBuffer(each)) return [name, inJson(each, prefersBase64)];
    const text = each.toString('latin1');
    return isPlainText(text) && !prefersBase64 ? [name, text] : [`${name}B64`, each.toString('base64')];
  });
  return Object.fromEntries(fields);
}

export const changesText = (value: string): string => JSON.stringify(inJson(changesOf(value, bytesOf), false));

export const jsonOf = (call: Call): string => JSON.stringify(inJson(fieldsOf(call), false));

/** The request and the response of each endpoint that is not about one key. */
export const messages: Readonly<Record<string, readonly [request: string, response: string]>> = {
  batch: ['KvBatchRequest', 'KvBatchAnswer'],
  txn: ['KvTransactionRequest', 'KvTransactionAnswer'],
  scan: ['KvScanRequest', 'KvScanAnswer'],
  count: ['KvScanRequest', 'KvAnswer'],
  find: ['KvFindRequest', 'KvScanAnswer'],
  findCount: ['KvFindRequest', 'KvAnswer'],
  findRank: ['KvFindRequest', 'KvAnswer'],
};

type Exchange = (nats: NatsConnection, subject: string, op: string, fields: Fields) => Promise<Fields>;

const protobufExchange: Exchange = async (nats, subject, op, { where, ...fields }) => {
  const [asked, answered] = messages[op] ?? ['KvRequest', 'KvAnswer'];
  const body = encodeMessage(asked, where === undefined ? fields : { ...fields, where: JSON.stringify(where) });
  const response = await request(nats, subject, body, { 'Content-Type': 'application/protobuf' });
  return checkedHeaders(response, decodeMessage(answered, response.data));
};

const jsonExchange =
  (toss: () => boolean): Exchange =>
  async (nats, subject, _op, fields) => {
    const response = await request(nats, subject, JSON.stringify(inJson(fields, toss())), {});
    return checkedHeaders(response, response.json());
  };

async function alone(exchange: Exchange, logins: Logins, call: Call): Promise<Outcome> {
  const { op, bucket, parts = [] } = call;
  if (!parts.some(({ options }) => options.inBucket !== undefined)) {
    const fields = { timeoutMs: hangTimeoutMs, ...fieldsOf(call) };
    const response = await exchange(logins.application, `kv.${endpointOf(op)}.${bucket}`, op, fields);
    return resultOf(op, await released(logins.application, bucket, response));
  }
  const named = parts.map((part) => ({ ...part, options: { inBucket: bucket, ...part.options } }));
  const fields = { timeoutMs: hangTimeoutMs, ...fieldsOf({ ...call, parts: named }) };
  const buckets = [...new Set(named.map(({ options }) => String(options.inBucket)))].sort();
  const isNamed = buckets.length > 1 && named.every(({ mistake }) => mistake === undefined);
  const [login, subject] = isNamed
    ? [logins.application, `kv.txn.+.${buckets.join('.')}`]
    : [logins.administrator, 'kv.txn'];
  return resultOf(op, await exchange(login, subject, op, fields));
}

/** The last operation of each batch is invalid, which must not affect the rest. */
async function inBatch(exchange: Exchange, { application }: Logins, call: Call): Promise<Outcome> {
  const op = singleOps[call.op] ?? call.op;
  const ops = (call.keys ?? [call.key]).map((key) => ({ op, ...fieldsOf({ ...call, op, key }) }));
  const fields = { timeoutMs: hangTimeoutMs, ops: [...ops, { op: 'nothing' }] };
  const { error, results = [] } = await exchange(application, `kv.batch.${call.bucket}`, 'batch', fields);
  if (error !== undefined && error !== null) return { error: error as Fields };
  const items = (results as Fields[]).map(({ siblings, ...result }) =>
    resultOf(op, (siblings as unknown[] | undefined)?.length ? { ...result, siblings } : result),
  );
  if (items.pop()?.error?.code !== 'BAD_REQUEST') return { error: { code: 'an unknown operation was accepted' } };
  return call.keys === undefined ? (items[0] ?? {}) : ofManyKeys(items);
}

function bodyDoors(
  name: string,
  exchange: Exchange,
  logins: Logins,
  more: Partial<Door> & Pick<Door, 'canMistype'>,
): [alone: Door, inBatch: Door] {
  const shared = { names: bodyNames, lacks, ...more } as const;
  const ownNames = (op: Op): string[] => [
    'op',
    'key',
    'value',
    'member',
    'changes',
    ...(findOps.includes(op) ? ['where', 'count', 'rank'] : []),
    ...snapshotNames(op, snapshotFields),
    ...(op === 'scan' ? ['lifetimes'] : []),
    ...(op === 'txn' ? ['if', 'then', 'else'] : []),
  ];
  return [
    {
      name,
      ops: [...keyOps, ...queries, 'txn', ...partsOf('txn')],
      ...shared,
      ignores,
      ownNames,
      canSay,
      send: (call) => alone(exchange, logins, call),
    },
    {
      name: `${name} in a batch`,
      ops: [...keyOps, 'getMany', 'putMany', 'deleteMany'],
      ...shared,
      ignores,
      ownNames,
      send: (call) => inBatch(exchange, logins, call),
    },
  ];
}

/** Protobuf has two wire types, for numbers and for bytes, and no null. */
function isBadInProtobuf(op: Op, option: Option, value: unknown): boolean {
  const type = optionTypes[option];
  if (op === 'find.where') return isJsonValue(value);
  if (type === 'flag' || type === 'amount') return typeof value === 'string';
  // -1 is a large number in a field of 32 bits.
  return typeof value === 'string' || (Number.isInteger(value) && !(option === 'readQuorum' && value === -1));
}

export function natsDoors(logins: Logins, random: Random) {
  const toss = (): boolean => randomBetween(random, 0, 1) === 0;
  const [json, jsonBatch] = bodyDoors('JSON', jsonExchange(toss), logins, {
    canMistype: (_op, _option, value) => isJsonValue(value),
  });
  const [protobuf, protobufBatch] = bodyDoors('protobuf', protobufExchange, logins, {
    canMistype: isBadInProtobuf,
    isNameless: true,
  });
  return { raw: rawDoor(logins, toss), json, jsonBatch, protobuf, protobufBatch };
}
