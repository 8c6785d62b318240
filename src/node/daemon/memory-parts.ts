/** Explains a node's resident memory by what its components, V8 and the operating system report. */
import { readFileSync } from 'node:fs';
import { getHeapStatistics } from 'node:v8';
import type { MemoryParts, NodeStatus } from '../../protocol/wire/index.js';
import type { Engine, EngineMemoryUse } from '../../storage/engine/index.js';

export type ProcessMemory = {
  readonly residentBytes: number;
  /** The resident pages of Node.js and the native modules. 0 where the operating system does not report them. */
  readonly programBytes: number;
  readonly usedHeapBytes: number;
  /** The resident pages of the heap, including garbage and free space. */
  readonly heapBytes: number;
  /** All buffers outside the heap, including those of the value cache and the log. */
  readonly externalBytes: number;
};

export type MemoryHolders = {
  readonly engine: Pick<Engine, 'memoryUse'>;
  readonly stores: readonly {
    readonly statistics: { readonly cachedBytes: number };
    readonly cacheOverheadBytes: number;
  }[];
  readonly host: { readonly logEntryBytes: number };
};

function mappedFileBytes(): number {
  try {
    return 1024 * Number(/^RssFile:\s*(\d+) kB$/m.exec(readFileSync('/proc/self/status', 'latin1'))?.[1] ?? 0);
  } catch {
    return 0;
  }
}

function thisProcess(): ProcessMemory {
  const heap = getHeapStatistics();
  return {
    residentBytes: process.memoryUsage.rss(),
    programBytes: mappedFileBytes(),
    usedHeapBytes: heap.used_heap_size,
    heapBytes: heap.total_physical_size,
    externalBytes: heap.external_memory,
  };
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0);

function engineParts(use: EngineMemoryUse | undefined): Partial<MemoryParts> {
  if (use === undefined) return {};
  const { retainedIndexBytes, ...parts } = use;
  return { ...parts, tableIndexBytes: parts.tableIndexBytes + retainedIndexBytes };
}

/** The parts add up to the resident size, or to more while some of what is allocated has not been touched. */
export function memoryStatus({ engine, stores, host }: MemoryHolders, own = thisProcess()): NodeStatus['memory'] {
  const valueCacheBytes = sum(stores.map((store) => store.statistics.cachedBytes + store.cacheOverheadBytes));
  const { logEntryBytes } = host;
  const known = {
    programBytes: own.programBytes,
    heapBytes: own.heapBytes,
    valueCacheBytes,
    logEntryBytes,
    bufferBytes: Math.max(0, own.externalBytes - valueCacheBytes - logEntryBytes),
    ...engineParts(engine.memoryUse?.()),
  };
  const parts: MemoryParts = { ...known, otherBytes: Math.max(0, own.residentBytes - sum(Object.values(known))) };
  return { residentBytes: own.residentBytes, heapBytes: own.usedHeapBytes, parts };
}
