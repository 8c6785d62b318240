/**
 * Removes messages from the stream of an ordered bucket, for `STREAM.PURGE`, which `purgeDeletes` uses too.
 *
 * Invariant: only versions that existed when the request was read are removed. So, unlike in JetStream, a key that is
 * written during a purge keeps its new value.
 */
import { bytesToMapKey, highest, RingraftError, withUnknownOutcome } from '../../base/index.js';
import { isOrdered, type OrderedBucket } from '../../node/watch/index.js';
import {
  combineFilters,
  type KeyFilter,
  Mark,
  type Operation,
  type OperationResult,
  storedEchoedSettings,
  validateSubjectSuffix,
} from '../../protocol/wire/index.js';
import { prefixedTrimOperation, type VersionTrim } from '../../router/index.js';
import { badRequest, type JetStreamRefusal, streamNotFound, unsupported } from './errors.js';
import { narrowSelectionOf, pagesWithoutValues } from './messages.js';
import { bucketNameOfStream, type JetStreamWriteDeps, keyOf, withBucket } from './streams.js';

/** The body of `STREAM.PURGE`. */
export type PurgeRequest = { readonly filter?: unknown; readonly seq?: unknown; readonly keep?: unknown };

/** The keys of one purge are held in memory. */
const maxPurgeListBytes = 32 * 1024 * 1024;
const keyOverheadBytes = 128;
const maxTrimsInFlight = 1024;

type KeyRevisions = { readonly key: Buffer; readonly revisions: number[] };

/** The revisions of each matching key, in ascending order. */
async function listKeyRevisions(
  { orderedReads }: JetStreamWriteDeps,
  bucket: OrderedBucket,
  filter: KeyFilter,
): Promise<readonly KeyRevisions[]> {
  const revisionsByKey = new Map<string, KeyRevisions>();
  let bytes = 0;
  let lastRevision: number | undefined;
  for await (const { versions, head } of pagesWithoutValues(orderedReads, bucket, narrowSelectionOf(filter))) {
    lastRevision ??= head.revision;
    for (const { key, revision, mark } of versions) {
      if (revision > lastRevision || mark === Mark.Hidden || !filter.matches(key.toString())) continue;
      const existing = revisionsByKey.get(bytesToMapKey(key));
      if (existing === undefined)
        revisionsByKey.set(bytesToMapKey(key), { key: Buffer.from(key), revisions: [revision] });
      else existing.revisions.push(revision);
      bytes += existing === undefined ? keyOverheadBytes + 2 * key.length : 8;
    }
    if (bytes > maxPurgeListBytes)
      throw new RingraftError('TOO_LARGE', 'too many keys match: purge them with narrower filters');
  }
  return [...revisionsByKey.values()];
}

async function executeTrims(
  { router }: JetStreamWriteDeps,
  bucket: OrderedBucket,
  trims: readonly VersionTrim[],
): Promise<number> {
  let count = 0;
  // A node's router starts the timeouts of all its calls at once.
  for (let offset = 0; offset < trims.length; offset += maxTrimsInFlight) {
    for (const outcome of await router.ordered.trim(bucket, trims.slice(offset, offset + maxTrimsInFlight))) {
      if (!outcome.ok) throw trims.length === 1 ? outcome.error : withUnknownOutcome(outcome.error);
      count += outcome.result;
    }
  }
  return count;
}

const trimsOf = (
  keys: readonly KeyRevisions[],
  selectDropped: (revisions: readonly number[]) => readonly number[],
): readonly VersionTrim[] =>
  keys.flatMap(({ key, revisions }) => {
    const lastRevision = selectDropped(revisions).at(-1);
    return lastRevision === undefined ? [] : [{ key, below: lastRevision + 1 }];
  });

/** `selectDropped` selects the oldest of one key's revisions. Returns the number of removed messages. */
export async function dropMessages(
  deps: JetStreamWriteDeps,
  bucket: OrderedBucket,
  filter: KeyFilter,
  selectDropped: (revisions: readonly number[]) => readonly number[],
): Promise<number> {
  return executeTrims(deps, bucket, trimsOf(await listKeyRevisions(deps, bucket, filter), selectDropped));
}

/** Removes all messages of the matching keys, with operations that `send` executes. Returns the number of messages. */
export async function dropMessagesVia(
  deps: JetStreamWriteDeps,
  bucket: OrderedBucket,
  filter: KeyFilter,
  send: (operation: Operation) => Promise<OperationResult>,
): Promise<number> {
  const trims = trimsOf(await listKeyRevisions(deps, bucket, filter), (revisions) => revisions);
  let count = 0;
  for (let offset = 0; offset < trims.length; offset += maxTrimsInFlight) {
    const pendingTrims = trims
      .slice(offset, offset + maxTrimsInFlight)
      .map((keyTrim) => send(prefixedTrimOperation(bucket, keyTrim)));
    for (const outcome of await Promise.allSettled(pendingTrims)) {
      if (outcome.status === 'rejected') throw trims.length === 1 ? outcome.reason : withUnknownOutcome(outcome.reason);
      count += outcome.value.number;
    }
  }
  return count;
}

const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && (value as number) >= 0;

export async function purgeStream(
  deps: JetStreamWriteDeps,
  stream: string,
  request: PurgeRequest,
): Promise<object | JetStreamRefusal> {
  const name = bucketNameOfStream(stream);
  if (name === undefined) return streamNotFound;
  const [subject, seq, keep] = [request.filter || '>', request.seq ?? 0, request.keep ?? 0];
  if (!isCount(seq) || !isCount(keep) || (seq > 0 && keep > 0))
    return badRequest('seq and keep must be non-negative integers, and cannot be combined');
  const pattern = subject === '>' ? subject : typeof subject === 'string' ? keyOf(subject, name) : undefined;
  if (pattern === undefined || validateSubjectSuffix(pattern) !== undefined || /(?:^|\.)>\./.test(pattern))
    return badRequest(`a filter must be a valid subject that begins with $KV.${name}.`);
  return withBucket(deps.router, name, async (bucket) => {
    if (!isOrdered(bucket)) {
      const alternative = `to delete existing keys, use kvctl -b ${name} del --prefix PREFIX`;
      return unsupported(
        'STREAM.PURGE',
        `only an ordered bucket can be purged, because other buckets keep no markers of deleted keys; ${alternative}`,
      );
    }
    if (storedEchoedSettings(bucket)?.deny_purge === true)
      return unsupported('STREAM.PURGE', 'stream purge not permitted');
    const keys = await listKeyRevisions(deps, bucket, combineFilters([pattern]));
    const allRevisions = keys.flatMap(({ revisions }) => revisions).sort((a, b) => b - a);
    const below = seq || (keep === 0 ? highest(allRevisions, 0) + 1 : (allRevisions[keep - 1] ?? 0));
    const trims = trimsOf(keys, (revisions) => revisions.filter((revision) => revision < below));
    return { success: true, purged: await executeTrims(deps, bucket, trims) };
  });
}
