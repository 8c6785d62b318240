/** Prevents a forgotten `--key-file` from writing an unencrypted backup beside encrypted ones. */
import { mapConcurrent, RingraftError } from '../../../base/index.js';
import { maxConcurrentReads, type Storage } from '../../backup-targets/index.js';
import { Catalog, type CatalogEntry } from '../catalog.js';

export type PlaintextDeps = {
  readonly store: Storage;
  /** Whether the operator has explicitly asked for an unencrypted backup (`--plaintext`). */
  readonly allowsPlaintext?: boolean;
  /**
   * A full backup needs no base, so it is allowed even if the existing backups cannot be read, as in an archival
   * storage class.
   */
  readonly isFull?: boolean;
  /** If given, it is called instead of a refusal for a full backup, and if only old backups are encrypted. */
  readonly warnOfPlaintext?: (message: string) => void;
};

/** After this many unencrypted backups in a row, encryption counts as given up, as it did in release 0.2. */
const recentBackupCount = 8;

const advice = 'give --key-file, or --plaintext to put an unencrypted backup beside it';

/** Throws if a backup cannot be read, since it may be encrypted, unless another backup is known to be unencrypted. */
function refuseUnreadable(backups: readonly CatalogEntry[]): void {
  if (backups.some(({ manifest }) => manifest !== undefined)) return;
  for (const { id, problem } of backups) {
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
export async function refuseAccidentalPlaintext({
  store,
  allowsPlaintext = false,
  isFull = false,
  warnOfPlaintext,
}: PlaintextDeps): Promise<void> {
  if (allowsPlaintext || store.isEncrypted === true) return;
  const catalog = await Catalog.open(store);
  const backups = await mapConcurrent(catalog.backupIds, maxConcurrentReads, (id) => catalog.entry(id));
  const encryptedBackup = backups.findLast(({ problem }) => problem?.kind === 'encrypted');
  if (encryptedBackup !== undefined) {
    const isDeliberate = isFull || !backups.slice(-recentBackupCount).includes(encryptedBackup);
    if (!isDeliberate || warnOfPlaintext === undefined)
      throw new RingraftError('CONFIG', `backup ${encryptedBackup.id} is encrypted: ${advice}`);
    warnOfPlaintext(`this backup is NOT encrypted, although backup ${encryptedBackup.id} is: ${advice}`);
  }
  if (!isFull) refuseUnreadable(backups);
}
