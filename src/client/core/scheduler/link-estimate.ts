/** Sizes a window of bytes in flight so that one direction of the link to NATS carries it in a fraction of a second. */
export const minWindowBytes = 64 * 1024;
const targetBacklogMs = 250;
const maxWindowGrowthFactor = 8;

export class LinkWindowEstimator {
  private minRoundTripMs = 2 * targetBacklogMs;

  /** A window also covers `roundTrips` round trips, so that latency alone does not shrink it. */
  constructor(private readonly roundTrips: number) {}

  recordRoundTrip(roundTripMs: number): void {
    this.minRoundTripMs = Math.min(this.minRoundTripMs, roundTripMs);
  }

  /** The window for a measured rate. It is at most a small multiple of `deliveredBytes`, because a burst overstates the rate. */
  windowFor(bytesPerMs: number, roundTripMs: number, deliveredBytes: number): number {
    this.recordRoundTrip(roundTripMs);
    return Math.min(
      bytesPerMs * (targetBacklogMs + this.roundTrips * this.minRoundTripMs),
      maxWindowGrowthFactor * deliveredBytes,
    );
  }
}
