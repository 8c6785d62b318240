/** The error for an admin command that requires a higher feature level than the cluster has. */
import { type Feature, levelFor, RingraftError } from '../../base/index.js';
import { type ClusterMap, levelOf } from '../../protocol/wire/index.js';

export const upgradeAdvice = 'Finish the upgrade: `kvctl cluster status` shows what holds the level back';

/** `need` is a subject with its verb, such as "mirrors require". */
export const levelTooLow = (map: ClusterMap, feature: Feature, need: string): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `${need} feature level ${levelFor(feature)}, but the cluster is at ${levelOf(map)}. ${upgradeAdvice}`,
  );
