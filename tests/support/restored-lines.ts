/** Computes what a restore writes from a chain of incremental backups. */
import { LatestLines } from '../../src/tools/backup/latest-lines.js';
import type { Line } from '../../src/tools/backup/records.js';

/** The content of one backup. `whole` lists the buckets for which older backups are ignored. */
export type Copied = {
  readonly lines: readonly Line[];
  readonly gone: readonly Line[];
  readonly whole: readonly number[];
};

export const fullCopy = (lines: readonly Line[]): Copied => ({ lines, gone: [], whole: [] });

/** The newest of the chain comes first. */
export function restoredLines(chain: readonly Copied[], nowMs: number): readonly Line[] {
  const latest = new LatestLines(chain.length - 1);
  const found: Line[] = [];
  for (const { lines, gone, whole } of chain) {
    found.push(...lines.filter((line) => latest.take(line)));
    for (const line of gone) latest.forget(line);
    latest.next({ whole: { arcs: [], buckets: whole } });
  }
  return found.filter(
    ({ gone, expiresAtMs = Number.POSITIVE_INFINITY, history = [] }) =>
      gone !== true && (expiresAtMs > nowMs || history.length > 0),
  );
}

/** The same text for the same lines, in whatever order. */
export const textOfLines = (lines: readonly Line[]): string =>
  lines
    .map((line) => JSON.stringify(line))
    .sort()
    .join('\n');
