/**
 * Predicts whether a put adds a new unique value, from the recent puts in its bucket. A right prediction saves the
 * command that the shard would refuse, and a wrong one wastes an index look-up, which costs about three commands. So a
 * new value is predicted only if more than three of four puts have one.
 */
import type { BucketId } from '../../base/index.js';

const putScoreDelta = -3;
const newValueScoreDelta = 4;
/** The score from which a new value is predicted. Five new values in a row reach it. */
const predictionThreshold = 8;
const minScore = -64;

export class NewValueForecast {
  /** The scores of the buckets that have had a new value. */
  private readonly scores = new Map<BucketId, number>();

  get isEmpty(): boolean {
    return this.scores.size === 0;
  }

  /** Records the start of a put. Returns whether it is likely to add a new value. */
  recordPut(bucketId: BucketId): boolean {
    const score = this.scores.get(bucketId);
    if (score === undefined) return false;
    if (score >= predictionThreshold) return true;
    this.scores.set(bucketId, Math.max(minScore, score + putScoreDelta));
    return false;
  }

  recordNewValue(bucketId: BucketId): void {
    this.scores.set(bucketId, Math.min(predictionThreshold, (this.scores.get(bucketId) ?? 0) + newValueScoreDelta));
  }

  /** Records a wrong prediction of a new value. */
  recordMiss(bucketId: BucketId): void {
    this.scores.set(bucketId, 0);
  }
}
