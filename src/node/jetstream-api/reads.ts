/** Gets for JetStream clients, which request the last message of a subject, or a message by its sequence or time. */
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import { orderedCallsOf } from '../../client/routing/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import {
  filterOfAll,
  hasWildcards,
  type KeyFilter,
  type KeyVersion,
  lacksValue,
  type MapBucket,
  Mark,
  type Version,
} from '../../protocol/wire/index.js';
import { isOrdered, type OrderedBucket } from '../watch/index.js';
import { badRequest, noMessage, noStream, type Refusal, unserved } from './errors.js';
import { MessageSearch } from './message-search.js';
import { hasLineBreak, headersOf, unsendableWords } from './messages.js';
import { type Body, type FieldTypes, firstMsFrom, setFieldsOf } from './request-fields.js';
import { bucketOf, keyOf, leaderlessRefusal, onBucket, type StreamParts, subjectOf } from './streams.js';

/** The fields of a get request that are set. */
export type MessageQuery = {
  readonly last_by_subj?: string;
  /**
   * With `next_by_subj`, selects the first version of that key from this one on. In a sharded bucket it selects exactly
   * this version.
   */
  readonly seq?: number;
  readonly next_by_subj?: string;
  readonly start_time?: string;
  readonly no_hdr?: true;
  readonly batch?: number;
  readonly max_bytes?: number;
  readonly multi_last?: readonly string[];
  readonly up_to_seq?: number;
  readonly up_to_time?: string;
  /** `last_by_subj` is the end of the request's subject, so permissions may have matched it. */
  readonly isInSubject?: true;
};

const queryFields: FieldTypes = {
  last_by_subj: 'text',
  seq: 'count',
  next_by_subj: 'text',
  start_time: 'time',
  no_hdr: 'flag',
  batch: 'count',
  max_bytes: 'number',
  multi_last: 'texts',
  up_to_seq: 'count',
  up_to_time: 'time',
};

export function queryOf(body: Body): MessageQuery | Refusal {
  const checked = setFieldsOf(body, queryFields);
  if ('error' in checked) return checked;
  const { max_bytes: maxBytes, ...query } = checked.fields as MessageQuery;
  return maxBytes !== undefined && maxBytes > 0 ? { ...query, max_bytes: maxBytes } : query;
}

export const selectsNothing = (query: MessageQuery): boolean =>
  (query.last_by_subj ?? query.next_by_subj ?? query.seq ?? query.start_time ?? query.multi_last) === undefined;

/** Whether it has two fields that nats-server does not combine. */
export function isContradictory(query: MessageQuery): boolean {
  const { last_by_subj: last, next_by_subj: next, multi_last: several, seq, start_time: time } = query;
  if (last !== undefined) return (seq ?? time ?? next ?? several ?? query.batch) !== undefined;
  return Boolean((seq && time) || (next && several) || (query.up_to_seq && query.up_to_time));
}

export type Found = Pick<Version, 'revision' | 'value'> & {
  readonly subject: string;
  /** Absent if it is unknown. */
  readonly writtenAtMs?: number;
  /** Those of a marker, or of a value with its own TTL. */
  readonly headers?: BusHeaders;
};

const bySequence =
  'a get by revision without a key requires an ordered bucket; omit the revision, or use an ordered bucket';
const withoutWildcards = badRequest(
  'a get with wildcards requires an ordered bucket; give the full subject of the key',
);

/** The filter for those subjects that can match in the bucket. Undefined if there are none. */
export function filterIn({ name }: MapBucket, subjects: readonly string[]): KeyFilter | undefined {
  const patterns = subjects.flatMap((subject) => {
    const [root, bucket, ...rest] = subject.split('.');
    if (root === '>') return '>';
    if (root !== '$KV' && root !== '*') return [];
    if (bucket === '>') return '>';
    return ((bucket === name || bucket === '*') && rest.join('.')) || [];
  });
  return patterns.length === 0 ? undefined : filterOfAll(patterns);
}

/** The first revision that the query asks for. */
export const startOf = async (search: MessageSearch, { seq = 1, start_time: time }: MessageQuery): Promise<number> =>
  time === undefined ? seq : search.revisionAt(firstMsFrom(time));

/** Calls `read` with the bucket of a stream. Rejects with a RingraftError if the store refuses the read. */
export async function readStream<T>(
  parts: StreamParts,
  operation: string,
  stream: string,
  read: (bucket: MapBucket) => Promise<T | Refusal>,
): Promise<T | Refusal> {
  const name = bucketOf(stream);
  if (name === undefined) return noStream;
  return onBucket(parts.client, name, async (bucket) =>
    bucket.merging === undefined ? read(bucket) : leaderlessRefusal(operation, bucket),
  );
}

/** The query selects something, and is not contradictory. */
export async function findMessage(
  parts: StreamParts,
  operation: string,
  stream: string,
  query: MessageQuery,
): Promise<Found | Refusal> {
  const subject = query.last_by_subj ?? query.next_by_subj;
  // The response repeats the subject in a header.
  if (hasLineBreak(subject ?? '')) return badRequest('a subject cannot contain a line break');
  return readStream(parts, operation, stream, async (bucket) => {
    if (isOrdered(bucket))
      return query.last_by_subj === undefined
        ? nextMessage(new MessageSearch(parts, bucket), query)
        : lastMessage(parts, bucket, query.last_by_subj, query.isInSubject === true);
    if (query.start_time !== undefined) return unserved(operation, 'start_time requires an ordered bucket');
    if (subject === undefined) return unserved(operation, bySequence);
    if (hasWildcards(subject)) return withoutWildcards;
    return shardedValue(parts.client, bucket.name, keyOf(subject, bucket.name), query.seq);
  });
}

async function shardedValue(
  client: RingraftClient,
  name: string,
  key: string | undefined,
  revision: number | undefined,
): Promise<Found | Refusal> {
  if (key === undefined) return noMessage;
  const found = await (revision === undefined
    ? client.get(name, key)
    : client.get(name, key, { revision }).catch(whereNotKept));
  return found === undefined
    ? noMessage
    : { subject: subjectOf(name, key), revision: found.revision, value: found.value };
}

/** The bucket was just looked up, so NOT_FOUND means that the version is no longer kept. */
function whereNotKept(error: unknown): undefined {
  if (!isRingraftError(error, 'NOT_FOUND')) throw error;
}

function messageOf(bucket: OrderedBucket, key: string, version: Version & Pick<KeyVersion, 'expiresAtMs'>): Found {
  const { revision, value, writtenAtMs } = version;
  return { subject: subjectOf(bucket.name, key), revision, value, writtenAtMs, headers: headersOf(version, bucket) };
}

/** Throws if no response can carry the version. */
export function foundOf(bucket: OrderedBucket, version: KeyVersion): Found {
  if (lacksValue(version)) throw new RingraftError('TOO_LARGE', unsendableWords(version.valueBytes));
  const key = version.key.toString();
  if (hasLineBreak(key))
    throw new RingraftError(
      'BAD_REQUEST',
      'the key has a line break, so it cannot be a subject; read it through the NATS API',
    );
  return messageOf(bucket, key, version);
}

async function lastMessage(
  parts: StreamParts,
  bucket: OrderedBucket,
  subject: string,
  isInSubject: boolean,
): Promise<Found | Refusal> {
  const key = keyOf(subject, bucket.name);
  // A wildcard may be part of a key that a client wrote with its validation turned off.
  const exact = key ? await orderedCallsOf(parts.client).last(bucket, key) : undefined;
  if (exact !== undefined && exact.mark !== Mark.Hidden) return messageOf(bucket, key as string, exact);
  // NATS lets a user with a permission for one token (`*`) publish to `>`.
  if (isInSubject && subject.split('.').includes('>'))
    return badRequest('the subject of a request cannot contain ">"; put last_by_subj into the body, or use *');
  const filter = hasWildcards(subject) ? filterIn(bucket, [subject]) : undefined;
  const version = filter && (await new MessageSearch(parts, bucket).last(filter)).version;
  return version === undefined ? noMessage : foundOf(bucket, version);
}

/** The subject's first message from the start on or, without a subject, the message with exactly that revision. */
async function nextMessage(search: MessageSearch, query: MessageQuery): Promise<Found | Refusal> {
  const { bucket } = search;
  const revision = await startOf(search, query);
  if (query.next_by_subj === undefined) {
    const version = await search.at(revision);
    return version === undefined ? noMessage : foundOf(bucket, version);
  }
  const filter = filterIn(bucket, [query.next_by_subj]);
  const version = filter && (await search.first(filter, revision));
  return version === undefined ? noMessage : foundOf(bucket, version);
}
