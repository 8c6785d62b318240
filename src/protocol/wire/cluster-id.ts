/**
 * The cluster id, which distinguishes clusters of the same name (docs/internals/architecture.md, "Cluster identity").
 */
import { RingraftError, supports } from '../../base/index.js';
import { type ClusterMap, isLowerRank, levelOf, rankOf } from './cluster-map.js';

/** Names the cluster that a joining node's data directory belongs to. Released managers refuse an unknown field. */
export const clusterIdHeader = 'Ringraft-Cluster-Id';

/** The error for a request between nodes that arrived on a subject without the cluster id. */
export const reservedForMembers = (op: string): RingraftError =>
  new RingraftError('DENIED', `${op} is an internal request that only the nodes of this cluster may send`);

export const isClusterId = (value: unknown): value is string =>
  typeof value === 'string' && /^[0-9a-f]{16}$/.test(value);

export const clusterIdOf = (map: ClusterMap): string | undefined => map.lineage?.cluster ?? map.foundingId;

/** Whether all nodes of the cluster listen on subjects that contain its id. */
export const isFenced = (map: ClusterMap): boolean =>
  map.foundingId !== undefined || (map.lineage !== undefined && supports(levelOf(map), 'scopedSubjects'));

/**
 * Whether the map belongs to another cluster than a node that has data and knows `ownId`. A cluster never loses its id,
 * so a map without one is foreign or outdated. A cluster that was bootstrapped with an id has no member without it.
 */
export const isForeignMap = (map: ClusterMap, ownId: string | undefined): boolean =>
  ownId === undefined ? map.foundingId !== undefined : clusterIdOf(map) !== ownId;

/** Whether a later recovery of the same cluster has ended the history of `map`. */
export const isSuperseded = (map: ClusterMap, by: ClusterMap): boolean =>
  isLowerRank(rankOf(map), rankOf(by)) && !isForeignMap(by, clusterIdOf(map));
