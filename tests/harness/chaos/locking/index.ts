export { type HeldLock, LockContender, type LockContenderDeps } from './contender.js';
export { FencedResource } from './fenced-resource.js';
export type {
  AccessResult,
  ContenderConfig,
  ContenderHandle,
  ContenderPorts,
  LockEvent,
  ResourceAccess,
} from './ports.js';
export { lockBucketTtlMs } from './ports.js';
export { type ContenderAddress, ContenderThread } from './thread.js';
