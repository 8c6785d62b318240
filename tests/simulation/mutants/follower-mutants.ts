/** Mutants of follower reads and term checks; see `mutants.ts`. */

import { ReadBarrier } from '../../../src/node/multiraft/operations/reads/read-barrier.js';
import { ShardReads } from '../../../src/node/multiraft/operations/reads/shard-reads.js';
import { TermChecks } from '../../../src/node/multiraft/operations/reads/term-checks.js';
import { PairedReads } from '../../../src/raft/reads/paired-reads.js';
import { undoable } from '../../support/patching.js';

/** A follower serves gets as soon as it has a read index, whatever it has committed and applied. */
function readBeforeCommit(): void {
  PairedReads.prototype.commitForRead = () => true;
  const awaitApplied = ReadBarrier.prototype['awaitApplied'];
  ReadBarrier.prototype['awaitApplied'] = function (this: ReadBarrier, batch, index) {
    awaitApplied.call(this, batch, batch.policy.role === 'follower' ? 0 : index);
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
  const lockHidingWrite = ShardReads.prototype['lockHidingWrite'];
  ShardReads.prototype['lockHidingWrite'] = function (this: ShardReads, read) {
    return read.batch.policy.role === 'follower' ? undefined : lockHidingWrite.call(this, read);
  };
}

/** Each returns a function that undoes it. */
export const followerMutants = {
  'follower-ignores-locks': () => undoable([ShardReads], locksIgnored),
  'follower-read-before-commit': () => undoable([PairedReads, ReadBarrier], readBeforeCommit),
  'follower-commits-other-entry': () => undoable([PairedReads], commitsOtherEntry),
  'any-term-confirms': () => undoable([TermChecks], anyTermConfirms),
} as const;
