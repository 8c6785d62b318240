/** The key names of locks, elections and semaphores (docs/internals/consistency.md). Each also names its lease. */
const queueEntryPattern = /^(.*\/(?:lock|election|semaphore)\/)[^/]+$/s;
const clientQueueEntryPattern = /\/(?:lock|election|semaphore)\/(q?[0-9a-f]{16})$/;

/**
 * Whether the key is an entry in a lock's wait queue, or an index entry, that a client wrote under this lease. Such a
 * key ends in a random ID and is never reused.
 */
export function isSingleUseKey(key: Buffer, leaseName: Buffer): boolean {
  const id = clientQueueEntryPattern.exec(leaseName.toString('latin1'))?.[1];
  return id !== undefined && key.toString('latin1').endsWith(id);
}

/** The prefix shared by all entries in one lock's wait queue, or undefined if the key is not such an entry. */
export const lockQueuePrefixOf = (key: Buffer): string | undefined =>
  queueEntryPattern.exec(key.toString('latin1'))?.[1];
