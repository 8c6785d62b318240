/** Streams key changes to a page that displays those keys. */
import { messageOf, pauseUnlessAborted } from '../../base/index.js';
import type { WatchedChange } from '../../client/connection/index.js';
import { keyOf } from './keys.js';
import type { KeyChange, KeyChanges } from './messages/keys.js';
import type { Queries } from './messages/requests.js';
import type { ConsoleParts } from './parts.js';
import { keyRow } from './shown-keys.js';
import type { EventStream } from './streams.js';

/** A watch starts by sending all existing keys. The console gives up if there are more than this. */
const maxKeysAtFirst = 20_000;
const probeEveryMs = 2000;

/**
 * Sends the existing keys and then their changes, until the page disconnects or the keys cannot be read. A watch
 * silently outlasts any outage, so a probe read runs next to it, and ends the stream with `failure`. The browser then
 * reconnects by itself.
 */
export async function streamKeyChanges(
  parts: ConsoleParts,
  query: Queries['changes'],
  stream: EventStream,
): Promise<void> {
  const ended = new AbortController();
  const signal = AbortSignal.any([stream.signal, ended.signal]);
  try {
    await probe(parts, query);
    if (!signal.aborted)
      await Promise.race([sendChanges(parts, query, stream, signal), keepProbing(parts, query, signal)]);
  } catch (error) {
    stream.tell('failure', { message: messageOf(error) });
  }
  ended.abort();
  stream.end();
}

/**
 * Reads from the shards that the watch depends on. Unless the bucket is leaderless, that needs their leaders. It waits
 * for half the usual timeout, because the page claims to be live meanwhile.
 */
async function probe({ client, timeoutMs }: ConsoleParts, { bucket, prefix = '' }: Queries['changes']): Promise<void> {
  const { mode } = await client.bucketNamed(bucket);
  const level = mode === 'leaderless' ? {} : ({ consistency: 'linearizable', available: false } as const);
  await client.count(bucket, { prefix: Buffer.from(prefix), limit: 1, timeoutMs: Math.ceil(timeoutMs / 2), ...level });
}

async function keepProbing(parts: ConsoleParts, query: Queries['changes'], signal: AbortSignal): Promise<void> {
  for (;;) {
    await pauseUnlessAborted(parts.clock, probeEveryMs, signal);
    if (signal.aborted) return;
    await probe(parts, query);
  }
}

async function sendChanges(
  parts: ConsoleParts,
  query: Queries['changes'],
  stream: EventStream,
  signal: AbortSignal,
): Promise<void> {
  const { bucket, prefix = '', until } = query;
  const last = until === undefined ? undefined : keyOf(until);
  const isShown = ({ key }: WatchedChange): boolean => last === undefined || Buffer.compare(key, last) <= 0;
  let keysAtFirst = 0;
  let isCaughtUp = false;
  const watched = { bucket, prefix: Buffer.from(prefix), isExact: false };
  for await (const page of parts.changes(watched, signal)) {
    isCaughtUp = page.isReset ? page.isCaughtUp : isCaughtUp || page.isCaughtUp;
    if (!isCaughtUp) keysAtFirst += page.changes.length;
    if (keysAtFirst > maxKeysAtFirst) {
      stream.tell('tooMany', { maxKeysAtFirst });
      break;
    }
    const changes = await Promise.all(page.changes.filter(isShown).map((change) => keyChangeOf(parts, bucket, change)));
    stream.tell('changes', { changes, isCaughtUp, isReset: page.isReset } satisfies KeyChanges);
    await stream.drained();
  }
}

async function keyChangeOf({ client }: ConsoleParts, bucket: string, change: WatchedChange): Promise<KeyChange> {
  const { op, key, revision, expiresAtMs, siblings } = change;
  const id = key.toString('base64url');
  if (op !== 'put') return { id, row: null };
  // A watch response omits large values, so fetch them separately.
  const value = change.value ?? (await client.get(bucket, key))?.value;
  if (value === undefined) return { id, row: null };
  const expiry = expiresAtMs > 0 ? { expiresAtMs } : {};
  return { id, row: keyRow({ key, value, revision, ...expiry, ...(siblings && { siblings }) }) };
}
