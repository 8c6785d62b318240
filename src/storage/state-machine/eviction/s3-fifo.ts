/**
 * S3-FIFO, which uses three queues. New items enter the small queue, and are evicted from it unless they are used
 * again, so keys that are used once take only a tenth of the space. Reused items move to the main queue, where they are
 * reinserted once per use, up to three times. The ghost queue holds the hashes of items evicted from the small queue: a
 * key that is found there enters the main queue directly.
 */
import { type Item, Line, type Policy } from './policy.js';

const smallPart = 0.1;
const maxUses = 3;

/** The ghost queue: a FIFO set of hashes. */
class Ghosts {
  /** The sequence number of the latest insertion of each hash. */
  private readonly numbers = new Map<number, number>();
  private hashes: number[] = [];
  /** The sequence numbers of `hashes[0]` and of the oldest hash that is still remembered. */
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

  /** Removes the hash, and returns whether it was present. */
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
