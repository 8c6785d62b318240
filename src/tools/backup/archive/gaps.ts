/** Finds the periods in which an archive has no restore points, from its file names alone. */
import { backupIdsIn } from '../manifest.js';
import { timeOfId } from '../restore/find-chain.js';
import { pointsIn } from './restore-points.js';

export type ArchiveGap = { readonly fromMs: number; readonly toMs: number };

/** The slack added to the threshold: a delay shorter than this is never a gap. */
const slackMs = 5000;
const gapToMedianRatio = 3;

/**
 * Returns the intervals that are far longer than the median interval between points. Only intervals that start at a
 * point, or at a backup that has points, count.
 */
export function gapsIn(names: readonly string[]): readonly ArchiveGap[] {
  const points = pointsIn(names);
  const intervalsMs = points.map(({ takenAtMs, afterMs }) => takenAtMs - afterMs).sort((a, b) => a - b);
  const medianMs = intervalsMs[Math.floor(intervalsMs.length / 2)];
  if (medianMs === undefined) return [];
  const backupsWithPoints = new Set(points.map(({ backup }) => backup));
  const timeline = [
    ...points.map(({ takenAtMs }) => ({ atMs: takenAtMs, isArchived: true })),
    ...backupIdsIn(names).map((id) => ({ atMs: timeOfId(id), isArchived: backupsWithPoints.has(id) })),
  ]
    .filter(({ atMs }) => Number.isFinite(atMs))
    .sort((a, b) => a.atMs - b.atMs);
  return timeline.slice(1).flatMap(({ atMs: toMs }, index): readonly ArchiveGap[] => {
    const { atMs: fromMs, isArchived } = timeline[index] as (typeof timeline)[number];
    return isArchived && toMs - fromMs > gapToMedianRatio * medianMs + slackMs ? [{ fromMs, toMs }] : [];
  });
}
