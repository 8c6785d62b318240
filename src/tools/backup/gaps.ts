/** Finds the periods in which an archive has no restore points, from its file names alone. */
import { idsIn } from './manifest.js';
import { timeOfId } from './moments.js';
import { pointsIn } from './points.js';

export type Gap = { readonly fromMs: number; readonly toMs: number };

/** The slack added to the threshold: a delay shorter than this is never a gap. */
const slackMs = 5000;
const gapFactor = 3;

/**
 * Returns the intervals that are far longer than the median interval between points. Only intervals that start at a
 * point, or at a backup that has points, count.
 */
export function gapsIn(names: readonly string[]): readonly Gap[] {
  const points = pointsIn(names);
  const distances = points.map(({ takenAtMs, afterMs }) => takenAtMs - afterMs).sort((one, other) => one - other);
  const medianMs = distances[Math.floor(distances.length / 2)];
  if (medianMs === undefined) return [];
  const stoodOn = new Set(points.map(({ backup }) => backup));
  const moments = [
    ...points.map(({ takenAtMs }) => ({ atMs: takenAtMs, isArchived: true })),
    ...idsIn(names).map((id) => ({ atMs: timeOfId(id), isArchived: stoodOn.has(id) })),
  ]
    .filter(({ atMs }) => Number.isFinite(atMs))
    .sort((one, other) => one.atMs - other.atMs);
  return moments.slice(1).flatMap(({ atMs: toMs }, at): readonly Gap[] => {
    const { atMs: fromMs, isArchived } = moments[at] as (typeof moments)[number];
    return isArchived && toMs - fromMs > gapFactor * medianMs + slackMs ? [{ fromMs, toMs }] : [];
  });
}
