/** The last good backup, by what the nodes report. Pure. */
import type { LastBackup } from '../../protocol/wire/index.js';
import type { BackupFinding } from './finding.js';

/** A daily backup, and two hours for it to finish. The alert `RingraftBackupOld` has the same figure. */
const maxBackupAgeMs = 26 * 3_600_000;

type Reported = { readonly lastBackup?: LastBackup | null | undefined };

/** The newest, since a replica may lag. null: none is recorded. undefined: no node that responds knows. */
export function lastBackupOf(statuses: readonly (Reported | undefined)[]): LastBackup | null | undefined {
  const reported = statuses.map((status) => status?.lastBackup).filter((backup) => backup !== undefined);
  return reported.sort((one, other) => (other?.takenAtMs ?? 0) - (one?.takenAtMs ?? 0))[0];
}

export function judgeBackup(backup: LastBackup | null | undefined): readonly BackupFinding[] {
  if (backup === undefined) return [];
  const isOld = backup !== null && backup.ageMs > maxBackupAgeMs;
  return [{ type: 'lastBackup', severity: isOld ? 'warning' : 'notice', backup }];
}
