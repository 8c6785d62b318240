/**
 * The cursor: a watcher's position while one of its requests is served. It is decoded from the resume token, advanced
 * by live changes (`watch-request.ts`) or by a backfill (`backfill.ts`), and encoded as the next token.
 */
import { type Clock, type NodeId, RingraftError, type ShardId } from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import {
  changeWords,
  KeyChange,
  type MapBucket,
  type ResetReason,
  type ShardChanges,
  type WatchedVersions,
} from '../../protocol/wire/index.js';
import type { Change } from '../../storage/state-machine/index.js';
import type { ShardFeed } from './bucket-feed.js';
import type { BucketWatch, ShardAt } from './bucket-watch.js';
import type { ChangeRequests } from './change-requests.js';
import { HoldDeadline } from './hold-deadline.js';
import type { Leaders } from './leaders.js';
import type { Selection } from './prefix-index.js';
import type { ReadAdmission } from './read-admission.js';
import type { EventSink, Pages, WatchAnswer } from './response-format.js';
import { decodePlace, encodePlace, hasIdentity, type Identity, newestOf, type Reading } from './resume-token.js';
import { afterSplits } from './split-positions.js';
import { TokenProof } from './token-proof.js';
import type { Woken } from './watcher-groups.js';

export type WatchQuery<Message = unknown> = {
  readonly bucket: MapBucket;
  readonly selection: Selection;
  /** The resume token of the last response. Without one, the watch starts with the existing keys. */
  readonly since: string | undefined;
  readonly timeoutMs: number;
  /** The response reports `isCaughtUp` only once it includes everything that was committed before the request. */
  readonly isFresh: boolean;
  /** Without `since`: the watcher wants no existing keys, only later changes. */
  readonly isFromNow?: boolean | undefined;
  /** For an ordered bucket: see `versionsHeader`. */
  readonly versions?: WatchedVersions | undefined;
  /**
   * The watcher may hold the last copy of the data. Until its token is validated against every shard, it gets no
   * response other than NO_LEADER.
   */
  readonly isStrict?: boolean | undefined;
  /** The watcher retries on its own, so even a request without a token may be ended before its timeout. */
  readonly hasBeat?: boolean | undefined;
  /** The watcher is another site that also writes the bucket. It receives the encoded CRDT objects. */
  readonly isForSite?: boolean;
  /** With `isForSite`: a token up to which every node of the other site has all changes. */
  readonly settled?: string | undefined;
  readonly pages: Pages<Message>;
};

/** A watch request while its response is being built. */
export type ActiveWatchQuery = Omit<WatchQuery, 'pages'> & {
  readonly events: EventSink;
  readonly turns: ReadAdmission;
  /** The identity for the response's token. Without one, the token has the format of release 0.2. */
  readonly identity?: Identity | undefined;
  /** Why `since` does not belong to this bucket (`IdentityCheck`); undefined if there is no sign of that. */
  readonly foreign?: ResetReason | undefined;
};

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
  /** `since` and `ahead` hold one revision per entry of `shards`: see `Place`. */
  since: number[];
  ahead: number[];
  /**
   * Whether the watcher may already have changes up to `ahead`. An example is a mirror that was interrupted within a
   * page.
   */
  readonly mayHaveAhead: boolean;
  reading: Reading | undefined;
  /** The watcher has been told that it is caught up at `since`. */
  isTold: boolean;
  isReset = false;
  resetReason: ResetReason | undefined;
  readonly proof: TokenProof;
  /**
   * The request's token had no failover numbers, so its revisions may stay ahead of the shards' forever. The next token
   * gets failover numbers only if all are known.
   */
  private readonly mayLackNumbers: boolean;
  /** The last response that `told` built lacks its failover numbers: see `named`. */
  private lacksNumbers = false;
  /** The watcher has no usable position yet. */
  isNew: boolean;
  /** The indexes of the shards whose leaders must report their revisions before anything is sent. */
  readonly unsure: readonly number[] = [];

  constructor(
    readonly parts: WatchRequestParts,
    readonly query: CursorQuery,
  ) {
    const { watch, clock, shardAt } = parts;
    const { selection, bucket, since, selectionNumber, woken, foreign } = query;
    const { shards } = watch.feed;
    const only = selection.isExact ? shardAt(ringHash(selection.prefix)) : undefined;
    this.shards = only === undefined ? shards : shards.filter(({ shardId }) => shardId === only);
    const held = { timeoutMs: query.timeoutMs, hasWaited: woken !== undefined, hasBeat: query.hasBeat === true };
    this.holdDeadline = new HoldDeadline(clock, watch.feed, this.shards, held);
    this.since = this.shards.map((shard) => (woken === undefined ? 0 : (woken.get(shard) ?? shard.revision)));
    this.ahead = [...this.since];
    this.isTold = woken !== undefined;
    const given = since === undefined || (foreign !== undefined && hasIdentity(since)) ? undefined : decodePlace(since);
    if (given !== undefined && given.selection !== selectionNumber) {
      throw new RingraftError('BAD_REQUEST', '"since" is the token of a watch of other keys, or of another cluster');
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
    this.isNew = woken === undefined && !isSame;
    this.isReset = since !== undefined && this.isNew;
    if (this.isReset) this.resetReason = isExpired ? 'expired' : foreign;
    this.proof = new TokenProof({ clock, feed: watch.feed, shards: this.shards }, claims);
    this.mayLackNumbers = isSame && claims === undefined;
    if (place === undefined || this.isNew) return;
    this.since = [...place.since];
    this.ahead = [...(place.ahead ?? place.since)];
    this.isTold = place.isTold;
    this.reading = place.reading;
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
      ...{ shards: [shardId], since: [revision + 1], waitMs: 0, isFresh: false },
      ...{ removals: true, isOver: false, bucketId: this.query.bucket.id },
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
    const { shards, ahead, parts } = this;
    const silent = new Set(await parts.watch.feed.confirm(places.map((at) => shards[at] as ShardFeed)));
    const isSilent = (at: number): boolean => silent.has(shards[at] as ShardFeed) || !this.proof.isProven(at);
    for (const at of places) {
      if (!isSilent(at)) ahead[at] = Math.max(shards[at]?.revision ?? 0, ahead[at] as number);
    }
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
      ...{ bucketId: this.query.bucket.id, selection: this.query.selectionNumber, since, reading },
      ahead: isAhead ? ahead : undefined,
      isAheadUnsent: isAhead && !this.mayHaveAhead,
      isTold: isCaughtUp,
      identity,
    };
    const token = encodePlace({ ...place, numbers });
    const { isReset, resetReason } = this;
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
    throw new RingraftError('NO_LEADER', 'the leader of a shard that was just read does not answer');
  }

  /** Validates the token's claims (`TokenProof.judge`). If one is refuted, resets the cursor and returns true. */
  async isRefuted(isUrgent: boolean): Promise<boolean> {
    let isRefuted = await this.proof.judge(isUrgent);
    while (isUrgent && !this.proof.isComplete && this.leftMs > 0) {
      await this.rest();
      isRefuted = await this.proof.judge(isUrgent);
    }
    if (!isRefuted) return false;
    this.query.events.clear();
    this.since = this.shards.map(() => 0);
    this.ahead = [...this.since];
    this.reading = undefined;
    this.isTold = false;
    this.isNew = true;
    this.isReset = true;
    this.resetReason = 'diverged';
    return true;
  }
}
