/**
 * How much memory a node takes beside what it needs.
 *
 * V8 lets the heap of a small process grow to several times what is alive before it looks through all of it: a node with a
 * million keys had 60 MB alive in 140. Here it may grow by half of that, and by some room besides: buffers outside the heap count,
 * too, and with a small heap every few thousand writes of 4 KiB would begin a collection (docs/performance.md).
 */
import { constants, type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Logger } from '../../base/index.js';
import type { MemoryGauge } from './memory-guard.js';

export type HeapLimits = {
  /** By which the heap may grow beside half of what is alive. */
  readonly roomBytes: number;
  /** Of the young generation, which grows no more once it has as much. Absent: V8 decides. */
  readonly youngBytes?: number;
};

export const usualHeap: HeapLimits = { roomBytes: 20 * 1024 * 1024 };
const minPercent = 50;
const maxPercent = 400;

/** How much the heap may grow until it is collected as a whole, in percent of what is alive. */
export function heapGrowthPercent(aliveBytes: number, roomBytes = usualHeap.roomBytes): number {
  return Math.min(maxPercent, minPercent + Math.round((100 * roomBytes) / aliveBytes));
}

const isWhole = (entry: PerformanceEntry): boolean =>
  (entry as { detail?: { kind?: number } }).detail?.kind === constants.NODE_PERFORMANCE_GC_MAJOR;

/** A small buffer that is kept keeps the whole pool that it was cut from. Node 24 and newer have pools of 64 KiB. */
const bufferPoolBytes = 8192;

/** The most that V8 gives it is fixed when the process starts. The factor by which it grows is not. */
function holdYoungGeneration(maxBytes: number): void {
  const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
  const mayDouble = 2 * (young?.space_size ?? 0) <= maxBytes;
  setFlagsFromString(`--semi-space-growth-factor=${mayDouble ? 2 : 1}`);
}

function collector(): (options?: { type: 'minor' }) => void {
  setFlagsFromString('--expose-gc');
  return runInNewContext('gc');
}

const youngPayloadBytes = 8 * 1024 * 1024;
/** Of messages, since V8 last collected. */
let uncollectedBytes = 0;

/**
 * Gives what is to be told of every message. V8 collects the young generation when its objects fill it, and buffers do not count there.
 * They count for whole collections, which under large values took a third of a node's time. So the young ones are collected earlier.
 */
export function youngBufferCollector(): (payloadBytes: number) => void {
  const collect = collector();
  return (payloadBytes) => {
    uncollectedBytes += payloadBytes;
    if (uncollectedBytes < youngPayloadBytes) return;
    uncollectedBytes = 0;
    setImmediate(collect, { type: 'minor' });
  };
}

/** The memory of this process, for a guard. */
export function processMemory(logger: Logger): MemoryGauge {
  if (process.platform === 'linux' && process.env.MALLOC_MMAP_THRESHOLD_ === undefined)
    logger.warn(
      {},
      'MALLOC_MMAP_THRESHOLD_ is not set: the C library keeps freed memory, and the bound may be passed (docs/performance.md)',
    );
  const collect = collector();
  return {
    residentBytes: () => process.memoryUsage.rss(),
    heldBytes() {
      const { used_heap_size, external_memory } = getHeapStatistics();
      return used_heap_size + external_memory;
    },
    collectYoung: () => collect({ type: 'minor' }),
    collectAll: () => collect(),
  };
}

/** To be called once, before the heap grows. */
export function keepHeapSmall({ roomBytes, youngBytes }: HeapLimits): void {
  Buffer.poolSize = bufferPoolBytes;
  const adjust = (): void => {
    setFlagsFromString(`--heap-growing-percent=${heapGrowthPercent(getHeapStatistics().used_heap_size, roomBytes)}`);
  };
  adjust();
  new PerformanceObserver((list) => {
    uncollectedBytes = 0;
    if (list.getEntries().some(isWhole)) adjust();
    if (youngBytes !== undefined) holdYoungGeneration(youngBytes);
  }).observe({ entryTypes: ['gc'] });
}
