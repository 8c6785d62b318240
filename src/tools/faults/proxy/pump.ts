/**
 * One direction of a proxied connection: copies bytes from one socket to another, as fast as the link's shape allows.
 *
 * Invariants:
 * 1. Bytes leave in the order in which they arrived, and the end of the stream comes after all of them.
 * 2. The pump buffers at most `maxBufferedBytes` plus one read. It then stops reading, and TCP backpressure slows the
 *    sender.
 * 3. If the link is unshaped and the buffer is empty, a chunk goes straight from socket to socket.
 */
import type { Socket } from 'node:net';
import type { Clock, Timer } from '../../../base/index.js';
import type { ShapedLink } from './shaped-link.js';

export const maxBufferedBytes = 4 * 1024 * 1024;
/** The buffer limit while the link is cut: just enough to notice that the source closes the connection. */
const maxBufferedBytesWhileCut = 64 * 1024;

/** `end` is an orderly close, and `reset` a broken connection. */
type PumpItem = Buffer | 'end' | 'reset';

type BufferedItem = { readonly item: PumpItem; readonly arrivedMs: number; dueMs: number };

const sizeOf = (item: PumpItem): number => (typeof item === 'string' ? 0 : item.length);

export class Pump {
  private buffered: BufferedItem[] = [];
  private bufferedBytes = 0;
  private lastDueMs = 0;
  private timer: Timer | undefined;
  private isOpen = false;
  private hasEnded = false;
  private isTargetClosed = false;

  constructor(
    private readonly source: Socket,
    private readonly target: Socket,
    private readonly link: ShapedLink,
    private readonly clock: Clock,
  ) {
    source.on('data', (chunk: Buffer) => this.onData(chunk));
    source.on('end', () => this.enqueueClose('end'));
    source.on('close', () => {
      if (!this.hasEnded || !source.writableFinished) this.enqueueClose('reset');
    });
    target.on('drain', () => this.flush());
    target.on('close', () => this.discard());
  }

  /** Starts delivery, once the target is connected. */
  open(): void {
    this.isOpen = true;
    this.flush();
  }

  /** Reschedules the buffered data after the link's shape has changed. */
  onShapeChanged(): void {
    this.lastDueMs = 0;
    const nowMs = this.clock.nowMs();
    for (const buffered of this.buffered) buffered.dueMs = this.dueMs(buffered.item, buffered.arrivedMs, nowMs);
    this.flush();
  }

  /** Drops the buffer and the timer. Further input is read and dropped, so that the end of the source is noticed. */
  discard(): void {
    this.isTargetClosed = true;
    this.timer?.cancel();
    this.timer = undefined;
    this.buffered = [];
    this.bufferedBytes = 0;
    this.source.resume();
  }

  private dueMs(item: PumpItem, arrivedMs: number, nowMs: number): number {
    if (!this.link.isUnshaped) {
      this.lastDueMs = Math.max(this.lastDueMs, this.link.deliveryTimeMs(arrivedMs, nowMs, sizeOf(item)));
    }
    return this.lastDueMs;
  }

  private onData(chunk: Buffer): void {
    if (this.isTargetClosed) return;
    if (this.buffered.length === 0 && this.isOpen && this.link.isUnshaped) {
      if (!this.target.write(chunk)) this.source.pause();
      return;
    }
    const { chunkBytes } = this.link;
    for (let offset = 0; offset < chunk.length; offset += chunkBytes)
      this.enqueue(chunk.subarray(offset, offset + chunkBytes));
    this.flush();
  }

  private enqueueClose(item: 'end' | 'reset'): void {
    this.hasEnded = true;
    if (this.isTargetClosed) return;
    this.enqueue(item);
    this.flush();
  }

  private enqueue(item: PumpItem): void {
    const nowMs = this.clock.nowMs();
    this.buffered.push({ item, arrivedMs: nowMs, dueMs: this.dueMs(item, nowMs, nowMs) });
    this.bufferedBytes += sizeOf(item);
  }

  private get isBlocked(): boolean {
    return !this.isOpen || this.link.shape.cut || this.target.writableNeedDrain;
  }

  private flush(): void {
    if (this.isTargetClosed) return;
    const nowMs = this.clock.nowMs();
    let deliveredCount = 0;
    for (const { item, dueMs } of this.buffered) {
      if (this.isBlocked || dueMs > nowMs) break;
      deliveredCount++;
      this.bufferedBytes -= sizeOf(item);
      this.deliver(item);
    }
    // Delivering a reset may have discarded the buffer.
    if (this.isTargetClosed) return;
    this.buffered.splice(0, deliveredCount);
    this.scheduleNextFlush(nowMs);
    this.applyBackpressure();
  }

  private deliver(item: PumpItem): void {
    if (item === 'end') this.target.end();
    else if (item === 'reset') this.target.resetAndDestroy();
    else this.target.write(item);
  }

  private scheduleNextFlush(nowMs: number): void {
    this.timer?.cancel();
    this.timer = undefined;
    const [nextItem] = this.buffered;
    if (nextItem === undefined || this.isBlocked) return;
    // The delay is rounded up: a timer that fires a fraction of a millisecond early would do so again and again.
    this.timer = this.clock.after(Math.ceil(nextItem.dueMs - nowMs), () => this.flush());
  }

  private applyBackpressure(): void {
    const isFull = this.link.isUnshaped
      ? this.target.writableNeedDrain || this.bufferedBytes >= maxBufferedBytesWhileCut
      : this.bufferedBytes >= (this.link.shape.cut || !this.isOpen ? maxBufferedBytesWhileCut : maxBufferedBytes);
    if (isFull) this.source.pause();
    else this.source.resume();
  }
}
