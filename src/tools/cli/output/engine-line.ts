/** The output line that lists the nodes that use LevelDB, usually because RocksDB has no build for their platform. */

/** `engine` is null or undefined if the node does not report it. */
type NodeEngine = { readonly id: string; readonly engine: string | null | undefined };

/** Returns an empty string if no node uses LevelDB. */
export function engineLine(nodes: readonly NodeEngine[]): string {
  const ids = nodes.filter(({ engine }) => (engine ?? 'rocksdb') !== 'rocksdb').map(({ id }) => id);
  return ids.length === 0 ? '' : `nodes that use LevelDB instead of RocksDB: ${ids.join(', ')}\n`;
}
