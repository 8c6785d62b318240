/**
 * Mutants of the check of which history a watch token belongs to. `lineage-scenarios.ts` has a scenario that exposes
 * each.
 */

import { LostDotDetector } from '../../../src/node/leaderless/watching/lost-dots.js';
import { FailoverStamper } from '../../../src/node/multiraft/groups/span-opener.js';
import { IdentityCheck } from '../../../src/node/watch/identity-check.js';
import { type PageFormat, Watches } from '../../../src/node/watch/index.js';
import { TokenProof } from '../../../src/node/watch/sharded/token-proof.js';
import { FailoverLog } from '../../../src/protocol/wire/index.js';
import { undoable } from '../../support/patching.js';

/** A token has only a bucket id and revisions, and a reset for another id has no reason. */
function tokenOfAnotherHistory(): void {
  const { watch } = Watches.prototype;
  // Watchers wait together only if their pages are the same object.
  const formatsWithoutLineage = new WeakMap<PageFormat, PageFormat>();
  Watches.prototype.watch = function (this: Watches, query, caller) {
    const pageFormat = formatsWithoutLineage.get(query.pageFormat) ?? { newSink: () => query.pageFormat.newSink() };
    formatsWithoutLineage.set(query.pageFormat, pageFormat);
    watch.call(this, { ...query, pageFormat }, caller);
  };
  IdentityCheck.prototype.verdictOf = () => 'own';
}

/** Any revision that the shard has reached counts as its own. */
function revisionAlone(): void {
  TokenProof.prototype.verdictOf = (shard, { revision }) => (revision > shard.revision ? 'ahead' : 'proven');
}

/** Terms recur after a rollback. */
function termsForNumbers(): void {
  FailoverStamper.prototype.drawFailoverNumber = (term) => term;
}

/** A shard keeps its span number across a restart. */
function numberKeptOverRestart(): void {
  const { withNewSpan } = FailoverLog.prototype;
  FailoverLog.prototype.withNewSpan = function (this: FailoverLog, spanNumber, revision) {
    return this === FailoverLog.initial ? withNewSpan.call(this, spanNumber, revision) : this;
  };
}

/** A token has the number of the shard's newest span, not that of its own revision. */
function newestNumberInToken(): void {
  TokenProof.prototype.failoverNumberAt = function (this: TokenProof, shardIndex) {
    const { shards } = this['deps'];
    return shards[shardIndex]?.failoverLog.failoverNumberAt(Number.MAX_SAFE_INTEGER);
  };
}

/** A leaderless replica that lacks dots of a token is always assumed to lag. */
function lostEventsOverlooked(): void {
  LostDotDetector.prototype.hasLostDots = async () => false;
}

export const lineageMutants = {
  'token-of-another-history': tokenOfAnotherHistory,
  'revision-alone': revisionAlone,
  'terms-for-numbers': termsForNumbers,
  'number-kept-over-restart': numberKeptOverRestart,
  'newest-number-in-token': newestNumberInToken,
  'lost-events-overlooked': lostEventsOverlooked,
} as const;

/** Runs the function with the mutant enabled, and then undoes the mutant. */
export async function withLineageMutant(name: keyof typeof lineageMutants, run: () => Promise<void>): Promise<void> {
  const classes = [Watches, IdentityCheck, TokenProof, FailoverStamper, FailoverLog, LostDotDetector];
  const undo = undoable(classes, lineageMutants[name]);
  try {
    await run();
  } finally {
    undo();
  }
}
