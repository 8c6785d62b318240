/** Messages about backups that cannot be restored. */

import { isRingraftError, RingraftError } from '../../../base/index.js';
import { Catalog, type Fault, type FoundChain, pointsIn } from '../../backup/index.js';
import { NotSealed, type Storage, WrongKey } from '../../backup-targets/index.js';
import type { Io } from '../../terminal/index.js';

export const faultLabels: Readonly<Record<Fault['kind'], string>> = {
  unfinished: 'not finished',
  'half-removed': 'not finished',
  'no-manifest': 'not finished',
  damaged: 'damaged',
  unreadable: 'unreadable',
  encrypted: 'encrypted',
  'other-key': 'another key',
  plaintext: 'not encrypted',
};

export function warnOfPassedOver(io: Io, { passedOver, backup }: FoundChain): void {
  for (const id of passedOver) {
    io.err.write(
      `kvctl: using backup ${backup}, because the newer backup ${id} is not finished (it has no manifest)\n`,
    );
  }
}

export const notRestorable =
  'This backup cannot be restored in full. Unless a newer one is intact, run `kvctl backup create` with --full';

export const nothingRestored =
  'Nothing was restored. Look for another backup with `kvctl backup ls`, or use another copy of the directory';

/** Appends `advice` to an error about a damaged backup file. A wrong encryption key gets its own advice. */
export function withDamageAdvice(error: unknown, advice: string): unknown {
  if (!isRingraftError(error, 'CORRUPT')) return error;
  let next = advice;
  if (error instanceof WrongKey)
    next = 'Check --key-file. If the key is right, use another backup from `kvctl backup ls`';
  if (error instanceof NotSealed)
    next =
      'If the backup was taken without a key, leave out --key-file. Otherwise, use another backup from `kvctl backup ls`';
  return new RingraftError('CORRUPT', `${error.message}. ${next}`, { cause: error });
}

/**
 * If the error concerns the backup files, adds to it the id of a restorable backup taken no later than `atMs`.
 * `excluded` has the backups of other clusters.
 */
export async function withOlderBackup(
  error: unknown,
  store: Storage,
  atMs: number,
  excluded?: ReadonlySet<string>,
): Promise<unknown> {
  if (!isRingraftError(error, 'CORRUPT') && !isRingraftError(error, 'CONFIG')) return error;
  // A failure here must not hide the original error.
  const catalog = await Catalog.open(store).catch(() => undefined);
  const older = await catalog?.newestSound(atMs, excluded);
  if (older === undefined) return withDamageAdvice(error, nothingRestored);
  const orPoint = pointsIn(catalog?.names ?? []).length > 0 ? ', or an earlier time with --at' : '';
  const message = `${error.message}. Nothing was restored. To restore an older backup, use --id ${older.id}${orPoint}`;
  return new RingraftError(error.code, message, { cause: error });
}
