/** The files that tell a node which faults to inject. */
export * from './node-faults.js';
