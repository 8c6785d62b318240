/** The progress of the snapshots that fill the new replicas of a move, from the status of their senders. Pure. */
import type { MoveView, NodeStatus, SentSnapshot } from '../../protocol/wire/index.js';

/** With less of a snapshot copied, the size of a replica cannot be estimated. */
export const minCopiedFraction = 0.02;

export type MoveSnapshotProgress = {
  readonly bytes: number;
  /** An estimate, because a sender knows only roughly which part it has read. Null while it is unknown. */
  readonly totalBytes: number | null;
};

const estimateTotalBytes = ({ bytes, part = 0 }: SentSnapshot): number | null =>
  part < minCopiedFraction ? null : Math.round(bytes / Math.min(1, part));

/** Returns the sum over the move's new replicas, or undefined if no node reports a snapshot for any of them. */
export function snapshotProgressOf(
  { shardId, to }: MoveView,
  statuses: readonly NodeStatus[],
): MoveSnapshotProgress | undefined {
  // A former leader may still report its transfer. The current one began later, so it has sent fewer bytes.
  const shardSnapshots = statuses
    .flatMap(({ sendingSnapshots = [] }) => sendingSnapshots)
    .filter((snapshot) => snapshot.shardId === shardId)
    .sort((a, b) => a.bytes - b.bytes);
  const activeSnapshots = to.flatMap((node) => shardSnapshots.find((snapshot) => snapshot.to === node) ?? []);
  if (activeSnapshots.length === 0) return undefined;
  return {
    bytes: activeSnapshots.reduce((sum, { bytes }) => sum + bytes, 0),
    totalBytes: activeSnapshots
      .map(estimateTotalBytes)
      .reduce((sum, total) => (sum === null || total === null ? null : sum + total)),
  };
}

/** Returns the part that was copied, from 0 to 1, or null while the total is unknown. */
export const copiedFractionOf = ({ bytes, totalBytes }: MoveSnapshotProgress): number | null =>
  totalBytes === null ? null : bytes / Math.max(1, totalBytes);
