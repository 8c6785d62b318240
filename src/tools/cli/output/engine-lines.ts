/** The output lines about the nodes' storage engines. */
import { formatBytes } from '../../../base/text/index.js';

/** `engine` is null or undefined if the node does not report it. */
type NodeEngine = { readonly id: string; readonly engine: string | null | undefined };

/** Lists the nodes that use LevelDB, usually because RocksDB has no build for their platform. Empty if there are none. */
export function engineLine(nodes: readonly NodeEngine[]): string {
  const ids = nodes.filter(({ engine }) => (engine ?? 'rocksdb') !== 'rocksdb').map(({ id }) => id);
  return ids.length === 0 ? '' : `nodes that use LevelDB instead of RocksDB: ${ids.join(', ')}\n`;
}

export type NodeCompactionDebt = { readonly bytes: number; readonly isBehind: boolean };

/** Lists the nodes that have compaction debt. Empty if there are none. */
export function compactionDebtLine(
  nodes: readonly { readonly id: string; readonly compactionDebt?: NodeCompactionDebt }[],
): string {
  const debts = nodes.flatMap(({ id, compactionDebt: debt }) =>
    debt === undefined || debt.bytes === 0
      ? []
      : [`${id} ${formatBytes(debt.bytes)}${debt.isBehind ? ' (slows bulk writes)' : ''}`],
  );
  return debts.length === 0 ? '' : `compaction debt: ${debts.join(', ')}\n`;
}
