export * from './banks.js';
export * from './call-order.js';
export * from './lists.js';
export * from './locks.js';
export * from './probes.js';
export * from './retries.js';
export * from './sessions.js';
export * from './transfer-bursts.js';
