/** The in-memory engine, with writes that stay pending until the test finishes them. */
import type { EngineBatch } from '../../../src/storage/engine/index.js';
import { type MemoryEngine, memoryEngine } from './memory-engine.js';

export type PausedEngine = { readonly engine: MemoryEngine; readonly writes: { finish(error?: Error): void }[] };

/** A write changes the engine and completes only when the test finishes it. */
export function pausedEngine(): PausedEngine {
  const innerEngine = memoryEngine();
  const writes: PausedEngine['writes'] = [];
  const batch = (): EngineBatch => {
    const mutations = innerEngine.batch();
    return {
      put: (key, value) => mutations.put(key, value),
      delete: (key) => mutations.delete(key),
      get size() {
        return mutations.size;
      },
      write: (sync, callback) => {
        writes.push({ finish: (error) => (error === undefined ? mutations.write(sync, callback) : callback(error)) });
      },
    };
  };
  return { engine: { ...innerEngine, batch }, writes };
}
