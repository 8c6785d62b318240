/** The output of `kvctl status` that says what the memory of nodes is made of. Older nodes do not report that. */
import { formatBytes } from '../../../../base/text/index.js';
import { type MemoryParts, namedMemoryParts } from '../../../../protocol/wire/index.js';
import { type Colors, table } from '../../../terminal/index.js';

type NodeMemory = { readonly id: string; readonly memoryBytes: number | null; readonly memoryParts?: MemoryParts };

/** Explains the node that uses the most memory. Returns an empty string if no node reports its parts. */
export function memoryLine(nodes: readonly NodeMemory[]): string {
  const nodesWithBreakdown = nodes.filter(({ memoryParts: memoryDeps }) => memoryDeps !== undefined);
  const [largestNode] = nodesWithBreakdown.sort((a, b) => (b.memoryBytes ?? 0) - (a.memoryBytes ?? 0));
  if (largestNode === undefined) return '';
  const parts = namedMemoryParts(largestNode.memoryParts).map(([name, bytes]) => `${name} ${formatBytes(bytes)}`);
  return `memory of ${largestNode.id}: ${parts.join(', ')}\n`;
}

/** Has a row for every node, and a column for every part that some node reports. */
export function memoryTable(nodes: readonly NodeMemory[], colors: Colors): string {
  const breakdownByNode = nodes.map(({ memoryParts: memoryDeps }) => new Map(namedMemoryParts(memoryDeps)));
  const mostDetailed = breakdownByNode.reduce((best, parts) => (parts.size > best.size ? parts : best), new Map());
  const partNames: readonly string[] = [...mostDetailed.keys()];
  if (partNames.length === 0) return 'no node reports a breakdown of its memory use\n';
  const rows = nodes.map(({ id }, index) => [
    id,
    ...partNames
      .map((name) => breakdownByNode[index]?.get(name))
      .map((bytes) => (bytes === undefined ? '-' : formatBytes(bytes))),
  ]);
  return table(
    [{ name: 'NODE' }, ...partNames.map((name) => ({ name: name.toUpperCase(), right: true }))],
    rows,
    colors,
  );
}
