/** RocksDB and LevelDB behind one interface. */
export { type EngineType, engineTypes } from '../../base/index.js';
export * from './choice.js';
export { openEngine } from './choice.js';
export * from './deletion-sampler.js';
export * from './engine.js';
export { accessAdvice, isEngineDamage } from './engine-errors.js';
export { NamespacedEngine } from './namespaced-engine.js';
export { compress, declaredLength, decompress } from './snappy.js';
export * from './table-checks.js';
export { DiskSpaceWaitingEngine, type SpaceLender } from './waiting-engine.js';
