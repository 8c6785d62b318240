/** The path from which programs for release 0.1 import the direct client. Nothing in src may use it. */
export type * from './direct/index.js';
export { connectClient, consistencies } from './direct/index.js';
