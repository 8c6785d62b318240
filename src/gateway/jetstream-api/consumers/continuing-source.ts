/**
 * The entries of one consumer, across restores of its bucket and resets of its watch. JetStream has no message for
 * either, and some clients ignore every status. So the consumer delivers the newest entry of every key again, and then a
 * deletion for each key that it has delivered and that is gone.
 *
 * Invariant: if the bucket was replaced and the consumer does not know all keys that its client has, it ends as if the
 * bucket had been removed.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { isOrdered } from '../../../node/watch/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { ConsumerSource, ConsumerSourceDeps } from './base-source.js';
import type { ConsumerEntry } from './entries.js';
import { ConsumerKnownKeys, type KnownKeysPool } from './known-keys.js';
import { OrderedBucketSource } from './ordered-bucket-source.js';
import type { ConsumerSettings } from './settings.js';
import { ShardedBucketSource } from './sharded-bucket-source.js';

export type ContinuingSourceDeps = ConsumerSourceDeps & { readonly knownKeys: KnownKeysPool };

const deletionsPerPage = 1024;

const createSource = (deps: ConsumerSourceDeps, bucket: MapBucket, settings: ConsumerSettings): ConsumerSource =>
  isOrdered(bucket) ? new OrderedBucketSource(deps, bucket, settings) : new ShardedBucketSource(deps, bucket, settings);

export class ContinuingSource implements ConsumerSource {
  private source: ConsumerSource;
  private readonly knownKeys: ConsumerKnownKeys;
  /** Whether the source is listing the keys again. */
  private isRelisting = false;
  /** The keys whose deletion is yet to be returned. */
  private pendingDeletions: string[] = [];
  private highestRevision = 0;
  private isClosed = false;

  constructor(
    private readonly deps: ContinuingSourceDeps,
    private bucket: MapBucket,
    private readonly settings: ConsumerSettings,
  ) {
    const { start, startRevision } = settings;
    this.source = createSource(deps, bucket, settings);
    this.knownKeys = new ConsumerKnownKeys(deps.knownKeys);
    if (start === 'nothing' || (start === 'resumed' && startRevision > 1 && isOrdered(bucket)))
      this.knownKeys.discardKeys();
  }

  get pending(): number {
    return Math.max(this.source.pending + this.pendingDeletions.length, Number(this.isRelisting));
  }

  get chargedBytes(): number {
    return this.source.chargedBytes;
  }

  open(): Promise<void> {
    return this.source.open();
  }

  async hasMore(): Promise<boolean> {
    return this.pending > 0 || this.source.hasMore();
  }

  async next(): Promise<readonly ConsumerEntry[] | undefined> {
    if (this.pendingDeletions.length > 0) return this.nextDeletions();
    const entries = await this.source.next();
    if (entries === undefined && !(await this.tryRelist())) return undefined;
    this.knownKeys.record(entries ?? []);
    this.highestRevision = (entries ?? []).reduce((max, { revision }) => Math.max(max, revision), this.highestRevision);
    if (this.isRelisting && this.source.pending === 0) {
      if (this.knownKeys.hasDiscardedKeys) throw this.bucketReplacedError();
      this.pendingDeletions = this.knownKeys.unlistedKeys;
      this.isRelisting = false;
    }
    return entries ?? [];
  }

  private nextDeletions(): readonly ConsumerEntry[] {
    const { source } = this;
    // A client resumes after the last revision that it has got, so this must be a position in the new history.
    const revision = source instanceof OrderedBucketSource ? source.readUpToRevision : this.highestRevision;
    const deletion = { op: 'del', revision, value: undefined, valueBytes: 0 } as const;
    const writtenAtMs = Math.floor(this.deps.clock.wallMs());
    const entries = this.pendingDeletions.splice(0, deletionsPerPage).map((key) => ({ ...deletion, key, writtenAtMs }));
    this.knownKeys.record(entries);
    return entries;
  }

  /** Returns false if the client must resume with a new consumer. Rejects with NOT_FOUND if that might not be enough. */
  private async tryRelist(): Promise<boolean> {
    const { deps, knownKeys } = this;
    let isReplaced = false;
    try {
      const bucket = await deps.router.bucketNamed(this.bucket.name);
      isReplaced = bucket.id !== this.bucket.id;
      if (!knownKeys.hasDiscardedKeys && bucket.merging === undefined) {
        await this.relist(bucket);
        return true;
      }
    } catch (error) {
      if (!isRingraftError(error) || error.code === 'NOT_FOUND') throw error;
    }
    if (isReplaced) throw this.bucketReplacedError();
    return false;
  }

  private async relist(bucket: MapBucket): Promise<void> {
    this.isRelisting = true;
    this.knownKeys.beginListing();
    this.source.close();
    this.bucket = bucket;
    this.source = createSource(this.deps, bucket, { ...this.settings, start: 'newest' });
    // The source goes on opening if the consumer ends meanwhile.
    await this.source.open().finally(() => this.isClosed && this.source.close());
  }

  private bucketReplacedError(): RingraftError {
    return new RingraftError('NOT_FOUND', `bucket ${this.bucket.name} was replaced`);
  }

  close(): void {
    this.isClosed = true;
    this.source.close();
    this.knownKeys.discardKeys();
  }
}
