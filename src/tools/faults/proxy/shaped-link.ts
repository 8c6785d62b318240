/**
 * The timing model of one link in a proxy: computes when bytes that enter the link leave it. All connections on a link
 * share its bandwidth. `Pump` keeps the bytes of each connection in order, as TCP does.
 */
import { Backoff, type Random } from '../../../base/index.js';
import { isUnshaped, type LinkShape, unshaped } from '../shaping.js';

/** TCP's retransmission timeout. It doubles with each further loss, up to the maximum. */
const retransmissionBackoff = new Backoff(200, 120_000);

const randomFraction = (random: Random): number => random.nextU32() / 0x1_0000_0000;

export class ShapedLink {
  private currentShape: LinkShape = unshaped;
  private hasNoEffects = true;
  /** The time until which earlier bytes occupy the link. */
  private busyUntilMs = 0;

  constructor(private readonly random: Random) {}

  get shape(): LinkShape {
    return this.currentShape;
  }

  /** Whether bytes pass without any effect. */
  get isUnshaped(): boolean {
    return this.hasNoEffects;
  }

  /** After this call, callers must reschedule their buffered data, because the rate may have changed. */
  setShape(shape: LinkShape): void {
    this.currentShape = shape;
    this.hasNoEffects = isUnshaped(shape);
    this.busyUntilMs = 0;
  }

  /** The size of the pieces to deliver, so that a slow link gives a steady flow instead of bursts. */
  get chunkBytes(): number {
    return Math.max(256, Math.floor(this.currentShape.bytesPerSecond / 50));
  }

  /** Returns the delivery time of these bytes, ignoring their order within the connection. */
  deliveryTimeMs(arrivedMs: number, nowMs: number, bytes: number): number {
    const { bytesPerSecond, delayMs, jitterMs } = this.currentShape;
    let sentMs = arrivedMs;
    if (bytesPerSecond !== Number.POSITIVE_INFINITY) {
      sentMs = Math.max(nowMs, this.busyUntilMs) + (bytes / bytesPerSecond) * 1000;
      this.busyUntilMs = sentMs;
    }
    const jitter = jitterMs === 0 ? 0 : (randomFraction(this.random) * 2 - 1) * jitterMs;
    return sentMs + Math.max(0, delayMs + jitter) + this.retransmissionMs();
  }

  private retransmissionMs(): number {
    const { lossShare } = this.currentShape;
    if (lossShare === 0) return 0;
    let waitedMs = 0;
    for (let losses = 0; randomFraction(this.random) < lossShare && lossShare < 1; losses++) {
      waitedMs += retransmissionBackoff.delayMs(losses);
    }
    return waitedMs;
  }
}
