/** The output of `kvctl status` that says what the memory of nodes is made of. Older nodes do not report that. */
import { formatBytes } from '../../../base/text/index.js';
import { type MemoryParts, namedMemoryParts } from '../../../protocol/wire/index.js';
import { type Colors, table } from '../../terminal/index.js';

type NodeMemory = { readonly id: string; readonly memoryBytes: number | null; readonly memoryParts?: MemoryParts };

/** Explains the node that uses the most memory. Returns an empty string if no node reports its parts. */
export function memoryLine(nodes: readonly NodeMemory[]): string {
  const explained = nodes.filter(({ memoryParts }) => memoryParts !== undefined);
  const [largest] = explained.sort((a, b) => (b.memoryBytes ?? 0) - (a.memoryBytes ?? 0));
  if (largest === undefined) return '';
  const parts = namedMemoryParts(largest.memoryParts).map(([name, bytes]) => `${name} ${formatBytes(bytes)}`);
  return `memory of ${largest.id}: ${parts.join(', ')}\n`;
}

/** Has a row for every node, and a column for every part that some node reports. */
export function memoryTable(nodes: readonly NodeMemory[], colors: Colors): string {
  const partsOfNodes = nodes.map(({ memoryParts }) => new Map(namedMemoryParts(memoryParts)));
  const fullest = partsOfNodes.reduce((most, parts) => (parts.size > most.size ? parts : most), new Map());
  const names: readonly string[] = [...fullest.keys()];
  if (names.length === 0) return 'no node reports a breakdown of its memory use\n';
  const rows = nodes.map(({ id }, at) => [
    id,
    ...names
      .map((name) => partsOfNodes[at]?.get(name))
      .map((bytes) => (bytes === undefined ? '-' : formatBytes(bytes))),
  ]);
  return table([{ name: 'NODE' }, ...names.map((name) => ({ name: name.toUpperCase(), right: true }))], rows, colors);
}
