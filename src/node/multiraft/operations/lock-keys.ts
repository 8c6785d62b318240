/** How the keys of locks, elections and semaphores are named (docs/locks.md, "Keys"). Each is also the name of its lease. */
const placeInLine = /^(.*\/(?:lock|election|semaphore)\/)[^/]+$/s;
const placeOfClient = /\/(?:lock|election|semaphore)\/(q?[0-9a-f]{16})$/;

/** Whether the key is a place or an index entry that a client wrote under this lease. Its name ends in a random ID, and is never used again. */
export function isSingleUse(key: Buffer, leaseName: Buffer): boolean {
  const id = placeOfClient.exec(leaseName.toString('latin1'))?.[1];
  return id !== undefined && key.toString('latin1').endsWith(id);
}

/** The prefix that all places in the line of one lock share; undefined: the key is no such place. */
export const lineOf = (key: Buffer): string | undefined => placeInLine.exec(key.toString('latin1'))?.[1];
