/**
 * S3-FIFO: three queues. What is new waits in a small one, and goes from there unless it was used again. So keys that are asked for once
 * pass through a tenth of the room. What was used enters the main queue, and goes round once more for each use, three at most. The third
 * queue has the hashes of what went from the small one: a key that comes back from there enters the main one at once.
 */
import { type Item, Line, type Policy } from './policy.js';

const smallPart = 0.1;
const maxUses = 3;

/** Hashes in the order in which they came. */
class Ghosts {
  /** When each came last, by the count of all that came. */
  private readonly numbers = new Map<number, number>();
  private hashes: number[] = [];
  /** The number of `hashes[0]`, and of the oldest that is remembered. */
  private first = 0;
  private oldest = 0;

  add(hash: number, maxSize: number): void {
    const end = this.first + this.hashes.push(hash);
    this.numbers.set(hash, end - 1);
    for (; end - this.oldest > maxSize; this.oldest++) {
      const gone = this.hashes[this.oldest - this.first] as number;
      if (this.numbers.get(gone) === this.oldest) this.numbers.delete(gone);
    }
    if (2 * (this.oldest - this.first) <= this.hashes.length) return;
    this.hashes = this.hashes.slice(this.oldest - this.first);
    this.first = this.oldest;
  }

  /** Whether it was there. */
  take(hash: number): boolean {
    return this.numbers.delete(hash);
  }
}

export class S3Fifo implements Policy {
  readonly countsReads = true;
  private readonly small = new Line();
  private readonly main = new Line();
  private readonly ghosts = new Ghosts();

  add(item: Item): void {
    item.uses = 0;
    (this.ghosts.take(item.hash) ? this.main : this.small).push(item);
  }

  use(item: Item): void {
    if (item.uses < maxUses) item.uses++;
  }

  takeVictim(): Item | undefined {
    const { small, main } = this;
    for (;;) {
      const isSmall = small.size > 0 && small.bytes >= smallPart * (small.bytes + main.bytes);
      const item = (isSmall ? small : main).shift();
      if (item === undefined) return undefined;
      if (item.uses === 0) {
        if (isSmall) this.ghosts.add(item.hash, Math.ceil((1 - smallPart) * (small.size + main.size)));
        return item;
      }
      item.uses = isSmall ? 0 : item.uses - 1;
      main.push(item);
    }
  }
}
