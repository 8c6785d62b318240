/**
 * Keeps a node within its memory limit through backpressure. Writes in flight have a limit of their own. Above a
 * high-water mark below the limit, the guard forces garbage collection. If that does not help, writes are refused until
 * it does. Halfway between the mark and the limit, the node also lets its replicas lag, as it does while its disk is
 * behind.
 *
 * Invariants:
 * 1. Memory does not count as full while the resident size is below the mark.
 * 2. Nor does it while the node holds no more than it does when idle. Resident memory beyond that is free memory kept
 *    by V8 or the C library, and some of it is never returned to the system. Large buffers cannot reuse it, so garbage
 *    is still collected while the resident size grows.
 * 3. However full memory is, replicas accept small appends and an occasional large one, because deletes must get
 *    through the log.
 * 4. Full collections take at most a fifth of the time, or half of it close to the limit.
 * 5. The engine's indexes and filters, which grow with the data, count against the limit. Beyond their own share they
 *    take memory from the value cache, and then from writes. Deletes, and replicas that move away, make them smaller.
 *    The same holds for the write buffers that long reads keep alive after they were flushed. The indexes of replaced files
 *    that they keep take memory from the cache only, or a comparison of replicas would stop writes for minutes.
 */
import type { Runtime } from '../../../base/index.js';
import { formatBytes } from '../../../base/text/index.js';
import type { MemoryAdmission } from '../../../node/multiraft/index.js';
import type { Engine } from '../../../storage/engine/index.js';

export type MemoryLimits = {
  readonly boundBytes: number;
  /** The high-water mark. The memory above it is for writes already accepted, and for entries from other leaders. */
  readonly highWaterBytes: number;
  /** The memory held by a nearly idle node with full caches, without the overhead of the value cache. */
  readonly idleBytes: number;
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
  /** The limit on entries that wait while the log writes earlier ones, or creates its next segment. */
  readonly maxWalBacklogBytes: number;
  /** The limit on applied data that waits for the engine, and separately on committed entries that wait to be applied. */
  readonly maxPendingWriteBytes: number;
};

/**
 * What the guard reads to explain the memory in use. In a follower whose disk is slower than the majority's, entries
 * pile up before the log, the state machine and the engine. Each pile needs a limit of its own, because the next step
 * copies it all at once, which no backpressure can stop. The value cache's overhead and the engine's own memory add to them.
 */
export type NodeMemoryBacklog = {
  readonly wal: { readonly writingSinceMs: number | undefined; readonly backlogBytes: number };
  /** Absent until the node has opened its replicas. */
  readonly host?: { readonly unappliedBytes: number };
  readonly store: { readonly pendingWriteBytes: number; readonly cacheOverheadBytes: number };
  readonly engine: Pick<Engine, 'memoryUse'>;
};

export type MemoryGauge = {
  residentBytes(): number;
  /** The size of the heap and its buffers, including garbage. */
  allocatedBytes(): number;
  /** Runs a minor collection, which is quick and enough to free refused messages. */
  collectYoung(): void;
  collectAll(): void;
};

export type MemoryGuardDeps = Pick<Runtime, 'clock' | 'logger'> & { readonly gauge: MemoryGauge };

/** At `full`, writes are refused. At `tight`, large appends are dropped too. */
type MemoryPressure = 'roomy' | 'full' | 'tight';

const checkIntervalMs = 25;
/** Memory is also checked whenever this many bytes of writes and entries have arrived. */
const checkEveryBytes = 1024 * 1024;
/** The pause after a full collection, as a multiple of its duration. */
const gcPauseFactors = { aboveMark: 4, nearLimit: 1 };
/** The pause between full collections while memory stays full and its usage does not change. */
const idleGcIntervalMs = 1000;
/** The growth of the resident size that causes a full collection, as a fraction of the memory above the mark. */
const gcGrowthFraction = 1 / 4;
const maxSmallAppendBytes = 16 * 1024;
const largeAppendIntervalMs = 250;
/**
 * While memory is not full, leaderless updates may exceed the limits of the log and the engine by this factor. A dropped one
 * can cost a write its quorum, so the writes in flight of several coordinators must fit.
 */
const updateBacklogFactor = 3;
const warnIntervalMs = 60_000;
const engineCheckIntervalMs = 1000;
/** The cache shrinks in steps of this fraction, so that not every flush and compaction resizes it. */
const cacheShrinkStep = 1 / 16;
const minCacheFraction = 0.25;

export class MemoryGuard implements MemoryAdmission {
  private pressure: MemoryPressure = 'roomy';
  private bytesSinceCheck = 0;
  /** The last full collection: when it ended, how long it took, and the memory still held after it. */
  private lastFullGc = { atMs: Number.NEGATIVE_INFINITY, durationMs: 0, heldBytes: 0 };
  /** The lowest resident size since the last full collection. */
  private minResidentBytes = 0;
  private lastLargeAppendMs = Number.NEGATIVE_INFINITY;
  private lastWarningMs = Number.NEGATIVE_INFINITY;
  private refusedWrites = 0;
  private droppedAppends = 0;
  /** The bytes that have arrived since the log began its current write. */
  private walBacklog: { sinceMs: number | undefined; bytes: number } = { sinceMs: undefined, bytes: 0 };
  /** The host's `unappliedBytes`. They are read at most once between two checks, because that visits every group. */
  private unappliedBytes: number | undefined;
  /** The log and store of the node's current incarnation. */
  backlog: NodeMemoryBacklog | undefined;
  cacheFraction = 1;
  /** Called when `cacheFraction` has changed. */
  onCacheFractionChange: (() => void) | undefined;
  /** The engine's indexes, filters and write buffers beyond their shares. */
  private engineExcessBytes = 0;
  private lastEngineCheckMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly deps: MemoryGuardDeps,
    private readonly limits: MemoryLimits,
  ) {}

  get counters(): Readonly<Record<string, number>> {
    return {
      memoryBoundBytes: this.limits.boundBytes,
      memoryFull: this.pressure === 'roomy' ? 0 : 1,
      memoryRefusals: this.refusedWrites,
      memoryDroppedAppends: this.droppedAppends,
    };
  }

  /** Starts the periodic check, which runs for the lifetime of the process. */
  start(): void {
    this.updateCacheFraction();
    this.updatePressureAndCollect();
    this.deps.clock.after(checkIntervalMs, () => this.start());
  }

  private updateCacheFraction(): void {
    const nowMs = this.deps.clock.nowMs();
    if (nowMs - this.lastEngineCheckMs < engineCheckIntervalMs) return;
    const engineMemory = this.backlog?.engine.memoryUse?.();
    if (engineMemory === undefined) return;
    this.lastEngineCheckMs = nowMs;
    const { cacheBytes, tableIndexBytes, writeBufferBytes } = this.limits;
    this.engineExcessBytes =
      Math.max(0, engineMemory.tableIndexBytes - tableIndexBytes) +
      Math.max(0, engineMemory.writeBufferBytes - writeBufferBytes);
    const unusedShareBytes = Math.max(0, tableIndexBytes - engineMemory.tableIndexBytes);
    const retainedBytes = Math.max(0, engineMemory.retainedIndexBytes - unusedShareBytes);
    const steps = Math.ceil((this.engineExcessBytes + retainedBytes) / Math.max(1, cacheBytes * cacheShrinkStep));
    const cacheFraction = Math.max(minCacheFraction, 1 - steps * cacheShrinkStep);
    if (cacheFraction === this.cacheFraction) return;
    this.cacheFraction = cacheFraction;
    this.onCacheFractionChange?.();
  }

  writeRefusalReason(bytes: number, inflightBytes: number): string | undefined {
    const { boundBytes, maxInflightBytes } = this.limits;
    this.recordReceivedBytes(bytes);
    const isWithinLimit = inflightBytes === 0 || inflightBytes + bytes <= maxInflightBytes;
    if (isWithinLimit && this.pressure === 'roomy') return undefined;
    this.refusedWrites++;
    if (this.pressure === 'roomy')
      return `nothing was written: the node has ${formatBytes(inflightBytes)} of writes in flight, the maximum for its memory limit. Retry later`;
    this.warnAtLimit();
    return `nothing was written: the node is at its memory limit of ${formatBytes(boundBytes)}. Retry later, or raise the limit`;
  }

  acceptsEntries(entries: readonly { readonly data: Uint8Array }[]): boolean {
    let bytes = 0;
    for (const { data } of entries) bytes += data.length;
    this.recordReceivedBytes(bytes);
    if (bytes <= maxSmallAppendBytes) return true;
    const isAccepted = this.hasWalBacklogCapacity() && this.acceptsLargeAppend();
    if (isAccepted) this.walBacklog.bytes += bytes;
    else this.droppedAppends++;
    return isAccepted;
  }

  isDiskBehind(pendingWriteBytes: number): boolean {
    const { maxWalBacklogBytes, maxPendingWriteBytes } = this.limits;
    const factor = this.pressure === 'roomy' ? updateBacklogFactor : 1;
    const walBacklogBytes = this.backlog?.wal.backlogBytes ?? 0;
    return walBacklogBytes >= factor * maxWalBacklogBytes || pendingWriteBytes > factor * maxPendingWriteBytes;
  }

  acceptsUpdate(bytes: number, pendingWriteBytes: number): boolean {
    this.recordReceivedBytes(bytes);
    if (!this.isDiskBehind(pendingWriteBytes)) return true;
    this.droppedAppends++;
    return false;
  }

  private hasWalBacklogCapacity(): boolean {
    const sinceMs = this.backlog?.wal.writingSinceMs;
    if (sinceMs === undefined || sinceMs !== this.walBacklog.sinceMs) this.walBacklog = { sinceMs, bytes: 0 };
    // The log has no write in flight while it waits for a segment. During a write only the accepted entries count, because
    // leaderless writes may fill the log's backlog beyond this limit.
    const backlogBytes = sinceMs === undefined ? (this.backlog?.wal.backlogBytes ?? 0) : this.walBacklog.bytes;
    return backlogBytes < this.limits.maxWalBacklogBytes;
  }

  private acceptsLargeAppend(): boolean {
    this.unappliedBytes ??= this.backlog?.host?.unappliedBytes ?? 0;
    const waitingBytes = Math.max(this.unappliedBytes, this.backlog?.store.pendingWriteBytes ?? 0);
    if (this.pressure !== 'tight' && waitingBytes <= this.limits.maxPendingWriteBytes) return true;
    const nowMs = this.deps.clock.nowMs();
    if (nowMs - this.lastLargeAppendMs < largeAppendIntervalMs) return false;
    this.lastLargeAppendMs = nowMs;
    return true;
  }

  private recordReceivedBytes(bytes: number): void {
    this.bytesSinceCheck += bytes;
    if (this.bytesSinceCheck >= checkEveryBytes) this.updatePressureAndCollect();
  }

  private updatePressureAndCollect(): void {
    const { clock, gauge } = this.deps;
    const hasReceivedMuch = this.bytesSinceCheck >= checkEveryBytes;
    this.bytesSinceCheck = 0;
    this.unappliedBytes = undefined;
    const residentBytes = gauge.residentBytes();
    this.minResidentBytes = Math.min(this.minResidentBytes, residentBytes);
    this.pressure = this.pressureAt(residentBytes);
    const isGrowing = this.isGrowingAboveMark(residentBytes);
    if (this.pressure === 'roomy' && !isGrowing) return;
    if (this.isFullGcDue(residentBytes, isGrowing)) {
      const startMs = clock.nowMs();
      gauge.collectAll();
      const atMs = clock.nowMs();
      this.lastFullGc = { atMs, durationMs: atMs - startMs, heldBytes: gauge.allocatedBytes() };
      this.minResidentBytes = gauge.residentBytes();
    } else if (hasReceivedMuch || isGrowing) gauge.collectYoung();
    this.pressure = this.pressureAt(gauge.residentBytes());
  }

  private isGrowingAboveMark(residentBytes: number): boolean {
    const { highWaterBytes, boundBytes } = this.limits;
    const grownBytes = residentBytes - this.minResidentBytes;
    return residentBytes >= highWaterBytes && grownBytes >= gcGrowthFraction * (boundBytes - highWaterBytes);
  }

  private pressureAt(residentBytes: number): MemoryPressure {
    const { gauge } = this.deps;
    const { highWaterBytes, idleBytes } = this.limits;
    if (residentBytes < highWaterBytes) return 'roomy';
    // The cache's overhead is allowed for, because refusing writes does not reduce it.
    const overheadBytes = this.backlog?.store.cacheOverheadBytes ?? 0;
    if (gauge.allocatedBytes() + this.engineExcessBytes <= idleBytes + overheadBytes) return 'roomy';
    return this.isNearLimit(residentBytes) ? 'tight' : 'full';
  }

  private isNearLimit(residentBytes: number): boolean {
    return residentBytes >= (this.limits.highWaterBytes + this.limits.boundBytes) / 2;
  }

  private isFullGcDue(residentBytes: number, isGrowing: boolean): boolean {
    const { clock, gauge } = this.deps;
    const { atMs, durationMs, heldBytes } = this.lastFullGc;
    const hasChanged = isGrowing || Math.abs(gauge.allocatedBytes() - heldBytes) >= checkEveryBytes;
    const pauseFactor = this.isNearLimit(residentBytes) ? gcPauseFactors.nearLimit : gcPauseFactors.aboveMark;
    return clock.nowMs() - atMs >= Math.max(pauseFactor * durationMs, hasChanged ? 0 : idleGcIntervalMs);
  }

  private warnAtLimit(): void {
    const { clock, logger, gauge } = this.deps;
    if (clock.nowMs() - this.lastWarningMs < warnIntervalMs) return;
    this.lastWarningMs = clock.nowMs();
    const { boundBytes } = this.limits;
    const fields = {
      boundBytes,
      residentBytes: gauge.residentBytes(),
      heldBytes: gauge.allocatedBytes(),
      ...this.backlog?.engine.memoryUse?.(),
    };
    logger.warn(
      fields,
      'memory is at its limit: writes get BUSY until usage falls. If this lasts, raise --memory or add nodes',
    );
  }
}
