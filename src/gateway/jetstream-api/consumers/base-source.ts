/** What the sources of sharded and of ordered buckets share: the selection of keys, and the charge for their page. */
import type { Runtime } from '../../../base/index.js';
import type { Watches } from '../../../node/watch/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { RouterParts } from '../../../router/index.js';
import type { ConsumerMemoryBudget } from './budget.js';
import { type ConsumerEntry, totalBytesOf, undeliverableReason } from './entries.js';
import type { ListingStarts } from './listing-starts.js';
import type { ConsumerSettings } from './settings.js';

export type ConsumerSourceDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly bus: Pick<Bus, 'newInbox' | 'cutsSubjectsAtSign'>;
  readonly router: Pick<RouterParts, 'bucketNamed' | 'exists' | 'getMany' | 'history'>;
  readonly watches: Pick<Watches, 'watchOnce' | 'listRetainedRemovals' | 'ordered'>;
  readonly listingStarts: ListingStarts;
  readonly listingBudget: ConsumerMemoryBudget;
  /** For the page that each consumer is delivering. */
  readonly pageBudget: ConsumerMemoryBudget;
};

/** What a consumer delivers. */
export type ConsumerSource = {
  /** The number of listed entries that `next` has not returned. */
  readonly pending: number;
  /** What it has charged to the page budget. */
  readonly chargedBytes: number;
  /** Begins the listing. The caller must call `close` even if this rejects. */
  open(): Promise<void>;
  /**
   * The next entries, possibly none. Returns undefined if the reader must start over, because the watch was reset or the
   * bucket replaced. After a rejection, the next call continues at the same place.
   */
  next(): Promise<readonly ConsumerEntry[] | undefined>;
  /** Whether `next` has something to return for the writes that were acknowledged before this call. It takes nothing. */
  hasMore(): Promise<boolean>;
  close(): void;
};

/** A long poll cannot be cancelled, so it outlives its consumer by up to this time. */
export const longPollMs = 10_000;

export abstract class BaseSource<Bucket extends MapBucket> {
  chargedBytes = 0;
  protected isClosed = false;
  private hasWarnedOfSkippedKey = false;

  constructor(
    protected readonly deps: ConsumerSourceDeps,
    protected readonly bucket: Bucket,
    protected readonly settings: ConsumerSettings,
  ) {}

  /** Warns of the first key that matches but cannot be delivered. */
  protected isSelected(key: string): boolean {
    if (!this.settings.filter.matches(key)) return false;
    const reason = undeliverableReason(key, this.deps.bus);
    if (reason === undefined) return true;
    if (this.hasWarnedOfSkippedKey) return false;
    const { logger } = this.deps;
    const bucket = this.bucket.name;
    logger.warn(
      { bucket },
      `a JetStream consumer skips a key with ${reason}: rename the key, or read it through the NATS API`,
    );
    logger.debug({ bucket, key: key.slice(0, 200) }, 'the key that a JetStream consumer skips');
    this.hasWarnedOfSkippedKey = true;
    return false;
  }

  /** Charges the page that the consumer delivers, instead of the last one. Throws BUSY. */
  protected chargePage(entries: readonly ConsumerEntry[]): void {
    const { pageBudget } = this.deps;
    pageBudget.release(this.chargedBytes);
    this.chargedBytes = 0;
    if (this.isClosed) return;
    const bytes = totalBytesOf(entries);
    pageBudget.charge(bytes);
    // The budget may have ended this very consumer to make space.
    if (this.isClosed) pageBudget.release(bytes);
    else this.chargedBytes = bytes;
  }

  close(): void {
    this.isClosed = true;
    this.chargePage([]);
  }
}
