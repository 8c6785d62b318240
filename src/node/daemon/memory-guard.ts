/**
 * Keeps a node within its bound. Writes in flight have a limit of their own. From a mark below the bound on garbage is collected; where
 * that does not help, writes are refused until it does. Half-way from the mark to the bound the node also lets its replicas lag,
 * as it does while its disk is behind.
 *
 * Invariants:
 * 1. Memory is not full while less than the mark is resident.
 * 2. Nor while the node holds no more than it does at rest. What is resident beyond that is free memory of the C library, which the next
 *    writes use. To wait until that is given back would be to wait for good.
 * 3. However full it is, replicas take small appends, and a large one now and then: deletes have to get through the log.
 * 4. Whole collections take a fifth of the time at most, and half of it close to the bound.
 */
import type { Clock, Logger } from '../../base/index.js';
import { formatBytes } from '../../base/text/index.js';
import type { MemoryRoom } from '../multiraft/index.js';

export type MemoryBound = {
  readonly boundBytes: number;
  /** What is above it is for what was taken already, and for what other leaders send. */
  readonly markBytes: number;
  /** Held by a node with full caches and little under way, without the overhead of the value cache. */
  readonly restingBytes: number;
  /** Of writes that were taken and are not answered. Each is in memory several times: as message, as entry, and for each follower. */
  readonly maxInflightBytes: number;
  /** Of entries that come while the log writes earlier ones. */
  readonly maxUnloggedBytes: number;
  /** Of what was applied and waits for the engine. */
  readonly maxPendingWriteBytes: number;
};

/** Where entries pile up in a follower whose disk is slower than the majority's, and what the value cache holds beside its size. */
export type Backlog = {
  readonly wal: { readonly writingSinceMs: number | undefined };
  readonly store: { readonly pendingWriteBytes: number; readonly cacheOverheadBytes: number };
};

export type MemoryGauge = {
  residentBytes(): number;
  /** The heap and its buffers, garbage included. */
  heldBytes(): number;
  /** Quick, and enough for messages that were refused. */
  collectYoung(): void;
  collectAll(): void;
};

export type MemoryGuardParts = { readonly clock: Clock; readonly logger: Logger; readonly gauge: MemoryGauge };

/** `full`: writes are refused. `tight`: large appends are dropped besides. */
type Pressure = 'roomy' | 'full' | 'tight';

const lookEveryMs = 25;
/** Of writes and entries that come between two looks. */
const lookEveryBytes = 1024 * 1024;
/** For each millisecond that a whole collection took. */
const restForTime = { full: 4, tight: 1 };
/** Between whole collections while memory stays full, and nothing comes or goes. */
const idleRestMs = 1000;
const maxSmallAppendBytes = 16 * 1024;
const largeAppendEveryMs = 250;
const warnEveryMs = 60_000;

export class MemoryGuard implements MemoryRoom {
  private pressure: Pressure = 'roomy';
  private unseenBytes = 0;
  /** The last whole collection: when it ended, how long it took, and what it left. */
  private collected = { atMs: Number.NEGATIVE_INFINITY, tookMs: 0, heldBytes: 0 };
  private largeAppendMs = Number.NEGATIVE_INFINITY;
  private warnedMs = Number.NEGATIVE_INFINITY;
  private refusals = 0;
  private droppedAppends = 0;
  /** What has come since the log began its present write. */
  private unlogged: { sinceMs: number | undefined; bytes: number } = { sinceMs: undefined, bytes: 0 };
  /** Of the node's present life. */
  backlog: Backlog | undefined;

  constructor(
    private readonly parts: MemoryGuardParts,
    private readonly bound: MemoryBound,
  ) {}

  get counters(): Readonly<Record<string, number>> {
    return {
      memoryBoundBytes: this.bound.boundBytes,
      memoryFull: this.pressure === 'roomy' ? 0 : 1,
      memoryRefusals: this.refusals,
      memoryDroppedAppends: this.droppedAppends,
    };
  }

  /** For as long as the process lives. */
  start(): void {
    this.look();
    this.parts.clock.after(lookEveryMs, () => this.start());
  }

  refusalOf(bytes: number, inflightBytes: number): string | undefined {
    const { boundBytes, maxInflightBytes } = this.bound;
    this.note(bytes);
    const fits = inflightBytes === 0 || inflightBytes + bytes <= maxInflightBytes;
    if (fits && this.pressure === 'roomy') return undefined;
    this.refusals++;
    if (this.pressure === 'roomy')
      return `nothing was written: writes of ${formatBytes(inflightBytes)} are in flight on this node, all that its memory allows`;
    this.warn();
    return `nothing was written: the node is at the bound of its memory, ${formatBytes(boundBytes)}`;
  }

  takesEntries(entries: readonly { readonly data: Uint8Array }[]): boolean {
    let bytes = 0;
    for (const { data } of entries) bytes += data.length;
    this.note(bytes);
    if (bytes <= maxSmallAppendBytes) return true;
    const isTaken = this.hasLogRoom() && this.takesLargeAppend();
    if (isTaken) this.unlogged.bytes += bytes;
    else this.droppedAppends++;
    return isTaken;
  }

  private hasLogRoom(): boolean {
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
    if (this.unseenBytes >= lookEveryBytes) this.look();
  }

  private look(): void {
    const { clock, gauge } = this.parts;
    const hasMuchCome = this.unseenBytes >= lookEveryBytes;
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
    // The overhead does not fall while writes are refused.
    if (gauge.heldBytes() <= restingBytes + (this.backlog?.store.cacheOverheadBytes ?? 0)) return 'roomy';
    return residentBytes < (markBytes + boundBytes) / 2 ? 'full' : 'tight';
  }

  private isCollectionDue(pressure: 'full' | 'tight'): boolean {
    const { clock, gauge } = this.parts;
    const { atMs, tookMs, heldBytes } = this.collected;
    const hasChanged = Math.abs(gauge.heldBytes() - heldBytes) >= lookEveryBytes;
    return clock.nowMs() - atMs >= Math.max(restForTime[pressure] * tookMs, hasChanged ? 0 : idleRestMs);
  }

  private warn(): void {
    const { clock, logger, gauge } = this.parts;
    if (clock.nowMs() - this.warnedMs < warnEveryMs) return;
    this.warnedMs = clock.nowMs();
    const { boundBytes } = this.bound;
    const fields = { boundBytes, residentBytes: gauge.residentBytes(), heldBytes: gauge.heldBytes() };
    logger.warn(fields, 'memory is at its bound: writes get BUSY until there is room');
  }
}
