/**
 * The state that all watchers of one bucket share on this node: the change feed, and the groups of waiting requests.
 */
import type { RingraftError } from '../../../base/index.js';
import type { Keys } from '../../../protocol/calls/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import { tokenIdentityFromMap } from '../identity-check.js';
import type { TokenIdentity } from '../resume-token.js';
import { maxUnusedFeedResponses } from '../watch-source.js';
import type { WatchedMap } from '../watched-map.js';
import { BucketFeed, type BucketFeedDeps } from './bucket-feed.js';
import type { FoundValue, SharedValues } from './shared-values.js';
import { WatcherGroups, type WatcherGroupsDeps } from './watcher-groups.js';

export type BucketWatchDeps = Omit<BucketFeedDeps, 'onChange' | 'onGap' | 'bucketId'> &
  Pick<WatcherGroupsDeps, 'pageServer' | 'catchUp'> & {
    readonly map: Pick<WatchedMap, 'current'>;
    readonly router: Pick<Keys, 'getMany'>;
    readonly bucket: MapBucket;
    readonly values: SharedValues;
    /** Called when the feed has received many changes, and no watcher has asked for them. */
    readonly onUnused: () => void;
  };

export class BucketWatch {
  readonly feed: BucketFeed;
  readonly watcherGroups: WatcherGroups;
  /**
   * Prefixes this instance's entries in the cache of large values. After a rollback the same revisions recur with other
   * values, and must not match them.
   */
  private readonly cacheReaderId: number;
  /** The number of requests being served, not counting those that wait. */
  activeRequests = 0;
  lastUsedMs: number;
  /** The feed's count of responses when it was last used. */
  private usedAtUpdateCount = 0;
  /** Set by `stop`. No request may wait from then on. */
  isReleased = false;
  /**
   * The identity of the cluster and the bucket, for resume tokens. It is cached, because the cluster map drops it while
   * the last watchers of a removed bucket are being answered.
   */
  private identity: TokenIdentity | undefined;

  constructor(private readonly deps: BucketWatchDeps) {
    this.cacheReaderId = deps.values.newReaderId();
    this.lastUsedMs = deps.clock.nowMs();
    const bucketId = deps.bucket.id;
    this.feed = new BucketFeed({
      ...deps,
      bucketId,
      onChange: (shard, change) => {
        this.watcherGroups.onChange(shard, change);
        if (this.isUsed) this.usedAtUpdateCount = this.feed.updateCount;
        else if (this.feed.updateCount - this.usedAtUpdateCount > maxUnusedFeedResponses) deps.onUnused();
      },
      onGap: (shard, knownRevision) => this.watcherGroups.onGap(shard, knownRevision),
    });
    this.watcherGroups = new WatcherGroups({
      ...deps,
      bucketId,
      feed: this.feed,
      tokenIdentity: () => this.tokenIdentity(),
      onServed: () => this.markUsed(),
    });
  }

  tokenIdentity(): TokenIdentity | undefined {
    this.identity ??= tokenIdentityFromMap(this.deps.map.current, this.bucket.id);
    return this.identity;
  }

  get bucket(): MapBucket {
    return this.deps.bucket;
  }

  get isUsed(): boolean {
    return this.activeRequests > 0 || !this.watcherGroups.isEmpty;
  }

  markUsed(): void {
    this.lastUsedMs = this.deps.clock.nowMs();
    this.usedAtUpdateCount = this.feed.updateCount;
  }

  /** Reads the key's value at this revision or a later one; undefined if the key does not exist. */
  read(key: Buffer, revision: number): Promise<FoundValue | undefined> {
    return this.deps.values.read(`${this.cacheReaderId} ${revision} ${key.toString('latin1')}`, () =>
      this.readUncached(key),
    );
  }

  private async readUncached(key: Buffer): Promise<FoundValue | undefined> {
    const [value] = await this.readValues([key]);
    return value;
  }

  /** Returns the values in the order of the keys. Rejects if one of them cannot be read. */
  async readValues(keys: readonly Buffer[]): Promise<(FoundValue | undefined)[]> {
    const { router, bucket } = this.deps;
    const outcomes = await router.getMany(bucket.name, keys, { consistency: 'linearizable', available: false });
    return outcomes.map((outcome) => {
      if (!outcome.ok) throw outcome.error;
      const { result } = outcome;
      return result && { value: result.value, revision: result.revision, expiresAtMs: result.expiresAtMs ?? 0 };
    });
  }

  /** Responds to every request as if it had timed out. If a `reason` is given, the waiting requests fail with it. */
  stop(reason?: RingraftError): void {
    this.isReleased = true;
    this.feed.stop();
    this.watcherGroups.end(reason);
  }
}
