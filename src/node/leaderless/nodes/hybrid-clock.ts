/**
 * A hybrid logical clock for last-write-wins timestamps. It follows the cluster time, but never falls behind a
 * timestamp that this node has issued or seen. A write that has seen another write is therefore newer, whatever the
 * wall clocks say.
 */
import { highest, type NodeId } from '../../../base/index.js';
import type { ClusterTime } from './cluster-time.js';

const maxAheadMs = 60_000;
/**
 * An update batch of new writes that was in flight for longer than this is rejected, because its sender may have lost
 * them since.
 */
export const maxUpdateAgeMs = 120_000;
/** The maximum clock skew that tombstone collection tolerates. */
export const maxSkewMs = 30_000;

export class HybridClock {
  private lastUs = 0;
  /** The offset of each peer's wall clock from the local monotonic clock, according to its last message. */
  private readonly peerOffsets = new Map<NodeId, number>();

  constructor(private readonly clusterTime: ClusterTime) {}

  /**
   * The next timestamp, in microseconds since 1970. Timestamps increase strictly, except that they fall back once a
   * clock that was far ahead is corrected.
   */
  next(): number {
    const wallUs = this.clusterTime.wallMs() * 1000;
    this.lastUs = this.lastUs > wallUs + 2 * maxAheadMs * 1000 ? wallUs : Math.max(this.lastUs + 1, wallUs);
    return this.lastUs;
  }

  /**
   * Advances the clock to a timestamp from another node. One that is far ahead is ignored, because its writer's clock
   * is wrong.
   */
  observe(timeUs: number): void {
    if (timeUs > this.lastUs && timeUs <= (this.clusterTime.wallMs() + maxAheadMs) * 1000) this.lastUs = timeUs;
  }

  recordPeerTime(node: NodeId, wallMs: number): void {
    this.peerOffsets.set(node, wallMs - this.clusterTime.localClock.nowMs());
  }

  /** The age of a message by its sender's clock, or 0 if that clock is unknown. */
  messageAgeMs(node: NodeId, sentMs: number): number {
    const peerOffsetMs = this.peerOffsets.get(node);
    return peerOffsetMs === undefined ? 0 : peerOffsetMs + this.clusterTime.localClock.nowMs() - sentMs;
  }

  /**
   * The time on the fastest known wall clock. A value that has expired by this time may already be gone on some node.
   */
  get fastestWallClockMs(): number {
    const nowMs = this.clusterTime.localClock.nowMs();
    return highest([
      this.clusterTime.wallMs(),
      ...[...this.peerOffsets.values()].map((peerOffsetMs) => peerOffsetMs + nowMs),
    ]);
  }
}
