/**
 * Times of writes of which the newest wins: the cluster's time, but never behind a time that this node has given or seen. So what was written
 * with knowledge of another write is newer, whatever the clocks say.
 */
import { highest, type NodeId } from '../../../base/index.js';
import type { ClusterTime } from './cluster-time.js';

const maxAheadMs = 60_000;
/** A parcel with new writes that was on its way for longer is not taken: its sender may have lost them since. */
export const parcelPatienceMs = 120_000;
/** Nodes whose clocks differ by more agree on nothing that rests on time. */
export const maxSkewMs = 30_000;

export class HybridClock {
  private lastUs = 0;
  /** By how much the wall clocks of peers are ahead of this node's monotonic one, as their last messages said. */
  private readonly others = new Map<NodeId, number>();

  constructor(private readonly time: ClusterTime) {}

  /** Microseconds since 1970, greater each time, except that stamps of a clock that was far ahead are not continued once it is corrected. */
  next(): number {
    const wallUs = this.time.wallMs() * 1000;
    this.lastUs = this.lastUs > wallUs + 2 * maxAheadMs * 1000 ? wallUs : Math.max(this.lastUs + 1, wallUs);
    return this.lastUs;
  }

  /** A time from elsewhere. One that is far ahead is not followed: its writer's clock is wrong. */
  see(timeUs: number): void {
    if (timeUs > this.lastUs && timeUs <= (this.time.wallMs() + maxAheadMs) * 1000) this.lastUs = timeUs;
  }

  noteWallOf(node: NodeId, wallMs: number): void {
    this.others.set(node, wallMs - this.time.local.nowMs());
  }

  /** How long ago something was sent, by the clock of its sender; 0: that one has not told it. */
  ageMs(node: NodeId, sentMs: number): number {
    const theirs = this.others.get(node);
    return theirs === undefined ? 0 : theirs + this.time.local.nowMs() - sentMs;
  }

  /** The time by the wall clock that is furthest ahead, of those that are known: what is over there may be gone. */
  get latestMs(): number {
    const nowMs = this.time.local.nowMs();
    return highest([this.time.wallMs(), ...[...this.others.values()].map((theirs) => theirs + nowMs)]);
  }
}
