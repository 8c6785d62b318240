/** The errors for commands that a node of release 0.1 or 0.2 cannot serve. */
import { firstFeatureLevel, maxLevelVariable, RingraftError } from '../../../base/index.js';
import type { ClusterView } from '../../../protocol/wire/index.js';

/** The error for a manager of release 0.1, which rejects `level` as an unknown setting. */
export const levelsUnsupportedError = ({ manager }: ClusterView): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `cannot set level: the manager ${manager} runs a release without feature levels. Upgrade ${manager} first. ` +
      'The level does not rise until every node is upgraded. ' +
      `To hold it without this setting, start the upgraded nodes with ${maxLevelVariable}=${firstFeatureLevel}`,
  );

export const cannotDescribeError = (): RingraftError =>
  new RingraftError(
    'CONFIG',
    "a node still runs release 0.2, which cannot report bucket settings to an application. Upgrade the nodes, or use an administrator's login",
  );
