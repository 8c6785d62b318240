/**
 * Slows bulk writers while a storage engine is behind with its compactions. It never stops them, so a compaction that
 * is stuck cannot make an import or a repair hang.
 */
import type { Clock } from '../clock.js';
import { TokenBucket } from './token-bucket.js';

/** Low enough for one compaction thread to catch up, although it rewrites each byte about ten times. */
const bytesPerSecondInDebt = 2 * 1024 * 1024;

/** What a bulk writer awaits before each batch. */
export type BulkThrottle = { acquire(bytes: number): Promise<void> };

export class DebtThrottle implements BulkThrottle {
  private readonly rateLimiter: TokenBucket;

  constructor(
    clock: Clock,
    private readonly isBehind: () => boolean,
  ) {
    this.rateLimiter = new TokenBucket(clock, bytesPerSecondInDebt);
  }

  async acquire(bytes: number): Promise<void> {
    if (this.isBehind()) await this.rateLimiter.acquire(bytes);
  }

  /** Releases the waiting writers, and stops limiting. */
  close(): void {
    this.rateLimiter.close();
  }
}
