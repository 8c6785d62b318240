/**
 * Serves a watcher of a sharded bucket that has to catch up, from its position to the response. Once it has caught up and
 * there is nothing to send, it waits in a group (`watcher-groups.ts`).
 *
 * Invariants:
 * 1. Every change up to a token's `since` has been sent, in this response or an earlier one, except for keys that
 *    changed again up to `ahead`.
 * 2. The changes of a key never go back in time. A response has the newest change of each key that this node knows, and
 *    is built only once the node knows every change that the watcher may already have.
 * 3. `isCaughtUp` is reported only if nothing is missing up to `since` and nothing newer was sent. The watcher then has
 *    a point-in-time state of each shard.
 */
import { append, hasCode, RingraftError, unavailableCodes, withDeadline } from '../../../base/index.js';
import { KeyChange, type ShardChange, type ShardChanges } from '../../../protocol/wire/index.js';
import type { ChangeRingEntry } from '../../../storage/state-machine/index.js';
import { isSelected } from '../prefix-index.js';
import type { WatchResult } from '../response-format.js';
import { Backfill } from './backfill.js';
import { type ShardFeed, toChangeRingEntry } from './bucket-feed.js';
import { type CursorQuery, WatchCursor, type WatchRequestDeps } from './cursor.js';
import { isRemovedAfter } from './missing-keys.js';
import { eventBytesOf, lacksValue, newestOfEachKey } from './watcher-groups.js';

/** How long a response with events is held back so that it can also report `isCaughtUp`. */
const caughtUpWaitMs = 50;
/** How long a response waits for a value that has to be read. */
const valueReadWaitMs = 100;
/** How long a response waits for the leaders to report their revisions. */
const leaderSyncWaitMs = 500;

/** A page up to this size is built without waiting for admission (`ReadAdmission`). */
const maxUnadmittedBytes = 16 * 1024;
/**
 * The limit on the values that one request keeps from the leaders' responses. Further values are dropped, and read
 * again if the page has space for them.
 */
const maxKeptValueBytes = 1024 * 1024;

/** The next step for a request that has no response yet. */
type NextStep = 'recheck' | 'wait';

/** The outcome of adding a change to the response. `later` means that the shard's leader is not responding. */
type AddOutcome = 'added' | 'page full' | 'later';

export class WatchRequest {
  readonly cursor: WatchCursor;
  private readonly backfill: Backfill;
  /** For a fresh request: the indexes of the shards whose leaders have not reported their revisions yet. */
  private unsyncedShards: readonly number[] = [];
  private leaderSync: Promise<void> | undefined;
  /** A shard needed data from its leader, and the leader was unreachable. */
  private isWithoutLeader = false;
  /** The last call of `collectUpdates` skipped a shard. */
  private hasSkippedShard = false;
  /** A leader had more changes than fitted into its response. */
  private leaderHasMoreChanges = false;
  private keptValueBytes = 0;
  /** The deadline for the current read of a value. */
  private readDeadlineMs = 0;

  constructor(deps: WatchRequestDeps, query: CursorQuery) {
    this.cursor = new WatchCursor(deps, query);
    this.backfill = new Backfill(this.cursor);
  }

  /** Returns undefined if the request has joined the waiting watchers. */
  async run(): Promise<WatchResult | undefined> {
    const baseResult = await this.buildResult();
    const result = baseResult && (await this.cursor.withFailoverNumbers(baseResult));
    const isPartial = result?.isCaughtUp === false && this.cursor.holdDeadline.isLeaderUnreachable;
    return isPartial ? { ...result, isLeaderUnreachable: true } : result;
  }

  private async buildResult(): Promise<WatchResult | undefined> {
    const { unverifiedShards, query, tokenProof, lacksPosition } = this.cursor;
    const needsProof = lacksPosition || unverifiedShards.length > 0 || query.isStrict === true;
    if (needsProof && !tokenProof.areAllClaimsProven && !(await this.validateTokenOrRestart(true)))
      throw this.noLeaderError(tokenProof.unprovenShardIndexes);
    if (unverifiedShards.length > 0 && !(await this.cursor.syncUntilLeadersRespond(unverifiedShards)))
      throw this.noLeaderError(unverifiedShards);
    if (this.cursor.lacksPosition && !(await this.backfill.fixTargetRevisions())) throw this.noLeaderError();
    if (query.isFromNow === true) await this.skipExistingKeys();
    const { holdDeadline } = this.cursor;
    // From here on there is a resume token to respond with, so the request may end early without an error.
    holdDeadline.mayEndEarly = true;
    const { isFresh, events } = query;
    if (isFresh) {
      this.unsyncedShards = this.cursor.shardIndexes;
      // A fresh request gets a response even if nothing has changed.
      this.cursor.clearCaughtUpSent();
    }
    for (;;) {
      if (!tokenProof.areAllClaimsProven) await this.validateTokenOrRestart(this.cursor.backfillProgress !== undefined);
      if (
        this.cursor.backfillProgress !== undefined &&
        !(tokenProof.areAllClaimsProven && (await this.runBackfill()))
      ) {
        return this.cursor.buildResult(false);
      }
      // Events of other shards do not wait for a slow leader.
      if (this.unsyncedShards.length > 0 && events.count === 0) await this.syncWithLeadersBriefly();
      const result = await this.addLiveChanges();
      if (result === 'wait') return undefined;
      if (result !== 'recheck') return result;
    }
  }

  /** Runs the backfill. Returns false if it is unfinished, or the request had to end early. */
  private async runBackfill(): Promise<boolean> {
    const { query, holdDeadline } = this.cursor;
    const read = this.backfill.read();
    // An abandoned scan still puts load on the shards that have leaders, so it keeps its admission slot. An abandoned
    // read of one key only waits, and must not hold up other keys.
    if (!query.selection.isExact) query.readAdmission.holdSlotsUntil(read);
    return (await holdDeadline.unlessEndedEarly(read)) === true;
  }

  /** Starts the watch after everything that was committed when the request arrived. */
  private async skipExistingKeys(): Promise<void> {
    const { cursor } = this;
    if (!(await cursor.syncUntilLeadersRespond())) throw this.noLeaderError();
    cursor.switchToLiveChanges(cursor.ahead);
  }

  /**
   * Validates the token, and starts a backfill if it belongs to another history. Returns false while some claims are
   * unproven.
   */
  private async validateTokenOrRestart(isUrgent: boolean): Promise<boolean> {
    if ((await this.cursor.resetIfRefuted(isUrgent)) && !(await this.backfill.fixTargetRevisions()))
      throw this.noLeaderError();
    return this.cursor.tokenProof.areAllClaimsProven;
  }

  /**
   * Asks the leaders for their revisions, but waits only briefly, so that the caller can check for changes meanwhile.
   */
  private async syncWithLeadersBriefly(): Promise<void> {
    this.cursor.query.readAdmission.releaseBeforeWaiting();
    this.leaderSync ??= this.cursor.syncWithLeaders(this.unsyncedShards).then((silentShards) => {
      this.unsyncedShards = silentShards;
      this.leaderSync = undefined;
    });
    await withDeadline(
      this.cursor.deps.clock,
      Math.min(leaderSyncWaitMs, this.cursor.remainingMs),
      this.leaderSync,
      undefined,
    );
  }

  private noLeaderError(unconfirmedShards: readonly number[] = []): RingraftError {
    const { feed } = this.cursor;
    const silentShards = this.cursor.shards
      .filter((shard, shardIndex) => !feed.isInContact(shard) || unconfirmedShards.includes(shardIndex))
      .map(({ shardId }) => shardId);
    return new RingraftError(
      'NO_LEADER',
      `no leader is responding for ${silentShards.length === 1 ? 'shard' : 'shards'} ${silentShards.join(', ')}; check that the nodes are up`,
    );
  }

  /** Adds the live changes to the response. */
  private async addLiveChanges(): Promise<WatchResult | NextStep> {
    const { feed } = this.cursor;
    const { events, readAdmission } = this.cursor.query;
    const { updateCount } = feed;
    const updates = await this.collectUpdates();
    if (updates === undefined) {
      if ((await this.validateTokenOrRestart(true)) && (await this.backfill.fixTargetRevisions())) return 'recheck';
      return this.cursor.buildResult(false);
    }
    if (this.needsReadAdmission(updates)) await readAdmission.acquire('values');
    const isComplete = await this.addUpdates(updates);
    if (!isComplete) return this.cursor.buildResult(false);
    if (this.leaderHasMoreChanges) return this.cursor.buildResult(false);
    if (events.count === 0) readAdmission.releaseBeforeWaiting();
    return this.decideNextStep(updateCount);
  }

  /**
   * Whether sending the changes needs reads or much memory. Reads of a shard without a leader do not count, because
   * they would occupy an admission slot for nothing.
   */
  private needsReadAdmission(updates: readonly ShardUpdate[]): boolean {
    let bytes = 0;
    for (const [shardIndex, { changes }] of updates.entries()) {
      for (const change of changes) {
        bytes += eventBytesOf(change);
        if (bytes > maxUnadmittedBytes) return true;
        if (lacksValue(change) && !this.cursor.feed.isLeaderContactLost(this.cursor.shards[shardIndex] as ShardFeed))
          return true;
      }
    }
    return false;
  }

  /**
   * Decides, once all known changes are added, whether to respond, look again or wait. `updateCount` is the feed's count
   * from before the changes were collected.
   */
  private async decideNextStep(updateCount: number): Promise<WatchResult | NextStep> {
    const { feed } = this.cursor;
    const { events } = this.cursor.query;
    const hasAllLeaders = this.unsyncedShards.length === 0 && !this.isWithoutLeader;
    const isCurrent =
      hasAllLeaders &&
      this.cursor.tokenProof.areAllClaimsProven &&
      this.cursor.shards.every((shard, shardIndex) => {
        const since = this.cursor.since[shardIndex] as number;
        return feed.isInContact(shard) && shard.revision >= since && (this.cursor.ahead[shardIndex] as number) <= since;
      });
    // The skipped shard became known, or its claim proven, while the other shards were processed.
    if (isCurrent && this.hasSkippedShard) return 'recheck';
    const { remainingMs } = this.cursor;
    const hasContent = events.count > 0 || this.cursor.isReset;
    if (isCurrent && (hasContent || !this.cursor.isCaughtUpSent)) return this.cursor.buildResult(true);
    if (remainingMs === 0) return this.cursor.buildResult(isCurrent);
    if (!isCurrent) {
      if (hasContent && !(await this.waitForCatchUp())) return this.cursor.buildResult(false);
      if (!hasContent) await (hasAllLeaders ? feed.waitForUpdate(remainingMs, updateCount) : this.cursor.backOff());
      return 'recheck';
    }
    // A waiting request is woken only by future changes, so it must not wait if any have arrived since they were last
    // collected.
    if (!this.cursor.shards.every(({ revision }, shardIndex) => revision === this.cursor.since[shardIndex]))
      return 'recheck';
    this.cursor.query.onWait();
    return 'wait';
  }

  private caughtUpDeadlineMs: number | undefined;

  private async waitForCatchUp(): Promise<boolean> {
    const { clock, watch } = this.cursor.deps;
    this.caughtUpDeadlineMs ??= clock.nowMs() + caughtUpWaitMs;
    const remainingMs = Math.min(this.cursor.remainingMs, this.caughtUpDeadlineMs - clock.nowMs());
    if (remainingMs <= 0) return false;
    await watch.feed.waitForUpdate(remainingMs);
    return true;
  }

  /**
   * For each shard, the changes after the cursor and the revision up to which they are complete. Returns undefined if a
   * backfill is needed.
   */
  private async collectUpdates(): Promise<readonly ShardUpdate[] | undefined> {
    const { feed } = this.cursor;
    const updates: ShardUpdate[] = [];
    const evictedShards: number[] = [];
    this.isWithoutLeader = false;
    this.hasSkippedShard = false;
    this.leaderHasMoreChanges = false;
    for (const [shardIndex, shard] of this.cursor.shards.entries()) {
      const since = this.cursor.since[shardIndex] as number;
      // Skips a shard that the feed does not know yet, whose feed is behind the token, or whose claim is unproven.
      if (
        !shard.isRevisionKnown ||
        shard.revision < (this.cursor.ahead[shardIndex] as number) ||
        !this.cursor.tokenProof.isProven(shardIndex)
      ) {
        this.hasSkippedShard = true;
        updates.push({ revision: since, changes: [] });
        continue;
      }
      const cachedChanges = feed.changesSince(shard, since);
      if (cachedChanges === undefined) evictedShards.push(shardIndex);
      updates.push({
        revision: cachedChanges === undefined ? since : shard.revision,
        changes: this.filterSelected(cachedChanges ?? []),
      });
    }
    return evictedShards.length === 0 || (await this.fetchFromLeaders(evictedShards, updates)) ? updates : undefined;
  }

  private filterSelected<Keyed extends { readonly key: Buffer }>(changes: readonly Keyed[]): readonly Keyed[] {
    const { selection } = this.cursor.query;
    return changes.length === 0 ? changes : changes.filter(({ key }) => isSelected(selection, key));
  }

  /**
   * Fetches from the leaders the changes that this node no longer has. Returns false if a leader no longer has them
   * either.
   */
  private async fetchFromLeaders(shardIndexes: readonly number[], updates: ShardUpdate[]): Promise<boolean> {
    const pendingRevisions = new Map(
      shardIndexes.map((shardIndex) => [shardIndex, this.cursor.since[shardIndex] as number]),
    );
    const changesByShard = new Map(shardIndexes.map((shardIndex): [number, ChangeRingEntry[]] => [shardIndex, []]));
    await this.cursor.query.readAdmission.acquire('changes');
    while (pendingRevisions.size > 0) {
      const responses = await this.cursor.fetchChangesAfter(pendingRevisions);
      for (const [shardIndex, revision] of [...pendingRevisions]) {
        const shardChanges = responses.get(shardIndex);
        if (shardChanges !== 'later' && shardChanges?.isForgotten === true) return false;
        pendingRevisions.delete(shardIndex);
        if (!this.acceptLeaderResponse(shardChanges, revision, shardIndex)) continue;
        const changes = changesByShard.get(shardIndex) as ChangeRingEntry[];
        append(
          changes,
          this.filterSelected(shardChanges.changes).map((change) => this.copyWithinValueBudget(change)),
        );
        // Fetching continues up to `ahead` only for a watcher that may already have changes up to there. Doing so for
        // other watchers would make each page cost as much as their whole lag.
        if (this.cursor.mayHaveChangesAhead && shardChanges.revision < (this.cursor.ahead[shardIndex] as number))
          pendingRevisions.set(shardIndex, shardChanges.revision);
        else {
          this.leaderHasMoreChanges ||= shardChanges.hasMore === true;
          updates[shardIndex] = { revision: shardChanges.revision, changes };
        }
      }
    }
    return true;
  }

  /** Whether a leader's response for a shard can be used; if not, records why. `revision` is the one in the request. */
  private acceptLeaderResponse(
    shardChanges: ShardChanges | 'later' | undefined,
    revision: number,
    shardIndex: number,
  ): shardChanges is ShardChanges {
    const ahead = this.cursor.ahead[shardIndex] as number;
    if (shardChanges === 'later') this.leaderHasMoreChanges = true;
    // A new leader may be behind what the watcher has received, and would send an older change of a key.
    else if (shardChanges === undefined || (shardChanges.revision < ahead && shardChanges.revision <= revision))
      this.isWithoutLeader = true;
    else return true;
    return false;
  }

  private copyWithinValueBudget(change: ShardChange): ChangeRingEntry {
    this.keptValueBytes += change.value.length;
    const isDropped = change.value.length > 0 && this.keptValueBytes > maxKeptValueBytes;
    return toChangeRingEntry(isDropped ? { ...change, lacksValue: true } : change);
  }

  /** Adds the newest change of each key to the response. Returns false if not all fit. */
  private async addUpdates(updates: readonly ShardUpdate[]): Promise<boolean> {
    this.readDeadlineMs = this.cursor.deps.clock.nowMs() + valueReadWaitMs;
    for (const [shardIndex, { revision, changes }] of updates.entries()) {
      // Fast path, since most shards have no change for a given watcher.
      if (changes.length === 0) {
        this.cursor.advance(shardIndex, revision);
        continue;
      }
      const outcome = await this.addShardChanges(newestOfEachKey(changes), shardIndex);
      if (outcome === 'added') {
        this.cursor.advance(shardIndex, revision);
        continue;
      }
      // Older changes of keys that changed again were skipped, so the watcher has to reach this revision.
      this.cursor.raiseCatchUpRevision(shardIndex, revision);
      if (outcome === 'page full') return false;
      // The changes of other shards do not wait for this one.
      this.isWithoutLeader = true;
    }
    return true;
  }

  /** Adds the changes of one shard until one cannot be added. */
  private async addShardChanges(changes: Iterable<ChangeRingEntry>, shardIndex: number): Promise<AddOutcome> {
    const { readAdmission, events } = this.cursor.query;
    for (const change of changes) {
      if (lacksValue(change) && events.count > 0 && readAdmission.isBudgetSpent()) {
        readAdmission.recordTruncation();
        return 'page full';
      }
      const outcome = await this.addChange(change, shardIndex);
      if (outcome !== 'added') return outcome;
      this.cursor.advance(shardIndex, change.revision);
    }
    return 'added';
  }

  private async tryReadValue({ key, revision }: ChangeRingEntry): Promise<boolean> {
    const { clock, watch } = this.cursor.deps;
    const read = watch.read(key, revision).then(
      () => true,
      (error: unknown) => {
        if (hasCode(error, unavailableCodes)) return false;
        throw error;
      },
    );
    const isRead = await withDeadline(clock, Math.max(0, this.readDeadlineMs - clock.nowMs()), read, false);
    // Each successful read extends the deadline, because it shows that the leader is responding.
    if (isRead) this.readDeadlineMs = clock.nowMs() + valueReadWaitMs;
    return isRead;
  }

  private async addChange(change: ChangeRingEntry, shardIndex: number): Promise<AddOutcome> {
    const add = (sentChange: ChangeRingEntry): AddOutcome =>
      this.cursor.addChangeEvent(sentChange) ? 'added' : 'page full';
    if (!lacksValue(change)) return add(change);
    if (!(await this.tryReadValue(change))) return 'later';
    const stored = await this.cursor.deps.watch.read(change.key, change.revision);
    if (stored === undefined) {
      // The key has expired, or was deleted. A removal that has a revision is sent later, and the watcher is not caught up until then.
      if ((await this.cursor.syncWithLeaders([shardIndex])).length > 0) return 'later';
      if (change.expiresAtMs === 0) return 'added';
      const isRemoved = await isRemovedAfter(this.cursor, shardIndex, change.key, change.revision);
      if (isRemoved === undefined) return 'later';
      return isRemoved ? 'added' : add({ ...change, kind: KeyChange.Expire });
    }
    // If the key has changed again, the newer value is not sent out of order: it follows with its own change.
    if (stored.revision === change.revision) return add({ ...change, ...stored });
    this.cursor.raiseCatchUpRevision(shardIndex, stored.revision);
    return 'added';
  }
}

type ShardUpdate = { readonly revision: number; readonly changes: readonly ChangeRingEntry[] };
