/** The check that a cluster's feature level is one that this release works with. Pure. */
import { isServedLevel, lowestServedLevel, RingraftError } from '../../base/index.js';
import { type ClusterMap, featureLevelOf } from '../../protocol/wire/index.js';

/** Throws CONFIG, with the cluster's level in the field `featureLevel`. */
export function requireServedLevel(map: ClusterMap): void {
  const featureLevel = featureLevelOf(map);
  if (isServedLevel(featureLevel)) return;
  throw new RingraftError(
    'CONFIG',
    `cluster ${map.cluster} is at feature level ${featureLevel}, but this release requires at least ${lowestServedLevel}. ` +
      'Stop all nodes, then start all of them with this release; for a local cluster, run `kvctl down`, then `kvctl up`. ' +
      'If all nodes run it already, their logs say what they wait for',
    { fields: { featureLevel } },
  );
}
