/**
 * The resume token (`since`) of a watch. A node issues one token per page of changes, so none of its tokens points just
 * after an undecodable change in the middle of a page. The client therefore appends a mark for each such change that it
 * has reported. A resumed watch reads the page again and omits the marked changes.
 *
 *   since = node's token | [node's token] "." mark*
 *   mark  = digest of the key, digest of the version
 *
 * Invariants:
 * 1. A mark hides one version of one key. It is dropped once the node's token is past that version, or a full listing
 *    did not contain it.
 * 2. After a caught-up page, `since` is the node's token, which every client accepts. Marks that have not been matched
 *    stay in memory, because the node may lag.
 */
import { createHash } from 'node:crypto';
import { RingraftError } from '../../base/index.js';
import type { ChangePage, WatchedChange } from '../api/index.js';

/** The length of a digest in base64url characters, which is 72 bits. */
const digestLength = 12;
const markPattern = new RegExp(`([\\w-]{${digestLength}})([\\w-]{${digestLength}})`, 'g');

function digestOf(parts: readonly (Buffer | string)[]): string {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(`${part.length}:`).update(part);
  return hash.digest('base64url').slice(0, digestLength);
}

/** Includes the values, because leaderless buckets have no revisions. */
const versionOf = ({ op, revision, value = Buffer.alloc(0), siblings = [] }: WatchedChange): string =>
  digestOf([op, String(revision), value, ...siblings]);

export class WatchPosition {
  private token: string | undefined;
  /** The digest of the reported version, by the digest of its key. */
  private readonly marks = new Map<string, string>();
  /** Marks of changes in the current page. */
  private readonly marksInPage = new Set<string>();
  private isCaughtUp = false;
  /** Whether all keys are being listed again. */
  private isListing: boolean;
  /**
   * Whether the earlier watch stopped in its first page, before it had a node's token. The nodes therefore cannot
   * report which of the keys that it yielded were deleted since.
   */
  readonly isRestart: boolean;

  /** Throws BAD_REQUEST for malformed marks. The node checks its own token. */
  constructor(since: string | undefined) {
    const dot = since?.indexOf('.') ?? -1;
    this.isRestart = dot === 0;
    this.isListing = this.isRestart;
    this.token = since;
    if (since === undefined || dot < 0) return;
    const marks = since.slice(dot + 1);
    if (marks === '' || marks.replace(markPattern, '') !== '') {
      throw new RingraftError('BAD_REQUEST', '"since" is no token of a watch', { fields: { option: 'since' } });
    }
    this.token = this.isRestart ? undefined : since.slice(0, dot);
    for (const [, key = '', version = ''] of marks.matchAll(markPattern)) this.marks.set(key, version);
  }

  /** The node's token before the current page. */
  get nodeToken(): string | undefined {
    return this.token;
  }

  get since(): string | undefined {
    if (this.marks.size === 0 || (this.isCaughtUp && this.marksInPage.size === 0)) return this.token;
    return `${this.token ?? ''}.${[...this.marks].flat().join('')}`;
  }

  /** Begins a page. Returns its changes without those that were reported before. */
  enter({ changes, isReset }: ChangePage): readonly WatchedChange[] {
    this.isListing ||= isReset;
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
  leave({ since, isCaughtUp }: ChangePage): void {
    this.token = since;
    this.isCaughtUp = isCaughtUp;
    for (const key of this.marksInPage) this.marks.delete(key);
    this.marksInPage.clear();
    if (!isCaughtUp || !this.isListing) return;
    this.isListing = false;
    this.marks.clear();
  }
}
