/**
 * Ties a backup to the id of its cluster. The name is not enough: after a disaster, a new cluster takes the name of the
 * lost one, and a running backup command reaches it over the same connection.
 */
import { RingraftError } from '../../base/index.js';
import { type ClusterMap, clusterIdOf } from '../../protocol/wire/index.js';
import type { Manifest } from './manifest.js';

export type ClusterIdentity = Pick<Manifest, 'clusterId' | 'foundedAtMs'>;

export function identityOf(map: ClusterMap): ClusterIdentity {
  const clusterId = clusterIdOf(map);
  const { foundedAtMs } = map;
  return { ...(clusterId !== undefined && { clusterId }), ...(foundedAtMs !== undefined && { foundedAtMs }) };
}

/** A stored manifest may lack the id of its cluster, but a cluster never loses or changes one. */
export const isAnotherCluster = (earlier: ClusterIdentity, later: ClusterIdentity): boolean =>
  earlier.clusterId !== undefined && earlier.clusterId !== later.clusterId;

export const anotherClusterReason = ({ id, clusterId }: Pick<Manifest, 'id' | 'clusterId'>): string =>
  `${id} belongs to another cluster of the same name (id ${clusterId}), whose backups are kept`;

export class ClusterReplacedError extends RingraftError {
  constructor(earlier: ClusterIdentity, later: ClusterIdentity) {
    const change = `the cluster id has changed from ${earlier.clusterId} to ${later.clusterId ?? 'none'}`;
    const advice = `To restore the earlier one, run \`kvctl backup restore\` with --from-cluster ${earlier.clusterId}`;
    super('CONFLICT', `${change}: this is another cluster of the same name. ${advice}`);
  }
}

export function checkSameCluster(earlier: ClusterIdentity, later: ClusterIdentity): void {
  if (isAnotherCluster(earlier, later)) throw new ClusterReplacedError(earlier, later);
}
