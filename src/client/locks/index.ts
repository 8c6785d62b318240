/** Lease renewal, and the locks, elections and semaphores built on leases. */
export type { LockDeps } from './deps.js';
export { Elected, elect, Held, type HoldOptions, leaderKey, lock, semaphore, taggedName } from './held.js';
export { processHolderName } from './holder-name.js';
export { KeptLease } from './kept-lease.js';
export { lockOfLease, type NamedLock, readQueue } from './queue-inspection.js';
