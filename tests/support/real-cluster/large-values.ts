/** What the tests of 1 MiB values share. */
import { createHash, randomBytes } from 'node:crypto';

export const mebibyte = 1024 * 1024;

/** Random, so that it is not UTF-8 and does not compress. */
export const largeValue = (bytes = mebibyte): Buffer => randomBytes(bytes);

/** A short stand-in for a value, because a failed comparison would print megabytes. */
export const digestOf = (value: Uint8Array | undefined): string =>
  value === undefined ? 'none' : `${value.length} ${createHash('sha256').update(value).digest('hex').slice(0, 16)}`;

export const largeBuckets = [
  { name: 'sharded', id: 1, history: 3 },
  { name: 'ordered', id: 2, history: 3, ordered: true },
  { name: 'leaderless', id: 3, mode: 'leaderless' },
];
