/** Messages about backups that cannot be restored. */

import { existsSync } from 'node:fs';
import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { type BackupProblem, Catalog, type FoundChain, pointsIn } from '../../../backup/index.js';
import { NotEncryptedError, type Storage, WrongKeyError } from '../../../backup-targets/index.js';
import type { Io } from '../../../terminal/index.js';

export const backupProblemLabels: Readonly<Record<BackupProblem['kind'], string>> = {
  unfinished: 'not finished',
  'half-removed': 'not finished',
  'no-manifest': 'not finished',
  damaged: 'damaged',
  unreadable: 'unreadable',
  encrypted: 'encrypted',
  'other-key': 'another key',
  plaintext: 'not encrypted',
};

export function warnOfSkippedBackups(io: Io, { skippedIds, backupId }: FoundChain): void {
  for (const id of skippedIds) {
    io.err.write(
      `kvctl: using backup ${backupId}, because the newer backup ${id} is not finished (it has no manifest)\n`,
    );
  }
}

/** A storage lists a missing directory as empty, so its callers cannot report a mistyped path. */
export function throwIfDirectoryIsMissing(error: unknown, directory: string): void {
  if (!isRingraftError(error, 'NOT_FOUND') || directory.includes('://') || existsSync(directory)) return;
  throw new RingraftError('NOT_FOUND', `no backup found: the directory ${directory} does not exist`, { cause: error });
}

export const notRestorableAdvice =
  'This backup cannot be restored in full. Unless a newer one is intact, run `kvctl backup create` with --full';

export const nothingRestoredAdvice =
  'Nothing was restored. Look for another backup with `kvctl backup ls`, or use another copy of the directory';

/** Appends `advice` to an error about a damaged backup file. A wrong encryption key gets its own advice. */
export function withDamageAdvice(error: unknown, advice: string): unknown {
  if (!isRingraftError(error, 'CORRUPT')) return error;
  let nextStep = advice;
  if (error instanceof WrongKeyError)
    nextStep = 'Check --key-file. If the key is right, use another backup from `kvctl backup ls`';
  if (error instanceof NotEncryptedError)
    nextStep =
      'If the backup was taken without a key, leave out --key-file. Otherwise, use another backup from `kvctl backup ls`';
  return new RingraftError('CORRUPT', `${error.message}. ${nextStep}`, { cause: error });
}

/**
 * If the error concerns the backup files, adds to it the id of a restorable backup taken no later than `atMs`.
 * `excludedBackups` has the backups of other clusters.
 */
export async function withOlderBackupAdvice(
  error: unknown,
  store: Storage,
  atMs: number,
  excludedBackups?: ReadonlySet<string>,
): Promise<unknown> {
  if (!isRingraftError(error, 'CORRUPT') && !isRingraftError(error, 'CONFIG')) return error;
  // A failure here must not hide the original error.
  const catalog = await Catalog.open(store).catch(() => undefined);
  const olderBackup = await catalog?.newestIntact(atMs, excludedBackups);
  if (olderBackup === undefined) return withDamageAdvice(error, nothingRestoredAdvice);
  const restorePointHint = pointsIn(catalog?.fileNames ?? []).length > 0 ? ', or an earlier time with --at' : '';
  const message = `${error.message}. Nothing was restored. To restore an older backup, use --id ${olderBackup.id}${restorePointHint}`;
  return new RingraftError(error.code, message, { cause: error });
}
