/** Gets for JetStream clients, which request the last message of a key's subject, or a message by its sequence. */
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import { orderedCallsOf } from '../../client/routing/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import { hasWildcards, lacksValue, Mark, type Version } from '../../protocol/wire/index.js';
import { isOrdered, type OrderedBucket, retainedVersions } from '../watch/index.js';
import { badRequest, noMessage, noStream, type Refusal, unserved } from './errors.js';
import { everyKey, headersOf, messagesIn, readMs, selectionIn, unsendableWords } from './messages.js';
import { bucketOf, keyOf, leaderlessRefusal, onBucket, type StreamParts, subjectOf } from './streams.js';

/** The body of a get request. */
export type MessageQuery = {
  readonly last_by_subj?: unknown;
  /**
   * With `next_by_subj`, selects the first version of that key from this one on. In a sharded bucket it selects exactly
   * this version.
   */
  readonly seq?: unknown;
  readonly next_by_subj?: unknown;
};

export type Found = Pick<Version, 'revision' | 'value'> & {
  readonly subject: string;
  /** Absent if it is unknown. */
  readonly writtenAtMs?: number;
  /** Those of a marker. */
  readonly headers?: BusHeaders;
};

const bySequence =
  'a sequence alone finds no value in a bucket that is not ordered, and the request names no key: leave the revision out, or use an ordered bucket';
const withoutWildcards = badRequest('a value is asked for by its whole subject, without wildcards');

/** Rejects with a RingraftError if the store refuses the read. */
export async function findMessage(
  parts: StreamParts,
  operation: string,
  stream: string,
  { last_by_subj: last, next_by_subj: next, seq }: MessageQuery,
): Promise<Found | Refusal> {
  // Clients send an empty subject or sequence 0 for a field that they do not use.
  const subject = last || next || undefined;
  const revision = last || !seq ? undefined : seq;
  if (revision !== undefined && !(Number.isSafeInteger(revision) && (revision as number) > 0))
    return badRequest('seq is no sequence');
  if (subject === undefined ? revision === undefined : typeof subject !== 'string')
    return badRequest('last_by_subj is missing: other questions are not served');
  const asked = { subject: subject as string | undefined, revision: revision as number | undefined };
  // The response repeats the subject in a header.
  if (/[\r\n]/.test(asked.subject ?? '')) return badRequest('a subject has no line break');
  const name = bucketOf(stream);
  if (name === undefined) return noStream;
  return onBucket(parts.client, name, async (bucket) => {
    if (bucket.merging !== undefined) return leaderlessRefusal(operation, bucket);
    if (asked.subject === undefined) {
      return isOrdered(bucket)
        ? messageFrom(parts, bucket, undefined, asked.revision as number)
        : unserved(operation, bySequence);
    }
    const key = keyOf(asked.subject, name);
    if (!isOrdered(bucket))
      return hasWildcards(asked.subject) ? withoutWildcards : shardedValue(parts.client, name, key, asked.revision);
    // A wildcard may be part of a key that a client wrote with its validation turned off.
    const found = !key
      ? noMessage
      : await (last ? lastMessage(parts, bucket, key) : messageFrom(parts, bucket, key, asked.revision ?? 1));
    return found === noMessage && hasWildcards(asked.subject) ? withoutWildcards : found;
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

function foundOf({ name }: OrderedBucket, key: string, version: Version): Found {
  const { revision, value, writtenAtMs } = version;
  return { subject: subjectOf(name, key), revision, value, writtenAtMs, headers: headersOf(version) };
}

async function lastMessage({ client }: StreamParts, bucket: OrderedBucket, key: string): Promise<Found | Refusal> {
  const version = await orderedCallsOf(client).last(bucket, key);
  return version === undefined || version.mark === Mark.Hidden ? noMessage : foundOf(bucket, key, version);
}

/** The key's first message from `revision` on or, without a key, the message with exactly that revision. */
async function messageFrom(
  { ordered }: StreamParts,
  bucket: OrderedBucket,
  key: string | undefined,
  revision: number,
): Promise<Found | Refusal> {
  const selection = key === undefined ? everyKey : selectionIn({ prefix: key, isOneKey: true });
  for (let after = revision - 1; ; ) {
    const page = await ordered.read(bucket, selection, { ...retainedVersions, after, maxCount: 1 }, readMs);
    const [version] = messagesIn(page, bucket);
    if (key === undefined && version?.revision !== revision) return noMessage;
    if (version === undefined && (page.isDiverged || page.upTo >= page.head.revision)) return noMessage;
    after = page.upTo;
    if (version === undefined) continue;
    if (lacksValue(version)) throw new RingraftError('TOO_LARGE', unsendableWords(version.valueBytes));
    const text = version.key.toString();
    return /[\r\n]/.test(text)
      ? badRequest('the key has a line break, so it cannot be a subject')
      : foundOf(bucket, text, version);
  }
}
