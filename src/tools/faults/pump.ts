/**
 * One direction of a proxied connection: copies bytes from one socket to another, as fast as the link's shape allows.
 *
 * Invariants:
 * 1. Bytes leave in the order in which they arrived, and the end of the stream comes after all of them.
 * 2. The pump buffers at most `maxHeldBytes` plus one read. It then stops reading, and TCP backpressure slows the
 *    sender.
 * 3. If the link is unshaped and the buffer is empty, a chunk goes straight from socket to socket.
 */
import type { Socket } from 'node:net';
import type { Clock, Timer } from '../../base/index.js';
import type { ShapedLink } from './shaped-link.js';

export const maxHeldBytes = 4 * 1024 * 1024;
/** The buffer limit while the link is cut: just enough to notice that the source closes the connection. */
const maxHeldCutBytes = 64 * 1024;

/** `end` is an orderly close, and `reset` a broken connection. */
type Item = Buffer | 'end' | 'reset';

type Held = { readonly item: Item; readonly arrivedMs: number; dueMs: number };

const sizeOf = (item: Item): number => (typeof item === 'string' ? 0 : item.length);

export class Pump {
  private held: Held[] = [];
  private heldBytes = 0;
  private lastDueMs = 0;
  private timer: Timer | undefined;
  private isOpen = false;
  private hasEnded = false;
  private isTargetGone = false;

  constructor(
    private readonly source: Socket,
    private readonly target: Socket,
    private readonly link: ShapedLink,
    private readonly clock: Clock,
  ) {
    source.on('data', (chunk: Buffer) => this.take(chunk));
    source.on('end', () => this.finish('end'));
    source.on('close', () => {
      if (!this.hasEnded || !source.writableFinished) this.finish('reset');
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
  reshape(): void {
    this.lastDueMs = 0;
    const nowMs = this.clock.nowMs();
    for (const held of this.held) held.dueMs = this.dueMs(held.item, held.arrivedMs, nowMs);
    this.flush();
  }

  /** Drops the buffer and the timer. Further input is read and dropped, so that the end of the source is noticed. */
  discard(): void {
    this.isTargetGone = true;
    this.timer?.cancel();
    this.timer = undefined;
    this.held = [];
    this.heldBytes = 0;
    this.source.resume();
  }

  private dueMs(item: Item, arrivedMs: number, nowMs: number): number {
    if (!this.link.isUnshaped) {
      this.lastDueMs = Math.max(this.lastDueMs, this.link.throughMs(arrivedMs, nowMs, sizeOf(item)));
    }
    return this.lastDueMs;
  }

  private take(chunk: Buffer): void {
    if (this.isTargetGone) return;
    if (this.held.length === 0 && this.isOpen && this.link.isUnshaped) {
      if (!this.target.write(chunk)) this.source.pause();
      return;
    }
    const { portionBytes } = this.link;
    for (let from = 0; from < chunk.length; from += portionBytes) this.hold(chunk.subarray(from, from + portionBytes));
    this.flush();
  }

  private finish(item: 'end' | 'reset'): void {
    this.hasEnded = true;
    if (this.isTargetGone) return;
    this.hold(item);
    this.flush();
  }

  private hold(item: Item): void {
    const nowMs = this.clock.nowMs();
    this.held.push({ item, arrivedMs: nowMs, dueMs: this.dueMs(item, nowMs, nowMs) });
    this.heldBytes += sizeOf(item);
  }

  private get isBlocked(): boolean {
    return !this.isOpen || this.link.shape.cut || this.target.writableNeedDrain;
  }

  private flush(): void {
    if (this.isTargetGone) return;
    const nowMs = this.clock.nowMs();
    let delivered = 0;
    for (const { item, dueMs } of this.held) {
      if (this.isBlocked || dueMs > nowMs) break;
      delivered++;
      this.heldBytes -= sizeOf(item);
      this.deliver(item);
    }
    // Delivering a reset may have discarded the buffer.
    if (this.isTargetGone) return;
    this.held.splice(0, delivered);
    this.schedule(nowMs);
    this.keepPace();
  }

  private deliver(item: Item): void {
    if (item === 'end') this.target.end();
    else if (item === 'reset') this.target.resetAndDestroy();
    else this.target.write(item);
  }

  private schedule(nowMs: number): void {
    this.timer?.cancel();
    this.timer = undefined;
    const [first] = this.held;
    if (first === undefined || this.isBlocked) return;
    // The delay is rounded up: a timer that fires a fraction of a millisecond early would do so again and again.
    this.timer = this.clock.after(Math.ceil(first.dueMs - nowMs), () => this.flush());
  }

  private keepPace(): void {
    const isFull = this.link.isUnshaped
      ? this.target.writableNeedDrain || this.heldBytes >= maxHeldCutBytes
      : this.heldBytes >= (this.link.shape.cut || !this.isOpen ? maxHeldCutBytes : maxHeldBytes);
    if (isFull) this.source.pause();
    else this.source.resume();
  }
}
