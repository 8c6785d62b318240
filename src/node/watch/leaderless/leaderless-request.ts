/**
 * Serves one watch request on a leaderless bucket. Such a bucket has no revisions, so the resume token holds a version
 * vector per shard, taken from the replicas that served it. After a split both halves continue from the vector of the
 * whole shard, so older tokens stay valid.
 *
 * Invariant: every write that the token covers is reflected in this response or an earlier one.
 */
import { type BucketId, type Clock, RingraftError, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { ResetReason } from '../../../protocol/wire/index.js';
import {
  emptyVector,
  encodeObject,
  joinVectors,
  type KeyWithObject,
  type LeaderlessBucket,
  readViewOf,
  uncoveredBy,
  type VersionVector,
  type WatchedReplicas,
  type WatchReadResult,
} from '../../leaderless/index.js';
import type { KeySelection } from '../prefix-index.js';
import { backfillReadKind, maxRecordsPerPage } from '../read-admission.js';
import type { WatchResponseEvent, WatchResult } from '../response-format.js';
import { splitToken, withIdentity } from '../resume-token.js';
import { minRequestHoldMs } from '../sharded/hold-deadline.js';
import type { ActiveWatchQuery } from '../watch-source.js';
import type { KeyChangeListener } from './key-change-listener.js';
import { inheritFromParents, type LeaderlessToken, readToken, writeToken } from './leaderless-token.js';

const retryDelayMs = 50;
/** The polling interval for shards that have no replica on this node. */
const pollIntervalMs = 500;

export type LeaderlessRequestDeps = {
  readonly clock: Clock;
  readonly replicas: Pick<WatchedReplicas, 'arcs' | 'read' | 'hasCompleteReplica' | 'hasLostDots' | 'wallMs'>;
  readonly selectionNumber: number;
  readonly listener: KeyChangeListener;
};

const invalidTokenError = (): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    'invalid resume token for this bucket; use the token of an earlier watch of it, or start without one',
  );

/** The intersection of two version vectors. */
function intersectVectors(a: VersionVector, b: VersionVector): VersionVector {
  const intersection = new Map<number, number>();
  for (const [actor, counter] of a) {
    const minCounter = Math.min(counter, b.get(actor) ?? 0);
    if (minCounter > 0) intersection.set(actor, minCounter);
  }
  return intersection;
}

/**
 * Whether this site wrote part of the object; `seen` has only this site's actors. Data that came only from the other
 * site is not echoed back.
 */
const isFromThisSite = ({ object: { entries, context } }: KeyWithObject, seen: VersionVector): boolean =>
  entries.some(({ actor }) => seen.has(actor)) || [...context.keys()].some((actor) => seen.has(actor));

export class LeaderlessRequest {
  private readonly deadlineMs: number;
  private arcs: WatchedReplicas['arcs'];
  private shards: readonly ShardId[];
  private seen = new Map<ShardId, VersionVector>();
  /** During a full listing: the last key that was sent. Undefined once the listing is complete. */
  private lastListedKey: Buffer | undefined = Buffer.alloc(0);
  private isCaughtUpSent = false;
  private isReset = false;
  private resetReason: ResetReason | undefined;
  /** The token has an identity, and it is not yet known whether the cluster still has all its dots. */
  private isTokenUnproven = false;
  /**
   * Dots that the watcher has seen and a replica lacks, while a node that may have them is unreachable. The token
   * carries them until it is known whether they are lost.
   */
  private missingDots = new Map<ShardId, VersionVector>();
  /** The start of the current series of lookups in which some shard had no reachable replica. */
  private failingSinceMs: number | undefined;

  constructor(
    private readonly deps: LeaderlessRequestDeps,
    private readonly query: ActiveWatchQuery & { readonly bucket: LeaderlessBucket },
  ) {
    const { since, timeoutMs, isFresh } = query;
    if (isFresh) throw new RingraftError('BAD_REQUEST', 'a watch of a leaderless bucket does not support "fresh"');
    if (query.isFromNow === true) {
      throw new RingraftError('BAD_REQUEST', 'a watch of a leaderless bucket cannot skip the existing keys');
    }
    this.deadlineMs = deps.clock.nowMs() + timeoutMs;
    this.arcs = deps.replicas.arcs;
    this.shards = this.watchedShards;
    if (since === undefined) return;
    const { identity, tokenBody } = splitToken(since);
    if (identity !== undefined && query.foreignTokenReason !== undefined) this.isReset = true;
    else this.resumeFrom(Buffer.from(query.isForSite === true ? since : tokenBody, 'base64url'));
    if (this.isReset) this.resetReason = query.foreignTokenReason;
    else this.isTokenUnproven = identity !== undefined;
  }

  private get watchedShards(): readonly ShardId[] {
    const { isExact, prefix } = this.query.selection;
    return isExact ? [this.arcs.shardAt(ringHash(prefix))] : this.arcs.shards;
  }

  /** Assigns the vectors of this layout, or of an older one, to the watched shards. Empty vectors are left out. */
  private mapVectorsToShards(vectors: readonly VersionVector[]): Map<ShardId, VersionVector> {
    const inheritedVectors = vectors.length === 0 ? [] : inheritFromParents(this.shards, vectors);
    return new Map(
      inheritedVectors.flatMap((vector, shardIndex) =>
        vector.size === 0 ? [] : [[this.shards[shardIndex] as ShardId, vector]],
      ),
    );
  }

  /** Returns whether the node has split its shards since the last call. */
  private adoptSplitLayout(): boolean {
    const { arcs } = this.deps.replicas;
    const { shards } = this;
    if (arcs.shards.length === this.arcs.shards.length) return false;
    this.arcs = arcs;
    this.shards = this.watchedShards;
    this.seen = this.mapVectorsToShards(shards.map((shardId) => this.seen.get(shardId) ?? emptyVector));
    this.missingDots = this.mapVectorsToShards(shards.map((shardId) => this.missingDots.get(shardId) ?? emptyVector));
    return true;
  }

  private matchesLayout({ seen: { length } }: LeaderlessToken): boolean {
    return length === this.shards.length || (length < this.shards.length && length >= this.arcs.foundingCount);
  }

  private resumeFrom(token: Buffer): void {
    try {
      const decodedToken = readToken(token);
      const isForeignSelection =
        decodedToken !== undefined && decodedToken.selectionNumber !== this.deps.selectionNumber;
      // A token for another cluster or other keys is an error. A watcher that is another site gets a reset instead,
      // because it may have followed a different cluster before.
      if (isForeignSelection && this.query.isForSite !== true) throw invalidTokenError();
      // The token belongs to an earlier bucket with the same name.
      if (isForeignSelection || decodedToken?.bucketId !== this.query.bucket.id || !this.matchesLayout(decodedToken)) {
        this.isReset = true;
        return;
      }
      this.seen = this.mapVectorsToShards(decodedToken.seen);
      this.isCaughtUpSent = decodedToken.isCaughtUpSent;
      this.lastListedKey = decodedToken.lastListedKey;
      this.missingDots = this.mapVectorsToShards(decodedToken.missingDots);
    } catch (error) {
      throw error instanceof RingraftError && error.code === 'CORRUPT' ? invalidTokenError() : error;
    }
  }

  private buildResult(isCaughtUp: boolean): WatchResult {
    const { isForSite, bucket } = this.query;
    const { shards, lastListedKey, seen, missingDots } = this;
    const token = {
      bucketId: bucket.id,
      selectionNumber: this.deps.selectionNumber,
      isCaughtUpSent: isCaughtUp,
      lastListedKey,
      seen: shards.map((shardId) => seen.get(shardId) ?? emptyVector),
      missingDots: missingDots.size === 0 ? [] : shards.map((shardId) => missingDots.get(shardId) ?? emptyVector),
    };
    const merge = isForSite === true ? { merge: bucket.merging.kind } : {};
    const since = withIdentity(this.query.identity, writeToken(token, shards.length > this.arcs.foundingCount));
    const resetReason = this.resetReason;
    return { since, isCaughtUp, isReset: this.isReset, ...(resetReason && { resetReason }), ...merge };
  }

  private get remainingMs(): number {
    const { clock, listener } = this.deps;
    return listener.isReleased ? 0 : Math.max(0, this.deadlineMs - clock.nowMs());
  }

  async run(): Promise<WatchResult> {
    const { events, readAdmission } = this.query;
    for (;;) {
      const result =
        this.lastListedKey === undefined
          ? await this.readChangesPage()
          : await this.readListingPage(this.lastListedKey);
      if (result !== undefined) return result;
      if (this.lastListedKey !== undefined) {
        // The page can end without an event, if it held only deleted keys. It must not end before the first key, since
        // the token would show no progress.
        if (this.lastListedKey.length > 0 && readAdmission.isBudgetSpent())
          return this.buildResult(readAdmission.recordTruncation());
        continue;
      }
      if (this.failingSinceMs !== undefined) {
        // The changes of other shards do not wait for the silent one.
        if (events.count > 0) return this.buildResult(false);
        continue;
      }
      if (events.count > 0 || this.isReset || !this.isCaughtUpSent) return this.buildResult(true);
      if (this.remainingMs === 0) return this.buildResult(true);
      readAdmission.releaseBeforeWaiting();
      const areReplicasLocal =
        this.missingDots.size === 0 && this.shards.every((shardId) => this.deps.replicas.hasCompleteReplica(shardId));
      await this.deps.listener.waitForChange(
        areReplicasLocal ? this.remainingMs : Math.min(pollIntervalMs, this.remainingMs),
      );
    }
  }

  private get watchedKeys(): KeySelection & { readonly bucketId: BucketId } {
    return { bucketId: this.query.bucket.id, ...this.query.selection };
  }

  private async readFromReplicas(after: Buffer | undefined): ReturnType<WatchedReplicas['read']> {
    const { readAdmission, selection } = this.query;
    if (after !== undefined) await readAdmission.acquire(backfillReadKind(selection));
    this.adoptSplitLayout();
    const shards = this.shards.map((shardId) => ({ shardId, seen: this.seen.get(shardId) ?? emptyVector }));
    const startedMs = this.deps.clock.nowMs();
    const readResult = await this.deps.replicas.read({ keys: this.watchedKeys, shards, after }, () =>
      readAdmission.acquire('leaderless'),
    );
    // With a filter, a page that is not the last may have examined any number of keys up to its own budget.
    readAdmission.chargeRecords(
      selection.filter !== undefined && readResult.resumeAfter !== undefined
        ? maxRecordsPerPage
        : readResult.keys.length,
    );
    if (this.adoptSplitLayout()) return this.readFromReplicas(after);
    this.failingSinceMs = readResult.shards.length < shards.length ? (this.failingSinceMs ?? startedMs) : undefined;
    return readResult;
  }

  /**
   * Whether the token covers writes that the cluster has lost. Other nodes are asked only if the replicas that
   * responded lack some of them.
   */
  private async hasDiverged({ shards }: WatchReadResult): Promise<boolean> {
    if (!this.isTokenUnproven) return false;
    const dotsAhead = shards.flatMap(({ shardId, seen }) => {
      const extraDots = uncoveredBy(
        joinVectors(this.seen.get(shardId) ?? emptyVector, this.missingDots.get(shardId) ?? emptyVector),
        seen,
      );
      return extraDots.size === 0 ? [] : { shardId, seen: extraDots };
    });
    const isLost = dotsAhead.length > 0 && (await this.deps.replicas.hasLostDots(dotsAhead));
    for (const { shardId } of shards) this.missingDots.delete(shardId);
    if (isLost === undefined) for (const { shardId, seen } of dotsAhead) this.missingDots.set(shardId, seen);
    this.isTokenUnproven = shards.length < this.shards.length || this.missingDots.size > 0;
    return isLost === true;
  }

  private backOff(): Promise<void> {
    this.query.readAdmission.releaseBeforeWaiting();
    return new Promise((resolve) => this.deps.clock.after(Math.min(retryDelayMs, this.remainingMs), resolve));
  }

  /** Handles a shard with no reachable replica. The request ends early, because another node may reach one. */
  private async onMissingReplica(): Promise<WatchResult | undefined> {
    const { since, events, hasHeartbeats } = this.query;
    const hasToken = since !== undefined || events.count > 0;
    const nowMs = this.deps.clock.nowMs();
    const shouldEndEarly =
      (hasToken || hasHeartbeats === true) && nowMs - (this.failingSinceMs ?? nowMs) >= minRequestHoldMs;
    if (this.remainingMs > 0 && !shouldEndEarly) {
      await this.backOff();
      return undefined;
    }
    if (hasToken) return { ...this.buildResult(false), isLeaderUnreachable: true };
    throw new RingraftError('NO_LEADER', 'no replica of a watched shard is responding; check that the nodes are up');
  }

  private async readListingPage(after: Buffer): Promise<WatchResult | undefined> {
    const readResult = await this.readFromReplicas(after);
    if (await this.hasDiverged(readResult)) return this.restartAsListing('diverged');
    if (readResult.shards.length < this.shards.length) return this.onMissingReplica();
    const isReplicaBehindToken = readResult.shards.some(
      ({ shardId, seen }) => uncoveredBy(this.seen.get(shardId) ?? emptyVector, seen).size > 0,
    );
    for (const { shardId, seen } of readResult.shards) {
      this.seen.set(shardId, after.length === 0 ? seen : intersectVectors(this.seen.get(shardId) ?? emptyVector, seen));
    }
    // A lagging replica may list a key whose deletion the request's token covers. The watcher first needs the lowered
    // token, in case it stops within this page.
    if (isReplicaBehindToken && after.length > 0 && this.query.isForSite !== true) return this.buildResult(false);
    for (const foundKey of readResult.keys) {
      const event = this.eventOf(foundKey);
      if (event.op === 'put' && !this.query.events.add(event)) return this.buildResult(false);
      this.lastListedKey = foundKey.key;
    }
    this.lastListedKey = readResult.resumeAfter;
    return undefined;
  }

  private restartAsListing(reason: ResetReason = 'expired'): undefined {
    this.resetReason ??= reason;
    this.isTokenUnproven = false;
    this.missingDots.clear();
    this.query.events.clear();
    this.isReset = true;
    this.lastListedKey = Buffer.alloc(0);
    return undefined;
  }

  private async readChangesPage(): Promise<WatchResult | undefined> {
    const readResult = await this.readFromReplicas(undefined);
    if (await this.hasDiverged(readResult)) return this.restartAsListing('diverged');
    if (readResult.shards.some(({ needsFullListing }) => needsFullListing)) return this.restartAsListing();
    const byShard = new Map<ShardId, KeyWithObject[]>();
    for (const foundKey of readResult.keys) {
      const shardId = this.arcs.shardAt(ringHash(foundKey.key));
      const shardKeys = byShard.get(shardId);
      if (shardKeys === undefined) byShard.set(shardId, [foundKey]);
      else shardKeys.push(foundKey);
    }
    const eventCountBefore = this.query.events.count;
    for (const { shardId, seen } of readResult.shards) {
      for (const foundKey of byShard.get(shardId) ?? []) {
        if (this.query.isForSite === true && !isFromThisSite(foundKey, seen)) continue;
        if (this.query.events.add(this.eventOf(foundKey))) continue;
        // A shard's position advances only if all its changes fit. If they exceed even an empty response, the watch
        // falls back to a full listing.
        const isShardTooLargeForPage = eventCountBefore === 0 && [...byShard.keys()][0] === shardId;
        return isShardTooLargeForPage ? this.restartAsListing() : this.buildResult(false);
      }
      this.seen.set(shardId, seen);
    }
    if (readResult.hasMore === true) return this.buildResult(this.query.readAdmission.recordTruncation());
    return readResult.shards.length < this.shards.length ? this.onMissingReplica() : undefined;
  }

  private eventOf({ key, object }: KeyWithObject): WatchResponseEvent {
    // Tombstones are sent too, because the other site may still hold the deleted value.
    if (this.query.isForSite === true) {
      return { op: 'put', key, value: encodeObject(object), revision: 0, expiresAtMs: 0 };
    }
    const { kind } = this.query.bucket.merging;
    const view = readViewOf(object, kind, '', this.deps.replicas.wallMs());
    if (!view.found) return { op: 'del', key, revision: 0, expiresAtMs: 0 };
    const { value, values, expiresAtMs } = view;
    const event = { op: 'put', key, value, revision: 0, expiresAtMs } as const;
    return kind === 'siblings' && values.length > 1 ? { ...event, siblings: values } : event;
  }
}
