export { type Compression, decompressOnly, loadCompression } from './compression.js';
export { defaultValueLimits, type ValueFileDeps, type ValueLimits } from './options.js';
export { ValueSeparatingEngine } from './separating-engine.js';
