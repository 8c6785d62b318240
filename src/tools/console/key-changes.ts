/** Streams key changes to a page that displays those keys. */
import { isRingraftError, messageOf } from '../../base/index.js';
import type { WatchedChange } from '../../client/connection/index.js';
import { keyOf } from './keys.js';
import type { KeyChange, KeyChanges } from './messages/keys.js';
import type { Queries } from './messages/requests.js';
import type { ConsoleParts } from './parts.js';
import { keyRow } from './shown-keys.js';
import type { EventStream } from './streams.js';

/** A watch starts by sending all existing keys. The console gives up if there are more than this. */
const maxKeysAtFirst = 20_000;

export async function streamKeyChanges(
  parts: ConsoleParts,
  query: Queries['changes'],
  stream: EventStream,
): Promise<void> {
  const { bucket, prefix = '', until } = query;
  const last = until === undefined ? undefined : keyOf(until);
  const isShown = ({ key }: WatchedChange): boolean => last === undefined || Buffer.compare(key, last) <= 0;
  let keysAtFirst = 0;
  let isCaughtUp = false;
  try {
    const watched = { bucket, prefix: Buffer.from(prefix), isExact: false };
    for await (const page of parts.changes(watched, stream.signal)) {
      isCaughtUp = page.isReset ? page.isCaughtUp : isCaughtUp || page.isCaughtUp;
      if (!isCaughtUp) keysAtFirst += page.changes.length;
      if (keysAtFirst > maxKeysAtFirst) {
        stream.tell('tooMany', { maxKeysAtFirst });
        break;
      }
      const changes = await Promise.all(
        page.changes.filter(isShown).map((change) => keyChangeOf(parts, bucket, change)),
      );
      stream.tell('changes', { changes, isCaughtUp, isReset: page.isReset } satisfies KeyChanges);
      await stream.drained();
    }
  } catch (error) {
    if (!stream.signal.aborted) stream.tell('failure', { message: messageOf(error), isKnown: isRingraftError(error) });
  }
  stream.end();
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
