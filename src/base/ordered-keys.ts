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
const opening = Buffer.from([0x7b, 0xff, 0xfe, 0xfd, 0xfc]);
const closing = 0x7d;

/** Only ordered buckets have a `ringTag`. */
type Tagged = { readonly ringTag?: number | undefined };

const prefixes = new Map<number, Buffer>();

export function orderedPrefix(ringTag: number): Buffer {
  let prefix = prefixes.get(ringTag);
  if (prefix === undefined) {
    prefix = Buffer.alloc(orderedPrefixBytes, closing);
    prefix.write(ringTag.toString(16).padStart(4, '0'), opening.copy(prefix), 'latin1');
    prefixes.set(ringTag, prefix);
  }
  return prefix;
}

/** Hot path: the first byte decides for nearly all keys. */
export const isOrderedKey = (key: Buffer): boolean =>
  key[0] === opening[0] && key[orderedPrefixBytes - 1] === closing && opening.compare(key, 0, opening.length) === 0;

/** The key as users know it. */
export const userKeyOf = (stored: Buffer): Buffer =>
  isOrderedKey(stored) ? stored.subarray(orderedPrefixBytes) : stored;

/** The key as nodes know it. */
export const storedKeyIn = ({ ringTag }: Tagged, key: Buffer): Buffer =>
  ringTag === undefined ? key : Buffer.concat([orderedPrefix(ringTag), key]);

/** Whether the stored key has the bucket's prefix, or has none if the bucket is not ordered. */
export const fitsBucket = ({ ringTag }: Tagged, stored: Buffer): boolean =>
  ringTag === undefined
    ? !isOrderedKey(stored)
    : stored.length >= orderedPrefixBytes && orderedPrefix(ringTag).compare(stored, 0, orderedPrefixBytes) === 0;
