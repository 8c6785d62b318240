/** A limit on the memory that all consumers of a node hold for one purpose. */
import { RingraftError } from '../../../base/index.js';

export class ConsumerMemoryBudget {
  private usedBytes = 0;

  /** `evictConsumer` ends one consumer that is not making progress, and returns false if there is none. */
  constructor(
    readonly maxBytes: number,
    private readonly evictConsumer: () => boolean,
  ) {}

  /** Throws BUSY if the bytes do not fit. Any number fits while nothing else is held. */
  charge(bytes: number): void {
    while (this.usedBytes + bytes > this.maxBytes && this.usedBytes > 0 && bytes > 0) {
      if (!this.evictConsumer())
        throw new RingraftError(
          'BUSY',
          'the JetStream consumers on this node have reached their memory limit; retry later, or use a narrower filter',
        );
    }
    this.usedBytes += bytes;
  }

  release(bytes: number): void {
    this.usedBytes -= bytes;
  }
}
