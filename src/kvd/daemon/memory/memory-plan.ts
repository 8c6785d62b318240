/**
 * The memory budget of each component of a node: its share of a configured limit or, without one, a default that grows
 * with the available memory.
 *
 * The shares add up to more than the limit, because no workload fills all of them at once. `MemoryGuard` enforces the
 * total.
 */
import { RingraftError } from '../../../base/index.js';
import { formatBytes, formatExactSize } from '../../../base/text/index.js';
import {
  defaultLimits,
  defaultMaxQueuedBytes,
  longPollLimits,
  type ServiceOptions,
} from '../../../gateway/api/index.js';
import type { HostLimits } from '../../../node/multiraft/index.js';
import { type ClusterConfig, defaultCacheBytes } from '../../../protocol/config/index.js';
import type { EngineMemory } from '../../../storage/engine/index.js';
import { defaultPageLimits } from '../../../storage/state-machine/index.js';
import { defaultHeapLimits, type HeapLimits } from './heap-tuning.js';
import type { MemoryLimits } from './memory-guard.js';

const mebibyte = 1024 * 1024;

/** The memory of Node.js and the code in a node without data. */
const programBytes = 96 * mebibyte;
const minNodeBytes = 192 * mebibyte;
/** The memory of the supervisor process that runs several nodes. */
const supervisorBytes = 80 * mebibyte;
/** Each large value has its own allocation, and Linux allows a process 65,530 mappings by default. */
const maxCacheBytes = 16 * 1024 * mebibyte;
/**
 * The memory limit for the buckets' eviction orders, and separately for the cache's eviction policies. Each keeps
 * objects in a `Map`, which V8 limits to 2^24 entries and resizes in one step.
 */
const maxEvictionOrderBytes = 768 * mebibyte;
/** The live heap of a node without data, plus some garbage. */
const idleHeapBytes = 32 * mebibyte;
/** The memory that a busy node needs with the smallest defaults. Only what is available beyond it enlarges them. */
const busyNodeBaseBytes = 512 * mebibyte;
const maxBlockCacheBytes = 1024 * mebibyte;
const defaultWriteBufferBytes = 16 * mebibyte;
/** A start replays up to two write buffers from the engine's log, so their size bounds the time that it takes. */
const maxWriteBufferBytes = 64 * mebibyte;

export type MachineMemory = {
  /** One node's share of the memory of the machine or container. */
  readonly nodeBytes: number;
  /** The part of `nodeBytes` from which the default sizes are derived. */
  readonly availableBytes: number;
  /** V8's heap limit. A process that exceeds it is terminated. */
  readonly heapBytes: number;
};

export type MemoryPlan = {
  readonly store: {
    readonly cacheBytes: number;
    readonly evictionOrderBytes: number;
    readonly policyBytes: number;
    readonly changeBytes?: number;
  };
  /** A log message, set if the cache is smaller than configured. */
  readonly warning?: string;
  /** If absent, the engine uses its defaults. */
  readonly engine?: EngineMemory;
  readonly log: {
    /** The bytes of entries kept for lagging members, over all shards. */
    readonly laggingBytes: number;
    /**
     * The bytes of log entries kept when no member lags. With only 1 MB, a member that missed a tenth of a second under
     * load would need a snapshot from the next leader.
     */
    readonly trailingBytes: number;
  };
  readonly limits: Pick<
    HostLimits,
    'maxPendingWriteBytes' | 'restoringLogBytes' | 'maxQueuedResponseBytes' | 'maxLeaseBytes' | 'maxPageReadBytes'
  >;
  readonly service: Pick<ServiceOptions, 'limits' | 'longPollLimits' | 'maxQueuedBytes'>;
  readonly heap: HeapLimits;
  /** Absent if no memory limit is configured. */
  readonly guardLimits?: MemoryLimits;
};

const defaultPlan = {
  log: { laggingBytes: 12 * mebibyte, trailingBytes: 4 * mebibyte },
  limits: { maxPendingWriteBytes: 64 * mebibyte, restoringLogBytes: 64 * mebibyte },
  service: {},
  heap: defaultHeapLimits,
};

/** Divides the memory limit among `nodeCount` nodes. If it is too small, throws CONFIG with the minimum that works. */
export function memoryLimitPerNode(
  { memory, engine }: Pick<ClusterConfig, 'memory' | 'engine'>,
  nodeCount: number,
): number | undefined {
  if (memory === undefined) return undefined;
  const supervisorOverheadBytes = nodeCount === 1 ? 0 : supervisorBytes;
  const { cacheBytes = 0 } = engine;
  // The cache may take at most half of what the program leaves.
  const neededBytes = Math.max(minNodeBytes, programBytes + 2 * cacheBytes);
  const minBytes = Math.ceil((supervisorOverheadBytes + nodeCount * neededBytes) / mebibyte) * mebibyte;
  if (memory >= minBytes) return Math.floor((memory - supervisorOverheadBytes) / nodeCount);
  const nodeCountText = nodeCount === 1 ? 'a node' : `${nodeCount} processes`;
  const cacheText = neededBytes > minNodeBytes ? ` with engine.cacheBytes of ${formatExactSize(cacheBytes)}` : '';
  const message = `memory: ${formatExactSize(memory)} is too little for ${nodeCountText}${cacheText}; the minimum is ${formatExactSize(minBytes)}`;
  throw new RingraftError('CONFIG', message);
}

const evictionOrderLimitFor = ({ heapBytes }: MachineMemory): number =>
  Math.min(maxEvictionOrderBytes, Math.floor(heapBytes / 4));

/**
 * Caps the cache at what the machine can hold. A larger one would get the node killed, and the other replicas too,
 * since all cache the same writes.
 */
function cachePlan(requestedBytes: number, machine: MachineMemory): Pick<MemoryPlan, 'store' | 'warning'> {
  const halfMachineBytes = Math.max(defaultCacheBytes, Math.floor(machine.nodeBytes / 2));
  const cacheBytes = Math.min(requestedBytes, halfMachineBytes, maxCacheBytes);
  const evictionOrderBytes = Math.min(cacheBytes, evictionOrderLimitFor(machine));
  const store = { cacheBytes, evictionOrderBytes, policyBytes: evictionOrderBytes };
  if (cacheBytes === requestedBytes) return { store };
  const limitText =
    cacheBytes === halfMachineBytes ? "half of this node's share of the machine's memory" : 'the maximum for one node';
  return {
    store,
    warning: `the value cache is reduced from ${formatBytes(requestedBytes)} to ${formatBytes(cacheBytes)}, which is ${limitText}. Lower engine.cacheBytes to avoid this warning`,
  };
}

function planWithoutLimit({ cacheBytes }: ClusterConfig['engine'], machine: MachineMemory): MemoryPlan {
  // The bookkeeping of a cache takes up to a quarter of its size.
  const remainingBytes = machine.nodeBytes - 1.25 * (cacheBytes ?? 0);
  const spareBytes = Math.max(0, Math.min(machine.availableBytes, remainingBytes) - busyNodeBaseBytes);
  const scaledBytes = (minBytes: number, percent: number, maxBytes: number): number =>
    Math.min(maxBytes, minBytes + Math.floor((spareBytes * percent) / 100));
  const plan = {
    ...defaultPlan,
    ...cachePlan(cacheBytes ?? scaledBytes(defaultCacheBytes, 20, maxCacheBytes), machine),
  };
  if (spareBytes === 0) return plan;
  const blockCacheBytes = scaledBytes(8 * mebibyte, 5, maxBlockCacheBytes);
  const writeBufferBytes = scaledBytes(defaultWriteBufferBytes, 4, maxWriteBufferBytes);
  return { ...plan, engine: { blockCacheBytes, writeBufferBytes } };
}

/**
 * Lowers a large write buffer to a quarter of the disk's reserve. On a full disk, the engine's two logs and the tables
 * that it builds from them must fit in the reserve.
 */
export function withinDiskReserve(plan: MemoryPlan, reserveBytes: number): MemoryPlan {
  const { engine } = plan;
  const writeBufferBytes = Math.max(defaultWriteBufferBytes, Math.floor(reserveBytes / 4));
  if (engine === undefined || engine.writeBufferBytes <= writeBufferBytes) return plan;
  return { ...plan, engine: { ...engine, writeBufferBytes } };
}

/** `boundBytes` is the limit of this node alone. */
export function memoryPlan(
  { engine }: Pick<ClusterConfig, 'engine'>,
  limitBytes: number | undefined,
  machine: MachineMemory,
): MemoryPlan {
  if (limitBytes === undefined) return planWithoutLimit(engine, machine);
  const budgetBytes = limitBytes - programBytes;
  const shareBytes = (percent: number, maxBytes: number): number =>
    Math.min(maxBytes, Math.floor((budgetBytes * percent) / 100));
  const cache = cachePlan(engine.cacheBytes ?? shareBytes(20, maxCacheBytes), machine);
  const store = {
    cacheBytes: cache.store.cacheBytes,
    changeBytes: shareBytes(2, 8 * mebibyte),
    evictionOrderBytes: shareBytes(10, evictionOrderLimitFor(machine)),
    policyBytes: shareBytes(20, cache.store.policyBytes),
  };
  const log = {
    laggingBytes: shareBytes(6, defaultPlan.log.laggingBytes),
    trailingBytes: shareBytes(2, defaultPlan.log.trailingBytes),
  };
  const writeBufferBytes = shareBytes(4, maxWriteBufferBytes);
  const inFlightBytes = shareBytes(8, defaultLimits.maxBytes);
  const maxPendingWriteBytes = shareBytes(10, defaultPlan.limits.maxPendingWriteBytes);
  return {
    ...cache,
    store,
    engine: { blockCacheBytes: shareBytes(3, maxBlockCacheBytes), writeBufferBytes },
    log,
    limits: {
      maxPendingWriteBytes,
      restoringLogBytes: shareBytes(15, defaultPlan.limits.restoringLogBytes),
      maxQueuedResponseBytes: inFlightBytes,
      maxPageReadBytes: shareBytes(1, defaultPageLimits.maxReadBytes),
      maxLeaseBytes: shareBytes(10, budgetBytes),
    },
    service: {
      maxQueuedBytes: shareBytes(25, defaultMaxQueuedBytes),
      limits: { ...defaultLimits, maxBytes: inFlightBytes },
      longPollLimits: { ...longPollLimits, maxBytes: inFlightBytes },
    },
    heap: {
      headroomBytes: shareBytes(8, defaultHeapLimits.headroomBytes),
      maxYoungGenerationBytes: shareBytes(12, 32 * mebibyte),
    },
    guardLimits: {
      boundBytes: limitBytes,
      highWaterBytes: limitBytes - shareBytes(30, 256 * mebibyte),
      cacheBytes: store.cacheBytes,
      tableIndexBytes: shareBytes(5, budgetBytes),
      writeBufferBytes: 2 * writeBufferBytes,
      maxInflightBytes: shareBytes(3, 64 * mebibyte),
      maxWalBacklogBytes: shareBytes(4, 128 * mebibyte),
      maxPendingWriteBytes,
      idleBytes:
        idleHeapBytes +
        store.cacheBytes +
        store.evictionOrderBytes +
        2 * store.changeBytes +
        log.laggingBytes +
        inFlightBytes,
    },
  };
}
