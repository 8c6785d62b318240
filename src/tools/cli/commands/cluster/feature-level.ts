/** Formats the cluster's feature level. Pure. */
import { formatShortList } from '../../../../base/text/index.js';
import type { LevelView } from '../../../../protocol/wire/index.js';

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
