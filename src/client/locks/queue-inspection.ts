/** Shows who holds a lock, an election or a semaphore and who waits for it, without joining its queue. */

import { type LockDeps, linearizable } from './deps.js';
import { contenderFromTicket, type LockKind, lockQueueOf } from './lock-queue.js';

/** `name` includes the `{tag}`. */
export type NamedLock = { readonly name: string; readonly kind: LockKind };

export type LockQueueEntry = {
  readonly lease: string;
  /** The client's fencing token once it holds the lock. */
  readonly ticket: number;
  readonly isHolder: boolean;
};

const ticketKeyPattern = /^(.*)\/(lock|semaphore|election)\/q?[0-9a-f]{16}$/s;

/** The lock that a client took this lease for, or undefined if it is another kind of lease. */
export function lockOfLease(lease: string): NamedLock | undefined {
  const [, name = '', kind] = ticketKeyPattern.exec(lease) ?? [];
  return /\{[^}]+\}/.test(name) ? { name, kind: kind as LockKind } : undefined;
}

/** The clients in the queue, first one first. */
export async function readQueue(
  { keyClient, bucket }: Pick<LockDeps, 'keyClient' | 'bucket'>,
  { name, kind }: NamedLock,
  timeoutMs: number,
): Promise<readonly LockQueueEntry[]> {
  // The store does not know the limit of a semaphore. If it is above 1, the holders mark their ticket keys.
  const queue = lockQueueOf(name, kind, 1);
  const contenders = [];
  for await (const item of keyClient.scan(bucket, {
    prefix: Buffer.from(queue.ticketPrefix),
    timeoutMs,
    ...linearizable,
  })) {
    contenders.push(contenderFromTicket(queue, item));
  }
  return contenders
    .sort((left, right) => left.rank - right.rank)
    .map(({ key, rank, isHolding }, index) => ({ lease: key, ticket: rank, isHolder: index === 0 || isHolding }));
}
