/** Shows who holds a lock, an election or a semaphore and who waits for it, without joining its queue. */

import { type LockDeps, linearizable } from './deps.js';
import { holderNameIn } from './holder-name.js';
import { contenderFromTicket, type LockKind, lockQueueOf } from './lock-queue.js';

/** `name` includes the `{tag}`. */
export type NamedLock = { readonly name: string; readonly kind: LockKind };

export type LockQueueEntry = {
  readonly lease: string;
  /** The client's fencing token once it holds the lock. */
  readonly ticket: number;
  readonly isHolder: boolean;
  /** The name of the client, whether it holds or waits. Null if it has stored none. */
  readonly holder: string | null;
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
  const scan = (prefix: string) => keyClient.scan(bucket, { prefix: Buffer.from(prefix), timeoutMs, ...linearizable });
  const contenders = [];
  for await (const item of scan(queue.ticketPrefix)) contenders.push(contenderFromTicket(queue, item));
  const namesById = new Map<string, string>();
  // A name moves from the index entry to the holder key, so this order of the scans cannot miss it.
  for (const prefix of kind === 'semaphore' ? [queue.indexPrefix, queue.holderPrefix] : [queue.indexPrefix]) {
    for await (const { key, value } of scan(prefix)) {
      const holder = holderNameIn(value);
      if (holder !== undefined) namesById.set(key.toString().split(/[-/]/).at(-1) as string, holder);
    }
  }
  return contenders
    .sort((left, right) => left.rank - right.rank)
    .map(({ id, key, rank, isHolding }, index) => ({
      lease: key,
      ticket: rank,
      isHolder: index === 0 || isHolding,
      holder: namesById.get(id) ?? null,
    }));
}
