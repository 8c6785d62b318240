/** The path from which programs for release 0.1 import the direct client. Nothing in src may use it. */
export type * from './core/index.js';
export { consistencies } from './core/index.js';
export { connectClient } from './direct/index.js';
