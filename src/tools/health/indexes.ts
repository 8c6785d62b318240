/** The build progress of a bucket's indexes, from the nodes' reports. */
import { lowest } from '../../base/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';
import type { SurveyedNode } from './survey.js';

export type IndexProgress = {
  readonly name: string;
  readonly on: string;
  /** The progress from 0 to 1 on the slowest node, or null if no node reports it. */
  readonly built: number | null;
  /** False while a unique index is still being verified. Absent if the index is not unique. */
  readonly unique?: boolean;
};

/** Only nodes with replicas count: the other nodes have nothing to build. */
export function indexProgress(
  { indexes = [] }: MapBucket,
  { shards }: ClusterMap,
  nodes: readonly SurveyedNode[],
): readonly IndexProgress[] {
  const replicaNodes = new Set(shards.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId)));
  const statuses = nodes.flatMap(({ id, status }) => (status !== undefined && replicaNodes.has(id) ? [status] : []));
  return indexes.map(({ name, on, id, unique }) => {
    const builtFractions = statuses.map((status) => status.indexes?.find((index) => index.id === id)?.part ?? 0);
    const built = builtFractions.length === 0 ? null : lowest(builtFractions, 1);
    return { name, on, built, ...(unique === undefined ? {} : { unique: unique === 'kept' }) };
  });
}
