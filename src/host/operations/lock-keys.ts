/** How the keys of locks, elections and semaphores are named (docs/locks.md, "Keys"). Each is also the name of its lease. */
const placeInLine = /^(.*\/(?:lock|election|semaphore)\/)[^/]+$/s;

/** The prefix that all places in the line of one lock share; undefined: the key is no such place. */
export const lineOf = (key: Buffer): string | undefined => placeInLine.exec(key.toString('latin1'))?.[1];
