/**
 * The `Kv-` headers beside a JSON or protobuf body without which the result is right. They are ignored, so that
 * a program may send the same ones with all its requests.
 *
 * Invariant: a header that may be a condition, or that could change what a write stores, is never redundant.
 */
import { closestName } from '../../../base/index.js';
import {
  headersByField,
  operationNames,
  type RequestOption,
  requestOptions,
} from '../../../protocol/operations/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import { requestHeaders } from '../../../protocol/wire/index.js';
import type { ApiEndpoint, FindBucket } from '../endpoint.js';
import { integerIn, type RequestFieldReader } from './fields.js';

/** A request, or an operation of a batch. */
export type RequestParts = {
  readonly operation: Pick<ApiEndpoint, 'name' | 'isRead' | 'isLongPoll' | 'readsRange'>;
  readonly body: RequestFieldReader;
  readonly headers: BusHeaders | undefined;
  readonly findBucket: FindBucket;
};

/** They leave nothing that could expire. */
export const deletes = ['del', 'getdel', 'revoke', 'remove', 'disable'];
/** The writes to a leaderless bucket that clients repeat without a request id. */
const repeatableWrites = ['put', 'del', 'add', 'remove', 'enable', 'disable'];
/** The operations that name their keys, and return no list that an option of scans could shape. */
const unpagedOperations = ['txn', ...operationNames].filter((name) => !['history', 'members', 'lease'].includes(name));

const fieldsByHeader = new Map(
  [...headersByField].flatMap(([field, header]) => [[header, field] as const, [`${header}-B64`, field] as const]),
);
const headersByLowerCase = new Map([...fieldsByHeader.keys()].map((header) => [header.toLowerCase(), header]));

const fieldsOfOptions = (isIncluded: (option: RequestOption) => boolean): ReadonlySet<string> =>
  new Set(requestOptions.filter(isIncluded).flatMap(({ field }) => field ?? []));
const readOptionFields = fieldsOfOptions(({ operations }) => operations === 'reads');
const fieldsIgnoredByReads = new Set([
  ...fieldsOfOptions(({ isIgnoredByReads }) => isIgnoredByReads === true),
  ...['session', 'ttlMs', 'keepTtl', 'keepLifetime', 'purge', 'lease', 'leaseRevision', 'by'],
]);
/** 0 is not a value of these fields. It is a condition as a revision, an amount in `by`, and a limit as a staleness. */
const fieldsWithoutZero = new Set([
  ...fieldsOfOptions(({ type, name }) => (type === 'count' || type === 'duration') && name !== 'maxStalenessMs'),
  'limit',
]);
/** The empty key is a bound like any other. */
const boundFields = ['lt', 'after'];

/** Whether the field restricts this request, so that ignoring an empty header would widen it. */
function isRestriction({ operation, findBucket }: RequestParts, field: string): boolean {
  if (field === 'filter') return operation.readsRange === true || operation.isLongPoll === true;
  if (field === 'expectedRevision') return !operation.isRead;
  return (field === 'field' || (field === 'context' && !operation.isRead)) && findBucket()?.merging !== undefined;
}

/** Whether a read in a bucket with leaders has the result of a linearizable one, and cannot fall back to a replica. */
function isLinearizable({ operation, body, headers = {}, findBucket }: RequestParts): boolean {
  const bucket = findBucket();
  const availableHeader = headers[requestHeaders.available];
  const isAvailable =
    body.boolean('available') ?? (availableHeader ? availableHeader === 'true' : bucket?.mode === 'available');
  if (isAvailable || bucket?.merging !== undefined) return false;
  const levelHeader = headers[requestHeaders.consistency] || undefined;
  if (operation.readsRange === true) {
    const statedLevel = levelHeader === 'linearizable' || levelHeader === 'one' ? levelHeader : undefined;
    return (body.string('consistency') ?? statedLevel ?? bucket?.defaultLevel) !== 'one';
  }
  const level = body.string('consistency') ?? levelHeader ?? bucket?.defaultLevel;
  return bucket !== undefined && level !== 'one' && level !== 'quorum';
}

function isReadOptionRedundant(request: RequestParts, field: string, text: string): boolean {
  const { operation, body } = request;
  if (!operation.isRead || operation.isLongPoll === true) return true;
  // Renewing or releasing a snapshot reads nothing.
  if (operation.name === 'scan' && (body.boolean('renew') || body.boolean('release'))) return true;
  if (field === 'consistency') return operation.readsRange === true && (text === 'lease' || text === 'quorum');
  if (field === 'readQuorum' && text === '1' && body.string('consistency') === 'one') return true;
  return field !== 'available' && isLinearizable(request);
}

/** Whether the bucket has leaders, and a majority of replicas gives what an option of leaderless buckets asks for. */
function isMetByMajority({ operation, findBucket }: RequestParts, field: string, text: string): boolean {
  const bucket = findBucket();
  // A transaction may name several buckets, and all of them have leaders.
  const hasLeaders = bucket === undefined ? operation.name === 'txn' : bucket.merging === undefined;
  if (field === 'strict') return hasLeaders && (text === 'true' || text === 'false');
  return hasLeaders && integerIn(text) <= (bucket?.majority() ?? 1);
}

/** Whether the header asks for nothing, or for what the operation gives anyway. The parser does not get to see it. */
export function isRedundantHeader(request: RequestParts, header: string, text: string): boolean {
  const { name, isRead } = request.operation;
  const field = fieldsByHeader.get(header);
  if (field === undefined) return isRead || text === '';
  if (text === '') return !boundFields.includes(field) && !isRestriction(request, field);
  if ((text === '0' && fieldsWithoutZero.has(field)) || (isRead && fieldsIgnoredByReads.has(field))) return true;
  if (readOptionFields.has(field)) return isReadOptionRedundant(request, field, text);
  switch (field) {
    case 'expectedRevision':
      return text === '0' && (isRead || name === 'putIfAbsent' || name === 'grant');
    case 'ttlMs':
      return deletes.includes(name);
    case 'keepTtl':
      return deletes.includes(name) || name === 'putIfAbsent';
    case 'keepLifetime':
      return [...deletes, 'putIfAbsent', 'incr', 'append'].includes(name);
    case 'purge':
      return deletes.includes(name) && request.findBucket()?.merging !== undefined;
    case 'strict':
    case 'writeQuorum':
      return isMetByMajority(request, field, text);
    case 'requestId':
      return repeatableWrites.includes(name) && request.findBucket()?.merging !== undefined;
    default:
      return false;
  }
}

/** The words in which a program would state a condition, a lifetime, a request id or a pass. The longer ones may be misspelt. */
const shortOptionWords = new Set(
  'if unless only when match etag cas nx xx rev seq ttl lease once operation'.split(' '),
);
const longOptionWords =
  'expect expected revision absent exists condition previous overwrite expire expiration idempotency'.split(' ');
/** The options of writes, in lower case and without hyphens, as they are called in headers, fields and clients. */
const writeOptionNames = requestOptions
  .filter(({ operations }) => operations !== 'reads')
  .flatMap(({ name, field = name, header = `Kv-${name}` }) => [name, field, header.slice(3).replaceAll('-', '')])
  .map((name) => name.toLowerCase())
  .concat('by');
/** The name of a misspelt `Kv-Session` says little, because it is close to `Kv-Version` and `Kv-Session-Id`. */
const sessionPattern = /^\S+ \d+ \d+/;

/** Whether a header that Ringraft does not know may be meant as an option of a write, and is not the program's own. */
function resemblesOption(header: string, text: string): boolean {
  const words = header
    .slice('Kv-'.length)
    .replace(/(?<=[a-z])(?=[A-Z])/g, '-')
    .toLowerCase()
    .split(/[^a-z]+/);
  return (
    words.some((word) => shortOptionWords.has(word) || closestName(word, longOptionWords) !== undefined) ||
    closestName(words.join(''), writeOptionNames) !== undefined ||
    sessionPattern.test(text)
  );
}

/**
 * Whether an operation that does not take the header may ignore it. An operation that takes it must see it, because it
 * may contradict the body or override a default.
 */
export function mayStayUnread(request: RequestParts, header: string, text: string): boolean {
  const field = fieldsByHeader.get(header);
  if (field === undefined) {
    const knownHeader = headersByLowerCase.get(header.toLowerCase());
    if (knownHeader === headersByField.get('keepTtl') && text === 'false') return !request.body.boolean('keepTtl');
    return knownHeader === undefined ? !resemblesOption(header, text) : isRedundantHeader(request, knownHeader, text);
  }
  if (text === '' || text === 'false' || (field === 'by' && text === '0')) return true;
  const { name } = request.operation;
  if (field === 'limit' || field === 'exact') return unpagedOperations.includes(name);
  return ['reverse', 'keysOnly', 'lifetimes'].includes(field) && (unpagedOperations.includes(name) || name === 'count');
}
