/**
 * Checks what one watcher of an ordered bucket hears:
 *
 * 1. Events come in the order of their revisions, and each is the bucket's version of that revision.
 * 2. The listing has every key's newest value. After it, no version is left out that the bucket still retains.
 * 3. It is reset only if the bucket has dropped the last version of a key, or has leapt.
 */
import type { ChangeReader } from '../../../src/client/api/index.js';
import { changeWords } from '../../../src/protocol/wire/index.js';
import { type Call, type Moment, mayHaveExpired } from './reads.js';
import type { Entry } from './sequence.js';

export type Page = Awaited<ReturnType<ChangeReader['next']>>;

export class WatchOrder {
  /** Everything that the watcher knows is from the era of this call. */
  private call: Call | undefined;
  /** The revision of the last event. */
  private after = 0;
  /** Versions up to this revision may have been subject to the listing. Undefined before its first page. */
  private listedUpTo: number | undefined;

  constructor(private readonly selects: (key: string) => boolean) {}

  /** The watcher knows no key, and requests the listing no earlier than this call. */
  begin(call: Call): void {
    this.call = call;
    this.after = 0;
    this.listedUpTo = undefined;
  }

  /** Returns the revision to resume from without a token, or undefined if the bucket is unknown or not ordered. */
  dropToken(): number | undefined {
    if (this.call?.era?.bucket.ordered !== true) return undefined;
    this.listedUpTo = 0;
    return this.after;
  }

  private judge(findWrong: (moment: Moment) => string | undefined): void {
    if (this.call?.era?.bucket.ordered === true) this.call.judge('order', findWrong);
  }

  onReset(): void {
    this.judge(({ truth: { sequence } }) =>
      sequence.hasDeletedRecord || sequence.floor > 0 ? undefined : 'it is reset, though no removal is forgotten',
    );
  }

  hear({ changes }: Page): void {
    let { after } = this;
    this.after = changes.at(-1)?.revision ?? after;
    this.judge((moment) => {
      const { sequence } = moment.truth;
      this.listedUpTo ??= sequence.revision;
      const owed = changes.length === 0 ? [] : this.owed(moment, after, this.after);
      const heard = new Set(changes.map(({ revision }) => revision));
      for (const { op, key, value, revision } of changes) {
        if (revision <= after) return `${op} ${key} ${revision} came after ${after}`;
        after = revision;
        const entry = sequence.at(revision);
        const text = op === 'put' ? value?.toString() : undefined;
        if (entry?.key !== key.toString() || changeWords[entry.kind] !== op || entry.value !== text)
          return `it got ${op} ${key} ${revision}, but that is ${JSON.stringify(entry)}`;
      }
      const missed = owed.find(({ revision }) => !heard.has(revision));
      return missed && `it got ${[...heard]}, and missed ${JSON.stringify(missed)}`;
    });
  }

  /** The watcher was told that it has everything that was committed before this call, which is in a settled era. */
  onCaughtUp(call: Call): void {
    if (this.call?.era === undefined) {
      this.call = call;
      this.listedUpTo = call.era?.truth.sequence.revision;
    }
    this.judge((moment) => {
      const [missed] = this.owed(moment, this.after, call.revision);
      return missed && `it has caught up at ${this.after}, and missed ${JSON.stringify(missed)}`;
    });
  }

  /** The versions in (`after`, `upTo`] that the watcher must get. */
  private owed({ site, truth }: Moment, after: number, upTo: number): readonly Entry[] {
    const listedUpTo = this.listedUpTo ?? 0;
    return truth.sequence.retained.filter(({ key, revision }) => {
      if (revision <= after || revision > upTo || !this.selects(key)) return false;
      const newest = truth.newest(key);
      const isListed = newest.revision === revision && newest.value !== undefined && !mayHaveExpired(site, newest);
      return revision > listedUpTo || isListed;
    });
  }
}
