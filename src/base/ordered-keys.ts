/**
 * The keys of ordered buckets. Direct clients and nodes exchange and store them behind a prefix that users never see:
 *
 *   stored key = "{" ff fe fd fc  the bucket's ring tag as four hexadecimal digits  "}" user-key
 *
 * The prefix is a hash tag, so the whole bucket has one ring position, and routing, splits, leases and transactions need
 * no special case. It also tells the state machine that a key is ordered, without the cluster map.
 *
 * Invariant: no key of another bucket begins with such a prefix. It is not valid UTF-8, and nodes refuse it there.
 */

export const orderedPrefixBytes = 10;
const prefixOpening = Buffer.from([0x7b, 0xff, 0xfe, 0xfd, 0xfc]);
const prefixClosingByte = 0x7d;

/** Only ordered buckets have a `ringTag`. */
type RingTagged = { readonly ringTag?: number | undefined };

const prefixByRingTag = new Map<number, Buffer>();

export function orderedPrefix(ringTag: number): Buffer {
  let prefix = prefixByRingTag.get(ringTag);
  if (prefix === undefined) {
    prefix = Buffer.alloc(orderedPrefixBytes, prefixClosingByte);
    prefix.write(ringTag.toString(16).padStart(4, '0'), prefixOpening.copy(prefix), 'latin1');
    prefixByRingTag.set(ringTag, prefix);
  }
  return prefix;
}

/** Hot path: the first byte decides for nearly all keys. */
export const isOrderedKey = (key: Buffer): boolean =>
  key[0] === prefixOpening[0] &&
  key[orderedPrefixBytes - 1] === prefixClosingByte &&
  prefixOpening.compare(key, 0, prefixOpening.length) === 0;

/** The key as users know it. */
export const userKeyOf = (storedKey: Buffer): Buffer =>
  isOrderedKey(storedKey) ? storedKey.subarray(orderedPrefixBytes) : storedKey;

/** The key as nodes know it. */
export const toStoredKey = ({ ringTag }: RingTagged, key: Buffer): Buffer =>
  ringTag === undefined ? key : Buffer.concat([orderedPrefix(ringTag), key]);

/** Whether the stored key has the bucket's prefix, or has none if the bucket is not ordered. */
export const hasBucketPrefix = ({ ringTag }: RingTagged, storedKey: Buffer): boolean =>
  ringTag === undefined
    ? !isOrderedKey(storedKey)
    : storedKey.length >= orderedPrefixBytes && orderedPrefix(ringTag).compare(storedKey, 0, orderedPrefixBytes) === 0;
