/** The error for an admin command that requires a higher feature level than the cluster has. */
import { type Feature, levelFor, RingraftError } from '../../../base/index.js';
import { type ClusterMap, featureLevelOf } from '../../../protocol/wire/index.js';

export const upgradeAdvice = 'Finish the upgrade: `kvctl cluster status` shows what holds the level back';

/** `requirement` is a subject with its verb, such as "mirrors require". */
export const levelTooLowError = (map: ClusterMap, feature: Feature, requirement: string): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `${requirement} feature level ${levelFor(feature)}, but the cluster is at ${featureLevelOf(map)}. ${upgradeAdvice}`,
  );
