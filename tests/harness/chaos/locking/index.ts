export { type HeldLock, LockContender, type LockContenderDeps } from './contender.js';
export { FencedResource } from './guarded-file.js';
export { type ContenderAddress, ContenderThread } from './thread.js';
export type {
  AccessResult,
  ContenderConfig,
  ContenderHandle,
  ContenderPorts,
  LockEvent,
  ResourceAccess,
} from './work.js';
export { lockBucketTtlMs } from './work.js';
