/** From the name of an engine to its adapter. */
import { assertNever, type EngineType } from '../../base/index.js';
import { classicEngine } from './classic-engine.js';
import type { Engine, EngineMemory } from './engine.js';
import { rocksEngine } from './rocks-engine.js';

/** The adapter the configuration asks for, not yet open. */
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
