/**
 * The latest events in one response format. Watchers of different keys, or at different positions, get different pages, but
 * an event that they have in common is encoded once.
 *
 * A feed hands all its watchers the same buffers for one change, so the key's buffer identifies the change.
 */
import type { WatchResponseEvent } from '../../../node/watch/index.js';

const maxBytes = 256 * 1024;
/** The memory of an entry beyond its encoding. */
const entryOverheadBytes = 200;
/** A longer event would displace many others. */
const maxEventBytes = 16 * 1024;

type CachedEvent = Pick<WatchResponseEvent, 'op' | 'revision'> & {
  readonly value: Buffer | undefined;
  readonly encoded: Buffer;
};

export class EncodedEventCache {
  /** Weak, because a key may be a view of a much larger message. */
  private byKey = new WeakMap<Buffer, CachedEvent>();
  private bytes = 0;

  constructor(private readonly encode: (event: WatchResponseEvent) => Buffer) {}

  getOrEncode(event: WatchResponseEvent): Buffer {
    const { op, key, revision, value } = event;
    // Only the revision of a plain event determines all its fields.
    if (revision === 0 || event.version !== undefined) return this.encode(event);
    const cached = this.byKey.get(key);
    if (cached?.revision === revision && cached.op === op && cached.value === value) return cached.encoded;
    const encoded = this.encode(event);
    if (encoded.length > maxEventBytes) return encoded;
    this.bytes += entryOverheadBytes + encoded.length;
    if (this.bytes > maxBytes) {
      this.byKey = new WeakMap();
      this.bytes = entryOverheadBytes + encoded.length;
    }
    this.byKey.set(key, { op, revision, value, encoded });
    return encoded;
  }
}
