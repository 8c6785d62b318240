/**
 * Within which time nearly all answers come, told from each as it comes: a little up for one that took longer, much less down for any
 * other, so that it stands where so many do.
 */
const usualPart = 0.95;
const stepPart = 0.2;
const firstMs = 20;
const leastMs = 0.5;

export class UsualTime {
  ms = firstMs;

  note(tookMs: number): void {
    const step = this.ms * stepPart;
    this.ms = Math.max(leastMs, this.ms + (tookMs > this.ms ? step * usualPart : step * (usualPart - 1)));
  }
}
