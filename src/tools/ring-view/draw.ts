/**
 * Draws the hash ring in the terminal, unrolled: one row per node, and one or more cells per shard. The symbols carry
 * all the information; colours only help the eye to follow a node.
 */
import { highest } from '../../base/index.js';
import { percent } from '../../base/text/index.js';
import type { Colors } from '../terminal/index.js';
import type { Layout } from './layout.js';

const maxSections = 8;
const leads = '█';
const holds = '▒';
const nothing = '·';
/** For a cell that covers several shards, the shade shows how many of them have a replica on the node. */
const shades = [nothing, '░', '▒', '▓', '█'] as const;

const ringPositions = 0x1_0000_0000;

type Paint = (text: string) => string;

/** The colours that are assigned to the nodes in rotation. */
const paintsOf = (colors: Colors): readonly Paint[] => [
  colors.cyan,
  colors.yellow,
  colors.magenta,
  colors.green,
  colors.blue,
  colors.red,
];

type Cells = {
  /** This is 1 unless there are very many shards. */
  readonly shardsPerCell: number;
  readonly cellsPerShard: number;
  readonly cellsPerSection: number;
};

function cellsFor(shardCount: number, width: number): Cells {
  if (shardCount <= width) {
    const cellsPerShard = Math.floor(width / shardCount);
    return { shardsPerCell: 1, cellsPerShard, cellsPerSection: shardCount };
  }
  const shardsPerCell = Math.ceil(shardCount / (width * maxSections));
  const cells = Math.ceil(shardCount / shardsPerCell);
  // Sections get equal lengths, rounded up to a multiple of 16 cells if that fits.
  const even = Math.ceil(cells / Math.ceil(cells / width));
  const rounded = Math.ceil(even / 16) * 16;
  return { shardsPerCell, cellsPerShard: 1, cellsPerSection: rounded <= width ? rounded : even };
}

/** The header line with shard ids, as many as fit without touching. */
function scale(
  first: number,
  count: number,
  { shardsPerCell, cellsPerShard }: Cells,
  idAt: (at: number) => number,
): string {
  const longest = String(idAt(first + (count - 1) * shardsPerCell)).length;
  let step = 1;
  while (step * cellsPerShard <= longest) step *= 2;
  let line = '';
  for (let cell = 0; cell < count; cell += step) {
    line = line.padEnd(cell * cellsPerShard) + String(idAt(first + cell * shardsPerCell));
  }
  return line;
}

function mark(id: string, shards: Layout['shards']): string {
  if (shards.length === 1) {
    const replicas = shards[0]?.replicas as readonly string[];
    if (replicas[0] === id) return leads;
    return replicas.includes(id) ? holds : nothing;
  }
  const held = shards.filter(({ replicas }) => (replicas as readonly string[]).includes(id)).length;
  return shades[Math.ceil((held / shards.length) * (shades.length - 1))] as string;
}

/** The result is at most `columns` characters wide. */
export function drawRing({ nodes, shards }: Layout, columns: number, colors: Colors): string {
  if (shards.length === 0) return '';
  const labelWidth = highest(nodes.map(({ id, zone }) => id.length + zone.length)) + 3;
  const cells = cellsFor(shards.length, Math.max(16, columns - labelWidth - 1));
  const perSection = cells.cellsPerSection * cells.shardsPerCell;
  const paints = paintsOf(colors);
  const idAt = (at: number): number => shards[Math.min(at, shards.length - 1)]?.shardId as number;
  // If a shard is wide enough, a space separates it from the next.
  const gap = cells.cellsPerShard > 2 ? 1 : 0;
  const lines: string[] = [];
  for (let first = 0; first < shards.length; first += perSection) {
    const part = shards.slice(first, first + perSection);
    const count = Math.ceil(part.length / cells.shardsPerCell);
    const [from, to] = [part[0]?.start as number, part.at(-1)?.end as number];
    if (perSection < shards.length) {
      lines.push(colors.dim(`${percent(from / ringPositions)} to ${percent(to / ringPositions)} of the ring`));
    }
    lines.push(`${'shard'.padEnd(labelWidth)}${colors.dim(scale(first, count, cells, idAt))}`);
    for (const [at, { id, zone }] of nodes.entries()) {
      let row = '';
      for (let cell = 0; cell < count; cell++) {
        const own = part.slice(cell * cells.shardsPerCell, (cell + 1) * cells.shardsPerCell);
        row += mark(id, own)
          .repeat(cells.cellsPerShard - gap)
          .padEnd(cells.cellsPerShard);
      }
      const paint = paints[at % paints.length] as Paint;
      lines.push(`${`${id} ${zone}`.padEnd(labelWidth)}${paint(row.trimEnd())}`);
    }
    lines.push('');
  }
  lines.push(
    cells.shardsPerCell === 1
      ? `${leads} preferred leader   ${holds} replica   ${nothing} no replica`
      : `replicas per ${cells.shardsPerCell} shards: ${shades[0]} none ${shades.slice(1).join(' ')} all`,
  );
  return `${lines.join('\n')}\n`;
}
