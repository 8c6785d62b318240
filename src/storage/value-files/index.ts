export { type Compression, decompressOnly, loadCompression } from './compression.js';
export { defaultValueLimits, type ValueFileParts, type ValueLimits, type ValueRules } from './options.js';
export { SeparatingEngine } from './separating-engine.js';
