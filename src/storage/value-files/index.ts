/** An engine that stores large values in files outside the LSM tree, and garbage-collects them. */
export { type Compression, decompressOnly, loadCompression } from './compression.js';
export { defaultValueLimits, type ValueFileDeps, type ValueLimits } from './options.js';
export { ValueSeparatingEngine } from './separating-engine.js';
