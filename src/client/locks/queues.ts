/** Shows who holds a lock, an election or a semaphore and who waits for it, without joining its line. */
import { contenderAtPlace, type LineKind, lineOf } from './line.js';
import { type LockParts, linearizable } from './parts.js';

/** `name` includes the `{tag}`. */
export type NamedLock = { readonly name: string; readonly kind: LineKind };

export type Queued = {
  readonly lease: string;
  /** The client's fencing token once it holds the lock. */
  readonly ticket: number;
  readonly isHolder: boolean;
};

const placePattern = /^(.*)\/(lock|semaphore|election)\/q?[0-9a-f]{16}$/s;

/** The lock that a client took this lease for, or undefined if it is another kind of lease. */
export function lockOfLease(lease: string): NamedLock | undefined {
  const [, name = '', kind] = placePattern.exec(lease) ?? [];
  return /\{[^}]+\}/.test(name) ? { name, kind: kind as LineKind } : undefined;
}

/** The clients in the line, first one first. */
export async function readQueue(
  { keys, bucket }: Pick<LockParts, 'keys' | 'bucket'>,
  { name, kind }: NamedLock,
  timeoutMs: number,
): Promise<readonly Queued[]> {
  // The store does not know the limit of a semaphore. If it is above 1, the holders mark their places.
  const line = lineOf(name, kind, 1);
  const contenders = [];
  for await (const item of keys.scan(bucket, { prefix: Buffer.from(line.places), timeoutMs, ...linearizable })) {
    contenders.push(contenderAtPlace(line, item));
  }
  return contenders
    .sort((one, other) => one.rank - other.rank)
    .map(({ key, rank, isHolding }, at) => ({ lease: key, ticket: rank, isHolder: at === 0 || isHolding }));
}
