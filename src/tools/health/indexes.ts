/** How far the indexes of a bucket are built, as nodes tell it. */
import { lowest } from '../../base/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';
import type { SurveyedNode } from './survey.js';

export type IndexProgress = {
  readonly name: string;
  readonly on: string;
  /** From 0 to 1, on the node that has the least of it; null: no node tells. */
  readonly built: number | null;
  /** False: it is to be, and not all values are compared yet. Absent: several keys may have a value. */
  readonly unique?: boolean;
};

/** Of nodes that hold replicas: the others have nothing to build. */
export function indexProgress(
  { indexes = [] }: MapBucket,
  { shards }: ClusterMap,
  nodes: readonly SurveyedNode[],
): readonly IndexProgress[] {
  const homes = new Set(shards.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId)));
  const told = nodes.flatMap(({ id, status }) => (status !== undefined && homes.has(id) ? [status] : []));
  return indexes.map(({ name, on, id, unique }) => {
    const parts = told.map((status) => status.indexes?.find((index) => index.id === id)?.part ?? 0);
    const built = parts.length === 0 ? null : lowest(parts, 1);
    return { name, on, built, ...(unique === undefined ? {} : { unique: unique === 'kept' }) };
  });
}
