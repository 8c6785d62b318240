export * from './load.js';
export { type Problem, problemsOf } from './problems.js';
export { configJsonSchema, usualCacheBytes } from './schema.js';
