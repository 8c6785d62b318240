/** Keeps a forgotten `--key-file` from putting the data in plain text beside encrypted backups. */
import { RingraftError } from '../base/index.js';
import type { Storage } from '../storage/index.js';
import { Catalog } from './catalog.js';
import { inOrder } from './in-order.js';

export type PlaintextParts = {
  readonly store: Storage;
  /** The operator has asked for plain text, whatever the storage holds. */
  readonly allowsPlaintext?: boolean;
};

/** Rejects with CONFIG where `store` has no key and holds an encrypted backup. */
export async function refusePlaintext({ store, allowsPlaintext = false }: PlaintextParts): Promise<void> {
  if (allowsPlaintext || store.isEncrypted === true) return;
  const catalog = await Catalog.open(store);
  const known = await inOrder(catalog.ids, (id) => catalog.entry(id));
  const encrypted = known.findLast(({ fault }) => fault?.kind === 'encrypted');
  if (encrypted === undefined) return;
  const advice = 'give --key-file, or --plaintext to put an unencrypted backup beside it';
  throw new RingraftError('CONFIG', `backup ${encrypted.id} is encrypted: ${advice}`);
}
