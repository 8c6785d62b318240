/** A mutant of secondary indexes; see `mutants.ts`. */
import type { Engine, EngineBatch } from '../../../src/storage/engine/index.js';
import { allFieldKeys } from '../../../src/storage/state-machine/indexes/field-keys.js';

/** The engine wrapper that `mutants.ts` installs. */
export const withDelayedIndexEntries = (engine: Engine): Engine => ({
  ...engine,
  batch: (): EngineBatch => {
    const dataBatch = engine.batch();
    const indexBatch = engine.batch();
    const batchOf = (key: Buffer): EngineBatch => (key[0] === allFieldKeys.gte[0] ? indexBatch : dataBatch);
    return {
      put: (key, value) => batchOf(key).put(key, value),
      delete: (key) => batchOf(key).delete(key),
      get size() {
        return dataBatch.size + indexBatch.size;
      },
      write: (sync, callback) =>
        dataBatch.write(false, (error) => {
          if (error === undefined) indexBatch.write(sync, callback);
          else callback(error);
        }),
    };
  },
});
