/** How far a follower is behind, as its leader sees it. Only status reports use this. */
import type { RaftLog } from '../log.js';
import type { FollowerProgress } from './progress.js';

/** Writing and applying an entry takes time however small it is, so each counts as this many bytes more. */
const entryCostBytes = 256;

/**
 * The size of the committed entries that the follower has not acknowledged. `snapshot`: the log in memory does not
 * reach back to the follower's. `unknown`: the follower has acknowledged nothing in this term.
 */
export type FollowerLag = number | 'snapshot' | 'unknown';

export function lagBytesOf(log: Readonly<RaftLog>, progress: Readonly<FollowerProgress>): FollowerLag {
  const { state, isInstallingSnapshot, matchIndex, nextIndex } = progress;
  if (state === 'snapshot' || isInstallingSnapshot || nextIndex < log.firstIndex) return 'snapshot';
  if (matchIndex === 0) return 'unknown';
  const lagEntries = Math.max(0, log.committed - matchIndex);
  // Entries in flight may have been compacted already. They are assumed to be as large as the remaining ones.
  const firstLaggingIndex = Math.max(matchIndex + 1, log.firstIndex);
  const meanEntryBytes =
    log.dataBytes(firstLaggingIndex, log.committed) / Math.max(1, log.committed - firstLaggingIndex + 1);
  return Math.round(lagEntries * (meanEntryBytes + entryCostBytes));
}
