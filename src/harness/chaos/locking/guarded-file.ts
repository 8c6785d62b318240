/** What a lock guards: a number that each holder reads and adds one to. It refuses whoever comes with a smaller fencing number than it has seen. */
import type { Use, UseAnswer } from './work.js';

export class GuardedFile {
  private number = 0;
  private greatestSeen = 0;

  use({ fencing, what, number }: Use): UseAnswer {
    // Reads count as well: whoever was replaced between his read and his write would else undo what the next one did.
    if (fencing < this.greatestSeen) return { isAccepted: false, number: this.number };
    this.greatestSeen = fencing;
    if (what === 'write') this.number = number;
    return { isAccepted: true, number: this.number };
  }
}
