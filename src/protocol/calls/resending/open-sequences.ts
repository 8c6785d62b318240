/** The sequences of a session from the lowest unsettled one on. */
import { assert, pushOrCreate } from '../../../base/index.js';

/** Must be less than the number of responses that a node keeps per session. */
export const maxSequenceWindowSize = 4000;
const compactionThreshold = 1024;

export class OpenSequences {
  /** The sequences in ascending order. The one at `head` is the lowest unsettled one. */
  private sequences: number[] = [];
  private head = 0;
  private readonly settled = new Set<number>();

  get lowest(): number | undefined {
    return this.sequences[this.head];
  }

  get span(): number {
    return this.sequences.length - this.head;
  }

  get unsettled(): readonly number[] {
    return this.sequences.slice(this.head).filter((sequence) => !this.settled.has(sequence));
  }

  add(sequence: number): void {
    this.sequences = pushOrCreate(this.sequences, sequence);
  }

  settle(sequence: number): void {
    assert(this.lowest !== undefined && sequence >= this.lowest, 'a sequence number must be settled only once');
    if (sequence !== this.lowest) {
      this.settled.add(sequence);
      return;
    }
    do this.head++;
    while (this.settled.size > 0 && this.settled.delete(this.sequences[this.head] as number));
    if (this.head === this.sequences.length) {
      this.sequences = [];
      this.head = 0;
    } else if (this.head >= compactionThreshold && this.head * 2 >= this.sequences.length) {
      this.sequences = this.sequences.slice(this.head);
      this.head = 0;
    }
  }
}
