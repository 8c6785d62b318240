/** Gets for JetStream clients, which request the last message of a key's subject. */
import { isRingraftError } from '../../base/index.js';
import type { GetResult, RingraftClient } from '../../client/direct/index.js';
import { hasWildcards } from '../../protocol/wire/index.js';
import { badRequest, noMessage, noStream, type Refusal, unserved } from './errors.js';
import { bucketOf, keyOf, leaderlessRefusal } from './streams.js';

/** The body of a get request. */
export type MessageQuery = {
  readonly last_by_subj?: unknown;
  /**
   * With `next_by_subj`, selects that version of the value. Unlike JetStream, this domain does not return the next
   * version if that one is gone, since no client wants that.
   */
  readonly seq?: unknown;
  readonly next_by_subj?: unknown;
};

export type Found = { readonly subject: string; readonly value: GetResult };

const bySequence =
  'a sequence alone finds no value here: it numbers the writes of a key, and the request names none; leave the revision out';

/** Rejects with a RingraftError if the store refuses the read. */
export async function findMessage(
  client: RingraftClient,
  operation: string,
  stream: string,
  { last_by_subj: last, next_by_subj: next, seq }: MessageQuery,
): Promise<Found | Refusal> {
  const subject = last ?? next;
  if (subject === undefined && seq !== undefined) return unserved(operation, bySequence);
  if (typeof subject !== 'string') return badRequest('last_by_subj is missing: other questions are not served');
  if (hasWildcards(subject)) return badRequest('a value is asked for by its whole subject, without wildcards');
  // The response repeats the subject in a header.
  if (/[\r\n]/.test(subject)) return badRequest('a subject has no line break');
  const name = bucketOf(stream);
  if (name === undefined) return noStream;
  const bucket = await client.bucketNamed(name);
  if (bucket.merging !== undefined) return leaderlessRefusal(operation, bucket);
  const key = keyOf(subject, name);
  if (key === undefined) return noMessage;
  const value = await (last === undefined && typeof seq === 'number'
    ? client.get(name, key, { revision: seq }).catch(whereNotKept)
    : client.get(name, key));
  return value === undefined ? noMessage : { subject, value };
}

/** The bucket was just looked up, so NOT_FOUND means that the version is no longer kept. */
function whereNotKept(error: unknown): undefined {
  if (!isRingraftError(error, 'NOT_FOUND')) throw error;
}
