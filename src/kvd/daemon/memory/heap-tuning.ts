/**
 * Tunes V8's garbage collector to limit a node's memory overhead.
 *
 * By default, V8 lets a small heap grow to several times its live size before a full collection. Here it may grow by
 * half of the live size plus fixed headroom. The headroom is needed because buffers outside the heap count too: with a
 * small heap, every few thousand writes of 4 KiB would trigger a collection.
 */
import { constants, type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Logger } from '../../../base/index.js';
import { mallocTrimmer } from './malloc-trim.js';
import type { MemoryGauge } from './memory-guard.js';

export type HeapLimits = {
  /** The headroom by which the heap may grow, in addition to half of its live size. */
  readonly headroomBytes: number;
  /**
   * Replaces `headroomBytes` while large values arrive. Their buffers outlive minor collections as they wait for a
   * commit, and would use up the usual headroom several times a second.
   */
  readonly largeValueHeadroomBytes?: number;
  /** The size at which the young generation stops growing. If absent, V8 decides. */
  readonly maxYoungGenerationBytes?: number;
};

/** More headroom for large values would gain nothing, because V8 collects after 64 MiB of new buffers in any case. */
export const defaultHeapLimits: HeapLimits = {
  headroomBytes: 20 * 1024 * 1024,
  largeValueHeadroomBytes: 64 * 1024 * 1024,
};
const minGrowthPercent = 50;
const maxGrowthPercent = 400;

/** How much the heap may grow before the next full collection, as a percentage of its live size. */
export function heapGrowthPercent(liveBytes: number, headroomBytes = defaultHeapLimits.headroomBytes): number {
  return Math.min(maxGrowthPercent, minGrowthPercent + Math.round((100 * headroomBytes) / liveBytes));
}

const isMajorCollection = (entry: PerformanceEntry): boolean =>
  (entry as { detail?: { kind?: number } }).detail?.kind === constants.NODE_PERFORMANCE_GC_MAJOR;

/** A retained small buffer keeps its whole pool alive. Node.js defaults to pools of 64 KiB. */
const bufferPoolBytes = 8192;

/** Caps the young generation through its growth factor, because its maximum size is fixed when the process starts. */
function capYoungGeneration({ maxYoungGenerationBytes }: HeapLimits): void {
  if (maxYoungGenerationBytes === undefined) return;
  const youngSpace = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
  // The generation has two semi-spaces of this capacity. `space_size` counts only the pages that are already in use.
  const semiSpaceBytes = (youngSpace?.space_used_size ?? 0) + (youngSpace?.space_available_size ?? 0);
  const canDouble = 2 * (2 * semiSpaceBytes) <= maxYoungGenerationBytes;
  setFlagsFromString(`--semi-space-growth-factor=${canDouble ? 2 : 1}`);
}

function exposeGarbageCollector(): (options?: { type: 'minor' }) => void {
  setFlagsFromString('--expose-gc');
  return runInNewContext('gc');
}

const payloadBytesPerMinorGc = 8 * 1024 * 1024;
/** The bytes of messages received since the last collection. */
let uncollectedBytes = 0;
/** Whether received messages have triggered a minor collection since the last full one. */
let hasReceivedLargeValues = false;

/**
 * Returns a callback for the size of every received message, which triggers minor collections early. V8 starts one only
 * when objects fill the young generation, and buffers do not count there. They do count towards full collections, which
 * would take much of a node's time with large values.
 */
export function youngBufferCollector(): (payloadBytes: number) => void {
  const collect = exposeGarbageCollector();
  return (payloadBytes) => {
    uncollectedBytes += payloadBytes;
    if (uncollectedBytes < payloadBytesPerMinorGc) return;
    uncollectedBytes = 0;
    hasReceivedLargeValues = true;
    setImmediate(collect, { type: 'minor' });
  };
}

/**
 * By default, V8 keeps the pages that a collection frees in a pool for several seconds, where they stay resident. With
 * these flags, it returns large pages to the system at once, and the others at the next full collection.
 */
const promptPageReleaseFlags = '--no-large-page-pool --memory-pool-timeout=0';

/** The gauge of this process's memory for `MemoryGuard`. Also makes its collections return memory to the system. */
export function processMemoryGauge(logger: Logger): MemoryGauge {
  if (process.platform === 'linux' && process.env.MALLOC_MMAP_THRESHOLD_ === undefined)
    logger.warn(
      {},
      'MALLOC_MMAP_THRESHOLD_ is not set: the C library keeps freed memory, and the memory limit may be exceeded (docs/performance.md)',
    );
  setFlagsFromString(promptPageReleaseFlags);
  const collect = exposeGarbageCollector();
  const trim = mallocTrimmer();
  return {
    residentBytes: () => process.memoryUsage.rss(),
    allocatedBytes() {
      const { used_heap_size, external_memory } = getHeapStatistics();
      return used_heap_size + external_memory;
    },
    collectYoung: () => collect({ type: 'minor' }),
    collectAll() {
      collect();
      // V8 frees the dead buffers on another thread. The next collection waits for that.
      collect({ type: 'minor' });
      trim();
    },
  };
}

/** Returns the headroom until the next full collection. Must be called once after each. */
export function nextHeadroomBytes({ headroomBytes, largeValueHeadroomBytes = headroomBytes }: HeapLimits): number {
  const bytes = hasReceivedLargeValues ? largeValueHeadroomBytes : headroomBytes;
  hasReceivedLargeValues = false;
  return bytes;
}

/** Must be called once, before the heap grows. */
export function keepHeapSmall(limits: HeapLimits): void {
  Buffer.poolSize = bufferPoolBytes;
  const adjustHeapGrowth = (): void => {
    setFlagsFromString(
      `--heap-growing-percent=${heapGrowthPercent(getHeapStatistics().used_heap_size, nextHeadroomBytes(limits))}`,
    );
  };
  adjustHeapGrowth();
  capYoungGeneration(limits);
  new PerformanceObserver((list) => {
    uncollectedBytes = 0;
    if (list.getEntries().some(isMajorCollection)) adjustHeapGrowth();
    capYoungGeneration(limits);
  }).observe({ entryTypes: ['gc'] });
}
