/**
 * Tracks how much of a lane's output has reached the server. Buffers in the kernel and along the path hide that from
 * the sender, so the meter puts a ping behind every `bytesPerPing` of output, and the pong confirms what came before.
 *
 * Invariant: once every ping has been answered or lost, less than `bytesPerPing` is unconfirmed.
 */
import type { LaneTraffic } from '../bus.js';

/** A quarter of a second at 2 Mbit/s. */
const bytesPerPing = 64 * 1024;
/** An estimate of a message's control line and headers. */
const overheadBytes = 128;

export class TrafficMeter implements LaneTraffic {
  sentBytes = 0;
  receivedMessages = 0;
  private sentBytesAtLastPing = 0;
  private confirmedBytes = 0;
  private receivedBytes = 0;

  /** `roundTrip` settles when the server has answered a ping, or the connection is lost. */
  constructor(private readonly roundTrip: () => Promise<unknown>) {}

  get movedBytes(): number {
    return this.confirmedBytes + this.receivedBytes;
  }

  hasLeft(position: number): boolean {
    return position - this.confirmedBytes < bytesPerPing;
  }

  onSent(payloadBytes: number): void {
    this.sentBytes += payloadBytes + overheadBytes;
    if (this.sentBytes - this.sentBytesAtLastPing >= bytesPerPing) this.ping();
  }

  onReceived(payloadBytes: number): void {
    this.receivedMessages++;
    this.receivedBytes += payloadBytes + overheadBytes;
  }

  private ping(): void {
    const position = this.sentBytes;
    this.sentBytesAtLastPing = position;
    const confirm = (): void => {
      this.confirmedBytes = Math.max(this.confirmedBytes, position);
    };
    this.roundTrip().then(confirm, confirm);
  }
}
