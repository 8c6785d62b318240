/**
 * Serves one watch request on a leaderless bucket. Such a bucket has no revisions, so the resume token holds a version
 * vector per shard, taken from the replicas that served it. After a split both halves continue from the vector of the
 * whole shard, so older tokens stay valid.
 *
 * Invariant: every write that the token covers is reflected in this response or an earlier one.
 */
import { type BucketId, type Clock, RingraftError, type ShardId } from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { ResetReason } from '../../protocol/wire/index.js';
import {
  beyond,
  encodeObject,
  type Found,
  type FoundKey,
  joined,
  type LeaderlessBucket,
  noContext,
  shown,
  type VersionVector,
  type WatchedReplicas,
} from '../leaderless/index.js';
import { minHoldMs } from './hold-deadline.js';
import { inherited, type LeaderlessToken, readToken, writeToken } from './leaderless-token.js';
import type { Listener } from './listeners.js';
import type { Selection } from './prefix-index.js';
import { backfillKind, maxRecordsAPage } from './read-admission.js';
import type { WatchAnswer, WatchEvent } from './response-format.js';
import { partsOfToken, withIdentity } from './resume-token.js';
import type { ActiveWatchQuery } from './watch-source.js';

const retryMs = 50;
/** The polling interval for shards that have no replica on this node. */
const askEveryMs = 500;

export type LeaderlessRequestParts = {
  readonly clock: Clock;
  readonly copies: Pick<WatchedReplicas, 'arcs' | 'find' | 'isHere' | 'hasLost' | 'wallMs'>;
  readonly selectionNumber: number;
  readonly listener: Listener;
};

const wrong = (): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    'invalid resume token for this bucket; use the token of an earlier watch of it, or start without one',
  );

/** The intersection of two version vectors. */
function common(one: VersionVector, other: VersionVector): VersionVector {
  const both = new Map<number, number>();
  for (const [actor, number] of one) {
    const least = Math.min(number, other.get(actor) ?? 0);
    if (least > 0) both.set(actor, least);
  }
  return both;
}

/**
 * Whether this site wrote part of the object; `seen` has only this site's actors. Data that came only from the other
 * site is not echoed back.
 */
const isOfSite = ({ object: { entries, context } }: FoundKey, seen: VersionVector): boolean =>
  entries.some(({ actor }) => seen.has(actor)) || [...context.keys()].some((actor) => seen.has(actor));

export class LeaderlessRequest {
  private readonly endsMs: number;
  private arcs: WatchedReplicas['arcs'];
  private shards: readonly ShardId[];
  private seen = new Map<ShardId, VersionVector>();
  /** During a full listing: the last key that was sent. Undefined once the listing is complete. */
  private last: Buffer | undefined = Buffer.alloc(0);
  private isTold = false;
  private isReset = false;
  private resetReason: ResetReason | undefined;
  /** The token has an identity, and it is not yet known whether the cluster still has all its dots. */
  private isUnproven = false;
  /**
   * Dots that the watcher has seen and a replica lacks, while a node that may have them is unreachable. The token
   * carries them until it is known whether they are lost.
   */
  private missing = new Map<ShardId, VersionVector>();
  /** The start of the current series of lookups in which some shard had no reachable replica. */
  private failingSinceMs: number | undefined;

  constructor(
    private readonly parts: LeaderlessRequestParts,
    private readonly query: ActiveWatchQuery & { readonly bucket: LeaderlessBucket },
  ) {
    const { since, timeoutMs, isFresh } = query;
    if (isFresh) throw new RingraftError('BAD_REQUEST', 'a watch of a leaderless bucket does not support "fresh"');
    if (query.isFromNow === true) {
      throw new RingraftError('BAD_REQUEST', 'a watch of a leaderless bucket cannot skip the existing keys');
    }
    this.endsMs = parts.clock.nowMs() + timeoutMs;
    this.arcs = parts.copies.arcs;
    this.shards = this.watchedShards;
    if (since === undefined) return;
    const { identity, rest } = partsOfToken(since);
    if (identity !== undefined && query.foreign !== undefined) this.isReset = true;
    else this.goOn(Buffer.from(query.isForSite === true ? since : rest, 'base64url'));
    if (this.isReset) this.resetReason = query.foreign;
    else this.isUnproven = identity !== undefined;
  }

  private get watchedShards(): readonly ShardId[] {
    const { isExact, prefix } = this.query.selection;
    return isExact ? [this.arcs.shardAt(ringHash(prefix))] : this.arcs.shards;
  }

  /** Assigns the vectors of this layout, or of an older one, to the watched shards. Empty vectors are left out. */
  private byShard(vectors: readonly VersionVector[]): Map<ShardId, VersionVector> {
    const all = vectors.length === 0 ? [] : inherited(this.shards, vectors);
    return new Map(all.flatMap((vector, at) => (vector.size === 0 ? [] : [[this.shards[at] as ShardId, vector]])));
  }

  /** Returns whether the node has split its shards since the last call. */
  private followSplits(): boolean {
    const { arcs } = this.parts.copies;
    const { shards } = this;
    if (arcs.shards.length === this.arcs.shards.length) return false;
    this.arcs = arcs;
    this.shards = this.watchedShards;
    this.seen = this.byShard(shards.map((shardId) => this.seen.get(shardId) ?? noContext));
    this.missing = this.byShard(shards.map((shardId) => this.missing.get(shardId) ?? noContext));
    return true;
  }

  private fits({ seen: { length } }: LeaderlessToken): boolean {
    return length === this.shards.length || (length < this.shards.length && length >= this.arcs.foundingCount);
  }

  private goOn(token: Buffer): void {
    try {
      const told = readToken(token);
      const isOfOthers = told !== undefined && told.selectionNumber !== this.parts.selectionNumber;
      // A token for another cluster or other keys is an error. A watcher that is another site gets a reset instead,
      // because it may have followed a different cluster before.
      if (isOfOthers && this.query.isForSite !== true) throw wrong();
      // The token belongs to an earlier bucket with the same name.
      if (isOfOthers || told?.bucketId !== this.query.bucket.id || !this.fits(told)) {
        this.isReset = true;
        return;
      }
      this.seen = this.byShard(told.seen);
      this.isTold = told.isTold;
      this.last = told.last;
      this.missing = this.byShard(told.missing);
    } catch (error) {
      throw error instanceof RingraftError && error.code === 'CORRUPT' ? wrong() : error;
    }
  }

  private told(isCaughtUp: boolean): WatchAnswer {
    const { isForSite, bucket } = this.query;
    const { shards, last, seen, missing } = this;
    const token = {
      bucketId: bucket.id,
      selectionNumber: this.parts.selectionNumber,
      isTold: isCaughtUp,
      last,
      seen: shards.map((shardId) => seen.get(shardId) ?? noContext),
      missing: missing.size === 0 ? [] : shards.map((shardId) => missing.get(shardId) ?? noContext),
    };
    const merge = isForSite === true ? { merge: bucket.merging.kind } : {};
    const since = withIdentity(this.query.identity, writeToken(token, shards.length > this.arcs.foundingCount));
    const resetReason = this.resetReason;
    return { since, isCaughtUp, isReset: this.isReset, ...(resetReason && { resetReason }), ...merge };
  }

  private get leftMs(): number {
    const { clock, listener } = this.parts;
    return listener.isReleased ? 0 : Math.max(0, this.endsMs - clock.nowMs());
  }

  async answer(): Promise<WatchAnswer> {
    const { events, turns } = this.query;
    for (;;) {
      const answer = this.last === undefined ? await this.changes() : await this.everything(this.last);
      if (answer !== undefined) return answer;
      if (this.last !== undefined) {
        // The page can end without an event, if it held only deleted keys. It must not end before the first key, since
        // the token would show no progress.
        if (this.last.length > 0 && turns.isSpent()) return this.told(turns.cut());
        continue;
      }
      if (this.failingSinceMs !== undefined) {
        // The changes of other shards do not wait for the silent one.
        if (events.count > 0) return this.told(false);
        continue;
      }
      if (events.count > 0 || this.isReset || !this.isTold) return this.told(true);
      if (this.leftMs === 0) return this.told(true);
      turns.release();
      const isHere = this.missing.size === 0 && this.shards.every((shardId) => this.parts.copies.isHere(shardId));
      await this.parts.listener.change(isHere ? this.leftMs : Math.min(askEveryMs, this.leftMs));
    }
  }

  private get keys(): Selection & { readonly bucketId: BucketId } {
    return { bucketId: this.query.bucket.id, ...this.query.selection };
  }

  private async find(after: Buffer | undefined): ReturnType<WatchedReplicas['find']> {
    const { turns, selection } = this.query;
    if (after !== undefined) await turns.take(backfillKind(selection));
    this.followSplits();
    const shards = this.shards.map((shardId) => ({ shardId, seen: this.seen.get(shardId) ?? noContext }));
    const beganMs = this.parts.clock.nowMs();
    const found = await this.parts.copies.find({ keys: this.keys, shards, after }, () => turns.take('leaderless'));
    // With a filter, a page that is not the last may have examined any number of keys up to its own budget.
    turns.spend(selection.filter !== undefined && found.last !== undefined ? maxRecordsAPage : found.keys.length);
    if (this.followSplits()) return this.find(after);
    this.failingSinceMs = found.shards.length < shards.length ? (this.failingSinceMs ?? beganMs) : undefined;
    return found;
  }

  /**
   * Whether the token covers writes that the cluster has lost. Other nodes are asked only if the replicas that
   * responded lack some of them.
   */
  private async hasDiverged({ shards }: Found): Promise<boolean> {
    if (!this.isUnproven) return false;
    const ahead = shards.flatMap(({ shardId, seen }) => {
      const more = beyond(joined(this.seen.get(shardId) ?? noContext, this.missing.get(shardId) ?? noContext), seen);
      return more.size === 0 ? [] : { shardId, seen: more };
    });
    const isLost = ahead.length > 0 && (await this.parts.copies.hasLost(ahead));
    for (const { shardId } of shards) this.missing.delete(shardId);
    if (isLost === undefined) for (const { shardId, seen } of ahead) this.missing.set(shardId, seen);
    this.isUnproven = shards.length < this.shards.length || this.missing.size > 0;
    return isLost === true;
  }

  private rest(): Promise<void> {
    this.query.turns.release();
    return new Promise((resolve) => this.parts.clock.after(Math.min(retryMs, this.leftMs), resolve));
  }

  /** Handles a shard with no reachable replica. The request ends early, because another node may reach one. */
  private async without(): Promise<WatchAnswer | undefined> {
    const { since, events, hasBeat } = this.query;
    const hasToken = since !== undefined || events.count > 0;
    const nowMs = this.parts.clock.nowMs();
    const isGivenUp = (hasToken || hasBeat === true) && nowMs - (this.failingSinceMs ?? nowMs) >= minHoldMs;
    if (this.leftMs > 0 && !isGivenUp) {
      await this.rest();
      return undefined;
    }
    if (hasToken) return { ...this.told(false), lacksLeader: true };
    throw new RingraftError('NO_LEADER', 'no replica of a watched shard is responding; check that the nodes are up');
  }

  private async everything(after: Buffer): Promise<WatchAnswer | undefined> {
    const found = await this.find(after);
    if (await this.hasDiverged(found)) return this.beginAnew('diverged');
    if (found.shards.length < this.shards.length) return this.without();
    const isBehind = found.shards.some(
      ({ shardId, seen }) => beyond(this.seen.get(shardId) ?? noContext, seen).size > 0,
    );
    for (const { shardId, seen } of found.shards) {
      this.seen.set(shardId, after.length === 0 ? seen : common(this.seen.get(shardId) ?? noContext, seen));
    }
    // A lagging replica may list a key whose deletion the request's token covers. The watcher first needs the lowered
    // token, in case it stops within this page.
    if (isBehind && after.length > 0 && this.query.isForSite !== true) return this.told(false);
    for (const one of found.keys) {
      const event = this.eventOf(one);
      if (event.op === 'put' && !this.query.events.add(event)) return this.told(false);
      this.last = one.key;
    }
    this.last = found.last;
    return undefined;
  }

  private beginAnew(reason: ResetReason = 'expired'): undefined {
    this.resetReason ??= reason;
    this.isUnproven = false;
    this.missing.clear();
    this.query.events.clear();
    this.isReset = true;
    this.last = Buffer.alloc(0);
    return undefined;
  }

  private async changes(): Promise<WatchAnswer | undefined> {
    const found = await this.find(undefined);
    if (await this.hasDiverged(found)) return this.beginAnew('diverged');
    if (found.shards.some(({ isForgotten }) => isForgotten)) return this.beginAnew();
    const byShard = new Map<ShardId, FoundKey[]>();
    for (const one of found.keys) {
      const shardId = this.arcs.shardAt(ringHash(one.key));
      const others = byShard.get(shardId);
      if (others === undefined) byShard.set(shardId, [one]);
      else others.push(one);
    }
    const before = this.query.events.count;
    for (const { shardId, seen } of found.shards) {
      for (const one of byShard.get(shardId) ?? []) {
        if (this.query.isForSite === true && !isOfSite(one, seen)) continue;
        if (this.query.events.add(this.eventOf(one))) continue;
        // A shard's position advances only if all its changes fit. If they exceed even an empty response, the watch
        // falls back to a full listing.
        const isStuck = before === 0 && [...byShard.keys()][0] === shardId;
        return isStuck ? this.beginAnew() : this.told(false);
      }
      this.seen.set(shardId, seen);
    }
    if (found.hasMore === true) return this.told(this.query.turns.cut());
    return found.shards.length < this.shards.length ? this.without() : undefined;
  }

  private eventOf({ key, object }: FoundKey): WatchEvent {
    // Tombstones are sent too, because the other site may still hold the deleted value.
    if (this.query.isForSite === true) {
      return { op: 'put', key, value: encodeObject(object), revision: 0, expiresAtMs: 0 };
    }
    const { kind } = this.query.bucket.merging;
    const view = shown(object, kind, '', this.parts.copies.wallMs());
    if (!view.found) return { op: 'del', key, revision: 0, expiresAtMs: 0 };
    const { value, values, expiresAtMs } = view;
    const event = { op: 'put', key, value, revision: 0, expiresAtMs } as const;
    return kind === 'siblings' && values.length > 1 ? { ...event, siblings: values } : event;
  }
}
