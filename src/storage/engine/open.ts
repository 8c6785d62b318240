/** Maps an engine type to its adapter. */
import { assertNever, type EngineType } from '../../base/index.js';
import { classicEngine } from './classic-engine.js';
import type { Engine, EngineMemory } from './engine.js';
import { rocksEngine } from './rocks-engine.js';

/** Creates the adapter for an engine type. The caller opens it. */
export function openEngine(type: EngineType, path: string, memory?: EngineMemory): Engine {
  switch (type) {
    case 'rocksdb':
      return rocksEngine(path, memory);
    case 'classic-level':
      return classicEngine(path, memory);
    default:
      return assertNever(type, 'engine type');
  }
}
