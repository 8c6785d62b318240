/** An engine that stores large values in files outside the LSM tree, and garbage-collects them. */
export { defaultValueLimits, type ValueFileDeps, type ValueLimits } from './options.js';
export { ValueSeparatingEngine } from './separating-engine.js';
