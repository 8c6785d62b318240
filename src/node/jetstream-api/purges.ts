/**
 * Removes messages from the stream of an ordered bucket, for `STREAM.PURGE`, which `purgeDeletes` uses too.
 *
 * Invariant: only versions that existed when the request was read are removed. So, unlike in JetStream, a key that is
 * written during a purge keeps its new value.
 */
import { afterEffect, highest, mapKey, RingraftError } from '../../base/index.js';
import { orderedCallsOf, placedTrimOperation, type Trim } from '../../client/routing/index.js';
import {
  echoedIn,
  filterOfAll,
  type KeyFilter,
  Mark,
  type Operation,
  type OperationResult,
  unfitForSubject,
} from '../../protocol/wire/index.js';
import { isOrdered, type OrderedBucket } from '../watch/index.js';
import { badRequest, noStream, type Refusal, unserved } from './errors.js';
import { outlinePages, selectionIn } from './messages.js';
import { bucketOf, keyOf, onBucket, type WriteParts } from './streams.js';

/** The body of `STREAM.PURGE`. */
export type PurgeRequest = { readonly filter?: unknown; readonly seq?: unknown; readonly keep?: unknown };

/** The keys of one purge are held in memory. */
const maxPurgedBytes = 32 * 1024 * 1024;
const keyOverheadBytes = 128;
const maxTrimsInFlight = 1024;

type Listed = { readonly key: Buffer; readonly revisions: number[] };

/** The revisions of each matching key, in ascending order. */
async function listed({ ordered }: WriteParts, bucket: OrderedBucket, filter: KeyFilter): Promise<readonly Listed[]> {
  const found = new Map<string, Listed>();
  let bytes = 0;
  let last: number | undefined;
  for await (const { versions, head } of outlinePages(ordered, bucket, selectionIn(filter))) {
    last ??= head.revision;
    for (const { key, revision, mark } of versions) {
      if (revision > last || mark === Mark.Hidden || !filter.matches(key.toString())) continue;
      const known = found.get(mapKey(key));
      if (known === undefined) found.set(mapKey(key), { key: Buffer.from(key), revisions: [revision] });
      else known.revisions.push(revision);
      bytes += known === undefined ? keyOverheadBytes + 2 * key.length : 8;
    }
    if (bytes > maxPurgedBytes)
      throw new RingraftError('TOO_LARGE', 'too many keys match: purge them with narrower filters');
  }
  return [...found.values()];
}

async function trim({ client }: WriteParts, bucket: OrderedBucket, trims: readonly Trim[]): Promise<number> {
  let count = 0;
  // A node's client starts the timeouts of all its calls at once.
  for (let at = 0; at < trims.length; at += maxTrimsInFlight) {
    for (const outcome of await orderedCallsOf(client).trim(bucket, trims.slice(at, at + maxTrimsInFlight))) {
      if (!outcome.ok) throw trims.length === 1 ? outcome.error : afterEffect(outcome.error);
      count += outcome.result;
    }
  }
  return count;
}

const trimsOf = (
  keys: readonly Listed[],
  dropped: (revisions: readonly number[]) => readonly number[],
): readonly Trim[] =>
  keys.flatMap(({ key, revisions }) => {
    const last = dropped(revisions).at(-1);
    return last === undefined ? [] : [{ key, below: last + 1 }];
  });

/** `dropped` selects the oldest of one key's revisions. Returns the number of removed messages. */
export async function dropMessages(
  parts: WriteParts,
  bucket: OrderedBucket,
  filter: KeyFilter,
  dropped: (revisions: readonly number[]) => readonly number[],
): Promise<number> {
  return trim(parts, bucket, trimsOf(await listed(parts, bucket, filter), dropped));
}

/** Removes all messages of the matching keys, with operations that `send` executes. Returns the number of messages. */
export async function dropMessagesWith(
  parts: WriteParts,
  bucket: OrderedBucket,
  filter: KeyFilter,
  send: (operation: Operation) => Promise<OperationResult>,
): Promise<number> {
  const trims = trimsOf(await listed(parts, bucket, filter), (revisions) => revisions);
  let count = 0;
  for (let at = 0; at < trims.length; at += maxTrimsInFlight) {
    const sent = trims.slice(at, at + maxTrimsInFlight).map((one) => send(placedTrimOperation(bucket, one)));
    for (const outcome of await Promise.allSettled(sent)) {
      if (outcome.status === 'rejected') throw trims.length === 1 ? outcome.reason : afterEffect(outcome.reason);
      count += outcome.value.number;
    }
  }
  return count;
}

const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && (value as number) >= 0;

export async function purgeStream(parts: WriteParts, stream: string, request: PurgeRequest): Promise<object | Refusal> {
  const name = bucketOf(stream);
  if (name === undefined) return noStream;
  const [subject, seq, keep] = [request.filter || '>', request.seq ?? 0, request.keep ?? 0];
  if (!isCount(seq) || !isCount(keep) || (seq > 0 && keep > 0))
    return badRequest('seq and keep must be non-negative integers, and cannot be combined');
  const pattern = subject === '>' ? subject : typeof subject === 'string' ? keyOf(subject, name) : undefined;
  if (pattern === undefined || unfitForSubject(pattern) !== undefined || /(?:^|\.)>\./.test(pattern))
    return badRequest(`a filter must be a valid subject that begins with $KV.${name}.`);
  return onBucket(parts.client, name, async (bucket) => {
    if (!isOrdered(bucket)) {
      const instead = `to delete existing keys, use kvctl -b ${name} del --prefix PREFIX`;
      return unserved(
        'STREAM.PURGE',
        `only an ordered bucket can be purged, because other buckets keep no markers of deleted keys; ${instead}`,
      );
    }
    if (echoedIn(bucket)?.deny_purge === true) return unserved('STREAM.PURGE', 'stream purge not permitted');
    const keys = await listed(parts, bucket, filterOfAll([pattern]));
    const all = keys.flatMap(({ revisions }) => revisions).sort((one, other) => other - one);
    const below = seq || (keep === 0 ? highest(all, 0) + 1 : (all[keep - 1] ?? 0));
    const trims = trimsOf(keys, (revisions) => revisions.filter((revision) => revision < below));
    return { success: true, purged: await trim(parts, bucket, trims) };
  });
}
