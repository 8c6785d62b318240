/** Prevents a forgotten `--key-file` from writing an unencrypted backup beside encrypted ones. */
import { mapConcurrent, RingraftError } from '../../../base/index.js';
import { maxConcurrentReads, type Storage } from '../../backup-targets/index.js';
import { Catalog, type CatalogEntry } from '../catalog.js';
import { manifestPathOf } from '../manifest.js';

export type PlaintextDeps = {
  readonly store: Storage;
  /** Whether the operator has explicitly asked for an unencrypted backup (`--plaintext`). */
  readonly allowsPlaintext?: boolean;
};

const advice = 'give --key-file, or --plaintext to put an unencrypted backup beside it';

/** Throws if a backup cannot be read, since it may be encrypted, unless the newest finished one is unencrypted. */
function refuseUnreadable(backups: readonly CatalogEntry[], { fileNames }: Catalog): void {
  if (backups.findLast(({ id }) => fileNames.includes(manifestPathOf(id)))?.manifest !== undefined) return;
  for (const { id, problem } of backups.slice(backups.findLastIndex(({ manifest }) => manifest !== undefined) + 1)) {
    // CONFIG means that the manifest is unencrypted, but has a newer format.
    if (problem?.kind !== 'unreadable' || problem.error.code === 'CONFIG') continue;
    const message = `${problem.reason}; backup ${id} may be encrypted: ${advice}`;
    throw new RingraftError(problem.error.code, message, { cause: problem.error });
  }
}

/**
 * Rejects with CONFIG if `store` has no key but holds an encrypted backup. Rejects with the storage's error if that
 * cannot be determined.
 */
export async function refuseAccidentalPlaintext({ store, allowsPlaintext = false }: PlaintextDeps): Promise<void> {
  if (allowsPlaintext || store.isEncrypted === true) return;
  const catalog = await Catalog.open(store);
  const backups = await mapConcurrent(catalog.backupIds, maxConcurrentReads, (id) => catalog.entry(id));
  const encryptedBackup = backups.findLast(({ problem }) => problem?.kind === 'encrypted');
  if (encryptedBackup !== undefined)
    throw new RingraftError('CONFIG', `backup ${encryptedBackup.id} is encrypted: ${advice}`);
  refuseUnreadable(backups, catalog);
}
