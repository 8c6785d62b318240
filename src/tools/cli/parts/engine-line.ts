/** The line that names the nodes whose state is in LevelDB, as a rule because RocksDB has no build for their machine. */

/** `engine` is null or undefined for a node that does not tell. */
type NodeEngine = { readonly id: string; readonly engine: string | null | undefined };

/** Empty if there is no such node. */
export function engineLine(nodes: readonly NodeEngine[]): string {
  const ids = nodes.filter(({ engine }) => (engine ?? 'rocksdb') !== 'rocksdb').map(({ id }) => id);
  return ids.length === 0 ? '' : `the state is kept in LevelDB, not RocksDB: ${ids.join(', ')}\n`;
}
