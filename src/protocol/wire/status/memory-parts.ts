/** What a node's resident memory is made of (docs/internals/resources.md). */

export type MemoryParts = {
  /** The code of Node.js and the native modules. 0 on systems other than Linux. */
  readonly programBytes: number;
  /** The JavaScript heap, including garbage and free space. */
  readonly heapBytes: number;
  /** The value cache with its hash table, and the values that wait for the engine. */
  readonly valueCacheBytes: number;
  /** The data of the Raft log entries that are kept in memory. */
  readonly logEntryBytes: number;
  /** Other buffers, such as messages, including garbage. */
  readonly bufferBytes: number;
  /** RocksDB's memtables. LevelDB reports neither this part nor the next two. */
  readonly writeBufferBytes?: number;
  readonly blockCacheBytes?: number;
  /** The indexes and Bloom filters of RocksDB's table files. */
  readonly tableIndexBytes?: number;
  /** The rest: compactions in progress, stacks, and free memory that the C library keeps. */
  readonly otherBytes: number;
};

const displayNames: Readonly<Record<keyof MemoryParts, string>> = {
  programBytes: 'program',
  heapBytes: 'heap',
  valueCacheBytes: 'value cache',
  logEntryBytes: 'log entries',
  bufferBytes: 'buffers',
  writeBufferBytes: 'write buffers',
  blockCacheBytes: 'block cache',
  tableIndexBytes: 'indexes and filters',
  otherBytes: 'other',
};

/** The parts that a node reports, with their names for people, in the order in which they are shown. */
export const namedMemoryParts = (
  memoryParts: MemoryParts | undefined,
): readonly (readonly [name: string, bytes: number])[] =>
  Object.entries(displayNames).flatMap(([field, name]) => {
    const bytes = memoryParts?.[field as keyof MemoryParts];
    return bytes === undefined ? [] : [[name, bytes] as const];
  });
