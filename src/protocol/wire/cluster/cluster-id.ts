/**
 * The cluster id, which distinguishes clusters of the same name (docs/internals/recovery.md, "Cluster identity").
 */
import { RingraftError } from '../../../base/index.js';
import { type ClusterMap, isLowerRecoveryRank, recoveryRankOf } from './cluster-map.js';
import { hasMapTrait } from './map-formats.js';

/** Names the cluster that a joining node's data directory belongs to. */
export const clusterIdHeader = 'Ringraft-Cluster-Id';

/** The error for a request between nodes that arrived on a subject without the cluster id. */
export const membersOnlyError = (op: string): RingraftError =>
  new RingraftError('DENIED', `${op} is an internal request that only the nodes of this cluster may send`);

export const isClusterId = (value: unknown): value is string =>
  typeof value === 'string' && /^[0-9a-f]{16}$/.test(value);

export const clusterIdOf = (map: ClusterMap): string | undefined => map.lineage?.cluster ?? map.foundingId;

/** Whether all nodes of the cluster listen on subjects that contain its id. */
export const usesScopedSubjects = (map: ClusterMap): boolean =>
  map.foundingId !== undefined || (map.lineage !== undefined && hasMapTrait(map, 'scopedSubjects'));

/**
 * Whether the map belongs to another cluster than a node that has data and knows `localClusterId`. A cluster never loses its id,
 * so a map without one is foreign or outdated. A cluster that was bootstrapped with an id has no member without it.
 */
export const isForeignMap = (map: ClusterMap, localClusterId: string | undefined): boolean =>
  localClusterId === undefined ? map.foundingId !== undefined : clusterIdOf(map) !== localClusterId;

/** Whether a later recovery of the same cluster has ended the history of `map`. */
export const isSupersededByRecovery = (map: ClusterMap, otherMap: ClusterMap): boolean =>
  isLowerRecoveryRank(recoveryRankOf(map), recoveryRankOf(otherMap)) && !isForeignMap(otherMap, clusterIdOf(map));
