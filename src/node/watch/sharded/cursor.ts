/**
 * The cursor: a watcher's position while one of its requests is served. It is decoded from the resume token, advanced
 * by live changes (`watch-request.ts`) or by a backfill (`backfill.ts`), and encoded as the next token.
 */
import { type Clock, type NodeId, RingraftError, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  type ChangesQuery,
  isHiddenLockChange,
  type ResetReason,
  type ShardChanges,
} from '../../../protocol/wire/index.js';
import type { RouterParts } from '../../../router/index.js';
import type { ChangeRingEntry } from '../../../storage/state-machine/index.js';
import type { ChangeRequests } from '../change-requests.js';
import type { LeaderResolver } from '../leader-resolver.js';
import type { WatchResult } from '../response-format.js';
import {
  type BackfillProgress,
  decodeToken,
  encodeTokenWithin,
  hasIdentity,
  highestRevisionsOf,
  type Revisions,
} from '../resume-token.js';
import type { ActiveWatchQuery } from '../watch-source.js';
import type { ShardAt } from '../watched-map.js';
import type { BucketFeed, ShardFeed } from './bucket-feed.js';
import type { BucketWatch } from './bucket-watch.js';
import { HoldDeadline } from './hold-deadline.js';
import { convertPositionAfterSplits } from './split-positions.js';
import { TokenProof } from './token-proof.js';
import { eventOf, type WakePositions } from './watcher-groups.js';

export type CursorQuery = ActiveWatchQuery & {
  readonly selectionNumber: number;
  readonly maxTokenLength?: number | undefined;
  /** The position of a group that was woken from waiting; undefined for a request that has just arrived. */
  readonly wakePositions: WakePositions | undefined;
  /**
   * Called when the watcher is caught up and there is nothing to send. From this call on, every matching change wakes
   * it.
   */
  readonly onWait: () => void;
};

/** The dependencies that all watchers of a bucket share. */
export type WatchRequestDeps = {
  readonly clock: Clock;
  readonly router: Pick<RouterParts, 'getMany' | 'scan'>;
  readonly changeRequests: Pick<ChangeRequests, 'send'>;
  readonly leaders: LeaderResolver;
  readonly shardAt: ShardAt;
  /** The number of shards that the cluster was bootstrapped with. */
  readonly initialShardCount: number;
  readonly watch: BucketWatch;
};

const retryDelayMs = 50;
/** The size limit of one leader's response for one watcher. */
const maxChangesResponseBytes = 256 * 1024;

export class WatchCursor {
  readonly shards: readonly ShardFeed[];
  readonly holdDeadline: HoldDeadline;
  readonly feed: BucketFeed;
  /** `since` and `ahead` hold one revision per entry of `shards`: see `ResumePosition`. */
  private resumePosition: { since: number[]; ahead: number[]; backfillProgress: BackfillProgress | undefined };
  /**
   * Whether the watcher may already have changes up to `ahead`. An example is a mirror that was interrupted within a
   * page.
   */
  readonly mayHaveChangesAhead: boolean;
  /** The watcher has been told that it is caught up at `since`. */
  private wasCaughtUpSent: boolean;
  /** Set if the watcher must discard what it has. */
  private reset: { readonly reason: ResetReason | undefined } | undefined;
  readonly tokenProof: TokenProof;
  /**
   * The request's token had no failover numbers, so its revisions may stay ahead of the shards' forever. The next token
   * gets failover numbers only if all are known.
   */
  private readonly mayLackFailoverNumbers: boolean;
  /** The last response that `buildResult` built lacks its failover numbers: see `withFailoverNumbers`. */
  private lacksFailoverNumbers = false;
  /** The watcher has no usable position yet. */
  private hasNoPosition: boolean;
  /** The indexes of the shards whose leaders must report their revisions before anything is sent. */
  readonly unverifiedShards: readonly number[] = [];

  constructor(
    readonly deps: WatchRequestDeps,
    readonly query: CursorQuery,
  ) {
    const { watch: bucketWatch, clock, shardAt } = deps;
    const { selection, bucket, since, selectionNumber, wakePositions, foreignTokenReason } = query;
    const { shards } = bucketWatch.feed;
    this.feed = bucketWatch.feed;
    const exactShardId = selection.isExact ? shardAt(ringHash(selection.prefix)) : undefined;
    this.shards = exactShardId === undefined ? shards : shards.filter(({ shardId }) => shardId === exactShardId);
    const holdOptions = {
      timeoutMs: query.timeoutMs,
      hasWaited: wakePositions !== undefined,
      hasHeartbeats: query.hasHeartbeats === true,
    };
    this.holdDeadline = new HoldDeadline(clock, bucketWatch.feed, this.shards, holdOptions);
    const startRevisions = this.shards.map((shard) =>
      wakePositions === undefined ? 0 : (wakePositions.get(shard) ?? shard.revision),
    );
    this.resumePosition = { since: startRevisions, ahead: [...startRevisions], backfillProgress: undefined };
    this.wasCaughtUpSent = wakePositions !== undefined;
    const tokenPosition =
      since === undefined || (foreignTokenReason !== undefined && hasIdentity(since)) ? undefined : decodeToken(since);
    if (tokenPosition !== undefined && tokenPosition.selection !== selectionNumber) {
      throw new RingraftError(
        'BAD_REQUEST',
        'the resume token belongs to a watch of other keys or of another cluster; use the same prefix and filter, or start without a token',
      );
    }
    const shardIds = this.shards.map(({ shardId }) => shardId);
    const { position, unverifiedShards, claims, isExpired } = convertPositionAfterSplits(
      tokenPosition?.bucketId === bucket.id ? tokenPosition : undefined,
      shardIds,
      deps.initialShardCount,
    );
    this.unverifiedShards = unverifiedShards;
    this.mayHaveChangesAhead = tokenPosition?.ahead !== undefined && tokenPosition.isAheadUnsent !== true;
    const isSameLayout = position?.bucketId === bucket.id && position.since.length === this.shards.length;
    this.hasNoPosition = wakePositions === undefined && !isSameLayout;
    if (since !== undefined && this.lacksPosition) this.reset = { reason: isExpired ? 'expired' : foreignTokenReason };
    this.tokenProof = new TokenProof({ clock, feed: bucketWatch.feed, shards: this.shards }, claims);
    this.mayLackFailoverNumbers = isSameLayout && claims === undefined;
    if (position === undefined || this.lacksPosition) return;
    this.resumePosition = {
      since: [...position.since],
      ahead: [...(position.ahead ?? position.since)],
      backfillProgress: position.backfillProgress,
    };
    this.wasCaughtUpSent = position.isCaughtUpSent;
  }

  get since(): Revisions {
    return this.resumePosition.since;
  }

  get ahead(): Revisions {
    return this.resumePosition.ahead;
  }

  /** The progress of the backfill, if one is running. */
  get backfillProgress(): BackfillProgress | undefined {
    return this.resumePosition.backfillProgress;
  }

  get lacksPosition(): boolean {
    return this.hasNoPosition;
  }

  get isCaughtUpSent(): boolean {
    return this.wasCaughtUpSent;
  }

  get isReset(): boolean {
    return this.reset !== undefined;
  }

  /** Whether a caught-up watcher still has all that the feed has, so that it can wait for the feed's next change. */
  get isAtHead(): boolean {
    const { feed, since } = this;
    const isShardAtHead = (shard: ShardFeed, shardIndex: number): boolean =>
      shard.revision === since[shardIndex] && feed.isInContact(shard);
    return !this.deps.watch.isReleased && this.shards.every(isShardAtHead);
  }

  /** All of a caught-up watcher's position. */
  get position(): WakePositions {
    return new Map(this.shards.map((shard, shardIndex) => [shard, this.since[shardIndex] as number]));
  }

  /** Records that the watcher has been sent the shard's changes up to the revision. */
  advance(shardIndex: number, revision: number): void {
    this.resumePosition.since[shardIndex] = Math.max(this.since[shardIndex] as number, revision);
  }

  /** Records that the watcher is not caught up before it has reached the revision. */
  raiseCatchUpRevision(shardIndex: number, revision: number): void {
    this.resumePosition.ahead[shardIndex] = Math.max(this.ahead[shardIndex] as number, revision);
  }

  /** Starts a backfill, or records its progress. */
  setBackfillProgress(backfillProgress: BackfillProgress): void {
    this.resumePosition.backfillProgress = backfillProgress;
  }

  /** Ends the backfill, or skips it. The watcher goes on with the changes after these revisions. */
  switchToLiveChanges(revisions: Revisions): void {
    this.resumePosition.since = [...revisions];
    this.resumePosition.backfillProgress = undefined;
    this.hasNoPosition = false;
  }

  /** Discards the page so far, and makes the watcher discard all that it has. */
  resetWatcher(reason: ResetReason): void {
    this.query.events.clear();
    this.resumePosition.since = this.shards.map(() => 0);
    this.reset = { reason: reason === 'diverged' ? reason : (this.reset?.reason ?? reason) };
  }

  /** Makes the response report `isCaughtUp` even if nothing has changed. */
  clearCaughtUpSent(): void {
    this.wasCaughtUpSent = false;
  }

  get remainingMs(): number {
    const isEnded = this.deps.watch.isReleased || this.query.readAdmission.request?.isCancelled === true;
    return isEnded ? 0 : this.holdDeadline.remainingMs;
  }

  backOff(): Promise<void> {
    this.query.readAdmission.releaseBeforeWaiting();
    return new Promise((resolve) => this.deps.clock.after(Math.min(retryDelayMs, this.remainingMs), resolve));
  }

  /** What every request to a leader names. */
  private get scope(): Pick<ChangesQuery, 'bucketId' | 'shardCount'> {
    return { bucketId: this.query.bucket.id, shardCount: this.feed.shards.length };
  }

  /**
   * Fetches one page of the removals after `revision`; undefined if the shard's leader does not respond, or is busy.
   */
  async fetchRemovalsAfter({ shardId }: ShardFeed, revision: number): Promise<ShardChanges | undefined> {
    const { changeRequests, leaders } = this.deps;
    const node = leaders.nodeToAskFor(shardId);
    if (node === undefined) return undefined;
    const query = { type: 'removals', ...this.scope, shardId, since: revision + 1 } as const;
    const response = await changeRequests.send(node, query);
    leaders.recordResponse(node, [shardId], response);
    return response?.shards[0];
  }

  /**
   * Fetches the changes after the given revisions, by shard index, with one request per leader. A shard is missing from
   * the result if its leader was unreachable, and is `later` if the leader's response was full.
   */
  async fetchChangesAfter(
    revisions: ReadonlyMap<number, number>,
  ): Promise<ReadonlyMap<number, ShardChanges | 'later'>> {
    const { changeRequests, leaders } = this.deps;
    const { prefix, isExact } = this.query.selection;
    const changesByShard = new Map<number, ShardChanges | 'later'>();
    const indexByShard = new Map(
      [...revisions.keys()].map((index) => [(this.shards[index] as ShardFeed).shardId, index]),
    );
    const indexOf = (shardId: ShardId): number => indexByShard.get(shardId) as number;
    const requestFrom = async (node: NodeId, shards: readonly ShardId[]): Promise<void> => {
      const response = await changeRequests.send(node, {
        type: 'changes',
        ...this.scope,
        shards,
        since: shards.map((shardId) => (revisions.get(indexOf(shardId)) as number) + 1),
        waitMs: 0,
        isFresh: false,
        prefix,
        isExact,
        maxBytes: maxChangesResponseBytes,
      });
      leaders.recordResponse(node, shards, response);
      if (response === undefined || response.shards.length === 0) return;
      const responseByShard = new Map(response.shards.map((shardChanges) => [shardChanges.shard, shardChanges]));
      for (const shardId of shards)
        if (!response.notLed.includes(shardId))
          changesByShard.set(indexOf(shardId), responseByShard.get(shardId) ?? 'later');
    };
    const shardsByNode = leaders.groupByNodeToAsk(indexByShard.keys());
    await Promise.all([...shardsByNode].map(([node, shards]) => requestFrom(node, shards)));
    return changesByShard;
  }

  /**
   * Raises `ahead` to the leaders' current revisions, so that the watcher is not caught up before it has reached them.
   * Returns the indexes of the shards for which that failed.
   */
  async syncWithLeaders(shardIndexes: readonly number[]): Promise<readonly number[]> {
    const { shards, feed, ahead } = this;
    const silentShards = new Set(
      await feed.confirmWithLeaders(shardIndexes.map((shardIndex) => shards[shardIndex] as ShardFeed)),
    );
    const isSilent = (shardIndex: number): boolean =>
      silentShards.has(shards[shardIndex] as ShardFeed) || !this.tokenProof.isProven(shardIndex);
    // A reset replaces the array. The revisions then belong to the history that the watcher has left.
    for (const shardIndex of shardIndexes)
      if (!isSilent(shardIndex) && ahead === this.ahead)
        this.raiseCatchUpRevision(shardIndex, shards[shardIndex]?.revision ?? 0);
    return shardIndexes.filter(isSilent);
  }

  /** Repeats `syncWithLeaders` until all leaders have responded. Returns false on timeout. */
  async syncUntilLeadersRespond(shardIndexes = this.shardIndexes): Promise<boolean> {
    let silentShards = await this.syncWithLeaders(shardIndexes);
    while (silentShards.length > 0) {
      if (this.remainingMs === 0) return false;
      await this.backOff();
      silentShards = await this.syncWithLeaders(silentShards);
    }
    return true;
  }

  get shardIndexes(): readonly number[] {
    return [...this.shards.keys()];
  }

  addChangeEvent(change: ChangeRingEntry): boolean {
    const { selection, events } = this.query;
    return isHiddenLockChange(selection.prefix, change) || events.add(eventOf(change));
  }

  buildResult(isCaughtUp: boolean): WatchResult {
    const { since, ahead, backfillProgress } = this;
    const { identity, maxTokenLength } = this.query;
    const candidateNumbers =
      identity &&
      highestRevisionsOf(this).map((revision, shardIndex) => this.tokenProof.failoverNumberAt(shardIndex, revision));
    const failoverNumbers = candidateNumbers?.every((failoverNumber) => failoverNumber !== undefined)
      ? candidateNumbers
      : undefined;
    this.lacksFailoverNumbers =
      candidateNumbers !== undefined && failoverNumbers === undefined && !this.mayLackFailoverNumbers;
    const isAhead = ahead.some((revision, shardIndex) => revision > (since[shardIndex] as number));
    const resumePosition = {
      bucketId: this.query.bucket.id,
      selection: this.query.selectionNumber,
      since,
      backfillProgress,
      ahead: isAhead ? ahead : undefined,
      isAheadUnsent: isAhead && !this.mayHaveChangesAhead,
      isCaughtUpSent: isCaughtUp,
      identity,
      failoverNumbers,
    };
    const { isReset } = this;
    const resetReason = this.reset?.reason;
    return {
      since: encodeTokenWithin(resumePosition, maxTokenLength),
      isCaughtUp,
      isReset,
      ...(resetReason && { resetReason }),
    };
  }

  /**
   * Completes a response from `buildResult` with the failover number of each shard. Throws NO_LEADER if one is
   * unavailable; the watcher then repeats its request.
   */
  async withFailoverNumbers(result: WatchResult): Promise<WatchResult> {
    if (!this.lacksFailoverNumbers) return result;
    await this.tokenProof.fetchFailoverNumbers(highestRevisionsOf(this));
    const completedResult = this.buildResult(result.isCaughtUp);
    if (!this.lacksFailoverNumbers) return completedResult;
    throw new RingraftError('NO_LEADER', 'a shard leader stopped responding; retry the watch');
  }

  /** Validates the token's claims (`TokenProof.confirmAndFindRefuted`). If one is refuted, resets the cursor and returns true. */
  async resetIfRefuted(isUrgent: boolean): Promise<boolean> {
    let isRefuted = await this.tokenProof.confirmAndFindRefuted(isUrgent);
    while (isUrgent && !this.tokenProof.areAllClaimsProven && this.remainingMs > 0) {
      await this.backOff();
      isRefuted = await this.tokenProof.confirmAndFindRefuted(isUrgent);
    }
    if (!isRefuted) return false;
    this.resetWatcher('diverged');
    this.resumePosition.ahead = [...this.since];
    this.resumePosition.backfillProgress = undefined;
    this.wasCaughtUpSent = false;
    this.hasNoPosition = true;
    return true;
  }
}
