/** Mutants of the records by which a transaction takes effect once; see `mutants.ts`. */

import { emptyBytes, RingraftError } from '../../../src/base/index.js';
import { gatesBucketId } from '../../../src/protocol/wire/index.js';
import { RequestRecord } from '../../../src/router/transactions/request-record.js';
import { EntryDeduplicator } from '../../../src/storage/state-machine/commands/entry-deduplicator.js';
import { undoable } from '../../support/patching.js';

/** The outcome of a transaction over several buckets is recorded only in its first bucket. */
function anchorNotWritten(): void {
  const { rememberDecision } = EntryDeduplicator.prototype;
  EntryDeduplicator.prototype.rememberDecision = function (command, step, outcome) {
    rememberDecision.call(this, command, { ...step, anchorBuckets: emptyBytes }, outcome);
  };
}

/** A retry takes the bucket of a claim for dropped: without asking its shard, or when that has no outcome yet. */
function claimPassedOver(asksShard: boolean): void {
  const { askAnchor } = RequestRecord.prototype;
  RequestRecord.prototype.askAnchor = function (lookUp) {
    return askAnchor.call(this, async (key, ...otherArgs) => {
      if (key.bucketId === gatesBucketId) return lookUp(key, ...otherArgs);
      const response = asksShard ? await lookUp(key, ...otherArgs) : undefined;
      if (response === undefined) throw new RingraftError('NOT_FOUND', 'the bucket was dropped');
      return response;
    });
  };
}

/** A session does not remember the outcome of a two-phase commit. */
function sessionForgetsDecision(): void {
  const { rememberDecision } = EntryDeduplicator.prototype;
  EntryDeduplicator.prototype.rememberDecision = function (command, step, outcome) {
    if (!step.requestAckedBelow) rememberDecision.call(this, command, step, outcome);
  };
}

/** Each returns a function that undoes it. */
export const requestMutants = {
  'anchor-not-written': () => undoable([EntryDeduplicator], anchorNotWritten),
  'claim-not-followed': () => undoable([RequestRecord], () => claimPassedOver(false)),
  'claim-passed-too-soon': () => undoable([RequestRecord], () => claimPassedOver(true)),
  'session-forgets-decision': () => undoable([EntryDeduplicator], sessionForgetsDecision),
} as const;
