/**
 * Serves one watch request on an ordered bucket. The watcher gets the newest value of each key, and then every change, all
 * in the order of their revisions.
 *
 * The token is a `Place` with two revisions instead of one per shard: the bucket's, and that of its shard, which the
 * failover number proves. So the mirrors of every release can join and compare these tokens. A plain number also serves as
 * a token, without that proof.
 *
 * Invariant: a watcher that may have missed the marker of a key that it knows is reset, unless it has asked for `versions`.
 * Such a watcher gets what the history retains, markers included, and is reset only for another history.
 */
import { type Clock, isRingraftError, RingraftError } from '../../../base/index.js';
import {
  changeWords,
  hasNews,
  KeyChange,
  type KeyVersion,
  lacksValue,
  markerWords,
  positionAfter,
  type ResetReason,
  traitsOf,
  type VersionPage,
  type VersionQuery,
  type WatchedSequence,
  type WatchedVersions,
} from '../../../protocol/wire/index.js';
import { minHoldMs } from '../hold-deadline.js';
import { minReadMs } from '../read-admission.js';
import type { WatchAnswer, WatchEvent } from '../response-format.js';
import { decodePlace, encodePlace, hasIdentity, newestOf, revisionIn } from '../resume-token.js';
import type { ActiveWatchQuery } from '../watch-source.js';
import { isLostRevision } from './lost-revisions.js';
import { type OrderedReads, retainedVersions } from './ordered-reads.js';
import type { OrderedBucket } from './version-requests.js';

export type OrderedRequestParts = {
  readonly clock: Clock;
  readonly reads: OrderedReads;
  readonly selectionNumber: number;
};

/** A watcher without a position lists everything that exists when its first page is read. */
const listings = {
  newest: { ...retainedVersions, isNewestOnly: true },
  all: retainedVersions,
  outline: { ...retainedVersions, withoutValues: true },
} as const satisfies Record<WatchedVersions, VersionQuery>;

/** A put without a value tells the watcher to get the key. */
function eventOf(version: KeyVersion): WatchEvent {
  const { kind, key, value, revision, expiresAtMs, isLeased } = version;
  const event = { op: changeWords[kind], key, revision, expiresAtMs };
  return kind === KeyChange.Put
    ? { ...event, ...(!lacksValue(version) && { value }), ...(isLeased && { isLeased }) }
    : event;
}

function versionEventOf(found: KeyVersion, withoutValue: boolean): WatchEvent {
  const { value, ...event } = eventOf(found);
  const marker = markerWords[found.mark];
  const version = {
    writtenAtMs: found.writtenAtMs,
    ...(marker && { marker }),
    ...(found.isSuperseded && { superseded: true as const }),
    ...traitsOf(found),
  };
  return { ...event, ...(value && !withoutValue && { value }), version };
}

export class OrderedRequest {
  private readonly listing: VersionQuery;
  private position: VersionQuery;
  /** Without `versions`, the watcher then knows no key from before `position.retainedUpTo` that this listing has not sent. */
  private isListing = true;
  /** The shard's revision up to which the watcher knows of removals without a marker. Undefined if it gave a plain number. */
  private seenShardRevision: number | undefined;
  /** The plain revision that a watcher of versions has resumed from, if that is of a lost write. */
  private lostRevision: number | undefined;
  private isTold = false;
  private isReset = false;
  private resetReason: ResetReason | undefined;

  /** Throws BAD_REQUEST. */
  constructor(
    private readonly parts: OrderedRequestParts,
    private readonly query: ActiveWatchQuery & { readonly bucket: OrderedBucket },
  ) {
    const { since, foreign, bucket, versions } = query;
    const listing = listings[versions ?? 'newest'];
    this.listing = listing;
    this.position = listing;
    if (since === undefined) return;
    const revision = revisionIn(since);
    if (revision !== undefined) {
      this.position = { ...(versions ? listing : { ...retainedVersions, retainedUpTo: 0 }), after: revision };
      this.isListing = versions !== undefined;
      return;
    }
    const given = foreign !== undefined && hasIdentity(since) ? undefined : decodePlace(since);
    if (given !== undefined && given.selection !== parts.selectionNumber) {
      throw new RingraftError(
        'BAD_REQUEST',
        'the resume token belongs to a watch of other keys or of another cluster; use the same prefix and filter, or start without a token',
      );
    }
    if (given?.bucketId !== bucket.id || given.since.length !== 2) {
      this.reset(foreign);
      return;
    }
    const [retainedUpTo = 0, shardRevision = 0] = newestOf(given);
    const failoverNumber = given.numbers?.[1] ?? 0;
    this.position = { ...listing, shardRevision, failoverNumber, after: given.since[0] as number, retainedUpTo };
    this.seenShardRevision = given.since[1];
    this.isListing = given.isAheadUnsent === true;
    this.isTold = given.isTold;
  }

  private reset(reason: ResetReason | undefined): void {
    this.position = this.listing;
    this.isListing = true;
    this.isTold = false;
    this.isReset = true;
    this.resetReason = reason;
  }

  async answer(): Promise<WatchAnswer> {
    const { clock } = this.parts;
    const endsMs = clock.nowMs() + this.query.timeoutMs;
    for (let isFresh = this.query.isFresh || this.query.isStrict === true; ; isFresh = this.query.isFresh) {
      // A listing skips a key that was written again, and the feed may not have that write yet.
      const page = await this.nextPage(Math.max(0, endsMs - clock.nowMs()), isFresh || this.isListing);
      if (page === undefined)
        return { since: this.query.since as string, isCaughtUp: false, isReset: false, lacksLeader: true };
      if (page.isDiverged) this.reset('diverged');
      else if (this.query.versions === undefined && this.mayHaveMissed(page)) this.reset('expired');
      else {
        const from = this.position.after;
        if (this.seenShardRevision === undefined) await this.checkRevision(page);
        const isCaughtUp = this.take(page);
        const { events, selection, turns } = this.query;
        // A filter that few keys match would otherwise keep the request's read slot for the whole bucket.
        if (selection.filter !== undefined) turns.spend(page.upTo - from);
        const isSpent = selection.filter !== undefined && turns.isSpent();
        if (isCaughtUp || events.count > 0 || isSpent || clock.nowMs() >= endsMs) return this.told(page, isCaughtUp);
      }
    }
  }

  /** A mirror, which asks for an outline, validates its position by a token. */
  private async checkRevision({ head }: VersionPage): Promise<void> {
    const { bucket, versions, timeoutMs } = this.query;
    const revision = this.position.after;
    if (versions === undefined || versions === 'outline') return;
    if (await isLostRevision(this.parts.reads, bucket, { revision, head }, Math.max(timeoutMs, minReadMs)))
      this.lostRevision = revision;
  }

  /** Returns undefined if the leader is unreachable, and the watcher has a position to try another node with. */
  private async nextPage(leftMs: number, isFresh: boolean): Promise<VersionPage | undefined> {
    const { reads } = this.parts;
    const { bucket, selection, since, turns, isFromNow, isStrict, hasBeat } = this.query;
    const { listing } = this;
    const isNew = this.position === listing;
    if (isNew && isFromNow === true && !this.isReset) {
      const page = await reads.read(bucket, selection, { ...listing, maxCount: 0 }, Math.max(leftMs, minReadMs));
      return { ...page, upTo: page.head.revision };
    }
    const canResume = since !== undefined && !this.isReset && isStrict !== true;
    const mayGiveUp = canResume || (hasBeat === true && isStrict !== true);
    const timeoutMs = Math.max(minReadMs, mayGiveUp ? Math.min(leftMs, minHoldMs) : leftMs);
    const waitMs = this.isTold && !this.query.isFresh ? leftMs : 0;
    try {
      return await reads.follow(bucket, selection, this.position, { isFresh, waitMs, timeoutMs, turns });
    } catch (error) {
      if (!canResume || !isRingraftError(error, 'NO_LEADER')) throw error;
      return undefined;
    }
  }

  /**
   * Whether a removal that the watcher needs has left no marker, or no longer has one. A watcher at revision 0 knows no
   * key, unless it has a token: it may then have handled a part of the next page.
   */
  private mayHaveMissed({ isComplete, head, versions }: VersionPage): boolean {
    const { position, isListing } = this;
    const seen = this.seenShardRevision;
    const { after, retainedUpTo } = position;
    // A page from memory still has the values that a purge has removed.
    if (after === 0 && (position === this.listing || seen === undefined))
      return isComplete && versions.length > 0 && head.vanishedAt > (seen ?? 0);
    if (seen === undefined ? head.vanishedAt > 0 && head.vanishedAfter >= after : head.vanishedAt > seen) return true;
    // A key whose marker was dropped before the last page was either reported then, or never sent.
    if (isComplete || head.droppedAt <= (seen ?? 0)) return false;
    return head.droppedUpTo > (isListing ? Math.max(after, retainedUpTo) : after);
  }

  /** Adds the page's events, as many as fit. Returns whether the watcher has caught up. */
  private take(page: VersionPage): boolean {
    const { events, versions } = this.query;
    const isFirst = this.position.retainedUpTo === this.listing.retainedUpTo;
    const retainedUpTo = isFirst ? page.firstHead : this.position.retainedUpTo;
    let after = page.upTo;
    for (const version of page.versions) {
      const { revision, kind, expiresAtMs } = version;
      const isGone = kind !== KeyChange.Put || (expiresAtMs > 0 && expiresAtMs <= page.wallMs);
      if (isGone && this.isListing && revision <= retainedUpTo && versions === undefined) continue;
      if (events.add(versions ? versionEventOf(version, versions === 'outline') : eventOf(version))) continue;
      after = revision - 1;
      break;
    }
    this.position = { ...this.position, ...positionAfter(page), after, retainedUpTo };
    // A page from memory was not checked for dropped markers. One that it does not reach may be gone by the next page.
    const { droppedUpTo, droppedAt } = page.head;
    const isDropAhead = page.isComplete && droppedUpTo > after && droppedAt > (this.seenShardRevision ?? 0);
    this.seenShardRevision = isDropAhead ? Math.min(page.shardRevision, droppedAt - 1) : page.shardRevision;
    this.isTold = !hasNews(page.head, this.position);
    return this.isTold;
  }

  private sequenceOf({ head, wallMs }: VersionPage): WatchedSequence {
    const { revision, versions, keys, bytes, droppedUpTo, vanishedAt, trimmedAt } = head;
    const { history = 1, ttlMs } = this.query.bucket;
    const purgeNumber = Math.max(vanishedAt, trimmedAt);
    return {
      upTo: this.position.after,
      revision,
      versions,
      keys,
      bytes,
      droppedUpTo,
      purgeNumber,
      ...(this.lostRevision !== undefined && { restoredUpTo: this.lostRevision }),
      history,
      ttlMs,
      nowMs: wallMs,
    };
  }

  private told(page: VersionPage, isCaughtUp: boolean): WatchAnswer {
    const { bucket, identity, versions } = this.query;
    const { after, retainedUpTo, shardRevision, failoverNumber } = this.position;
    const seen = this.seenShardRevision ?? shardRevision;
    const hasAhead = retainedUpTo > after || shardRevision > seen;
    const since = encodePlace({
      bucketId: bucket.id,
      selection: this.parts.selectionNumber,
      isTold: this.isTold,
      reading: undefined,
      identity,
      since: [after, seen],
      ahead: hasAhead ? [retainedUpTo, shardRevision] : undefined,
      isAheadUnsent: this.isListing && !isCaughtUp,
      numbers: identity && [0, failoverNumber],
    });
    return {
      since,
      isCaughtUp,
      isReset: this.isReset,
      resetReason: this.resetReason,
      ...(versions && { sequence: this.sequenceOf(page) }),
    };
  }
}
