import { Catalog, type KnownBackup } from '../../src/tools/backup/index.js';
import type { Storage } from '../../src/tools/backup-targets/index.js';

export const listBackups = async (store: Storage): Promise<readonly KnownBackup[]> => (await Catalog.open(store)).all();
