/**
 * Checks the writes to an ordered bucket, and what its watchers heard. The bucket was empty when the first watcher began,
 * nothing in it expires, and no two puts have the same value.
 *
 * 1. A revision belongs to one write, a write has one revision, and no revision is left out.
 * 2. A write gets a higher revision than any that was acknowledged or heard before it began.
 * 3. Every event is a write that had begun and did not fail, with the revision that was acknowledged.
 * 4. A watcher's revisions rise strictly, also when it resumes.
 * 5. A watcher skips a revision of its keys only if enough later writes of that key had begun to drop it from the history.
 * 6. At its `last` event, a watcher has passed every acknowledged write of its keys.
 */
import { append, highest } from '../../../../src/base/index.js';
import { countBelow, countUpTo, Ended } from '../ended.js';
import {
  byKey,
  inOrder,
  isAcknowledged,
  type Operation,
  type ReceivedWatchEvent,
  revisionOf,
  type Violation,
} from '../operation.js';
import { callInWords, count } from '../operation-text.js';

/** The versions of each key that the bucket keeps. */
export const orderedHistory = 8;

export type KeySelection = { readonly prefix: string; readonly isExact: boolean };

export const isSelectedBy = ({ prefix, isExact }: KeySelection, key: string): boolean =>
  isExact ? key === prefix : key.startsWith(prefix);

export type OrderedVerdict = {
  readonly violations: readonly Violation[];
  /** For each watcher, the number of revisions that it was allowed to skip. */
  readonly superseded: ReadonlyMap<string, number>;
};

/** `others` are the further operations that show the violation. */
const wrong = (what: string, culprit: Operation, ...others: readonly (Operation | undefined)[]): Violation => ({
  workload: 'jetstream',
  key: culprit.key || (others[0]?.key ?? ''),
  what,
  operations: inOrder([culprit, ...others.filter((other) => other !== undefined)]),
  culprit,
});

const named = ({ call, key }: Operation): string => `the ${callInWords(call)} of ${key}`;
const isEvent = ({ key }: ReceivedWatchEvent): boolean => key !== '';

const isEventOf = ({ key, call }: Operation, event: ReceivedWatchEvent): boolean =>
  key === event.key &&
  (call.op === 'put' ? event.call.what === 'put' && event.call.value === call.value : event.call.what === 'del');

/** The bucket's sequence, as far as acknowledgements and events show it. Building it checks rules 1 to 3. */
class Sequence {
  readonly violations: Violation[] = [];
  readonly writeAt = new Map<number, Operation>();
  /** The keys of `writeAt`, in ascending order. */
  readonly revisions: readonly number[];
  private readonly revisionOf = new Map<Operation, number>();
  private readonly writesOf: ReadonlyMap<string, readonly Operation[]>;
  /** The number of revisions, below the highest, whose write is not known. */
  private readonly gaps: number;

  constructor(
    writes: readonly Operation[],
    events: readonly ReceivedWatchEvent[],
    private readonly history: number,
  ) {
    this.writesOf = byKey(inOrder(writes));
    const acknowledged = writes.filter(isAcknowledged);
    for (const write of acknowledged) this.addAcknowledged(write);
    // In this order, the earliest unanswered delete of a key gets the lowest of its markers, which suits rule 2 best.
    for (const event of [...events].sort((a, b) => revisionOf(a) - revisionOf(b))) this.addEvent(event);
    this.revisions = [...this.writeAt.keys()].sort((a, b) => a - b);
    this.gaps = (this.revisions.at(-1) ?? 0) - this.revisions.length;
    this.checkGaps(highest(acknowledged.map(revisionOf), 0));
    this.checkRealTime([...acknowledged, ...events]);
  }

  private place(write: Operation, revision: number): void {
    this.writeAt.set(revision, write);
    this.revisionOf.set(write, revision);
  }

  private addAcknowledged(write: Operation): void {
    const revision = revisionOf(write);
    const other = this.writeAt.get(revision);
    if (other === undefined) this.place(write, revision);
    else {
      const what = `Revision ${revision} was acknowledged for both ${named(other)} and ${named(write)}.`;
      this.violations.push(wrong(what, write, other));
    }
  }

  private addEvent(event: ReceivedWatchEvent): void {
    const revision = revisionOf(event);
    const refute = (why: string, write?: Operation): void => {
      const what = `${event.client} ${callInWords(event.call)} of ${event.key} at revision ${revision}, ${why}.`;
      this.violations.push(wrong(what, event, write));
    };
    const known = this.writeAt.get(revision);
    if (known !== undefined) {
      if (!isEventOf(known, event)) refute(`which belongs to ${named(known)}`, known);
      return;
    }
    const alike = (this.writesOf.get(event.key) ?? []).filter((write) => isEventOf(write, event));
    const open = alike.find((write) => this.isOpen(write));
    const [put] = event.call.what === 'put' ? alike : [];
    if (open !== undefined) this.place(open, revision);
    else if (put === undefined) refute('which no client wrote');
    else if (put.outcome.kind === 'failed') refute('but that put was reported not to have happened', put);
    else refute(`but that put has revision ${this.revisionOf.get(put) ?? revisionOf(put)}`, put);
  }

  /** Whether the write may have taken effect, at a revision that is not known. */
  private isOpen(write: Operation): boolean {
    return write.outcome.kind === 'unknown' && !this.revisionOf.has(write);
  }

  /** Watchers have passed `upTo`, so an unanswered write below it is unseen only if the history has dropped it. */
  private checkGaps(upTo: number): void {
    const gaps = upTo - countUpTo(this.revisions, upTo);
    const mayBeDropped = [...this.writesOf.values()].filter(({ length }) => length > this.history).flat();
    const open = mayBeDropped.filter((write) => this.isOpen(write)).length;
    if (gaps <= open) return;
    const at = this.revisions.findIndex((revision, place) => revision !== place + 1);
    const next = this.writeAt.get(this.revisions[at] as number) as Operation;
    const what = `No write is known for ${count(gaps, 'revision')}, the first being ${at + 1}, and the history can have dropped only ${count(open, 'unanswered write')}.`;
    this.violations.push(wrong(what, next, this.writeAt.get(at)));
  }

  /** This also finds an event that came before its write began. */
  private checkRealTime(witnesses: readonly Operation[]): void {
    const ended = new Ended(witnesses.map((operation) => ({ rank: revisionOf(operation), operation })));
    for (const [revision, write] of this.writeAt) {
      const before = ended.before(write.startMs);
      if (before === undefined || before.rank < revision) continue;
      const what = `Revision ${before.rank} was known before ${named(write)} began, which got revision ${revision}.`;
      this.violations.push(wrong(what, write, before.operation));
    }
  }

  /** Whether the history may have dropped this revision by that time. */
  mayBeDropped(revision: number, atMs: number): boolean {
    const { key } = this.writeAt.get(revision) as Operation;
    let [later, open] = [0, 0];
    for (const write of this.writesOf.get(key) ?? []) {
      if (write.startMs > atMs) break;
      if (this.isOpen(write)) open++;
      else if ((this.revisionOf.get(write) ?? 0) > revision) later++;
      if (later + Math.min(open, this.gaps) >= this.history) return true;
    }
    return false;
  }
}

/** Checks rules 4 to 6 for one watcher. */
function judgeWatcher(sequence: Sequence, heard: readonly ReceivedWatchEvent[]) {
  const { prefix = '', isExact = false } = heard.find(({ call }) => call.what === 'begin')?.call ?? {};
  const keys = { prefix, isExact };
  const writeAt = (revision: number): Operation => sequence.writeAt.get(revision) as Operation;
  const own = sequence.revisions.filter((revision) => isSelectedBy(keys, writeAt(revision).key));
  const violations: Violation[] = [];
  let superseded = 0;
  let newest: ReceivedWatchEvent | undefined;
  for (const hearing of heard) {
    const { client, key, call, endMs } = hearing;
    const [had, revision] = [newest === undefined ? 0 : revisionOf(newest), revisionOf(hearing)];
    if (call.what === 'last') {
      const owed = highest(
        own.filter((each) => isAcknowledged(writeAt(each))),
        0,
      );
      const what = `${client} has not caught up: it is at revision ${had}, and ${owed} was acknowledged.`;
      if (had < owed) violations.push(wrong(what, hearing, writeAt(owed), newest));
    }
    if (!isEvent(hearing)) continue;
    if (!isSelectedBy(keys, key))
      violations.push(wrong(`${client} hears of ${key}, which it does not watch.`, hearing));
    if (revision <= had) {
      const what = `${client} hears revision ${revision} ${revision === had ? 'twice' : `after ${had}`}.`;
      violations.push(wrong(what, hearing, newest));
      continue;
    }
    const skipped = own.slice(countUpTo(own, had), countBelow(own, revision));
    const lost = skipped.filter((each) => !sequence.mayBeDropped(each, endMs));
    superseded += skipped.length - lost.length;
    if (lost[0] !== undefined) {
      const first = writeAt(lost[0]);
      const what = `${client} goes from revision ${had} to ${revision}, and misses ${lost.length} that the history retains, first ${lost[0]}: ${named(first)}.`;
      violations.push(wrong(what, hearing, first, newest));
    }
    newest = hearing;
  }
  return { violations, superseded };
}

/** `heard` has the events of each watcher in the order of their arrival. */
export function judgeOrdered(
  writes: readonly Operation[],
  heard: readonly ReceivedWatchEvent[],
  history = orderedHistory,
): OrderedVerdict {
  const sequence = new Sequence(writes, heard.filter(isEvent), history);
  const violations = [...sequence.violations];
  const superseded = new Map<string, number>();
  for (const name of new Set(heard.map(({ client }) => client))) {
    const verdict = judgeWatcher(
      sequence,
      heard.filter(({ client }) => client === name),
    );
    append(violations, verdict.violations);
    superseded.set(name, verdict.superseded);
  }
  return { violations, superseded };
}
