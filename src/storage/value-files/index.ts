export { type Compression, loadCompression, readingAlone } from './compression.js';
export { usualValueLimits, type ValueFileParts, type ValueLimits, type ValueRules } from './options.js';
export { SeparatingEngine } from './separating-engine.js';
