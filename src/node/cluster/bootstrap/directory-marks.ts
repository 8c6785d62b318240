/** What a data directory records of its cluster: the feature level and the cluster id. Every saved map passes here. */
import { lowestServedLevel, newestFeatureLevel, RingraftError } from '../../../base/index.js';
import { type ClusterMap, clusterIdOf, featureLevelOf, scopedSubject } from '../../../protocol/wire/index.js';
import type { DirectoryLevel } from '../../multiraft/index.js';

/** The subject on which a node without a map asks its cluster. */
export const subjectInScope = (subject: string, scope: string | undefined): string =>
  scope === undefined ? subject : scopedSubject(subject, scope);

export const foreignDirectoryMessage = (cluster: string, ownClusterId: string): string =>
  `the data directory belongs to another cluster named ${cluster}, with id ${ownClusterId}: ` +
  'start that cluster, or move the whole directory away and start the node empty';

/**
 * Marks the directory for the map, and calls `save`. The level comes first, since no record may precede its mark. The
 * id comes last, so that a founder that crashes in between is not bound to an id that it never reported. Throws CONFIG
 * if the map has another id than the directory, or a level that this node does not support.
 */
export async function markDirectoryForMap(
  map: ClusterMap,
  directory: DirectoryLevel,
  save?: () => Promise<void>,
): Promise<void> {
  const id = clusterIdOf(map);
  if (id !== undefined && directory.clusterId !== undefined && id !== directory.clusterId)
    throw new RingraftError('CONFIG', foreignDirectoryMessage(map.cluster, directory.clusterId));
  const level = Math.max(featureLevelOf(map), lowestServedLevel);
  if (level > newestFeatureLevel) {
    const message = `cluster ${map.cluster} has feature level ${level}, but this kvd supports only ${newestFeatureLevel}: upgrade kvd`;
    throw new RingraftError('CONFIG', message);
  }
  await directory.raise(level);
  await save?.();
  if (id !== undefined) await directory.recordClusterId(id);
}
