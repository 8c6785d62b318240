/** A mutant of secondary indexes; see `mutants.ts`. */
import type { Engine, EngineBatch } from '../../src/storage/engine/index.js';
import { allFieldKeys } from '../../src/storage/state-machine/indexes/field-keys.js';

/** The engine wrapper that `mutants.ts` installs. */
export const entriesLater = (engine: Engine): Engine => ({
  ...engine,
  batch: (): EngineBatch => {
    const data = engine.batch();
    const entries = engine.batch();
    const batchOf = (key: Buffer): EngineBatch => (key[0] === allFieldKeys.gte[0] ? entries : data);
    return {
      put: (key, value) => batchOf(key).put(key, value),
      delete: (key) => batchOf(key).delete(key),
      get size() {
        return data.size + entries.size;
      },
      write: (sync, callback) =>
        data.write(false, (error) => {
          if (error === undefined) entries.write(sync, callback);
          else callback(error);
        }),
    };
  },
});
