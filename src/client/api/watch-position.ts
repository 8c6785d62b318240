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
 */
import { createHash } from 'node:crypto';
import { RingraftError } from '../../base/index.js';
import { type ResetReason, resetReasonOf } from '../../protocol/wire/index.js';
import type { ChangePage, WatchedChange } from './watch-call.js';

/** The length of a digest in base64url characters, which is 72 bits. */
const digestLength = 12;
const markPattern = new RegExp(`([\\w-]{${digestLength}})([\\w-]{${digestLength}})`, 'g');

/** It has the form of a key's digest, so that release 0.3 accepts the token. */
const restartMark = 'restart'.padEnd(digestLength, '-');
const pageMark = 'page--';
/** The start of an ordered bucket. A node assumes that a watcher at this revision has no key. */
const revisionZero = '0';

export type Reset = { readonly reason?: ResetReason };

const resetFor = (reason: ResetReason | undefined): Reset => (reason === undefined ? {} : { reason });

function digestOf(parts: readonly (Buffer | string)[]): string {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(`${part.length}:`).update(part);
  return hash.digest('base64url').slice(0, digestLength);
}

/** Includes the values, because leaderless buckets have no revisions. */
const versionOf = ({ op, revision, value = Buffer.alloc(0), siblings = [] }: WatchedChange): string =>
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
  private readonly marksInPage = new Set<string>();
  private isCaughtUp = false;
  /** Whether all keys are being listed again. */
  private isListing = false;
  /** Set while the token has the restart mark. */
  private restart: Reset | undefined;
  /** The page mark, if the watcher has no key but those of the first page. Otherwise empty. */
  private firstPage = '';
  private hasBegun = false;
  /** The reset that the watcher must get before the changes of the current page. */
  reset: Reset | undefined;

  /** Throws BAD_REQUEST for malformed marks. The node checks its own token. */
  constructor(since: string | undefined) {
    const dot = since?.indexOf('.') ?? -1;
    this.token = since;
    if (since === undefined || dot < 0) return;
    const marks = since.slice(dot + 1);
    if (marks === '' || marks.replace(markPattern, '') !== '') {
      throw new RingraftError(
        'BAD_REQUEST',
        'invalid resume token in "since"; pass a token from an earlier watch, unchanged',
        { fields: { option: 'since' } },
      );
    }
    this.token = dot === 0 ? undefined : since.slice(0, dot);
    for (const [, key = '', version = ''] of marks.matchAll(markPattern)) {
      if (key.startsWith(pageMark)) this.firstPage = key + version;
      else this.marks.set(key, version);
    }
    // Release 0.3 promises a reset after an undecodable change in the first page.
    if (dot === 0 && this.marks.size > 1) this.firstPage = '';
    const reason = resetReasonOf(this.marks.get(restartMark)?.replaceAll('-', ''));
    this.isListing = this.marks.delete(restartMark) || dot === 0;
    if (this.isListing) this.restart = resetFor(reason);
  }

  /** The node's token before the current page. */
  get nodeToken(): string | undefined {
    return this.token;
  }

  get since(): string | undefined {
    const { token, marks, restart } = this;
    if (restart === undefined && (marks.size === 0 || (this.isCaughtUp && this.marksInPage.size === 0))) return token;
    const last =
      restart === undefined ? '' : this.firstPage + restartMark + (restart.reason ?? '').padEnd(digestLength, '-');
    return `${token ?? ''}.${[...marks].flat().join('')}${last}`;
  }

  /** Begins a page. Returns its changes without those that were reported before. */
  enter({ changes, isReset, resetReason }: ChangePage): readonly WatchedChange[] {
    const listed = Number(this.firstPage.slice(pageMark.length, digestLength));
    if (listed > 0 && !this.hasBegun && pageMarkOf(changes.slice(0, listed)) === this.firstPage)
      this.restart = undefined;
    this.firstPage = '';
    if (isReset) {
      // The old token may be valid at another node, which would not list the discarded keys again.
      this.token = undefined;
      this.restart = resetFor(resetReason);
      this.isListing = true;
    }
    this.reset = isReset || !this.hasBegun ? this.restart : undefined;
    this.hasBegun = true;
    if (changes.length > 0 && this.restart === undefined && (this.token === undefined || this.token === revisionZero)) {
      this.restart = {};
      this.firstPage = pageMarkOf(changes);
    }
    if (this.marks.size === 0) return changes;
    const keyed = changes.map((change) => ({ change, key: digestOf([change.key]) }));
    // A page of an ordered bucket can have several versions of a key. Those before the marked one were reported too.
    const reportedUpTo = new Map<string, number>();
    for (const [at, { change, key }] of keyed.entries()) {
      if (this.marks.has(key) && this.marks.get(key) === versionOf(change)) reportedUpTo.set(key, at);
    }
    for (const { key } of keyed) {
      if (reportedUpTo.has(key)) this.marksInPage.add(key);
      else this.marks.delete(key);
    }
    return keyed.flatMap(({ change, key }, at) => (at > (reportedUpTo.get(key) ?? -1) ? [change] : []));
  }

  /** Advances past an undecodable change of the current page. */
  pass(change: WatchedChange): void {
    const key = digestOf([change.key]);
    this.marks.set(key, versionOf(change));
    this.marksInPage.add(key);
  }

  /** Advances past the current page. */
  leave({ since, isCaughtUp, lacksLeader, changes }: ChangePage): void {
    // The node could not begin the listing, so the first page is still to come.
    if (this.restart !== undefined && lacksLeader === true && changes.length === 0) return;
    this.restart = undefined;
    this.token = since;
    this.isCaughtUp = isCaughtUp;
    for (const key of this.marksInPage) this.marks.delete(key);
    this.marksInPage.clear();
    if (!isCaughtUp || !this.isListing) return;
    this.isListing = false;
    this.marks.clear();
  }
}
