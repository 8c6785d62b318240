/**
 * The resource that a lock guards: a number that each holder reads and increments. It rejects a fencing token lower
 * than the highest it has seen.
 */
import type { AccessResult, ResourceAccess } from './ports.js';

export class FencedResource {
  private number = 0;
  private highestToken = 0;

  access({ fencing, what, number }: ResourceAccess): AccessResult {
    // Reads are fenced too. Otherwise a holder that was replaced between its read and its write could undo its
    // successor's work.
    if (fencing < this.highestToken) return { isAccepted: false, number: this.number };
    this.highestToken = fencing;
    if (what === 'write') this.number = number;
    return { isAccepted: true, number: this.number };
  }
}
