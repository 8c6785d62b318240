/**
 * Tells a slow link to the NATS server from a silent node. A request may still wait in the uplink, and its response in
 * the downlink. A copy would only queue behind them, and slow the link further.
 */
import type { Clock } from '../../base/index.js';
import { type Bus, type LaneTraffic, trafficOf } from '../../protocol/transport/index.js';

/** How long a measured wait in the uplink predicts that of later messages. */
const uplinkDelayValidMs = 10_000;
/** A round trip that takes longer than this while data arrives is queued behind that data. */
const congestedAfterMs = 250;

export class LinkBacklog {
  private readonly traffic: LaneTraffic;
  /** All that the server had for this client at this time has arrived. */
  private drainedMs = Number.NEGATIVE_INFINITY;
  private roundTrip: { readonly startMs: number; movedBytes: number; lastMovedMs: number } | undefined;
  /** The message whose wait in the uplink is being measured. */
  private uplinkSample: { readonly position: number; readonly sentMs: number } | undefined;
  private uplinkDelay = { waitedMs: 0, validUntilMs: 0 };

  constructor(
    private readonly bus: Bus,
    private readonly clock: Clock,
  ) {
    this.traffic = trafficOf(bus, 'client');
    // A round trip on a lost connection may never end.
    bus.onConnectionChange((lane) => {
      if (lane === 'client') this.roundTrip = undefined;
    });
  }

  /** The position of what has just been published, or 0 if the uplink has no backlog. */
  trackUplinkPosition(nowMs: number): number {
    const position = this.traffic.sentBytes;
    if (this.traffic.hasLeft(position)) return 0;
    // A sample that has left unobserved would count idle time.
    if (this.uplinkSample === undefined || this.hasLeftUplink(this.uplinkSample.position))
      this.uplinkSample = { position, sentMs: nowMs };
    return position;
  }

  hasLeftUplink(position = this.traffic.sentBytes): boolean {
    return this.traffic.hasLeft(position);
  }

  /** Called periodically while operations are in flight. */
  sampleUplinkDelay(nowMs: number): void {
    const { uplinkSample } = this;
    if (uplinkSample === undefined || this.hasLeftUplink(uplinkSample.position)) return;
    const waitedMs = nowMs - uplinkSample.sentMs;
    if (waitedMs > this.uplinkDelayMs(nowMs)) this.uplinkDelay = { waitedMs, validUntilMs: nowMs + uplinkDelayValidMs };
  }

  /** The longest recent wait of a message in the uplink. */
  uplinkDelayMs(nowMs: number): number {
    return nowMs < this.uplinkDelay.validUntilMs ? this.uplinkDelay.waitedMs : 0;
  }

  /** Whether a response that reached the server by `dueMs` would have arrived. If that is not known, it finds out. */
  isDownlinkDrained(dueMs: number): boolean {
    if (this.bus.traffic === undefined || this.drainedMs >= dueMs) return true;
    if (this.roundTrip !== undefined) return false;
    const startMs = this.clock.nowMs();
    this.roundTrip = { startMs, movedBytes: this.traffic.movedBytes, lastMovedMs: Number.NEGATIVE_INFINITY };
    const onFlushed = (): void => {
      if (this.roundTrip?.startMs !== startMs) return;
      this.roundTrip = undefined;
      this.drainedMs = startMs;
    };
    this.bus.flush('client').then(onFlushed, onFlushed);
    return false;
  }

  /** Whether a response that was due at `dueMs` may be queued behind data, some of which arrived within `withinMs`. */
  mayBeQueuedBehindData(dueMs: number, nowMs: number, withinMs: number): boolean {
    const { roundTrip, traffic } = this;
    if (roundTrip === undefined || this.drainedMs >= dueMs) return false;
    if (traffic.movedBytes > roundTrip.movedBytes) {
      roundTrip.movedBytes = traffic.movedBytes;
      roundTrip.lastMovedMs = nowMs;
    }
    return nowMs - roundTrip.startMs > congestedAfterMs && nowMs - roundTrip.lastMovedMs < withinMs;
  }
}
