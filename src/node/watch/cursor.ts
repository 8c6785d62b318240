/**
 * The cursor: a watcher's position while one of its requests is served. It is decoded from the resume token, advanced
 * by live changes (`watch-request.ts`) or by a backfill (`backfill.ts`), and encoded as the next token.
 */
import { type Clock, type NodeId, RingraftError, type ShardId } from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import { changeWords, KeyChange, type ResetReason, type ShardChanges } from '../../protocol/wire/index.js';
import type { Change } from '../../storage/state-machine/index.js';
import type { BucketFeed, ShardFeed } from './bucket-feed.js';
import type { BucketWatch, ShardAt } from './bucket-watch.js';
import type { ChangeRequests } from './change-requests.js';
import { HoldDeadline } from './hold-deadline.js';
import type { Leaders } from './leaders.js';
import type { WatchAnswer } from './response-format.js';
import { decodePlace, encodePlace, hasIdentity, newestOf, type Reading, type Revisions } from './resume-token.js';
import { afterSplits } from './split-positions.js';
import { TokenProof } from './token-proof.js';
import type { ActiveWatchQuery } from './watch-source.js';
import type { Woken } from './watcher-groups.js';

export type CursorQuery = ActiveWatchQuery & {
  readonly selectionNumber: number;
  readonly maxTokenLength?: number | undefined;
  /** The position of a group that was woken from waiting; undefined for a request that has just arrived. */
  readonly woken: Woken | undefined;
  /**
   * Called when the watcher is caught up and there is nothing to send. From this call on, every matching change wakes
   * it.
   */
  readonly onWait: () => void;
};

/** The dependencies that all watchers of a bucket share. */
export type WatchRequestParts = {
  readonly clock: Clock;
  readonly client: Pick<RingraftClient, 'getMany' | 'scan'>;
  readonly questions: Pick<ChangeRequests, 'ask'>;
  readonly leaders: Leaders;
  readonly shardAt: ShardAt;
  /** The number of shards that the cluster was bootstrapped with. */
  readonly minShards: number;
  readonly watch: BucketWatch;
};

const retryMs = 50;
/** The size limit of one leader's response for one watcher. */
const maxChangeBytes = 256 * 1024;

export class Cursor {
  readonly shards: readonly ShardFeed[];
  readonly holdDeadline: HoldDeadline;
  readonly feed: BucketFeed;
  /** `since` and `ahead` hold one revision per entry of `shards`: see `Place`. */
  private place: { since: number[]; ahead: number[]; reading: Reading | undefined };
  /**
   * Whether the watcher may already have changes up to `ahead`. An example is a mirror that was interrupted within a
   * page.
   */
  readonly mayHaveAhead: boolean;
  /** The watcher has been told that it is caught up at `since`. */
  private wasTold: boolean;
  /** Set if the watcher must discard what it has. */
  private reset: { readonly reason: ResetReason | undefined } | undefined;
  readonly proof: TokenProof;
  /**
   * The request's token had no failover numbers, so its revisions may stay ahead of the shards' forever. The next token
   * gets failover numbers only if all are known.
   */
  private readonly mayLackNumbers: boolean;
  /** The last response that `told` built lacks its failover numbers: see `named`. */
  private lacksNumbers = false;
  /** The watcher has no usable position yet. */
  private lacksPlace: boolean;
  /** The indexes of the shards whose leaders must report their revisions before anything is sent. */
  readonly unsure: readonly number[] = [];

  constructor(
    readonly parts: WatchRequestParts,
    readonly query: CursorQuery,
  ) {
    const { watch, clock, shardAt } = parts;
    const { selection, bucket, since, selectionNumber, woken, foreign } = query;
    const { shards } = watch.feed;
    this.feed = watch.feed;
    const only = selection.isExact ? shardAt(ringHash(selection.prefix)) : undefined;
    this.shards = only === undefined ? shards : shards.filter(({ shardId }) => shardId === only);
    const held = { timeoutMs: query.timeoutMs, hasWaited: woken !== undefined, hasBeat: query.hasBeat === true };
    this.holdDeadline = new HoldDeadline(clock, watch.feed, this.shards, held);
    const start = this.shards.map((shard) => (woken === undefined ? 0 : (woken.get(shard) ?? shard.revision)));
    this.place = { since: start, ahead: [...start], reading: undefined };
    this.wasTold = woken !== undefined;
    const given = since === undefined || (foreign !== undefined && hasIdentity(since)) ? undefined : decodePlace(since);
    if (given !== undefined && given.selection !== selectionNumber) {
      throw new RingraftError(
        'BAD_REQUEST',
        'the resume token belongs to a watch of other keys or of another cluster; use the same prefix and filter, or start without a token',
      );
    }
    const ids = this.shards.map(({ shardId }) => shardId);
    const { place, unsure, claims, isExpired } = afterSplits(
      given?.bucketId === bucket.id ? given : undefined,
      ids,
      parts.minShards,
    );
    this.unsure = unsure;
    this.mayHaveAhead = given?.ahead !== undefined && given.isAheadUnsent !== true;
    const isSame = place?.bucketId === bucket.id && place.since.length === this.shards.length;
    this.lacksPlace = woken === undefined && !isSame;
    if (since !== undefined && this.isNew) this.reset = { reason: isExpired ? 'expired' : foreign };
    this.proof = new TokenProof({ clock, feed: watch.feed, shards: this.shards }, claims);
    this.mayLackNumbers = isSame && claims === undefined;
    if (place === undefined || this.isNew) return;
    this.place = { since: [...place.since], ahead: [...(place.ahead ?? place.since)], reading: place.reading };
    this.wasTold = place.isTold;
  }

  get since(): Revisions {
    return this.place.since;
  }

  get ahead(): Revisions {
    return this.place.ahead;
  }

  /** The progress of the backfill, if one is running. */
  get reading(): Reading | undefined {
    return this.place.reading;
  }

  get isNew(): boolean {
    return this.lacksPlace;
  }

  get isTold(): boolean {
    return this.wasTold;
  }

  get isReset(): boolean {
    return this.reset !== undefined;
  }

  /** Whether a caught-up watcher still has all that the feed has, so that it can wait for the feed's next change. */
  get isAtHead(): boolean {
    const { feed, since } = this;
    const isAt = (shard: ShardFeed, at: number): boolean => shard.revision === since[at] && feed.isHeard(shard);
    return !this.parts.watch.isReleased && this.shards.every(isAt);
  }

  /** All of a caught-up watcher's position. */
  get position(): Woken {
    return new Map(this.shards.map((shard, at) => [shard, this.since[at] as number]));
  }

  /** Records that the watcher has been sent the shard's changes up to the revision. */
  advance(at: number, revision: number): void {
    this.place.since[at] = Math.max(this.since[at] as number, revision);
  }

  /** Records that the watcher is not caught up before it has reached the revision. */
  mustReach(at: number, revision: number): void {
    this.place.ahead[at] = Math.max(this.ahead[at] as number, revision);
  }

  /** Starts a backfill, or records its progress. */
  noteReading(reading: Reading): void {
    this.place.reading = reading;
  }

  /** Ends the backfill, or skips it. The watcher goes on with the changes after these revisions. */
  startLive(revisions: Revisions): void {
    this.place.since = [...revisions];
    this.place.reading = undefined;
    this.lacksPlace = false;
  }

  /** Discards the page so far, and makes the watcher discard all that it has. */
  startOver(reason: ResetReason): void {
    this.query.events.clear();
    this.place.since = this.shards.map(() => 0);
    this.reset = { reason: reason === 'diverged' ? reason : (this.reset?.reason ?? reason) };
  }

  /** Makes the response report `isCaughtUp` even if nothing has changed. */
  forgetTold(): void {
    this.wasTold = false;
  }

  get leftMs(): number {
    const isEnded = this.parts.watch.isReleased || this.query.turns.request?.isCancelled === true;
    return isEnded ? 0 : this.holdDeadline.leftMs;
  }

  rest(): Promise<void> {
    this.query.turns.release();
    return new Promise((resolve) => this.parts.clock.after(Math.min(retryMs, this.leftMs), resolve));
  }

  /**
   * Fetches one page of the removals after `revision`; undefined if the shard's leader does not respond, or is busy.
   */
  async removalsAfter({ shardId }: ShardFeed, revision: number): Promise<ShardChanges | undefined> {
    const { questions, leaders } = this.parts;
    const node = leaders.of(shardId);
    if (node === undefined) return undefined;
    const answer = await questions.ask(node, {
      shards: [shardId],
      since: [revision + 1],
      waitMs: 0,
      isFresh: false,
      removals: true,
      isOver: false,
      bucketId: this.query.bucket.id,
    });
    const told = answer?.shards[0];
    if (answer === undefined || answer.notLed.length > 0) leaders.noteWrong(shardId, node, undefined);
    return told;
  }

  /**
   * Fetches the changes after the given revisions, by shard index, with one request per leader. A shard is missing from
   * the result if its leader was unreachable, and is `later` if the leader's response was full.
   */
  async changesAfter(revisions: ReadonlyMap<number, number>): Promise<ReadonlyMap<number, ShardChanges | 'later'>> {
    const { questions, leaders } = this.parts;
    const {
      bucket,
      selection: { prefix, isExact },
    } = this.query;
    const told = new Map<number, ShardChanges | 'later'>();
    const shardAt = (at: number): ShardId => (this.shards[at] as ShardFeed).shardId;
    const ask = async (node: NodeId, places: readonly number[]): Promise<void> => {
      const shards = places.map(shardAt);
      const since = places.map((at) => (revisions.get(at) as number) + 1);
      const asked = { shards, since, waitMs: 0, isFresh: false, removals: false, isOver: false, bucketId: bucket.id };
      const answer = await questions.ask(node, { ...asked, prefix, isExact, maxBytes: maxChangeBytes });
      const answered = new Map(answer?.shards.map((one) => [one.shard, one]));
      for (const at of places) {
        const one = answered.get(shardAt(at));
        const wrongAt = one === undefined ? (answer?.notLed.indexOf(shardAt(at)) ?? -1) : -1;
        if (answered.size > 0 && wrongAt < 0) told.set(at, one ?? 'later');
        else leaders.noteWrong(shardAt(at), node, (answer?.leaders[wrongAt] || undefined) as NodeId | undefined);
      }
    };
    const byNode = new Map<NodeId, number[]>();
    for (const at of revisions.keys()) {
      const node = leaders.of(shardAt(at));
      if (node === undefined) continue;
      const places = byNode.get(node) ?? [];
      places.push(at);
      byNode.set(node, places);
    }
    await Promise.all([...byNode].map(([node, places]) => ask(node, places)));
    return told;
  }

  /**
   * Raises `ahead` to the leaders' current revisions, so that the watcher is not caught up before it has reached them.
   * Returns the indexes of the shards for which that failed.
   */
  async reach(places: readonly number[]): Promise<readonly number[]> {
    const { shards, feed, ahead } = this;
    const silent = new Set(await feed.confirm(places.map((at) => shards[at] as ShardFeed)));
    const isSilent = (at: number): boolean => silent.has(shards[at] as ShardFeed) || !this.proof.isProven(at);
    // A reset replaces the array. The revisions then belong to the history that the watcher has left.
    for (const at of places) if (!isSilent(at) && ahead === this.ahead) this.mustReach(at, shards[at]?.revision ?? 0);
    return places.filter(isSilent);
  }

  /** Repeats `reach` until all leaders have responded. Returns false on timeout. */
  async reachNow(places = this.places): Promise<boolean> {
    let silent = await this.reach(places);
    while (silent.length > 0) {
      if (this.leftMs === 0) return false;
      await this.rest();
      silent = await this.reach(silent);
    }
    return true;
  }

  get places(): readonly number[] {
    return [...this.shards.keys()];
  }

  add(change: Change): boolean {
    const { kind, key, value, revision, expiresAtMs, isLeased } = change;
    const event = { op: changeWords[kind], key, revision, expiresAtMs };
    if (kind !== KeyChange.Put) return this.query.events.add(event);
    return this.query.events.add({ ...event, ...(value && { value }), ...(isLeased && { isLeased }) });
  }

  told(isCaughtUp: boolean): WatchAnswer {
    const { since, ahead, reading } = this;
    const { identity, maxTokenLength = Number.POSITIVE_INFINITY } = this.query;
    const found = identity && newestOf(this).map((revision, at) => this.proof.numberAt(at, revision));
    const numbers = found?.every((number) => number !== undefined) ? found : undefined;
    this.lacksNumbers = found !== undefined && numbers === undefined && !this.mayLackNumbers;
    const isAhead = ahead.some((revision, at) => revision > (since[at] as number));
    const place = {
      bucketId: this.query.bucket.id,
      selection: this.query.selectionNumber,
      since,
      reading,
      ahead: isAhead ? ahead : undefined,
      isAheadUnsent: isAhead && !this.mayHaveAhead,
      isTold: isCaughtUp,
      identity,
    };
    const token = encodePlace({ ...place, numbers });
    const { isReset } = this;
    const resetReason = this.reset?.reason;
    return {
      since: token.length > maxTokenLength ? encodePlace(place) : token,
      isCaughtUp,
      isReset,
      ...(resetReason && { resetReason }),
    };
  }

  /**
   * Completes a response from `told` with the failover number of each shard. Throws NO_LEADER if one is unavailable;
   * the watcher then repeats its request.
   */
  async named(answer: WatchAnswer): Promise<WatchAnswer> {
    if (!this.lacksNumbers) return answer;
    await this.proof.learn(newestOf(this));
    const named = this.told(answer.isCaughtUp);
    if (!this.lacksNumbers) return named;
    throw new RingraftError('NO_LEADER', 'a shard leader stopped responding; retry the watch');
  }

  /** Validates the token's claims (`TokenProof.judge`). If one is refuted, resets the cursor and returns true. */
  async isRefuted(isUrgent: boolean): Promise<boolean> {
    let isRefuted = await this.proof.judge(isUrgent);
    while (isUrgent && !this.proof.isComplete && this.leftMs > 0) {
      await this.rest();
      isRefuted = await this.proof.judge(isUrgent);
    }
    if (!isRefuted) return false;
    this.startOver('diverged');
    this.place.ahead = [...this.since];
    this.place.reading = undefined;
    this.wasTold = false;
    this.lacksPlace = true;
    return true;
  }
}
