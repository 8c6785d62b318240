/** Streams key changes to a page that displays those keys. */
import { messageOf, pauseUnlessAborted } from '../../base/index.js';
import type { WatchedChange } from '../../client/connection/index.js';
import type { ConsoleDeps } from './deps.js';
import type { EventStream } from './event-stream.js';
import { keyRow } from './key-display.js';
import { decodeKeyId } from './keys.js';
import type { KeyRowChange, KeyRowChanges } from './messages/keys.js';
import type { ConsoleQueryFields } from './messages/requests.js';

/** A watch starts by sending all existing keys. The console gives up if there are more than this. */
const maxKeysAtFirst = 20_000;
const probeIntervalMs = 2000;

/**
 * Sends the existing keys and then their changes, until the page disconnects or the keys cannot be read. A watch
 * silently outlasts any outage, so a probe read runs next to it, and ends the stream with `failure`. The browser then
 * reconnects by itself.
 */
export async function streamKeyChanges(
  deps: ConsoleDeps,
  query: ConsoleQueryFields['changes'],
  stream: EventStream,
): Promise<void> {
  const endController = new AbortController();
  const signal = AbortSignal.any([stream.signal, endController.signal]);
  try {
    await probeShards(deps, query);
    if (!signal.aborted)
      await Promise.race([sendChanges(deps, query, stream, signal), keepProbing(deps, query, signal)]);
  } catch (error) {
    stream.send('failure', { message: messageOf(error) });
  }
  endController.abort();
  stream.end();
}

/**
 * Reads from the shards that the watch depends on. Unless the bucket is leaderless, that needs their leaders. It waits
 * for half the usual timeout, because the page claims to be live meanwhile.
 */
async function probeShards(
  { client, timeoutMs }: ConsoleDeps,
  { bucket, prefix = '' }: ConsoleQueryFields['changes'],
): Promise<void> {
  const { mode } = await client.bucketNamed(bucket);
  const consistencyOptions = mode === 'leaderless' ? {} : ({ consistency: 'linearizable', available: false } as const);
  await client.count(bucket, {
    prefix: Buffer.from(prefix),
    limit: 1,
    timeoutMs: Math.ceil(timeoutMs / 2),
    ...consistencyOptions,
  });
}

async function keepProbing(
  deps: ConsoleDeps,
  query: ConsoleQueryFields['changes'],
  signal: AbortSignal,
): Promise<void> {
  for (;;) {
    await pauseUnlessAborted(deps.clock, probeIntervalMs, signal);
    if (signal.aborted) return;
    await probeShards(deps, query);
  }
}

async function sendChanges(
  deps: ConsoleDeps,
  query: ConsoleQueryFields['changes'],
  stream: EventStream,
  signal: AbortSignal,
): Promise<void> {
  const { bucket, prefix = '', until } = query;
  const lastShownKey = until === undefined ? undefined : decodeKeyId(until);
  const isShown = ({ key }: WatchedChange): boolean =>
    lastShownKey === undefined || Buffer.compare(key, lastShownKey) <= 0;
  let initialKeyCount = 0;
  let isCaughtUp = false;
  const watchTarget = { bucket, prefix: Buffer.from(prefix), isExact: false };
  for await (const page of deps.changes(watchTarget, signal)) {
    isCaughtUp = page.isReset ? page.isCaughtUp : isCaughtUp || page.isCaughtUp;
    if (!isCaughtUp) initialKeyCount += page.changes.length;
    if (initialKeyCount > maxKeysAtFirst) {
      stream.send('tooMany', { maxKeysAtFirst });
      break;
    }
    const changes = await Promise.all(page.changes.filter(isShown).map((change) => keyChangeOf(deps, bucket, change)));
    stream.send('changes', { changes, isCaughtUp, isReset: page.isReset } satisfies KeyRowChanges);
    await stream.waitForDrain();
  }
}

async function keyChangeOf({ client }: ConsoleDeps, bucket: string, change: WatchedChange): Promise<KeyRowChange> {
  const { op, key, revision, expiresAtMs, siblings } = change;
  const id = key.toString('base64url');
  if (op !== 'put') return { id, row: null };
  // A watch response omits large values, so fetch them separately.
  const value = change.value ?? (await client.get(bucket, key))?.value;
  if (value === undefined) return { id, row: null };
  const expiry = expiresAtMs > 0 ? { expiresAtMs } : {};
  return { id, row: keyRow({ key, value, revision, ...expiry, ...(siblings && { siblings }) }) };
}
