/** Explains a node's resident memory by what its components, V8 and the operating system report. */
import { readFileSync } from 'node:fs';
import { getHeapStatistics } from 'node:v8';
import type { MemoryParts, NodeStatus } from '../../../protocol/wire/index.js';
import type { Engine, EngineMemoryUse } from '../../../storage/engine/index.js';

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

export type MemoryConsumers = {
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

function readProcessMemory(): ProcessMemory {
  const heap = getHeapStatistics();
  return {
    residentBytes: process.memoryUsage.rss(),
    programBytes: mappedFileBytes(),
    usedHeapBytes: heap.used_heap_size,
    heapBytes: heap.total_physical_size,
    externalBytes: heap.external_memory,
  };
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, value) => total + value, 0);

function engineBreakdown(engineMemory: EngineMemoryUse | undefined): Partial<MemoryParts> {
  if (engineMemory === undefined) return {};
  const { retainedIndexBytes, ...breakdown } = engineMemory;
  return { ...breakdown, tableIndexBytes: breakdown.tableIndexBytes + retainedIndexBytes };
}

/** The parts add up to the resident size, or to more while some of what is allocated has not been touched. */
export function memoryStatus(
  { engine, stores, host }: MemoryConsumers,
  processUsage = readProcessMemory(),
): NodeStatus['memory'] {
  const valueCacheBytes = sum(stores.map((store) => store.statistics.cachedBytes + store.cacheOverheadBytes));
  const { logEntryBytes } = host;
  const knownBreakdown = {
    programBytes: processUsage.programBytes,
    heapBytes: processUsage.heapBytes,
    valueCacheBytes,
    logEntryBytes,
    bufferBytes: Math.max(0, processUsage.externalBytes - valueCacheBytes - logEntryBytes),
    ...engineBreakdown(engine.memoryUse?.()),
  };
  const parts: MemoryParts = {
    ...knownBreakdown,
    otherBytes: Math.max(0, processUsage.residentBytes - sum(Object.values(knownBreakdown))),
  };
  return { residentBytes: processUsage.residentBytes, heapBytes: processUsage.usedHeapBytes, parts };
}
