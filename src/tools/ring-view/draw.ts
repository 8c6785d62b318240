/**
 * Draws the hash ring in the terminal, unrolled: one row per node, and one or more cells per shard. The symbols carry
 * all the information; colours only help the eye to follow a node.
 */
import { highest } from '../../base/index.js';
import { formatPercent } from '../../base/text/index.js';
import type { Colors } from '../terminal/index.js';
import type { RingLayout } from './layout.js';

const maxSections = 8;
const leaderSymbol = '█';
const replicaSymbol = '▒';
const emptySymbol = '·';
/** For a cell that covers several shards, the shade shows how many of them have a replica on the node. */
const shades = [emptySymbol, '░', '▒', '▓', '█'] as const;

const ringPositionCount = 0x1_0000_0000;

type Paint = (text: string) => string;

/** The colours that are assigned to the nodes in rotation. */
const nodeColorsOf = (colors: Colors): readonly Paint[] => [
  colors.cyan,
  colors.yellow,
  colors.magenta,
  colors.green,
  colors.blue,
  colors.red,
];

type CellLayout = {
  /** This is 1 unless there are very many shards. */
  readonly shardsPerCell: number;
  readonly cellsPerShard: number;
  readonly cellsPerSection: number;
};

function cellLayoutFor(shardCount: number, width: number): CellLayout {
  if (shardCount <= width) {
    const cellsPerShard = Math.floor(width / shardCount);
    return { shardsPerCell: 1, cellsPerShard, cellsPerSection: shardCount };
  }
  const shardsPerCell = Math.ceil(shardCount / (width * maxSections));
  const cells = Math.ceil(shardCount / shardsPerCell);
  // Sections get equal lengths, rounded up to a multiple of 16 cells if that fits.
  const evenSectionCells = Math.ceil(cells / Math.ceil(cells / width));
  const roundedSectionCells = Math.ceil(evenSectionCells / 16) * 16;
  return {
    shardsPerCell,
    cellsPerShard: 1,
    cellsPerSection: roundedSectionCells <= width ? roundedSectionCells : evenSectionCells,
  };
}

/** The header line with shard ids, as many as fit without touching. */
function headerLine(
  first: number,
  count: number,
  { shardsPerCell, cellsPerShard }: CellLayout,
  idAt: (index: number) => number,
): string {
  const maxIdWidth = String(idAt(first + (count - 1) * shardsPerCell)).length;
  let step = 1;
  while (step * cellsPerShard <= maxIdWidth) step *= 2;
  let line = '';
  for (let cell = 0; cell < count; cell += step) {
    line = line.padEnd(cell * cellsPerShard) + String(idAt(first + cell * shardsPerCell));
  }
  return line;
}

function symbolFor(id: string, shards: RingLayout['shards']): string {
  if (shards.length === 1) {
    const replicas = shards[0]?.replicas as readonly string[];
    if (replicas[0] === id) return leaderSymbol;
    return replicas.includes(id) ? replicaSymbol : emptySymbol;
  }
  const replicaCount = shards.filter(({ replicas }) => (replicas as readonly string[]).includes(id)).length;
  return shades[Math.ceil((replicaCount / shards.length) * (shades.length - 1))] as string;
}

/** The result is at most `columns` characters wide. */
export function drawRing({ nodes, shards }: RingLayout, columns: number, colors: Colors): string {
  if (shards.length === 0) return '';
  const labelWidth = highest(nodes.map(({ id, zone }) => id.length + zone.length)) + 3;
  const cellLayout = cellLayoutFor(shards.length, Math.max(16, columns - labelWidth - 1));
  const shardsPerSection = cellLayout.cellsPerSection * cellLayout.shardsPerCell;
  const paints = nodeColorsOf(colors);
  const idAt = (index: number): number => shards[Math.min(index, shards.length - 1)]?.shardId as number;
  // If a shard is wide enough, a space separates it from the next.
  const gap = cellLayout.cellsPerShard > 2 ? 1 : 0;
  const lines: string[] = [];
  for (let first = 0; first < shards.length; first += shardsPerSection) {
    const sectionShards = shards.slice(first, first + shardsPerSection);
    const count = Math.ceil(sectionShards.length / cellLayout.shardsPerCell);
    const [from, to] = [sectionShards[0]?.start as number, sectionShards.at(-1)?.end as number];
    if (shardsPerSection < shards.length) {
      lines.push(
        colors.dim(
          `${formatPercent(from / ringPositionCount)} to ${formatPercent(to / ringPositionCount)} of the ring`,
        ),
      );
    }
    lines.push(`${'shard'.padEnd(labelWidth)}${colors.dim(headerLine(first, count, cellLayout, idAt))}`);
    for (const [index, { id, zone }] of nodes.entries()) {
      let row = '';
      for (let cell = 0; cell < count; cell++) {
        const cellShards = sectionShards.slice(cell * cellLayout.shardsPerCell, (cell + 1) * cellLayout.shardsPerCell);
        row += symbolFor(id, cellShards)
          .repeat(cellLayout.cellsPerShard - gap)
          .padEnd(cellLayout.cellsPerShard);
      }
      const paint = paints[index % paints.length] as Paint;
      lines.push(`${`${id} ${zone}`.padEnd(labelWidth)}${paint(row.trimEnd())}`);
    }
    lines.push('');
  }
  lines.push(
    cellLayout.shardsPerCell === 1
      ? `${leaderSymbol} preferred leader   ${replicaSymbol} replica   ${emptySymbol} no replica`
      : `replicas per ${cellLayout.shardsPerCell} shards: ${shades[0]} none ${shades.slice(1).join(' ')} all`,
  );
  return `${lines.join('\n')}\n`;
}
