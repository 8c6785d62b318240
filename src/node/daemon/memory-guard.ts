/**
 * Keeps a node within its memory limit through backpressure. Writes in flight have a limit of their own. Above a
 * high-water mark below the limit, the guard forces garbage collection. If that does not help, writes are refused until
 * it does. Halfway between the mark and the limit, the node also lets its replicas lag, as it does while its disk is
 * behind.
 *
 * Invariants:
 * 1. Memory does not count as full while the resident size is below the mark.
 * 2. Nor does it while the node holds no more than it does when idle. Resident memory beyond that is free memory kept
 *    by the C library, which the next writes reuse. It might never be returned to the system.
 * 3. However full memory is, replicas accept small appends and an occasional large one, because deletes must get
 *    through the log.
 * 4. Full collections take at most a fifth of the time, or half of it close to the limit.
 * 5. The engine's indexes and filters, which grow with the data, count against the limit. Beyond their own share they
 *    take memory from the value cache, and then from writes. Deletes, and replicas that move away, make them smaller.
 *    The same holds for the write buffers that long reads keep alive after they were flushed. The indexes of replaced files
 *    that they keep take memory from the cache only, or a comparison of replicas would stop writes for minutes.
 */
import type { Clock, Logger } from '../../base/index.js';
import { formatBytes } from '../../base/text/index.js';
import type { Engine } from '../../storage/engine/index.js';
import type { MemoryAdmission } from '../multiraft/index.js';

export type MemoryLimits = {
  readonly boundBytes: number;
  /** The high-water mark. The memory above it is for writes already accepted, and for entries from other leaders. */
  readonly markBytes: number;
  /** The memory held by a nearly idle node with full caches, without the overhead of the value cache. */
  readonly restingBytes: number;
  /** The size of the value cache while the engine is within its shares. */
  readonly cacheBytes: number;
  /** The share of the engine's indexes and filters. */
  readonly tableIndexBytes: number;
  /** The size of the engine's write buffers together, while no read keeps a flushed one alive. */
  readonly writeBufferBytes: number;
  /**
   * The limit on accepted, unanswered writes. Each is in memory several times: as a message, as an entry, and once per
   * follower.
   */
  readonly maxInflightBytes: number;
  /** The limit on entries that arrive while the log is writing earlier ones. */
  readonly maxUnloggedBytes: number;
  /** The limit on applied data that waits for the engine. */
  readonly maxPendingWriteBytes: number;
};

/**
 * The places where entries pile up in a follower whose disk is slower than the majority's, and the value cache's
 * overhead, and the engine's own memory.
 */
export type Backlog = {
  readonly wal: { readonly writingSinceMs: number | undefined };
  readonly store: { readonly pendingWriteBytes: number; readonly cacheOverheadBytes: number };
  readonly engine: Pick<Engine, 'memoryUse'>;
};

export type MemoryGauge = {
  residentBytes(): number;
  /** The size of the heap and its buffers, including garbage. */
  heldBytes(): number;
  /** Runs a minor collection, which is quick and enough to free refused messages. */
  collectYoung(): void;
  collectAll(): void;
};

export type MemoryGuardParts = { readonly clock: Clock; readonly logger: Logger; readonly gauge: MemoryGauge };

/** At `full`, writes are refused. At `tight`, large appends are dropped too. */
type Pressure = 'roomy' | 'full' | 'tight';

const checkIntervalMs = 25;
/** Memory is also checked whenever this many bytes of writes and entries have arrived. */
const checkEveryBytes = 1024 * 1024;
/** The pause after a full collection, as a multiple of its duration. */
const pauseFactors = { full: 4, tight: 1 };
/** The pause between full collections while memory stays full and its usage does not change. */
const idlePauseMs = 1000;
const maxSmallAppendBytes = 16 * 1024;
const largeAppendEveryMs = 250;
const warnEveryMs = 60_000;
const weighEngineEveryMs = 1000;
/** The cache shrinks in steps of this fraction, so that not every flush and compaction resizes it. */
const cacheStep = 1 / 16;
const minCachePart = 0.25;

export class MemoryGuard implements MemoryAdmission {
  private pressure: Pressure = 'roomy';
  private unseenBytes = 0;
  /** The last full collection: when it ended, how long it took, and the memory still held after it. */
  private collected = { atMs: Number.NEGATIVE_INFINITY, tookMs: 0, heldBytes: 0 };
  private largeAppendMs = Number.NEGATIVE_INFINITY;
  private warnedMs = Number.NEGATIVE_INFINITY;
  private refusals = 0;
  private droppedAppends = 0;
  /** The bytes that have arrived since the log began its current write. */
  private unlogged: { sinceMs: number | undefined; bytes: number } = { sinceMs: undefined, bytes: 0 };
  /** The log and store of the node's current incarnation. */
  backlog: Backlog | undefined;
  cachePart = 1;
  /** Called when `cachePart` has changed. */
  onCachePart: (() => void) | undefined;
  /** The engine's indexes, filters and write buffers beyond their shares. */
  private engineExcessBytes = 0;
  private weighedMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly parts: MemoryGuardParts,
    private readonly bound: MemoryLimits,
  ) {}

  get counters(): Readonly<Record<string, number>> {
    return {
      memoryBoundBytes: this.bound.boundBytes,
      memoryFull: this.pressure === 'roomy' ? 0 : 1,
      memoryRefusals: this.refusals,
      memoryDroppedAppends: this.droppedAppends,
    };
  }

  /** Starts the periodic check, which runs for the lifetime of the process. */
  start(): void {
    this.weighEngine();
    this.look();
    this.parts.clock.after(checkIntervalMs, () => this.start());
  }

  private weighEngine(): void {
    const nowMs = this.parts.clock.nowMs();
    if (nowMs - this.weighedMs < weighEngineEveryMs) return;
    const use = this.backlog?.engine.memoryUse?.();
    if (use === undefined) return;
    this.weighedMs = nowMs;
    const { cacheBytes, tableIndexBytes, writeBufferBytes } = this.bound;
    this.engineExcessBytes =
      Math.max(0, use.tableIndexBytes - tableIndexBytes) + Math.max(0, use.writeBufferBytes - writeBufferBytes);
    const unusedShareBytes = Math.max(0, tableIndexBytes - use.tableIndexBytes);
    const retainedBytes = Math.max(0, use.retainedIndexBytes - unusedShareBytes);
    const steps = Math.ceil((this.engineExcessBytes + retainedBytes) / Math.max(1, cacheBytes * cacheStep));
    const cachePart = Math.max(minCachePart, 1 - steps * cacheStep);
    if (cachePart === this.cachePart) return;
    this.cachePart = cachePart;
    this.onCachePart?.();
  }

  refusalOf(bytes: number, inflightBytes: number): string | undefined {
    const { boundBytes, maxInflightBytes } = this.bound;
    this.note(bytes);
    const fits = inflightBytes === 0 || inflightBytes + bytes <= maxInflightBytes;
    if (fits && this.pressure === 'roomy') return undefined;
    this.refusals++;
    if (this.pressure === 'roomy')
      return `nothing was written: the node has ${formatBytes(inflightBytes)} of writes in flight, the maximum for its memory limit. Retry later`;
    this.warn();
    return `nothing was written: the node is at its memory limit of ${formatBytes(boundBytes)}. Retry later, or raise the limit`;
  }

  takesEntries(entries: readonly { readonly data: Uint8Array }[]): boolean {
    let bytes = 0;
    for (const { data } of entries) bytes += data.length;
    this.note(bytes);
    if (bytes <= maxSmallAppendBytes) return true;
    const isTaken = this.hasLogCapacity() && this.takesLargeAppend();
    if (isTaken) this.unlogged.bytes += bytes;
    else this.droppedAppends++;
    return isTaken;
  }

  private hasLogCapacity(): boolean {
    const sinceMs = this.backlog?.wal.writingSinceMs;
    if (sinceMs === undefined || sinceMs !== this.unlogged.sinceMs) this.unlogged = { sinceMs, bytes: 0 };
    return this.unlogged.bytes < this.bound.maxUnloggedBytes;
  }

  private takesLargeAppend(): boolean {
    const isEngineBehind = (this.backlog?.store.pendingWriteBytes ?? 0) > this.bound.maxPendingWriteBytes;
    if (this.pressure !== 'tight' && !isEngineBehind) return true;
    const nowMs = this.parts.clock.nowMs();
    if (nowMs - this.largeAppendMs < largeAppendEveryMs) return false;
    this.largeAppendMs = nowMs;
    return true;
  }

  private note(bytes: number): void {
    this.unseenBytes += bytes;
    if (this.unseenBytes >= checkEveryBytes) this.look();
  }

  private look(): void {
    const { clock, gauge } = this.parts;
    const hasMuchCome = this.unseenBytes >= checkEveryBytes;
    this.unseenBytes = 0;
    this.pressure = this.pressureNow();
    if (this.pressure === 'roomy') return;
    if (this.isCollectionDue(this.pressure)) {
      const beganMs = clock.nowMs();
      gauge.collectAll();
      const atMs = clock.nowMs();
      this.collected = { atMs, tookMs: atMs - beganMs, heldBytes: gauge.heldBytes() };
    } else if (hasMuchCome) gauge.collectYoung();
    this.pressure = this.pressureNow();
  }

  private pressureNow(): Pressure {
    const { gauge } = this.parts;
    const { markBytes, boundBytes, restingBytes } = this.bound;
    const residentBytes = gauge.residentBytes();
    if (residentBytes < markBytes) return 'roomy';
    // The cache's overhead is allowed for, because refusing writes does not reduce it.
    const overheadBytes = this.backlog?.store.cacheOverheadBytes ?? 0;
    if (gauge.heldBytes() + this.engineExcessBytes <= restingBytes + overheadBytes) return 'roomy';
    return residentBytes < (markBytes + boundBytes) / 2 ? 'full' : 'tight';
  }

  private isCollectionDue(pressure: 'full' | 'tight'): boolean {
    const { clock, gauge } = this.parts;
    const { atMs, tookMs, heldBytes } = this.collected;
    const hasChanged = Math.abs(gauge.heldBytes() - heldBytes) >= checkEveryBytes;
    return clock.nowMs() - atMs >= Math.max(pauseFactors[pressure] * tookMs, hasChanged ? 0 : idlePauseMs);
  }

  private warn(): void {
    const { clock, logger, gauge } = this.parts;
    if (clock.nowMs() - this.warnedMs < warnEveryMs) return;
    this.warnedMs = clock.nowMs();
    const { boundBytes } = this.bound;
    const fields = {
      boundBytes,
      residentBytes: gauge.residentBytes(),
      heldBytes: gauge.heldBytes(),
      ...this.backlog?.engine.memoryUse?.(),
    };
    logger.warn(
      fields,
      'memory is at its limit: writes get BUSY until usage falls. If this lasts, raise --memory or add nodes',
    );
  }
}
