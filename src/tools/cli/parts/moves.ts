/** Formats replica moves. Pure. */

import { counted, formatAge, formatBytes, formatCount } from '../../../base/text/index.js';
import type { ClusterView, MoveView } from '../../../protocol/wire/index.js';
import { copiedPartOf, type SnapshotProgress } from '../../health/index.js';
import { type Colors, table } from '../../terminal/index.js';
import type { ShownMove } from './move-snapshots.js';

const phases: Readonly<Record<MoveView['phase'], string>> = {
  waiting: 'creating the replica',
  copying: 'copying data',
  swapping: 'switching voters',
  cleaning: 'removing the old replica',
};

export const phaseText = ({ phase, stuck }: MoveView): string =>
  stuck === undefined ? phases[phase] : `stuck: ${stuck}`;

export function progressText({ progress }: MoveView): string {
  if (progress === null) return '-';
  const { matchIndex, lastIndex } = progress;
  const percent = lastIndex === 0 ? 100 : Math.floor((100 * Math.min(matchIndex, lastIndex)) / lastIndex);
  return `${percent} % (${formatCount(matchIndex)} of ${formatCount(lastIndex)})`;
}

export const copiedText = ({ bytes, totalBytes }: SnapshotProgress): string =>
  totalBytes === null ? formatBytes(bytes) : `${formatBytes(bytes)} of about ${formatBytes(totalBytes)}`;

function snapshotText(snapshot: SnapshotProgress): string {
  const part = copiedPartOf(snapshot);
  return part === null ? copiedText(snapshot) : `${Math.floor(100 * part)} % (${copiedText(snapshot)})`;
}

export function drawMoves(moves: readonly ShownMove[], colors: Colors): string {
  const hasSnapshots = moves.some(({ snapshot }) => snapshot !== undefined);
  const names = ['SHARD', 'FROM', 'TO', 'PHASE', 'ENTRIES', ...(hasSnapshots ? ['SNAPSHOT'] : []), 'AGE'];
  const rows = moves.map((move) => [
    move.shardId === 0 ? 'system' : move.shardId,
    move.from.join(' ') || '(new)',
    move.to.join(' ') || '-',
    phaseText(move),
    move.snapshot === undefined ? progressText(move) : '-',
    ...(hasSnapshots ? [move.snapshot === undefined ? '-' : snapshotText(move.snapshot)] : []),
    formatAge(move.ageMs),
  ]);
  const right = ['SHARD', 'ENTRIES', 'SNAPSHOT', 'AGE'];
  return table(
    names.map((name) => ({ name, right: right.includes(name) })),
    rows,
    colors,
  );
}

export function movesSummary({ moves, waitingMoves }: Pick<ClusterView, 'moves' | 'waitingMoves'>): string {
  if (moves.length === 0 && waitingMoves === 0) return 'nothing is being moved';
  const waiting = waitingMoves === 0 ? '' : `, ${formatCount(waitingMoves)} queued`;
  return `${counted(moves.length, 'replica')} moving${waiting}`;
}
