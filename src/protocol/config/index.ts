/** The schema of `cluster.config.json`, and how it is loaded. */
export * from './jetstream.js';
export * from './load.js';
export { type ConfigProblem, problemsOf } from './problems.js';
export { availableMemoryVariable, configJsonSchema, defaultCacheBytes } from './schema.js';
export { withSettingsTables } from './settings-page.js';
