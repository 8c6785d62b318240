/**
 * The latest events in one response format. Watchers of different keys, or at different positions, get different pages, but
 * an event that they have in common is encoded once.
 *
 * A feed hands all its watchers the same buffers for one change, so the key's buffer identifies the change.
 */
import type { WatchEvent } from '../watch/index.js';

const maxBytes = 256 * 1024;
/** The memory of an entry beyond its encoding. */
const entryBytes = 200;
/** A longer event would displace many others. */
const maxEventBytes = 16 * 1024;

type Encoded = Pick<WatchEvent, 'op' | 'revision'> & { readonly value: Buffer | undefined; readonly piece: Buffer };

export class EncodedEvents {
  /** Weak, because a key may be a view of a much larger message. */
  private byKey = new WeakMap<Buffer, Encoded>();
  private bytes = 0;

  constructor(private readonly encode: (event: WatchEvent) => Buffer) {}

  of(event: WatchEvent): Buffer {
    const { op, key, revision, value } = event;
    // Only the revision of a plain event determines all its fields.
    if (revision === 0 || event.version !== undefined) return this.encode(event);
    const known = this.byKey.get(key);
    if (known?.revision === revision && known.op === op && known.value === value) return known.piece;
    const piece = this.encode(event);
    if (piece.length > maxEventBytes) return piece;
    this.bytes += entryBytes + piece.length;
    if (this.bytes > maxBytes) {
      this.byKey = new WeakMap();
      this.bytes = entryBytes + piece.length;
    }
    this.byKey.set(key, { op, revision, value, piece });
    return piece;
  }
}
