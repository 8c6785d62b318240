/** Health check for the age of the last successful backup, from the nodes' reports. Pure. */
import type { LastBackup } from '../../protocol/wire/index.js';
import type { BackupFinding } from './finding.js';

/** Allows for a daily backup plus two hours for it to finish. The alert `RingraftBackupOld` has the same threshold. */
const maxBackupAgeMs = 26 * 3_600_000;

type BackupReport = { readonly lastBackup?: LastBackup | null | undefined };

/**
 * Returns the newest report, since a replica may lag. Returns null if no backup is recorded, and undefined if no
 * responding node knows.
 */
export function lastBackupOf(statuses: readonly (BackupReport | undefined)[]): LastBackup | null | undefined {
  const reportedBackups = statuses.map((status) => status?.lastBackup).filter((backup) => backup !== undefined);
  return reportedBackups.sort((a, b) => (b?.takenAtMs ?? 0) - (a?.takenAtMs ?? 0))[0];
}

export function checkBackupAge(backup: LastBackup | null | undefined): readonly BackupFinding[] {
  if (backup === undefined) return [];
  const isOld = backup !== null && backup.ageMs > maxBackupAgeMs;
  return [{ type: 'lastBackup', severity: isOld ? 'warning' : 'notice', backup }];
}
