export * from './history.js';
export * from './linearizability.js';
export * from './merging.js';
export * from './model.js';
export type * from './transaction.js';
