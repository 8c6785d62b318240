/**
 * The resource that a lock guards: a number that each holder reads and increments. It rejects a fencing token lower
 * than the highest it has seen.
 */
import type { Use, UseAnswer } from './work.js';

export class GuardedFile {
  private number = 0;
  private greatestSeen = 0;

  use({ fencing, what, number }: Use): UseAnswer {
    // Reads are fenced too. Otherwise a holder that was replaced between its read and its write could undo its
    // successor's work.
    if (fencing < this.greatestSeen) return { isAccepted: false, number: this.number };
    this.greatestSeen = fencing;
    if (what === 'write') this.number = number;
    return { isAccepted: true, number: this.number };
  }
}
