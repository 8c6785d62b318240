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
import { pluralize } from '../../../../src/base/text/index.js';
import {
  CompletedMaximum,
  countBelow,
  countUpTo,
  describeCall,
  groupByKey,
  type HistoryViolation,
  inCallOrder,
  isAcknowledged,
  type RecordedOperation,
  revisionOf,
} from '../../../../src/tools/checker/index.js';
import type { ReceivedWatchEvent } from '../operation-kinds.js';

/** The versions of each key that the bucket keeps. */
export const orderedHistoryDepth = 8;

export type KeySelection = { readonly prefix: string; readonly isExact: boolean };

export const isSelectedBy = ({ prefix, isExact }: KeySelection, key: string): boolean =>
  isExact ? key === prefix : key.startsWith(prefix);

export type OrderedVerdict = {
  readonly violations: readonly HistoryViolation[];
  /** For each watcher, the number of revisions that it was allowed to skip. */
  readonly superseded: ReadonlyMap<string, number>;
};

/** `relatedOperations` are the further operations that show the violation. */
const violationOf = (
  description: string,
  culprit: RecordedOperation,
  ...relatedOperations: readonly (RecordedOperation | undefined)[]
): HistoryViolation => ({
  workload: 'jetstream',
  key: culprit.key || (relatedOperations[0]?.key ?? ''),
  description,
  operations: inCallOrder([culprit, ...relatedOperations.filter((other) => other !== undefined)]),
  culprit,
});

const describeWrite = ({ call, key }: RecordedOperation): string => `the ${describeCall(call)} of ${key}`;
const isEvent = ({ key }: ReceivedWatchEvent): boolean => key !== '';

const isEventOf = ({ key, call }: RecordedOperation, event: ReceivedWatchEvent): boolean =>
  key === event.key &&
  (call.op === 'put' ? event.call.what === 'put' && event.call.value === call.value : event.call.what === 'del');

/** The bucket's sequence, as far as acknowledgements and events show it. Building it checks rules 1 to 3. */
class RevisionSequence {
  readonly violations: HistoryViolation[] = [];
  readonly writeByRevision = new Map<number, RecordedOperation>();
  /** The keys of `writeAt`, in ascending order. */
  readonly revisions: readonly number[];
  private readonly revisionByWrite = new Map<RecordedOperation, number>();
  private readonly writesByKey: ReadonlyMap<string, readonly RecordedOperation[]>;
  /** The number of revisions, below the highest, whose write is not known. */
  private readonly gapCount: number;

  constructor(
    writes: readonly RecordedOperation[],
    events: readonly ReceivedWatchEvent[],
    private readonly historyDepth: number,
  ) {
    this.writesByKey = groupByKey(inCallOrder(writes));
    const acknowledged = writes.filter(isAcknowledged);
    for (const write of acknowledged) this.addAcknowledged(write);
    // In this order, the earliest unanswered delete of a key gets the lowest of its markers, which suits rule 2 best.
    for (const event of [...events].sort((a, b) => revisionOf(a) - revisionOf(b))) this.addEvent(event);
    this.revisions = [...this.writeByRevision.keys()].sort((a, b) => a - b);
    this.gapCount = (this.revisions.at(-1) ?? 0) - this.revisions.length;
    this.checkGaps(highest(acknowledged.map(revisionOf), 0));
    this.checkRealTime([...acknowledged, ...events]);
  }

  private assignRevision(write: RecordedOperation, revision: number): void {
    this.writeByRevision.set(revision, write);
    this.revisionByWrite.set(write, revision);
  }

  private addAcknowledged(write: RecordedOperation): void {
    const revision = revisionOf(write);
    const earlierWrite = this.writeByRevision.get(revision);
    if (earlierWrite === undefined) this.assignRevision(write, revision);
    else {
      const description = `Revision ${revision} was acknowledged for both ${describeWrite(earlierWrite)} and ${describeWrite(write)}.`;
      this.violations.push(violationOf(description, write, earlierWrite));
    }
  }

  private addEvent(event: ReceivedWatchEvent): void {
    const revision = revisionOf(event);
    const reportViolation = (reason: string, write?: RecordedOperation): void => {
      const description = `${event.client} ${describeCall(event.call)} of ${event.key} at revision ${revision}, ${reason}.`;
      this.violations.push(violationOf(description, event, write));
    };
    const knownWrite = this.writeByRevision.get(revision);
    if (knownWrite !== undefined) {
      if (!isEventOf(knownWrite, event)) reportViolation(`which belongs to ${describeWrite(knownWrite)}`, knownWrite);
      return;
    }
    const matchingWrites = (this.writesByKey.get(event.key) ?? []).filter((write) => isEventOf(write, event));
    const unresolvedWrite = matchingWrites.find((write) => this.isUnresolved(write));
    const [put] = event.call.what === 'put' ? matchingWrites : [];
    if (unresolvedWrite !== undefined) this.assignRevision(unresolvedWrite, revision);
    else if (put === undefined) reportViolation('which no client wrote');
    else if (put.outcome.kind === 'failed') reportViolation('but that put was reported not to have happened', put);
    else reportViolation(`but that put has revision ${this.revisionByWrite.get(put) ?? revisionOf(put)}`, put);
  }

  /** Whether the write may have taken effect, at a revision that is not known. */
  private isUnresolved(write: RecordedOperation): boolean {
    return write.outcome.kind === 'unknown' && !this.revisionByWrite.has(write);
  }

  /** Watchers have passed `maxRevision`, so an unanswered write below it is unseen only if the history has dropped it. */
  private checkGaps(maxRevision: number): void {
    const gapCount = maxRevision - countUpTo(this.revisions, maxRevision);
    const droppableWrites = [...this.writesByKey.values()].filter(({ length }) => length > this.historyDepth).flat();
    const unresolvedCount = droppableWrites.filter((write) => this.isUnresolved(write)).length;
    if (gapCount <= unresolvedCount) return;
    const index = this.revisions.findIndex((revision, position) => revision !== position + 1);
    const writeAfterGap = this.writeByRevision.get(this.revisions[index] as number) as RecordedOperation;
    const description = `No write is known for ${pluralize(gapCount, 'revision')}, the first being ${index + 1}, and the history can have dropped only ${pluralize(unresolvedCount, 'unanswered write')}.`;
    this.violations.push(violationOf(description, writeAfterGap, this.writeByRevision.get(index)));
  }

  /** This also finds an event that came before its write began. */
  private checkRealTime(witnesses: readonly RecordedOperation[]): void {
    const completed = new CompletedMaximum(witnesses.map((operation) => ({ rank: revisionOf(operation), operation })));
    for (const [revision, write] of this.writeByRevision) {
      const lowerBound = completed.maxBefore(write.startMs);
      if (lowerBound === undefined || lowerBound.rank < revision) continue;
      const description = `Revision ${lowerBound.rank} was known before ${describeWrite(write)} began, which got revision ${revision}.`;
      this.violations.push(violationOf(description, write, lowerBound.operation));
    }
  }

  /** Whether the history may have dropped this revision by that time. */
  mayBeDropped(revision: number, atMs: number): boolean {
    const { key } = this.writeByRevision.get(revision) as RecordedOperation;
    let [laterCount, unresolvedCount] = [0, 0];
    for (const write of this.writesByKey.get(key) ?? []) {
      if (write.startMs > atMs) break;
      if (this.isUnresolved(write)) unresolvedCount++;
      else if ((this.revisionByWrite.get(write) ?? 0) > revision) laterCount++;
      if (laterCount + Math.min(unresolvedCount, this.gapCount) >= this.historyDepth) return true;
    }
    return false;
  }
}

/** Checks rules 4 to 6 for one watcher. */
function checkWatcher(sequence: RevisionSequence, watchEvents: readonly ReceivedWatchEvent[]) {
  const { prefix = '', isExact = false } = watchEvents.find(({ call }) => call.what === 'begin')?.call ?? {};
  const keys = { prefix, isExact };
  const writeAt = (revision: number): RecordedOperation => sequence.writeByRevision.get(revision) as RecordedOperation;
  const selectedRevisions = sequence.revisions.filter((revision) => isSelectedBy(keys, writeAt(revision).key));
  const violations: HistoryViolation[] = [];
  let superseded = 0;
  let newestEvent: ReceivedWatchEvent | undefined;
  for (const watchEvent of watchEvents) {
    const { client, key, call, endMs } = watchEvent;
    const [lastRevision, revision] = [newestEvent === undefined ? 0 : revisionOf(newestEvent), revisionOf(watchEvent)];
    if (call.what === 'last') {
      const expectedRevision = highest(
        selectedRevisions.filter((candidate) => isAcknowledged(writeAt(candidate))),
        0,
      );
      const description = `${client} has not caught up: it is at revision ${lastRevision}, and ${expectedRevision} was acknowledged.`;
      if (lastRevision < expectedRevision)
        violations.push(violationOf(description, watchEvent, writeAt(expectedRevision), newestEvent));
    }
    if (!isEvent(watchEvent)) continue;
    if (!isSelectedBy(keys, key))
      violations.push(violationOf(`${client} hears of ${key}, which it does not watch.`, watchEvent));
    if (revision <= lastRevision) {
      const description = `${client} hears revision ${revision} ${revision === lastRevision ? 'twice' : `after ${lastRevision}`}.`;
      violations.push(violationOf(description, watchEvent, newestEvent));
      continue;
    }
    const skippedRevisions = selectedRevisions.slice(
      countUpTo(selectedRevisions, lastRevision),
      countBelow(selectedRevisions, revision),
    );
    const lostRevisions = skippedRevisions.filter((candidate) => !sequence.mayBeDropped(candidate, endMs));
    superseded += skippedRevisions.length - lostRevisions.length;
    if (lostRevisions[0] !== undefined) {
      const firstLostWrite = writeAt(lostRevisions[0]);
      const description = `${client} goes from revision ${lastRevision} to ${revision}, and misses ${lostRevisions.length} that the history retains, first ${lostRevisions[0]}: ${describeWrite(firstLostWrite)}.`;
      violations.push(violationOf(description, watchEvent, firstLostWrite, newestEvent));
    }
    newestEvent = watchEvent;
  }
  return { violations, superseded };
}

/** `watchEvents` has the events of each watcher in the order of their arrival. */
export function checkOrderedBucket(
  writes: readonly RecordedOperation[],
  watchEvents: readonly ReceivedWatchEvent[],
  historyDepth = orderedHistoryDepth,
): OrderedVerdict {
  const sequence = new RevisionSequence(writes, watchEvents.filter(isEvent), historyDepth);
  const violations = [...sequence.violations];
  const superseded = new Map<string, number>();
  for (const name of new Set(watchEvents.map(({ client }) => client))) {
    const verdict = checkWatcher(
      sequence,
      watchEvents.filter(({ client }) => client === name),
    );
    append(violations, verdict.violations);
    superseded.set(name, verdict.superseded);
  }
  return { violations, superseded };
}
