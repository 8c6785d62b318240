/**
 * The requests for changes that are open at this leader. A subscription is sent a page whenever its bucket changes, until
 * its wait time or its credit is used up, or one of its shards is no longer led here. What a page holds depends on the kind
 * of bucket, and is left to a `PageBuilder`.
 *
 * Invariants:
 * 1. Every subscription gets one last page, unless this node stops.
 * 2. A builder has been told of every change of its bucket up to the shard's `scannedRevision`.
 * 3. A change costs one look at its entry in the change ring, and a page for each subscription of its bucket. Other
 *    subscriptions, and shards without writes, cost nothing.
 */
import type { BucketId, Clock, ShardId } from '../../../base/index.js';
import type { ChangeFeedResponse } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import { type LedShards, notLedResponse } from './led-shards.js';

/** The maximum wait time. It limits how long the subscription of a vanished node is kept. */
const maxWaitMs = 10_000;
/** Each node has one subscription here for each bucket that is watched through it. */
export const maxSubscriptions = 65_536;
const quorumCheckIntervalMs = 100;
/** A subscription that has missed more writes than this examines all its shards. */
const writeHistoryLength = 4096;

/** Builds the pages of one subscription, and keeps the subscriber's position between them. */
export type PageBuilder = {
  readonly bucketId: BucketId;
  readonly shardIds: readonly ShardId[];
  /** Makes the next page look at the shard. With `changedAfter`, the bucket has changed there after that revision. */
  examine?(shardId: ShardId, changedAfter?: number): void;
  /** Whether there is news that leaves no entry in the change ring. Called periodically. */
  hasUnrecordedNews?(): boolean;
  /** Returns undefined if there is no news, unless `isDue`. A promise never rejects. */
  build(isDue: boolean): ChangeFeedResponse | Promise<ChangeFeedResponse> | undefined;
  /** Moves the position past the page. Returns false if the subscriber has to act on the page, which is then the last. */
  advance(page: ChangeFeedResponse): boolean;
};

/** Sends a page. Returns whether more may follow, which requires `mayContinue` and credit (`response-streams.ts`). */
export type SendChanges = (page: ChangeFeedResponse, mayContinue: boolean) => boolean;

type Subscription = {
  readonly builder: PageBuilder;
  readonly send: SendChanges;
  readonly dueMs: number;
  /** The table's `writeCount` when the last page was built. */
  seenWriteCount: number;
  /** A page is being read from storage. */
  isReading: boolean;
};

type SubscribedShard = {
  scannedRevision: number;
  readonly subscriptionsByBucket: Map<BucketId, Set<Subscription>>;
};

export type SubscriptionsDeps = {
  readonly clock: Clock;
  readonly store: Pick<StateMachine, 'revisionOf' | 'changedKeysSince'>;
  readonly ledShards: Pick<LedShards, 'groupOf'>;
  readonly onRefused: () => void;
};

export class Subscriptions {
  private readonly subscriptions = new Set<Subscription>();
  private readonly shards = new Map<ShardId, SubscribedShard>();
  /** The subscriptions that are served at the end of this turn. */
  private readonly markedSubscriptions = new Set<Subscription>();
  /**
   * A ring of the shards of the latest writes to any bucket. A page also reports how far those shards have come, so that
   * the feeds of all nodes agree on their revisions and accept each other's resume tokens at once.
   */
  private readonly writtenShards: ShardId[] = [];
  private writeCount = 0;
  private quorumCheckDueMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: SubscriptionsDeps) {}

  open(builder: PageBuilder, waitMs: number, send: SendChanges): void {
    const dueMs = this.deps.clock.nowMs() + Math.min(waitMs, maxWaitMs);
    this.serve({ builder, send, dueMs, seenWriteCount: this.writeCount, isReading: false });
  }

  /** Requires a subscription of the shard that has waited, or has been sent a page. */
  scannedRevisionOf(shardId: ShardId): number {
    return (this.shards.get(shardId) as SubscribedShard).scannedRevision;
  }

  /** Scans the shard's new changes once for all subscriptions, and marks those whose buckets were written. */
  onApplied(shardId: ShardId): void {
    const shard = this.shards.get(shardId);
    if (shard === undefined) return;
    const { store } = this.deps;
    const { scannedRevision, subscriptionsByBucket } = shard;
    shard.scannedRevision = store.revisionOf(shardId);
    if (shard.scannedRevision === scannedRevision) return;
    this.writtenShards[this.writeCount++ % writeHistoryLength] = shardId;
    const writtenBuckets = new Set<BucketId>();
    // This filter records the buckets but selects none, so no key is copied.
    const recordingFilter = {
      has(bucketId: BucketId): boolean {
        writtenBuckets.add(bucketId);
        return false;
      },
    };
    const isForgotten = store.changedKeysSince(shardId, scannedRevision, recordingFilter) === undefined;
    for (const bucketId of isForgotten ? subscriptionsByBucket.keys() : writtenBuckets) {
      for (const subscription of subscriptionsByBucket.get(bucketId) ?? [])
        this.mark(subscription, shardId, scannedRevision);
    }
  }

  /** Marks the shard's subscriptions, because it may no longer be led here. */
  recheck(shardId: ShardId): void {
    for (const subscriptions of this.shards.get(shardId)?.subscriptionsByBucket.values() ?? [])
      for (const subscription of subscriptions) this.mark(subscription, shardId);
  }

  recheckAll(): void {
    for (const shardId of this.shards.keys()) this.recheck(shardId);
  }

  private mark(subscription: Subscription, shardId: ShardId, changedAfter?: number): void {
    subscription.builder.examine?.(shardId, changedAfter);
    this.markedSubscriptions.add(subscription);
  }

  /** Serves the marked subscriptions. */
  flush(): void {
    if (this.markedSubscriptions.size === 0) return;
    for (const subscription of this.markedSubscriptions) {
      this.markedSubscriptions.delete(subscription);
      if (!subscription.isReading) this.serve(subscription);
    }
  }

  /** Ends the subscriptions whose wait time is over, or whose leader has lost its quorum. Called periodically. */
  onTick(nowMs: number): void {
    for (const subscription of this.subscriptions) {
      if (subscription.dueMs <= nowMs || subscription.builder.hasUnrecordedNews?.() === true)
        this.markedSubscriptions.add(subscription);
    }
    if (nowMs >= this.quorumCheckDueMs) {
      this.quorumCheckDueMs = nowMs + quorumCheckIntervalMs;
      for (const shardId of this.shards.keys())
        if (this.deps.ledShards.groupOf(shardId) === undefined) this.recheck(shardId);
    }
    this.flush();
  }

  /** Sends pages until the subscription has ended or has to wait. */
  private serve(subscription: Subscription): void {
    let page = this.buildPage(subscription);
    while (page !== undefined && !(page instanceof Promise)) {
      if (!this.sendPage(subscription, page)) return;
      page = this.buildPage(subscription);
    }
    if (page !== undefined) void this.sendWhenRead(subscription, page);
    else if (!this.keep(subscription)) {
      this.deps.onRefused();
      // An empty page would be taken for "nothing has changed", and the request repeated at once.
      subscription.send(notLedResponse(subscription.builder.shardIds), false);
    }
  }

  private async sendWhenRead(subscription: Subscription, read: Promise<ChangeFeedResponse>): Promise<void> {
    subscription.isReading = true;
    const page = await read;
    subscription.isReading = false;
    if (this.sendPage(subscription, page)) this.serve(subscription);
  }

  private buildPage(subscription: Subscription): ReturnType<PageBuilder['build']> {
    const { builder, dueMs, seenWriteCount } = subscription;
    const isDue = dueMs <= this.deps.clock.nowMs();
    // The last page vouches for the leadership of every shard.
    if (isDue || this.writeCount - seenWriteCount > Math.min(writeHistoryLength, builder.shardIds.length)) {
      for (const shardId of builder.shardIds) builder.examine?.(shardId);
    } else {
      for (let write = seenWriteCount; write < this.writeCount; write++)
        builder.examine?.(this.writtenShards[write % writeHistoryLength] as ShardId);
    }
    subscription.seenWriteCount = this.writeCount;
    return builder.build(isDue);
  }

  /** Returns whether the subscription goes on. */
  private sendPage(subscription: Subscription, page: ChangeFeedResponse): boolean {
    const { builder, dueMs, send } = subscription;
    const mayContinue = this.deps.clock.nowMs() < dueMs && builder.advance(page) && this.keep(subscription);
    if (send(page, mayContinue)) return true;
    this.remove(subscription);
    return false;
  }

  /** Enters the subscription into the table, unless it is there already. Returns false if the table is full. */
  private keep(subscription: Subscription): boolean {
    if (this.subscriptions.has(subscription)) return true;
    if (this.subscriptions.size >= maxSubscriptions) return false;
    this.subscriptions.add(subscription);
    const { bucketId, shardIds } = subscription.builder;
    for (const shardId of shardIds) {
      const shard: SubscribedShard = this.shards.get(shardId) ?? {
        scannedRevision: this.deps.store.revisionOf(shardId),
        subscriptionsByBucket: new Map(),
      };
      this.shards.set(shardId, shard);
      const { subscriptionsByBucket } = shard;
      subscriptionsByBucket.getOrInsert(bucketId, new Set()).add(subscription);
    }
    return true;
  }

  private remove(subscription: Subscription): void {
    if (!this.subscriptions.delete(subscription)) return;
    this.markedSubscriptions.delete(subscription);
    const { bucketId, shardIds } = subscription.builder;
    for (const shardId of shardIds) {
      const { subscriptionsByBucket } = this.shards.get(shardId) as SubscribedShard;
      const bucketSubscriptions = subscriptionsByBucket.get(bucketId) as Set<Subscription>;
      bucketSubscriptions.delete(subscription);
      if (bucketSubscriptions.size === 0) subscriptionsByBucket.delete(bucketId);
      if (subscriptionsByBucket.size === 0) this.shards.delete(shardId);
    }
  }
}
