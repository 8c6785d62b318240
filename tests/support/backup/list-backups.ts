import { Catalog, type CatalogEntry } from '../../../src/tools/backup/index.js';
import type { Storage } from '../../../src/tools/backup-targets/index.js';

export const listBackups = async (store: Storage): Promise<readonly CatalogEntry[]> =>
  (await Catalog.open(store)).allEntries();
