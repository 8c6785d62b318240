/** Gets for JetStream clients, which request the last message of a subject, or a message by its sequence or time. */
import { isRingraftError, RingraftError } from '../../base/index.js';
import { isOrdered, type OrderedBucket } from '../../node/watch/index.js';
import type { Keys } from '../../protocol/calls/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import {
  combineFilters,
  hasWildcards,
  isValueOmitted,
  type KeyFilter,
  type MapBucket,
  Mark,
  type OrderedKeyVersion,
  type Version,
} from '../../protocol/wire/index.js';
import { badRequest, type JetStreamRefusal, messageNotFound, streamNotFound, unsupported } from './errors.js';
import { MessageSearch } from './message-search.js';
import { hasLineBreak, headersOf, valueTooLargeMessage } from './messages.js';
import type { RequestBody } from './request-body.js';
import { type FieldTypes, firstMsFrom, parseNonEmptyFields } from './request-fields.js';
import { bucketNameOfStream, type JetStreamDeps, keyOf, leaderlessRefusal, subjectOf, withBucket } from './streams.js';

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

export function parseMessageQuery(body: RequestBody): MessageQuery | JetStreamRefusal {
  const parsed = parseNonEmptyFields(body, queryFields);
  if ('error' in parsed) return parsed;
  const { max_bytes: maxBytes, ...query } = parsed.fields as MessageQuery;
  return maxBytes !== undefined && maxBytes > 0 ? { ...query, max_bytes: maxBytes } : query;
}

export const selectsNothing = (query: MessageQuery): boolean =>
  (query.last_by_subj ?? query.next_by_subj ?? query.seq ?? query.start_time ?? query.multi_last) === undefined;

/** Whether it has two fields that nats-server does not combine. */
export function isContradictory(query: MessageQuery): boolean {
  const {
    last_by_subj: lastBySubject,
    next_by_subj: nextBySubject,
    multi_last: multiLast,
    seq,
    start_time: time,
  } = query;
  if (lastBySubject !== undefined) return (seq ?? time ?? nextBySubject ?? multiLast ?? query.batch) !== undefined;
  return Boolean((seq && time) || (nextBySubject && multiLast) || (query.up_to_seq && query.up_to_time));
}

export type FoundMessage = Pick<Version, 'revision' | 'value'> & {
  readonly subject: string;
  /** Absent if it is unknown. */
  readonly writtenAtMs?: number;
  /** Those of a marker, or of a value with its own TTL. */
  readonly headers?: BusHeaders;
};

const getBySequenceRefusalText =
  'a get by revision without a key requires an ordered bucket; omit the revision, or use an ordered bucket';
const wildcardRefusal = badRequest('a get with wildcards requires an ordered bucket; give the full subject of the key');

/** The filter for those subjects that can match in the bucket. Undefined if there are none. */
export function filterForSubjects({ name }: MapBucket, subjects: readonly string[]): KeyFilter | undefined {
  const patterns = subjects.flatMap((subject) => {
    const [firstToken, bucket, ...keyTokens] = subject.split('.');
    if (firstToken === '>') return '>';
    if (firstToken !== '$KV' && firstToken !== '*') return [];
    if (bucket === '>') return '>';
    return ((bucket === name || bucket === '*') && keyTokens.join('.')) || [];
  });
  return patterns.length === 0 ? undefined : combineFilters(patterns);
}

/** The first revision that the query asks for. */
export const startRevisionOf = async (
  search: MessageSearch,
  { seq = 1, start_time: time }: MessageQuery,
): Promise<number> => (time === undefined ? seq : search.revisionAt(firstMsFrom(time)));

/** Calls `read` with the bucket of a stream. Rejects with a RingraftError if the store refuses the read. */
export async function withStreamBucket<T>(
  deps: JetStreamDeps,
  operation: string,
  stream: string,
  read: (bucket: MapBucket) => Promise<T | JetStreamRefusal>,
): Promise<T | JetStreamRefusal> {
  const name = bucketNameOfStream(stream);
  if (name === undefined) return streamNotFound;
  return withBucket(deps.router, name, async (bucket) =>
    bucket.merging === undefined ? read(bucket) : leaderlessRefusal(operation, bucket),
  );
}

/** The query selects something, and is not contradictory. */
export async function findMessage(
  deps: JetStreamDeps,
  operation: string,
  stream: string,
  query: MessageQuery,
): Promise<FoundMessage | JetStreamRefusal> {
  const subject = query.last_by_subj ?? query.next_by_subj;
  // The response repeats the subject in a header.
  if (hasLineBreak(subject ?? '')) return badRequest('a subject cannot contain a line break');
  return withStreamBucket(deps, operation, stream, async (bucket) => {
    if (isOrdered(bucket))
      return query.last_by_subj === undefined
        ? nextMessage(new MessageSearch(deps, bucket), query)
        : lastMessage(deps, bucket, query.last_by_subj, query.isInSubject === true);
    if (query.start_time !== undefined) return unsupported(operation, 'start_time requires an ordered bucket');
    if (subject === undefined) return unsupported(operation, getBySequenceRefusalText);
    if (hasWildcards(subject)) return wildcardRefusal;
    return getShardedValue(deps.router, bucket.name, keyOf(subject, bucket.name), query.seq);
  });
}

async function getShardedValue(
  router: Pick<Keys, 'get'>,
  name: string,
  key: string | undefined,
  revision: number | undefined,
): Promise<FoundMessage | JetStreamRefusal> {
  if (key === undefined) return messageNotFound;
  const entry = await (revision === undefined
    ? router.get(name, key)
    : router.get(name, key, { revision }).catch(ignoreNotFound));
  return entry === undefined
    ? messageNotFound
    : { subject: subjectOf(name, key), revision: entry.revision, value: entry.value };
}

/** The bucket was just looked up, so NOT_FOUND means that the version is no longer kept. */
function ignoreNotFound(error: unknown): undefined {
  if (!isRingraftError(error, 'NOT_FOUND')) throw error;
}

function messageOf(
  bucket: OrderedBucket,
  key: string,
  version: Version & Pick<OrderedKeyVersion, 'expiresAtMs'>,
): FoundMessage {
  const { revision, value, writtenAtMs } = version;
  return { subject: subjectOf(bucket.name, key), revision, value, writtenAtMs, headers: headersOf(version, bucket) };
}

/** Throws if no response can carry the version. */
export function toFoundMessage(bucket: OrderedBucket, version: OrderedKeyVersion): FoundMessage {
  if (isValueOmitted(version)) throw new RingraftError('TOO_LARGE', valueTooLargeMessage(version.valueBytes));
  const key = version.key.toString();
  if (hasLineBreak(key))
    throw new RingraftError(
      'BAD_REQUEST',
      'the key has a line break, so it cannot be a subject; read it through the NATS API',
    );
  return messageOf(bucket, key, version);
}

async function lastMessage(
  deps: JetStreamDeps,
  bucket: OrderedBucket,
  subject: string,
  isInSubject: boolean,
): Promise<FoundMessage | JetStreamRefusal> {
  const key = keyOf(subject, bucket.name);
  // A wildcard may be part of a key that a client wrote with its validation turned off.
  const exactMatch = key ? await deps.router.ordered.lastVersion(bucket, key) : undefined;
  if (exactMatch !== undefined && exactMatch.mark !== Mark.Hidden) return messageOf(bucket, key as string, exactMatch);
  // NATS lets a user with a permission for one token (`*`) publish to `>`.
  if (isInSubject && subject.split('.').includes('>'))
    return badRequest('the subject of a request cannot contain ">"; put last_by_subj into the body, or use *');
  const filter = hasWildcards(subject) ? filterForSubjects(bucket, [subject]) : undefined;
  const version = filter && (await new MessageSearch(deps, bucket).lastMatch(filter)).version;
  return version === undefined ? messageNotFound : toFoundMessage(bucket, version);
}

/** The subject's first message from the start on or, without a subject, the message with exactly that revision. */
async function nextMessage(search: MessageSearch, query: MessageQuery): Promise<FoundMessage | JetStreamRefusal> {
  const { bucket } = search;
  const revision = await startRevisionOf(search, query);
  if (query.next_by_subj === undefined) {
    const version = await search.messageAt(revision);
    return version === undefined ? messageNotFound : toFoundMessage(bucket, version);
  }
  const filter = filterForSubjects(bucket, [query.next_by_subj]);
  const version = filter && (await search.firstMatch(filter, revision));
  return version === undefined ? messageNotFound : toFoundMessage(bucket, version);
}
