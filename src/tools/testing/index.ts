/** The public API of `ringraft/testing`. */
export * from './test-cluster.js';
