/**
 * What a stored cluster map may lack. Its format is its feature level. A node runs with such a map from its upgrade
 * barrier until the manager has raised the level, and must not pretend that the map has a later format.
 */
import { type ClusterMap, featureLevelOf } from './cluster-map.js';

/** The format that introduced each trait. A row never changes. */
export const mapFormats = {
  /** The cluster and its buckets have identities. */
  lineage: 15,
  /** Leaderless buckets are split with their shards. */
  leaderlessSplits: 15,
  /** The subjects between nodes contain the cluster id. */
  scopedSubjects: 16,
} as const;

export const hasMapTrait = (map: Pick<ClusterMap, 'level'>, trait: keyof typeof mapFormats): boolean =>
  featureLevelOf(map) >= mapFormats[trait];
