/** `KeySpace`: the keys of a bucket that have one prefix, with text as values. Any JavaScript string is a key. */
import { isRingraftError, isThenable, optionKind, RingraftError } from '../../base/index.js';
import { maxTtlMs } from '../../protocol/wire/index.js';
import { type Bucket, type ListedEntry, type Store, text } from '../sdk/index.js';

const clearBatchSize = 500;

/** The store may come from another copy of the library, so its class says nothing. */
export const storeOption = optionKind<Store | Promise<Store>>(
  'a store from connect, or a promise of one',
  (value) => isThenable(value) || typeof (value as Partial<Store> | null)?.bucket === 'function',
);

/**
 * What a NATS subject cannot hold, and the escape character. A login for a key prefix can only name its keys in
 * subjects, and UTF-8 cannot encode half of a surrogate pair.
 */
const unsafeInKey = /[%*>\s\p{Cc}\p{Surrogate}\ufffd]|^\.|\.(?=\.|$)/gu;

/** Returns an escape such as `%20` or `%ud800`. */
function escapeCharacter(character: string): string {
  const digits = character.charCodeAt(0).toString(16);
  return digits.length > 2 ? `%u${digits.padStart(4, '0')}` : `%${digits.padStart(2, '0')}`;
}

export const escapeKey = (key: string): string => key.replaceAll(unsafeInKey, escapeCharacter);

const unescapeKey = (key: string): string =>
  key.replaceAll(/%(?:u([\da-f]{4})|([\da-f]{2}))/g, (_, long?: string, short?: string) =>
    String.fromCharCode(Number.parseInt(long ?? short ?? '', 16)),
  );

/** Both libraries allow fractions, and times beyond the maximum TTL. */
export const storedTtlMs = (ttlMs: number): number => Math.min(Math.ceil(ttlMs), maxTtlMs);

export class KeySpace {
  /** Its keys lack the prefix. It cannot list them, because its listings are not limited to the prefix. */
  readonly keys: Pick<
    Bucket<string>,
    'get' | 'getMany' | 'exists' | 'put' | 'touch' | 'delete' | 'deleteMany' | 'transaction'
  >;
  private readonly bucket: Bucket<string>;

  constructor(store: Store, bucket: string, prefix: string) {
    const keys = {
      encode: (key: string) => prefix + escapeKey(String(key)),
      decode: (bytes: Buffer) => unescapeKey(text.decode(bytes).slice(prefix.length)),
    };
    this.bucket = store.bucket(bucket, { codec: text, keys });
    this.keys = this.bucket;
  }

  entries(): AsyncIterable<ListedEntry<string>> {
    return this.bucket.scan({ prefix: '', withExpiry: true });
  }

  names(): AsyncIterable<string> {
    return this.bucket.keys({ prefix: '' });
  }

  count(): Promise<number> {
    return this.bucket.count({ prefix: '' });
  }

  /** It is not atomic: a key that is written meanwhile may stay. */
  async clear(): Promise<void> {
    const batch: string[] = [];
    for await (const key of this.names()) {
      if (batch.push(key) === clearBatchSize) await this.bucket.deleteMany(batch.splice(0));
    }
    await this.bucket.deleteMany(batch);
  }
}

/**
 * Refuses a leaderless bucket, in which a deleted value can come back. Only that kind serves a read and refuses a
 * linearizable one. Unlike a request for the bucket's settings, this needs no rights beyond the prefix.
 */
export async function checkBucket(store: Store, bucket: string, prefix: string, library: string): Promise<void> {
  const { keys } = new KeySpace(store, bucket, prefix);
  try {
    await keys.exists('probe', { consistency: 'linearizable' });
  } catch (cause) {
    if (!isRingraftError(cause, 'BAD_REQUEST')) throw cause;
    await keys.exists('probe');
    const message = `bucket ${bucket} is leaderless, and cannot serve ${library}, because a deleted value may come back. Use a sharded or ordered bucket`;
    throw new RingraftError('BAD_REQUEST', message, { cause, fields: { bucket, option: 'bucket' } });
  }
}

/** Shares one call of `open` among all callers. After a failure, the next caller tries again. */
export function openOnce<T>(open: () => Promise<T>): () => Promise<T> {
  let opened: Promise<T> | undefined;
  return () => {
    opened ??= open().catch((error: unknown) => {
      opened = undefined;
      throw error;
    });
    return opened;
  };
}
