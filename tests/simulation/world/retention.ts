import { type Clock, pause } from '../../../src/base/index.js';
import type { HostLimits } from '../../../src/node/multiraft/groups/options.js';
import type { StateMachine } from '../../../src/storage/state-machine/index.js';

/** The log retention limits: one for when members lag, and a smaller one for when none does. */
export const retentionLimits = (
  retainedLogBytes: number,
): Pick<HostLimits, 'retainedLogBytes' | 'trailingLogBytes' | 'restoringLogBytes'> => ({
  retainedLogBytes,
  trailingLogBytes: retainedLogBytes / 4,
  // So little that the entries behind a snapshot are often read back from disk.
  restoringLogBytes: retainedLogBytes * 1.5,
});

/** In every second run, a snapshot takes long enough for the log behind it to outgrow memory, as that of a large shard does. */
export const snapshotDelayMsOf = (seed: number): number => (seed % 2 === 0 ? 700 : 0);

/** Delays each snapshot after it was taken. */
export function delaySnapshots(store: StateMachine, clock: Clock, delayMs = 0): void {
  if (delayMs === 0) return;
  const create = store.createSnapshot.bind(store);
  store.createSnapshot = (shardId) => create(shardId).finally(() => pause(clock, delayMs));
}

/** Delays the copy of parked sessions after a split, so that the child reads them from its ancestors. */
export function delaySessionCopies(store: StateMachine, clock: Clock, delayMs = 0): void {
  if (delayMs === 0) return;
  const inheritedSessions = store['inheritedSessions'];
  const copyAll = inheritedSessions['copyAll'].bind(inheritedSessions);
  inheritedSessions['copyAll'] = (...args) => pause(clock, delayMs).then(() => copyAll(...args));
}

/** Memory is trimmed ten times as often as the disk. */
export const trimLimits = (trimEveryBytes: number): Pick<HostLimits, 'trimEveryBytes' | 'packEveryBytes'> => ({
  trimEveryBytes,
  packEveryBytes: trimEveryBytes / 10,
});
