export * from './node-faults.js';
