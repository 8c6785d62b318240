/**
 * Checks what one watcher of an ordered bucket hears:
 *
 * 1. Events come in the order of their revisions, and each is the bucket's version of that revision.
 * 2. The listing has every key's newest value. After it, no version is left out that the bucket still retains.
 * 3. Once it has caught up, every version that is left out lies in a gap that it was told of.
 * 4. It is reset only if the bucket has dropped the last version of a key, or has leapt.
 */
import type { ChangeReader } from '../../../../src/client/api/index.js';
import { changeNames, type RevisionGap } from '../../../../src/protocol/wire/index.js';
import type { SequenceEntry } from '../oracle/sequence.js';
import { type CallWindow, type CheckedCall, mayHaveExpired } from './reads.js';

export type WatchPage = Awaited<ReturnType<ChangeReader['next']>>;

export class WatchOrderCheck {
  /** Everything that the watcher knows is from the era of this call. */
  private call: CheckedCall | undefined;
  /** The revision of the last event. */
  private after = 0;
  /** Versions up to this revision may have been subject to the listing. Undefined before its first page. */
  private listedUpTo: number | undefined;

  /** The bucket's revision when the watcher first caught up. */
  private liveAfter = Number.POSITIVE_INFINITY;
  private gaps: RevisionGap[] = [];

  constructor(private readonly selects: (key: string) => boolean) {}

  /** The watcher knows no key, and requests the listing no earlier than this call. */
  begin(call: CheckedCall): void {
    this.call = call;
    this.after = 0;
    this.listedUpTo = undefined;
    this.liveAfter = Number.POSITIVE_INFINITY;
    this.gaps = [];
  }

  /** Returns the revision to resume from without a token, or undefined if the bucket is unknown or not ordered. */
  dropToken(): number | undefined {
    if (this.call?.era?.bucket.ordered !== true) return undefined;
    this.listedUpTo = 0;
    return this.after;
  }

  private check(findProblem: (callWindow: CallWindow) => string | undefined): void {
    if (this.call?.era?.bucket.ordered === true) this.call.check('order', findProblem);
  }

  onReset(): void {
    this.check(({ oracle: { sequence } }) =>
      sequence.hasDeletedRecord || sequence.floor > 0 ? undefined : 'it is reset, though no removal is forgotten',
    );
  }

  onPage({ changes, gap, isCaughtUp }: WatchPage): void {
    let { after } = this;
    if (gap !== undefined) this.gaps.push(gap);
    this.after = changes.at(-1)?.revision ?? after;
    this.check((callWindow) => {
      const { sequence } = callWindow.oracle;
      this.listedUpTo ??= sequence.revision;
      const requiredEntries = changes.length === 0 ? [] : this.requiredBetween(callWindow, after, this.after);
      const receivedRevisions = new Set(changes.map(({ revision }) => revision));
      const liveEntries = this.versionsOutsideGaps(callWindow, Math.max(after, this.liveAfter));
      if (isCaughtUp) this.liveAfter = Math.min(this.liveAfter, sequence.revision);
      for (const { op, key, value, revision } of changes) {
        if (revision <= after) return `${op} ${key} ${revision} came after ${after}`;
        after = revision;
        const entry = sequence.entryAt(revision);
        const text = op === 'put' ? value?.toString() : undefined;
        if (entry?.key !== key.toString() || changeNames[entry.kind] !== op || entry.value !== text)
          return `it got ${op} ${key} ${revision}, but that is ${JSON.stringify(entry)}`;
      }
      const missedEntry = [...requiredEntries, ...liveEntries].find(({ revision }) => !receivedRevisions.has(revision));
      return missedEntry && `it got ${[...receivedRevisions]}, and missed ${JSON.stringify(missedEntry)}`;
    });
  }

  /** The watcher was told that it has everything that was committed before this call, which is in a settled era. */
  onCaughtUp(call: CheckedCall): void {
    if (this.call?.era === undefined) {
      this.call = call;
      this.listedUpTo = call.era?.oracle.sequence.revision;
    }
    this.check((callWindow) => {
      const [missedEntry] = this.requiredBetween(callWindow, this.after, call.startRevision);
      return missedEntry && `it has caught up at ${this.after}, and missed ${JSON.stringify(missedEntry)}`;
    });
  }

  /** The selected versions from `after` to the last event, retained or not, that no gap covers. */
  private versionsOutsideGaps({ oracle: { sequence } }: CallWindow, after: number): readonly SequenceEntry[] {
    const entries: SequenceEntry[] = [];
    for (let revision = Math.max(after, sequence.floor) + 1; revision <= this.after; revision++) {
      const entry = sequence.entryAt(revision);
      const isInGap = this.gaps.some(
        ({ fromRevision, toRevision }) => revision >= fromRevision && revision <= toRevision,
      );
      if (entry !== undefined && this.selects(entry.key) && !isInGap) entries.push(entry);
    }
    return entries;
  }

  /** The versions in (`after`, `upTo`] that the watcher must get. */
  private requiredBetween({ site, oracle }: CallWindow, after: number, upTo: number): readonly SequenceEntry[] {
    const listedUpTo = this.listedUpTo ?? 0;
    return oracle.sequence.retained.filter(({ key, revision }) => {
      if (revision <= after || revision > upTo || !this.selects(key)) return false;
      const newest = oracle.newestVersion(key);
      const isListed = newest.revision === revision && newest.value !== undefined && !mayHaveExpired(site, newest);
      return revision > listedUpTo || isListed;
    });
  }
}
