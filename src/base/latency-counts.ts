/**
 * How many things took how long. Bounds double from a quarter of a millisecond to 16 s, so to note one costs next to nothing, and counts of
 * several nodes or times can be added.
 */

/** `counts[i]`: how many took at most `latencyBoundsMs[i]`, and more than the bound before; the last one, those that took longer than all. */
export type LatencyFigures = { readonly counts: readonly number[]; readonly sumMs: number };

/** A point in time as a small integer, which takes no memory of its own. Begins again every 37 hours: only differences mean something. */
export type Moment = number;

const momentsPerMs = 16;
const firstBoundMoments = 4;
const firstBoundBits = 2;
const boundCount = 17;

export const latencyBoundsMs: readonly number[] = Array.from(
  { length: boundCount },
  (_, at) => (firstBoundMoments / momentsPerMs) * 2 ** at,
);

export const momentOf = (nowMs: number): Moment => (nowMs * momentsPerMs) | 0;

/** A clock that goes back makes nothing take less than no time. */
const between = (since: Moment, until: Moment): number => Math.max(0, (until - since) | 0);

export const msBetween = (since: Moment, until: Moment): number => between(since, until) / momentsPerMs;

export class LatencyCounts {
  private readonly counts: number[] = new Array(boundCount + 1).fill(0);
  private sumMoments = 0;

  note(since: Moment, now: Moment): void {
    const took = between(since, now);
    this.sumMoments += took;
    const place = took <= firstBoundMoments ? 0 : 32 - Math.clz32(took - 1) - firstBoundBits;
    const at = Math.min(place, boundCount);
    this.counts[at] = (this.counts[at] as number) + 1;
  }

  get figures(): LatencyFigures {
    return { counts: [...this.counts], sumMs: this.sumMoments / momentsPerMs };
  }
}
