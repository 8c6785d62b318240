/** The key names of locks, elections and semaphores (docs/internals/transactions.md). Each also names its lease. */
const queueEntry = /^(.*\/(?:lock|election|semaphore)\/)[^/]+$/s;
const clientQueueEntry = /\/(?:lock|election|semaphore)\/(q?[0-9a-f]{16})$/;

/**
 * Whether the key is an entry in a lock's wait queue, or an index entry, that a client wrote under this lease. Such a
 * key ends in a random ID and is never reused.
 */
export function isSingleUse(key: Buffer, leaseName: Buffer): boolean {
  const id = clientQueueEntry.exec(leaseName.toString('latin1'))?.[1];
  return id !== undefined && key.toString('latin1').endsWith(id);
}

/** The prefix shared by all entries in one lock's wait queue, or undefined if the key is not such an entry. */
export const lineOf = (key: Buffer): string | undefined => queueEntry.exec(key.toString('latin1'))?.[1];
