/** Keeps a forgotten `--key-file` from putting the data in plain text beside encrypted backups. */
import { RingraftError } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import { Catalog, type KnownBackup } from './catalog.js';
import { inOrder } from './in-order.js';

export type PlaintextParts = {
  readonly store: Storage;
  /** The operator has asked for plain text, whatever the storage holds. */
  readonly allowsPlaintext?: boolean;
  /** A full backup needs no other one, so it is also taken where the storage serves none, as from an archival storage class. */
  readonly isFull?: boolean;
};

const advice = 'give --key-file, or --plaintext to put an unencrypted backup beside it';

/** Backups that the storage does not serve may be encrypted, unless another one is seen to be in plain text. */
function refuseUnread(known: readonly KnownBackup[]): void {
  if (known.some(({ manifest }) => manifest !== undefined)) return;
  for (const { id, fault } of known) {
    // CONFIG: the manifest is plain text of a newer format.
    if (fault?.kind !== 'unreadable' || fault.error.code === 'CONFIG') continue;
    const message = `${fault.reason}; backup ${id} may be encrypted: ${advice}`;
    throw new RingraftError(fault.error.code, message, { cause: fault.error });
  }
}

/** Rejects with CONFIG where `store` has no key and holds an encrypted backup, and with the storage's error where that cannot be told. */
export async function refusePlaintext({
  store,
  allowsPlaintext = false,
  isFull = false,
}: PlaintextParts): Promise<void> {
  if (allowsPlaintext || store.isEncrypted === true) return;
  const catalog = await Catalog.open(store);
  const known = await inOrder(catalog.ids, (id) => catalog.entry(id));
  const encrypted = known.findLast(({ fault }) => fault?.kind === 'encrypted');
  if (encrypted !== undefined) throw new RingraftError('CONFIG', `backup ${encrypted.id} is encrypted: ${advice}`);
  if (!isFull) refuseUnread(known);
}
