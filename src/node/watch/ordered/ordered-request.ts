/**
 * Serves one watch request on an ordered bucket. The watcher gets the newest value of each key, and then every change,
 * all in the order of their revisions.
 *
 * The token is a `ResumePosition` with two revisions instead of one per shard: the bucket's, and that of its shard,
 * which the failover number proves. So a mirror can join and compare these tokens. A plain number
 * also serves as a token, without that proof.
 *
 * Invariant: a watcher that may have missed the marker of a key that it knows is reset, unless it has asked for
 * `versions`. Such a watcher gets what the history retains, markers included, and is reset only for another history.
 * Once its listing is over, a watcher gets every change, or a `gap` that covers those that it misses.
 */
import { type Clock, RingraftError } from '../../../base/index.js';
import {
  changeNames,
  hasUpdates,
  isHiddenLockChange,
  isValueOmitted,
  KeyChange,
  markerNames,
  type OrderedKeyVersion,
  positionAfter,
  type ResetReason,
  traitsOf,
  type VersionPage,
  type VersionQuery,
  type WatchedSequence,
  type WatchedVersionMode,
} from '../../../protocol/wire/index.js';
import { minReadTimeoutMs } from '../read-admission.js';
import type { WatchResponseEvent, WatchResult } from '../response-format.js';
import { decodeToken, encodeToken, hasIdentity, highestRevisionsOf, parsePlainRevision } from '../resume-token.js';
import { minRequestHoldMs } from '../sharded/hold-deadline.js';
import type { ActiveWatchQuery } from '../watch-source.js';
import { isLostRevision } from './lost-revisions.js';
import { type OrderedReads, retainedVersionsQuery } from './ordered-reads.js';
import { findGap } from './revision-gaps.js';
import { isLeaderUnavailable, type OrderedBucket } from './version-requests.js';

export type OrderedRequestDeps = {
  readonly clock: Clock;
  readonly reads: OrderedReads;
  readonly selectionNumber: number;
};

/** A watcher without a position lists everything that exists when its first page is read. */
const listingQueries = {
  newest: { ...retainedVersionsQuery, isNewestOnly: true },
  all: retainedVersionsQuery,
  outline: { ...retainedVersionsQuery, withoutValues: true },
} as const satisfies Record<WatchedVersionMode, VersionQuery>;

/** A put without a value tells the watcher to get the key. */
function eventOf(version: OrderedKeyVersion): WatchResponseEvent {
  const { kind, key, value, revision, expiresAtMs, isLeased } = version;
  const event = { op: changeNames[kind], key, revision, expiresAtMs };
  return kind === KeyChange.Put
    ? { ...event, ...(!isValueOmitted(version) && { value }), ...(isLeased && { isLeased }) }
    : event;
}

function versionEventOf(keyVersion: OrderedKeyVersion, withoutValue: boolean): WatchResponseEvent {
  const { value, ...event } = eventOf(keyVersion);
  const marker = markerNames[keyVersion.mark];
  const version = {
    writtenAtMs: keyVersion.writtenAtMs,
    ...(marker && { marker }),
    ...(keyVersion.isSuperseded && { superseded: true as const }),
    ...traitsOf(keyVersion),
  };
  return { ...event, ...(value && !withoutValue && { value }), version };
}

export class OrderedRequest {
  private readonly listingQuery: VersionQuery;
  private position: VersionQuery;
  /** Without `versions`, the watcher then knows no key from before `position.retainedUpTo` that this listing has not sent. */
  private isListing = true;
  /** The shard's revision up to which the watcher knows of removals without a marker. Undefined if it gave a plain number. */
  private seenShardRevision: number | undefined;
  /** The plain revision that a watcher of versions has resumed from, if that is of a lost write. */
  private lostRevision: number | undefined;
  private isCaughtUpSent = false;
  private isReset = false;
  private resetReason: ResetReason | undefined;

  /** Throws BAD_REQUEST. */
  constructor(
    private readonly deps: OrderedRequestDeps,
    private readonly query: ActiveWatchQuery & { readonly bucket: OrderedBucket },
  ) {
    const { since, foreignTokenReason, bucket, versions } = query;
    const listingQuery = listingQueries[versions ?? 'newest'];
    this.listingQuery = listingQuery;
    this.position = listingQuery;
    if (since === undefined) return;
    const revision = parsePlainRevision(since);
    if (revision !== undefined) {
      this.position = { ...(versions ? listingQuery : { ...retainedVersionsQuery, retainedUpTo: 0 }), after: revision };
      this.isListing = versions !== undefined;
      return;
    }
    const tokenPosition = foreignTokenReason !== undefined && hasIdentity(since) ? undefined : decodeToken(since);
    if (tokenPosition !== undefined && tokenPosition.selection !== deps.selectionNumber) {
      throw new RingraftError(
        'BAD_REQUEST',
        'the resume token belongs to a watch of other keys or of another cluster; use the same prefix and filter, or start without a token',
      );
    }
    if (tokenPosition?.bucketId !== bucket.id || tokenPosition.since.length !== 2) {
      this.restartAsListing(foreignTokenReason);
      return;
    }
    const [retainedUpTo = 0, shardRevision = 0] = highestRevisionsOf(tokenPosition);
    const failoverNumber = tokenPosition.failoverNumbers?.[1] ?? 0;
    this.position = {
      ...listingQuery,
      shardRevision,
      failoverNumber,
      after: tokenPosition.since[0] as number,
      retainedUpTo,
    };
    this.seenShardRevision = tokenPosition.since[1];
    this.isListing = tokenPosition.isAheadUnsent === true;
    this.isCaughtUpSent = tokenPosition.isCaughtUpSent;
  }

  private restartAsListing(reason: ResetReason | undefined): void {
    this.position = this.listingQuery;
    this.isListing = true;
    this.isCaughtUpSent = false;
    this.isReset = true;
    this.resetReason = reason;
  }

  async run(): Promise<WatchResult> {
    const { clock } = this.deps;
    const deadlineMs = clock.nowMs() + this.query.timeoutMs;
    for (let isFresh = this.query.isFresh || this.query.isStrict === true; ; isFresh = this.query.isFresh) {
      // A listing skips a key that was written again, and the feed may not have that write yet.
      const page = await this.nextPage(Math.max(0, deadlineMs - clock.nowMs()), isFresh || this.isListing);
      if (page === undefined)
        return { since: this.query.since as string, isCaughtUp: false, isReset: false, isLeaderUnreachable: true };
      if (page.isDiverged) this.restartAsListing('diverged');
      else if (this.query.versions === undefined && this.mayHaveMissedRemoval(page)) this.restartAsListing('expired');
      else {
        const startRevision = this.position.after;
        if (this.seenShardRevision === undefined) await this.recordIfRevisionLost(page);
        const isCaughtUp = this.addEvents(page);
        const { events, selection, readAdmission } = this.query;
        const range = { after: startRevision, upTo: this.position.after };
        const gap = this.isListing ? undefined : await findGap(this.deps.reads, this.query, page, range);
        if (gap !== undefined) return { ...this.buildResult(page, isCaughtUp), gap };
        // A filter that few keys match would otherwise keep the request's read slot for the whole bucket.
        if (selection.filter !== undefined) readAdmission.chargeRecords(page.upTo - startRevision);
        const isBudgetSpent = selection.filter !== undefined && readAdmission.isBudgetSpent();
        if (isCaughtUp || events.count > 0 || isBudgetSpent || clock.nowMs() >= deadlineMs)
          return this.buildResult(page, isCaughtUp);
      }
    }
  }

  /** A mirror, which asks for an outline, validates its position by a token. */
  private async recordIfRevisionLost({ head }: VersionPage): Promise<void> {
    const { bucket, versions, timeoutMs } = this.query;
    const revision = this.position.after;
    if (versions === undefined || versions === 'outline') return;
    if (await isLostRevision(this.deps.reads, bucket, { revision, head }, Math.max(timeoutMs, minReadTimeoutMs)))
      this.lostRevision = revision;
  }

  /** Returns undefined if the leader is unreachable or busy, and the watcher has a position to try another node with. */
  private async nextPage(remainingMs: number, isFresh: boolean): Promise<VersionPage | undefined> {
    const { reads } = this.deps;
    const { bucket, selection, since, readAdmission, isFromNow, isStrict, hasHeartbeats } = this.query;
    const { listingQuery } = this;
    const isAtListingStart = this.position === listingQuery;
    if (isAtListingStart && isFromNow === true && !this.isReset) {
      const page = await reads.read(
        bucket,
        selection,
        { ...listingQuery, maxCount: 0 },
        Math.max(remainingMs, minReadTimeoutMs),
      );
      return { ...page, upTo: page.head.revision };
    }
    const canResume = since !== undefined && !this.isReset && isStrict !== true;
    const mayEndEarly = canResume || (hasHeartbeats === true && isStrict !== true);
    const timeoutMs = Math.max(minReadTimeoutMs, mayEndEarly ? Math.min(remainingMs, minRequestHoldMs) : remainingMs);
    const waitMs = this.isCaughtUpSent && !this.query.isFresh ? remainingMs : 0;
    try {
      return await reads.follow(bucket, selection, this.position, { isFresh, waitMs, timeoutMs, readAdmission });
    } catch (error) {
      if (!canResume || !isLeaderUnavailable(error)) throw error;
      return undefined;
    }
  }

  /**
   * Whether a removal that the watcher needs has left no marker, or no longer has one. A watcher at revision 0 knows no
   * key, unless it has a token: it may then have handled a part of the next page.
   */
  private mayHaveMissedRemoval({ isComplete, head, versions }: VersionPage): boolean {
    const { position, isListing } = this;
    const seenRevision = this.seenShardRevision;
    const { after, retainedUpTo } = position;
    // A page from memory still has the values that a purge has removed.
    if (after === 0 && (position === this.listingQuery || seenRevision === undefined))
      return isComplete && versions.length > 0 && head.vanishedAt > (seenRevision ?? 0);
    if (
      seenRevision === undefined ? head.vanishedAt > 0 && head.vanishedAfter >= after : head.vanishedAt > seenRevision
    )
      return true;
    // A key whose marker was dropped before the last page was either reported then, or never sent.
    if (isComplete || head.droppedAt <= (seenRevision ?? 0)) return false;
    return head.droppedUpTo > (isListing ? Math.max(after, retainedUpTo) : after);
  }

  /** Adds the page's events, as many as fit. Returns whether the watcher has caught up. */
  private addEvents(page: VersionPage): boolean {
    const { events, versions, selection, isStrict } = this.query;
    const isFirstPage = this.position.retainedUpTo === this.listingQuery.retainedUpTo;
    const retainedUpTo = isFirstPage ? page.firstHead : this.position.retainedUpTo;
    let after = page.upTo;
    for (const version of page.versions) {
      const { revision, kind, expiresAtMs } = version;
      const isRemoved = kind !== KeyChange.Put || (expiresAtMs > 0 && expiresAtMs <= page.wallMs);
      if (isRemoved && this.isListing && revision <= retainedUpTo && versions === undefined) continue;
      // A mirror needs every revision, or it would take the gaps for lost markers.
      if (isStrict !== true && isHiddenLockChange(selection.prefix, version)) continue;
      if (events.add(versions ? versionEventOf(version, versions === 'outline') : eventOf(version))) continue;
      after = revision - 1;
      break;
    }
    this.position = { ...this.position, ...positionAfter(page), after, retainedUpTo };
    // A page from memory was not checked for dropped markers. One that it does not reach may be gone by the next page.
    const { droppedUpTo, droppedAt } = page.head;
    const isDropAhead = page.isComplete && droppedUpTo > after && droppedAt > (this.seenShardRevision ?? 0);
    this.seenShardRevision = isDropAhead ? Math.min(page.shardRevision, droppedAt - 1) : page.shardRevision;
    this.isCaughtUpSent = !hasUpdates(page.head, this.position);
    return this.isCaughtUpSent;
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

  private buildResult(page: VersionPage, isCaughtUp: boolean): WatchResult {
    const { bucket, identity, versions } = this.query;
    const { after, retainedUpTo, shardRevision, failoverNumber } = this.position;
    const seenRevision = this.seenShardRevision ?? shardRevision;
    const hasAhead = retainedUpTo > after || shardRevision > seenRevision;
    const since = encodeToken({
      bucketId: bucket.id,
      selection: this.deps.selectionNumber,
      isCaughtUpSent: this.isCaughtUpSent,
      backfillProgress: undefined,
      identity,
      since: [after, seenRevision],
      ahead: hasAhead ? [retainedUpTo, shardRevision] : undefined,
      isAheadUnsent: this.isListing && !isCaughtUp,
      failoverNumbers: identity && [0, failoverNumber],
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
