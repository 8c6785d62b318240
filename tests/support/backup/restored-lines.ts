/** Computes what a restore writes from a chain of incremental backups. */
import { LatestLines } from '../../../src/tools/backup/data-files/latest-lines.js';
import type { BackupLine } from '../../../src/tools/backup/data-files/line-format.js';

/** The content of one backup. `whole` lists the buckets for which older backups are ignored. */
export type BackupContents = {
  readonly lines: readonly BackupLine[];
  readonly gone: readonly BackupLine[];
  readonly whole: readonly number[];
};

export const fullBackupOf = (lines: readonly BackupLine[]): BackupContents => ({ lines, gone: [], whole: [] });

/** The newest of the chain comes first. */
export function restoredLines(chain: readonly BackupContents[], nowMs: number): readonly BackupLine[] {
  const latest = new LatestLines(chain.length - 1);
  const keptLines: BackupLine[] = [];
  for (const { lines, gone, whole } of chain) {
    keptLines.push(...lines.filter((line) => latest.acceptIfLatest(line)));
    for (const line of gone) latest.supersede(line);
    latest.nextLayer({ whole: { arcs: [], buckets: whole } });
  }
  return keptLines.filter(
    ({ gone, expiresAtMs = Number.POSITIVE_INFINITY, history = [] }) =>
      gone !== true && (expiresAtMs > nowMs || history.length > 0),
  );
}

/** The same text for the same lines, in whatever order. */
export const textOfLines = (lines: readonly BackupLine[]): string =>
  lines
    .map((line) => JSON.stringify(line))
    .sort()
    .join('\n');
