/** Strays: nodes of another cluster with the same name (docs/internals/recovery.md, "Strays"). */
import type { NodeId } from '../../../base/index.js';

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
