/**
 * Identifies the history that a cluster map belongs to (docs/internals/protocol.md, "Maps of another history"). Epochs
 * and bucket ids recur when a cluster is bootstrapped again or rolled back. So the first change of each manager begins
 * a branch with a random mark, and the map lists the most recent branches.
 *
 * Invariant: two maps that have the same mark at an epoch were the same map up to that epoch.
 */
import type { ClusterMap, MapBranch } from './cluster-map.js';

export const maxKeptBranches = 64;
/**
 * The number of branches of the map's history that a request carries. A node that lags by more cannot check the
 * request, and refuses it.
 */
const maxSentBranches = 3;
const branchBytes = 8;
/** The implicit branch of the maps before the first marked one. */
const initialBranch: MapBranch = [0, 0];

/** The part of a map that identifies its history: its epoch and its most recent branches, oldest first. */
export type MapHistory = { readonly epoch: number; readonly branches: readonly MapBranch[] };

export const withBranch = (branches: readonly MapBranch[] | undefined, branch: MapBranch): readonly MapBranch[] =>
  [...(branches ?? []), branch].slice(-maxKeptBranches);

export const historyOf = ({ epoch, branches = [] }: ClusterMap): MapHistory => ({
  epoch,
  branches: branches.length < maxKeptBranches ? [initialBranch, ...branches] : branches,
});

const branchMarkAt = ({ branches }: MapHistory, epoch: number): number | undefined =>
  branches.findLast(([firstEpoch]) => firstEpoch <= epoch)?.[1];

/** `related`: one map follows from the other, or they are the same. `unknown`: the branches do not reach back far enough. */
export function compareHistories(history: MapHistory, otherHistory: MapHistory): 'related' | 'forked' | 'unknown' {
  const epoch = Math.min(history.epoch, otherHistory.epoch);
  const [mark, otherMark] = [branchMarkAt(history, epoch), branchMarkAt(otherHistory, epoch)];
  if (mark === undefined || otherMark === undefined) return 'unknown';
  return mark === otherMark ? 'related' : 'forked';
}

/** Encodes the branches that a request carries, to identify the map that its bucket and shard ids refer to. */
export function encodeBranches(map: ClusterMap): Buffer {
  const sentBranches = historyOf(map).branches.slice(-maxSentBranches);
  const bytes = Buffer.alloc(sentBranches.length * branchBytes);
  for (const [index, [firstEpoch, mark]] of sentBranches.entries()) {
    bytes.writeUInt32BE(firstEpoch, index * branchBytes);
    bytes.writeUInt32BE(mark, index * branchBytes + 4);
  }
  return bytes;
}

/** Ignores an incomplete branch at the end. */
export function decodeBranches(bytes: Buffer): readonly MapBranch[] {
  const length = Math.min(Math.floor(bytes.length / branchBytes), maxKeptBranches);
  return Array.from({ length }, (_, index) => [
    bytes.readUInt32BE(index * branchBytes),
    bytes.readUInt32BE(index * branchBytes + 4),
  ]);
}
