import type { HostLimits } from '../../src/node/multiraft/groups/options.js';

/** The log retention limits: one for when members lag, and a smaller one for when none does. */
export const retention = (
  retainedLogBytes: number,
): Pick<HostLimits, 'retainedLogBytes' | 'trailingLogBytes' | 'restoringLogBytes'> => ({
  retainedLogBytes,
  trailingLogBytes: retainedLogBytes / 4,
  // So little that the entries behind a snapshot are often read back from disk.
  restoringLogBytes: retainedLogBytes * 1.5,
});

/** Memory is trimmed ten times as often as the disk. */
export const trimming = (trimEveryBytes: number): Pick<HostLimits, 'trimEveryBytes' | 'packEveryBytes'> => ({
  trimEveryBytes,
  packEveryBytes: trimEveryBytes / 10,
});
