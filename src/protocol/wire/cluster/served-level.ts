/** The gate that keeps clients from a cluster between its upgrade barrier and the rise of its feature level. */
import { isServedLevel, lowestServedLevel, RingraftError } from '../../../base/index.js';
import { type ClusterMap, featureLevelOf } from './cluster-map.js';

const refusal = {
  code: 'BUSY',
  message: `the cluster serves no clients until it has feature level ${lowestServedLevel}, which it gets as soon as all its nodes run this release`,
} as const;

export const unservedLevelRefusal = (map: ClusterMap): typeof refusal | undefined =>
  isServedLevel(featureLevelOf(map)) ? undefined : refusal;

/** Throws BUSY if the cluster does not serve yet. */
export function checkServedLevel(map: ClusterMap): void {
  if (unservedLevelRefusal(map) !== undefined) throw new RingraftError(refusal.code, refusal.message);
}
