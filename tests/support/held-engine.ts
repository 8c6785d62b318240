/** The in-memory engine, with writes that stay pending until the test finishes them. */
import type { EngineBatch } from '../../src/storage/engine/index.js';
import { type MemoryEngine, memoryEngine } from './memory-engine.js';

export type HeldEngine = { readonly engine: MemoryEngine; readonly writes: { finish(error?: Error): void }[] };

/** A write changes the engine and completes only when the test finishes it. */
export function heldEngine(): HeldEngine {
  const inner = memoryEngine();
  const writes: HeldEngine['writes'] = [];
  const batch = (): EngineBatch => {
    const mutations = inner.batch();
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
  return { engine: { ...inner, batch }, writes };
}
