/**
 * The resume token (`since`) of a watch. A node issues one token per page of changes, so none of its tokens points just
 * after an undecodable change in the middle of a page. The client therefore appends a mark for each such change that it
 * has reported. A resumed watch reads the page again and omits the marked changes.
 *
 * No token of a node covers the first page of a listing, since the node cannot tell which of its keys the watcher has.
 * There the token has the restart mark, and a watch that resumes from it begins with a reset, unless the token also
 * has the page mark and the new listing begins with the same keys.
 *
 *   since = node's token | [node's token] "." mark*
 *   mark  = digest of the key, digest of the version | `restartMark`, the padded reason of the reset
 *         | `pageMark` and the padded number of the page's keys, their digest
 *
 * Invariants:
 * 1. A mark hides one version of one key. It is dropped once the node's token is past that version, or a full listing
 *    did not contain it.
 * 2. After a caught-up page, `since` is the node's token, which every client accepts. Marks that have not been matched
 *    stay in memory, because the node may lag.
 * 3. A gap is reported with the next change. The token passes it without one only on a caught-up page: the gap then held no
 *    watched key that still exists or has a marker.
 */
import { createHash } from 'node:crypto';
import { RingraftError } from '../../../base/index.js';
import { type ResetReason, type RevisionGap, resetReasonOf } from '../../../protocol/wire/index.js';
import type { ChangePage, WatchedChange } from './watch-call.js';

/** The length of a digest in base64url characters, which is 72 bits. */
const digestLength = 12;
const markPattern = new RegExp(`([\\w-]{${digestLength}})([\\w-]{${digestLength}})`, 'g');

/** In a token, it stands in the place of a key's digest. */
const restartMark = 'restart'.padEnd(digestLength, '-');
const pageMark = 'page--';
/** The start of an ordered bucket. A node assumes that a watcher at this revision has no key. */
const revisionZero = '0';

export type WatchReset = { readonly reason?: ResetReason };

const resetFor = (reason: ResetReason | undefined): WatchReset => (reason === undefined ? {} : { reason });

function digestOf(parts: readonly (Buffer | string)[]): string {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(`${part.length}:`).update(part);
  return hash.digest('base64url').slice(0, digestLength);
}

/** Includes the values, because leaderless buckets have no revisions. */
const versionDigestOf = ({ op, revision, value = Buffer.alloc(0), siblings = [] }: WatchedChange): string =>
  digestOf([op, String(revision), value, ...siblings]);

const pageMarkOf = (changes: readonly WatchedChange[]): string =>
  pageMark +
  String(changes.length).padStart(digestLength - pageMark.length, '0') +
  digestOf(changes.map(({ key }) => key));

export class WatchPosition {
  private token: string | undefined;
  /** The digest of the reported version, by the digest of its key. */
  private readonly marks = new Map<string, string>();
  /** Marks of changes in the current page. */
  private readonly markedKeysInPage = new Set<string>();
  private isCaughtUp = false;
  /** Whether all keys are being listed again. */
  private isRelistingAllKeys = false;
  /** Set while the token has the restart mark. */
  private pendingRestart: WatchReset | undefined;
  /** The page mark, if the watcher has no key but those of the first page. Otherwise empty. */
  private firstPageMark = '';
  private hasStarted = false;
  private unreportedGap: RevisionGap | undefined;
  /** The reset that the watcher must get before the changes of the current page. */
  reset: WatchReset | undefined;

  /** Throws BAD_REQUEST for malformed marks. The node checks its own token. */
  constructor(since: string | undefined) {
    const dotIndex = since?.indexOf('.') ?? -1;
    this.token = since;
    if (since === undefined || dotIndex < 0) return;
    const marks = since.slice(dotIndex + 1);
    if (marks === '' || marks.replace(markPattern, '') !== '') {
      throw new RingraftError(
        'BAD_REQUEST',
        'invalid resume token in "since"; pass a token from an earlier watch, unchanged',
        { fields: { option: 'since' } },
      );
    }
    this.token = dotIndex === 0 ? undefined : since.slice(0, dotIndex);
    for (const [, key = '', version = ''] of marks.matchAll(markPattern)) {
      if (key.startsWith(pageMark)) this.firstPageMark = key + version;
      else this.marks.set(key, version);
    }
    // A token from an undecodable change in the first page always leads to a reset.
    if (dotIndex === 0 && this.marks.size > 1) this.firstPageMark = '';
    const reason = resetReasonOf(this.marks.get(restartMark)?.replaceAll('-', ''));
    this.isRelistingAllKeys = this.marks.delete(restartMark) || dotIndex === 0;
    if (this.isRelistingAllKeys) this.pendingRestart = resetFor(reason);
  }

  /** The node's token before the current page. */
  get nodeToken(): string | undefined {
    return this.token;
  }

  get since(): string | undefined {
    const { token, marks, pendingRestart } = this;
    if (pendingRestart === undefined && (marks.size === 0 || (this.isCaughtUp && this.markedKeysInPage.size === 0)))
      return token;
    const restartSuffix =
      pendingRestart === undefined
        ? ''
        : this.firstPageMark + restartMark + (pendingRestart.reason ?? '').padEnd(digestLength, '-');
    return `${token ?? ''}.${[...marks].flat().join('')}${restartSuffix}`;
  }

  /** Begins a page. Returns its changes without those that were reported before. */
  beginPage({ changes, isReset, resetReason, gap }: ChangePage): readonly WatchedChange[] {
    if (gap !== undefined) this.unreportedGap = { ...gap, ...this.unreportedGap, toRevision: gap.toRevision };
    const listedKeyCount = Number(this.firstPageMark.slice(pageMark.length, digestLength));
    if (listedKeyCount > 0 && !this.hasStarted && pageMarkOf(changes.slice(0, listedKeyCount)) === this.firstPageMark)
      this.pendingRestart = undefined;
    this.firstPageMark = '';
    if (isReset) {
      // The old token may be valid at another node, which would not list the discarded keys again.
      this.token = undefined;
      this.unreportedGap = undefined;
      this.pendingRestart = resetFor(resetReason);
      this.isRelistingAllKeys = true;
    }
    this.reset = isReset || !this.hasStarted ? this.pendingRestart : undefined;
    this.hasStarted = true;
    if (
      changes.length > 0 &&
      this.pendingRestart === undefined &&
      (this.token === undefined || this.token === revisionZero)
    ) {
      this.pendingRestart = {};
      this.firstPageMark = pageMarkOf(changes);
    }
    if (this.marks.size === 0) return changes;
    const changesWithDigest = changes.map((change) => ({ change, key: digestOf([change.key]) }));
    // A page of an ordered bucket can have several versions of a key. Those before the marked one were reported too.
    const reportedUpTo = new Map<string, number>();
    for (const [index, { change, key }] of changesWithDigest.entries()) {
      if (this.marks.has(key) && this.marks.get(key) === versionDigestOf(change)) reportedUpTo.set(key, index);
    }
    for (const { key } of changesWithDigest) {
      if (reportedUpTo.has(key)) this.markedKeysInPage.add(key);
      else this.marks.delete(key);
    }
    return changesWithDigest.flatMap(({ change, key }, index) =>
      index > (reportedUpTo.get(key) ?? -1) ? [change] : [],
    );
  }

  /** Call it for each change that the watcher gets. Returns the gap to report with it. */
  takeGap(): RevisionGap | undefined {
    const gap = this.unreportedGap;
    this.unreportedGap = undefined;
    return gap;
  }

  /** Advances past an undecodable change of the current page. */
  skipChange(change: WatchedChange): void {
    const key = digestOf([change.key]);
    this.marks.set(key, versionDigestOf(change));
    this.markedKeysInPage.add(key);
  }

  /** Advances past the current page. */
  endPage({ since, isCaughtUp, isLeaderUnreachable, changes }: ChangePage): void {
    // The node could not begin the listing, so the first page is still to come.
    if (this.pendingRestart !== undefined && isLeaderUnreachable === true && changes.length === 0) return;
    if (this.unreportedGap !== undefined && !isCaughtUp && changes.length === 0) return;
    this.pendingRestart = undefined;
    this.token = since;
    this.isCaughtUp = isCaughtUp;
    for (const key of this.markedKeysInPage) this.marks.delete(key);
    this.markedKeysInPage.clear();
    if (!isCaughtUp || !this.isRelistingAllKeys) return;
    this.isRelistingAllKeys = false;
    this.marks.clear();
  }
}
