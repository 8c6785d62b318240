export * from './history.js';
export * from './leaderless.js';
export * from './linearizability.js';
export * from './model.js';
export type * from './transaction.js';
