/**
 * The state that all watchers of one bucket share on this node: the change feed, and the groups of waiting requests.
 */
import type { RingraftError, ShardId } from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import { BucketFeed, type BucketFeedParts } from './bucket-feed.js';
import { maxUnusedResponses } from './feed-lifetime.js';
import type { Identity } from './resume-token.js';
import type { FoundValue, SharedValues } from './shared-values.js';
import { WatcherGroups, type WatcherGroupsParts } from './watcher-groups.js';

export type BucketWatchParts = Omit<BucketFeedParts, 'onChanges' | 'onGap' | 'onLost' | 'bucketId'> &
  Pick<WatcherGroupsParts, 'onWoken'> & {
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
  private readonly number: number;
  /** The number of requests being served, not counting those that wait. */
  users = 0;
  usedMs: number;
  /** The feed's count of responses when it was last used. */
  private usedAtAnswers = 0;
  /** Set by `stop`. No request may wait from then on. */
  isReleased = false;
  /**
   * The identity of the cluster and the bucket, for resume tokens. It is cached, because the cluster map drops it while
   * the last watchers of a removed bucket are being answered.
   */
  identity: Identity | undefined;

  constructor(private readonly parts: BucketWatchParts) {
    this.number = parts.values.newReader();
    this.watcherGroups = new WatcherGroups(parts);
    this.usedMs = parts.clock.nowMs();
    this.feed = new BucketFeed({
      ...parts,
      bucketId: parts.bucket.id,
      onChanges: (shard, changes) => {
        this.watcherGroups.onChanges(shard, changes);
        if (this.isUsed) this.usedAtAnswers = this.feed.answers;
        else if (this.feed.answers - this.usedAtAnswers > maxUnusedResponses) parts.onUnused();
      },
      onGap: (shard, known) => this.watcherGroups.onGap(shard, known),
      // Wakes all waiting requests. Those for keys of other shards go back to waiting.
      onLost: (shard) => this.watcherGroups.onGap(shard, shard.revision),
    });
  }

  get bucket(): MapBucket {
    return this.parts.bucket;
  }

  get isUsed(): boolean {
    return this.users > 0 || !this.watcherGroups.isEmpty;
  }

  noteUse(): void {
    this.usedMs = this.parts.clock.nowMs();
    this.usedAtAnswers = this.feed.answers;
  }

  /** Reads the key's value at this revision or a later one; undefined if the key does not exist. */
  read(key: Buffer, revision: number): Promise<FoundValue | undefined> {
    return this.parts.values.read(`${this.number} ${revision} ${key.toString('latin1')}`, () => this.readNow(key));
  }

  private async readNow(key: Buffer): Promise<FoundValue | undefined> {
    const [found] = await this.readMany([key]);
    return found;
  }

  /** Returns the values in the order of the keys. Rejects if one of them cannot be read. */
  async readMany(keys: readonly Buffer[]): Promise<(FoundValue | undefined)[]> {
    const { client, bucket } = this.parts;
    const found = await client.getMany(bucket.name, keys, { consistency: 'linearizable', available: false });
    return found.map((one) => {
      if (!one.ok) throw one.error;
      const { result } = one;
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
