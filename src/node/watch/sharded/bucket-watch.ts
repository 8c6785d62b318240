/**
 * The state that all watchers of one bucket share on this node: the change feed, and the groups of waiting requests.
 */
import type { RingraftError, ShardId } from '../../../base/index.js';
import type { RingraftClient } from '../../../client/core/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { TokenIdentity } from '../resume-token.js';
import { maxUnusedFeedResponses } from '../watch-source.js';
import { WatcherGroups, type WatcherGroupsDeps } from '../watcher-groups.js';
import { BucketFeed, type BucketFeedDeps } from './bucket-feed.js';
import type { FoundValue, SharedValues } from './shared-values.js';

export type BucketWatchDeps = Omit<BucketFeedDeps, 'onChanges' | 'onGap' | 'onLeaderContactLost' | 'bucketId'> &
  Pick<WatcherGroupsDeps, 'onWoken'> & {
    readonly client: Pick<RingraftClient, 'getMany'>;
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
  identity: TokenIdentity | undefined;

  constructor(private readonly deps: BucketWatchDeps) {
    this.cacheReaderId = deps.values.newReaderId();
    this.watcherGroups = new WatcherGroups(deps);
    this.lastUsedMs = deps.clock.nowMs();
    this.feed = new BucketFeed({
      ...deps,
      bucketId: deps.bucket.id,
      onChanges: (shard, changes) => {
        this.watcherGroups.onChanges(shard, changes);
        if (this.isUsed) this.usedAtUpdateCount = this.feed.updateCount;
        else if (this.feed.updateCount - this.usedAtUpdateCount > maxUnusedFeedResponses) deps.onUnused();
      },
      onGap: (shard, knownRevision) => this.watcherGroups.onGap(shard, knownRevision),
      // Wakes all waiting requests. Those for keys of other shards go back to waiting.
      onLeaderContactLost: (shard) => this.watcherGroups.onGap(shard, shard.revision),
    });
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
    const { client, bucket } = this.deps;
    const outcomes = await client.getMany(bucket.name, keys, { consistency: 'linearizable', available: false });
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

export type ShardAt = (ringPosition: number) => ShardId;
