/** Mutants of follower reads and term checks; see `mutants.ts`. */

import { FollowerReads } from '../../../src/node/multiraft/operations/reads/follower-reads.js';
import { TermChecks } from '../../../src/node/multiraft/operations/reads/term-checks.js';
import { PairedReads } from '../../../src/raft/reads/paired-reads.js';
import { undoable } from '../../support/patching.js';

/** A follower serves gets as soon as it has a read index, whatever it has committed and applied. */
function readBeforeCommit(): void {
  PairedReads.prototype.commitForRead = () => true;
  const awaitApplied = FollowerReads.prototype['awaitApplied'];
  FollowerReads.prototype['awaitApplied'] = function (this: FollowerReads, group, reads, _index, round) {
    awaitApplied.call(this, group, reads, 0, round);
  };
}

/** A follower commits up to the read index although its own entry there is of another term. */
function commitsOtherEntry(): void {
  PairedReads.prototype['hasEntry'] = function (this: PairedReads, index) {
    return index <= this['replica'].log.lastIndex;
  };
}

/** Any replica confirms any leader, whatever its own term is. */
function anyTermConfirms(): void {
  const indexFor = TermChecks.prototype['termCheckResultFor'];
  TermChecks.prototype['termCheckResultFor'] = function (this: TermChecks, check) {
    return indexFor.call(this, check) || 1;
  };
}

/** A follower serves a key that a transaction has locked. */
function locksIgnored(): void {
  FollowerReads.prototype['redirectIfLocked'] = () => false;
}

/** Each returns a function that undoes it. */
export const followerMutants = {
  'follower-ignores-locks': () => undoable([FollowerReads], locksIgnored),
  'follower-read-before-commit': () => undoable([PairedReads, FollowerReads], readBeforeCommit),
  'follower-commits-other-entry': () => undoable([PairedReads], commitsOtherEntry),
  'any-term-confirms': () => undoable([TermChecks], anyTermConfirms),
} as const;
