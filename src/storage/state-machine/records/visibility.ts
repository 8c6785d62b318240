/**
 * Leaderless keys have no revisions. From the format of `objectHeads` on, the revision field of a stored object
 * holds this bit plus the time until which its key is visible, so that the head in the ordered index is enough to list
 * the key. This format is on disk.
 */
const visibilityBit = 2 ** 47;

export const revisionFieldOf = (visibleUntilMs: number): number =>
  visibilityBit + Math.min(visibleUntilMs, visibilityBit - 1);

/**
 * The time until which a leaderless key is visible, or 0 if it does not expire. Undefined if the revision field does
 * not hold that time, so that the stored object must be read.
 */
export const visibleUntilIn = (revisionField: number): number | undefined =>
  revisionField < visibilityBit ? undefined : revisionField - visibilityBit;
