/**
 * Recognizes the keys in the queue of a lock, an election or a semaphore (src/client/locks/lock-queue.ts). They are not
 * the user's, so scans, index queries and watches leave them out, unless their prefix begins with the lock's name and a
 * slash, as it does for a lock's clients.
 *
 * Invariant: a value is hidden only if it has the name of such a key and is attached to a lease.
 */
import { KeyChange, Mark } from '../proto/index.js';

/** Every such key ends in the ID of its client: `q` and 16 hexadecimal digits. */
const idBytes = 17;
const idFirstByte = 'q'.charCodeAt(0);
const maxSuffixBytes = 64;
const suffixPattern =
  /\/(?:(?:lock|election|semaphore)\/|tickets\/(?:lock|election|semaphore)-(?:holders\/|order\/\d{16}-))q[0-9a-f]{16}$/;

/** The lock's name with its slash, such as `{report}/`, if the key is named like one in a queue. Hot path. */
export function lockPrefixOf(key: Buffer): Buffer | undefined {
  if (key.length < idBytes || key[key.length - idBytes] !== idFirstByte) return undefined;
  const suffix = suffixPattern.exec(key.toString('latin1', Math.max(0, key.length - maxSuffixBytes)))?.[0];
  const prefix = suffix === undefined ? undefined : key.subarray(0, key.length - suffix.length + 1);
  return prefix !== undefined && /\{[^}]+\}/.test(prefix.toString('latin1')) ? prefix : undefined;
}

export type LockKeyChange = {
  readonly key: Buffer;
  readonly kind: KeyChange;
  readonly isLeased?: boolean | undefined;
  /** An older version in an ordered bucket, which does not record its lease. */
  readonly isSuperseded?: boolean | undefined;
  readonly mark?: Mark | undefined;
};

/**
 * Whether a watcher of this prefix of the key does not get the change. A removal does not record a lease, so it is hidden
 * if a lock's client can have caused it: all its keys expire, and it purges its index entries.
 */
export function isHiddenLockChange(watchedPrefix: Buffer, change: LockKeyChange): boolean {
  const { key, kind, isLeased, isSuperseded, mark } = change;
  const prefix = lockPrefixOf(key);
  if (prefix === undefined || watchedPrefix.length >= prefix.length) return false;
  if (kind === KeyChange.Put) return isLeased === true || isSuperseded === true;
  // An ordered mirror has a transient marker in place of each leased value.
  return kind === KeyChange.Expire || mark === Mark.Transient || key.includes('tickets/', prefix.length);
}
