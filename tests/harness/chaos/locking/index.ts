export { Contender, type ContenderParts, type HeldLock } from './contender.js';
export { GuardedFile } from './guarded-file.js';
export { type ContenderAddress, ContenderThread } from './thread.js';
export type { ContenderPorts, ContenderWork, Contending, LockEvent, Use, UseAnswer } from './work.js';
export { lockBucketTtlMs } from './work.js';
