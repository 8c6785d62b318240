/**
 * Predicts whether a put brings in a new unique value, from the last puts of its bucket. A right prediction saves one command, and a wrong
 * one wastes a look-up, which costs about three. So a new value is predicted only where more than three puts of four have one.
 */
import type { BucketId } from '../../../base/index.js';

const ofPut = -3;
const ofNewValue = 4;
/** Five new values in a row reach it. */
const enoughScore = 8;
const minScore = -64;

export class NewValueForecast {
  /** Of the buckets that have had a new value. */
  private readonly scores = new Map<BucketId, number>();

  get isEmpty(): boolean {
    return this.scores.size === 0;
  }

  /** A put begins. True: it is likely to have a new value. */
  notePut(bucketId: BucketId): boolean {
    const score = this.scores.get(bucketId);
    if (score === undefined) return false;
    if (score >= enoughScore) return true;
    this.scores.set(bucketId, Math.max(minScore, score + ofPut));
    return false;
  }

  noteNewValue(bucketId: BucketId): void {
    this.scores.set(bucketId, Math.min(enoughScore, (this.scores.get(bucketId) ?? 0) + ofNewValue));
  }

  /** A put that was predicted to have a new value had none. */
  noteMiss(bucketId: BucketId): void {
    this.scores.set(bucketId, 0);
  }
}
