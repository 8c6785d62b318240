/** Formats replica moves. Pure. */

import { formatAge, formatBytes, formatCount, pluralize } from '../../../base/text/index.js';
import type { ClusterView, MoveView } from '../../../protocol/wire/index.js';
import { copiedFractionOf, type MoveSnapshotProgress } from '../../health/index.js';
import { type Colors, table } from '../../terminal/index.js';
import type { MoveWithSnapshot } from './move-snapshots.js';

const phaseLabels: Readonly<Record<MoveView['phase'], string>> = {
  waiting: 'creating the replica',
  copying: 'copying data',
  swapping: 'switching voters',
  cleaning: 'removing the old replica',
};

export const phaseText = ({ phase, stuck }: MoveView): string =>
  stuck === undefined ? phaseLabels[phase] : `stuck: ${stuck}`;

function progressText({ progress }: MoveView): string {
  if (progress === null) return '-';
  const { matchIndex, lastIndex } = progress;
  const percent = lastIndex === 0 ? 100 : Math.floor((100 * Math.min(matchIndex, lastIndex)) / lastIndex);
  return `${percent} % (${formatCount(matchIndex)} of ${formatCount(lastIndex)})`;
}

export const copiedText = ({ bytes, totalBytes }: MoveSnapshotProgress): string =>
  totalBytes === null ? formatBytes(bytes) : `${formatBytes(bytes)} of about ${formatBytes(totalBytes)}`;

function snapshotText(snapshot: MoveSnapshotProgress): string {
  const fraction = copiedFractionOf(snapshot);
  return fraction === null ? copiedText(snapshot) : `${Math.floor(100 * fraction)} % (${copiedText(snapshot)})`;
}

export function formatMovesTable(moves: readonly MoveWithSnapshot[], colors: Colors): string {
  const hasSnapshots = moves.some(({ snapshot }) => snapshot !== undefined);
  const columnNames = ['SHARD', 'FROM', 'TO', 'PHASE', 'ENTRIES', ...(hasSnapshots ? ['SNAPSHOT'] : []), 'AGE'];
  const rows = moves.map((move) => [
    move.shardId === 0 ? 'system' : move.shardId,
    move.from.join(' ') || '(new)',
    move.to.join(' ') || '-',
    phaseText(move),
    move.snapshot === undefined ? progressText(move) : '-',
    ...(hasSnapshots ? [move.snapshot === undefined ? '-' : snapshotText(move.snapshot)] : []),
    formatAge(move.ageMs),
  ]);
  const rightAligned = ['SHARD', 'ENTRIES', 'SNAPSHOT', 'AGE'];
  return table(
    columnNames.map((name) => ({ name, right: rightAligned.includes(name) })),
    rows,
    colors,
  );
}

export function movesSummary({ moves, waitingMoves }: Pick<ClusterView, 'moves' | 'waitingMoves'>): string {
  if (moves.length === 0 && waitingMoves === 0) return 'nothing is being moved';
  const queuedText = waitingMoves === 0 ? '' : `, ${formatCount(waitingMoves)} queued`;
  return `${pluralize(moves.length, 'replica')} moving${queuedText}`;
}
