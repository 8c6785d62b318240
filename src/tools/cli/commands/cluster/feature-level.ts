/** Formats the cluster's feature level. Pure. */
import { firstFeatureLevel, maxLevelVariable, RingraftError } from '../../../../base/index.js';
import { formatShortList } from '../../../../base/text/index.js';
import type { ClusterView, LevelView } from '../../../../protocol/wire/index.js';

/** Formats the current level and, if a higher one exists, why it is not active yet: `1; 2 waits for n3 (supports 1)`. */
export function levelText({ current, highest, heldAt, behind }: LevelView): string {
  if (current >= highest) return `${current}`;
  if (heldAt !== null && heldAt <= current) return `${current}, held by the setting level=${heldAt}`;
  const nextLevel = Math.min(heldAt ?? highest, highest);
  const laggingNodes = behind.filter(({ level }) => level === null || level < nextLevel);
  if (laggingNodes.length === 0) return `${current}, about to rise to ${nextLevel}`;
  const nodeTexts = laggingNodes.map(
    ({ node, level }) => `${node} (${level === null ? 'does not respond' : `supports ${level}`})`,
  );
  return `${current}; ${nextLevel} waits for ${formatShortList(nodeTexts)}`;
}

/** The error for a manager of release 0.1, which rejects `level` as an unknown setting. */
export const levelsUnsupportedError = ({ manager }: ClusterView): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `cannot set level: the manager ${manager} runs a release without feature levels. Upgrade ${manager} first. ` +
      'The level does not rise until every node is upgraded. ' +
      `To hold it without this setting, start the upgraded nodes with ${maxLevelVariable}=${firstFeatureLevel}`,
  );
