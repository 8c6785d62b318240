/**
 * The snapshot of a scan (docs/internals/protocol.md, "Snapshot scans"), which the admin operation `scanSnapshot` takes
 * and releases. Each node that leads shards keeps one part of the snapshot.
 */
import { isNodeId, type NodeId } from '../../base/index.js';
import type { DecidedAttempt } from './backups.js';

export type LedShard = {
  readonly shardId: number;
  readonly term: number;
  readonly arcStart: number;
  readonly arcEnd: number;
};

export type CapturedShards = {
  readonly shards: readonly LedShard[];
  /** The node's wall time at the capture. */
  readonly atMs: number;
  /** The attempts that have locked keys of the bucket. */
  readonly locking: readonly string[];
  /** The decisions that these shards have made as primary shards. */
  readonly decided: readonly DecidedAttempt[];
};

export type ScanSnapshotAnswer =
  { readonly led: readonly LedShard[] } | { readonly captured: CapturedShards } | { readonly done: true };

/** An id lists the nodes that have the parts, so that any node can serve the next page of an API scan. */
export const snapshotIdOf = (randomPart: string, nodes: readonly string[]): string => [randomPart, ...nodes].join('.');

export const randomPartOf = (snapshotId: string): string => snapshotId.split('.', 1)[0] as string;

/** Returns undefined if the text is not a snapshot id. */
export function nodesOfSnapshot(snapshotId: string): readonly NodeId[] | undefined {
  const [randomPart = '', ...nodes] = snapshotId.split('.');
  const isValid = /^[0-9a-f]{16}$/.test(randomPart) && nodes.length > 0 && new Set(nodes).size === nodes.length;
  return isValid && nodes.every(isNodeId) ? nodes : undefined;
}
