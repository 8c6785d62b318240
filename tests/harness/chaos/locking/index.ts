export { type HeldLock, LockContender } from './contender.js';
export { FencedResource } from './fenced-resource.js';
export type {
  ContenderConfig,
  ContenderHandle,
  ContenderPorts,
  LockEvent,
  ResourceAccess,
} from './ports.js';
export { lockBucketTtlMs } from './ports.js';
export { ContenderThread } from './thread.js';
