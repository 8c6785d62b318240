/** Strays: nodes of another cluster with the same name (docs/internals/architecture.md, "Strays"). */
import type { NodeId } from '../../../base/index.js';
import { withNormalizedBuckets } from '../buckets/buckets.js';
import type { ClusterMap } from './cluster-map.js';

/** Stands for the id of a cluster that has none, because it is below feature level 15. */
export const noClusterId = 'none';

export type StrayNode = {
  readonly node: NodeId;
  /** `none` if its cluster has no id. */
  readonly clusterId: string;
  readonly host?: string;
  /** `withdrawn`: it answers no client. `oldRelease`: it runs release 0.3 or older, and never withdraws. */
  readonly state: 'serving' | 'withdrawn' | 'oldRelease';
  /** Whether its cluster has a majority. */
  readonly hasMajority: boolean;
};

/** The map in a response. Undefined if there is none, or if the node only computed it from its configuration. */
export function parseEstablishedMap(payload: Buffer): ClusterMap | undefined {
  try {
    const { map } = JSON.parse(payload.toString()) as { readonly map?: ClusterMap };
    return map !== undefined && map.epoch > 0 && Array.isArray(map.nodes) ? withNormalizedBuckets(map) : undefined;
  } catch {
    return undefined;
  }
}
