/** The progress of the snapshots that fill the new replicas of a move, from the status of their senders. Pure. */
import type { MoveView, NodeStatus, SentSnapshot } from '../../protocol/wire/index.js';

/** With less of a snapshot copied, the size of a replica cannot be estimated. */
export const minCopiedPart = 0.02;

export type SnapshotProgress = {
  readonly bytes: number;
  /** An estimate, because a sender knows only roughly which part it has read. Null while it is unknown. */
  readonly totalBytes: number | null;
};

const totalOf = ({ bytes, part = 0 }: SentSnapshot): number | null =>
  part < minCopiedPart ? null : Math.round(bytes / Math.min(1, part));

/** Returns the sum over the move's new replicas, or undefined if no node reports a snapshot for any of them. */
export function snapshotProgressOf(
  { shardId, to }: MoveView,
  statuses: readonly NodeStatus[],
): SnapshotProgress | undefined {
  // A former leader may still report its transfer. The current one began later, so it has sent fewer bytes.
  const ofShard = statuses
    .flatMap(({ sendingSnapshots = [] }) => sendingSnapshots)
    .filter((sent) => sent.shardId === shardId)
    .sort((one, other) => one.bytes - other.bytes);
  const running = to.flatMap((node) => ofShard.find((sent) => sent.to === node) ?? []);
  if (running.length === 0) return undefined;
  return {
    bytes: running.reduce((sum, { bytes }) => sum + bytes, 0),
    totalBytes: running.map(totalOf).reduce((sum, total) => (sum === null || total === null ? null : sum + total)),
  };
}

/** Returns the part that was copied, from 0 to 1, or null while the total is unknown. */
export const copiedPartOf = ({ bytes, totalBytes }: SnapshotProgress): number | null =>
  totalBytes === null ? null : bytes / Math.max(1, totalBytes);
