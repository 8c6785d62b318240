/** Prevents a forgotten `--key-file` from writing an unencrypted backup beside encrypted ones. */
import { RingraftError } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import { Catalog, type KnownBackup } from './catalog.js';
import { inOrder } from './in-order.js';

export type PlaintextParts = {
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
const recentBackups = 8;

const advice = 'give --key-file, or --plaintext to put an unencrypted backup beside it';

/** Throws if a backup cannot be read, since it may be encrypted, unless another backup is known to be unencrypted. */
function refuseUnread(known: readonly KnownBackup[]): void {
  if (known.some(({ manifest }) => manifest !== undefined)) return;
  for (const { id, fault } of known) {
    // CONFIG means that the manifest is unencrypted, but has a newer format.
    if (fault?.kind !== 'unreadable' || fault.error.code === 'CONFIG') continue;
    const message = `${fault.reason}; backup ${id} may be encrypted: ${advice}`;
    throw new RingraftError(fault.error.code, message, { cause: fault.error });
  }
}

/**
 * Rejects with CONFIG if `store` has no key but holds an encrypted backup. Rejects with the storage's error if that
 * cannot be determined.
 */
export async function refusePlaintext({
  store,
  allowsPlaintext = false,
  isFull = false,
  warnOfPlaintext,
}: PlaintextParts): Promise<void> {
  if (allowsPlaintext || store.isEncrypted === true) return;
  const catalog = await Catalog.open(store);
  const known = await inOrder(catalog.ids, (id) => catalog.entry(id));
  const encrypted = known.findLast(({ fault }) => fault?.kind === 'encrypted');
  if (encrypted !== undefined) {
    const isDeliberate = isFull || !known.slice(-recentBackups).includes(encrypted);
    if (!isDeliberate || warnOfPlaintext === undefined)
      throw new RingraftError('CONFIG', `backup ${encrypted.id} is encrypted: ${advice}`);
    warnOfPlaintext(`this backup is NOT encrypted, although backup ${encrypted.id} is: ${advice}`);
  }
  if (!isFull) refuseUnread(known);
}
