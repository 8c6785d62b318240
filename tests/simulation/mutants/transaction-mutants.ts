/** Mutants of transactions, some modelled on bugs of other systems; see `mutants.ts`. */

import { WriteBarrier } from '../../../src/node/multiraft/backups/write-barrier.js';
import type { RaftGroup } from '../../../src/node/multiraft/groups/group.js';
import { ShardWrites } from '../../../src/node/multiraft/operations/writes/shard-writes.js';
import { LockResolver } from '../../../src/node/multiraft/transactions/lock-resolver.js';
import {
  CommandKind,
  decodeTransactionStep,
  type LogCommand,
  type OperationOutcome,
  StepKind,
} from '../../../src/protocol/wire/index.js';
import { UniqueChecks } from '../../../src/router/unique/checks.js';
import { Applier } from '../../../src/storage/state-machine/commands/apply.js';
import { EntryDeduplicator } from '../../../src/storage/state-machine/commands/entry-deduplicator.js';
import type { Outcome } from '../../../src/storage/state-machine/index.js';
import { UniqueFields } from '../../../src/storage/state-machine/indexes/unique-fields.js';
import { TransactionTable } from '../../../src/storage/state-machine/shards/transaction-table.js';
import { TransactionParticipant } from '../../../src/storage/state-machine/transactions/participant.js';
import { removePatch, setGetter } from '../../support/patching.js';

const isStep = ({ kind, value }: LogCommand, step: StepKind): boolean =>
  kind === CommandKind.Transaction && decodeTransactionStep(value).kind === step;

/** The primary shard reports an attempt as aborted without recording it, so a late commit still takes effect. */
function decideAfterAbort(): void {
  TransactionTable.prototype.isAborted = () => false;
}

/** A read ignores locks, even if the transaction has committed on another shard (tikv#8589). */
function readPastALock(): void {
  LockResolver.prototype.resolveOutcomes = (_group, _locks, done) => done(true);
}

/** Plain writes ignore locks. */
function writeUnderALock(): void {
  const apply = Applier.prototype['applyCommand'];
  Applier.prototype['applyCommand'] = function (shard, command, lookedUp, step, memory) {
    const run = (): Outcome => apply.call(this, shard, command, lookedUp, step, memory);
    if (step !== undefined) return run();
    setGetter(shard.transactions, 'hasLocks', () => false);
    try {
      return run();
    } finally {
      removePatch(shard.transactions, 'hasLocks');
    }
  };
}

/** A late duplicate of a prepare request locks its keys again. */
function prepareRepeated(): void {
  // A checker has to find the mutant, not the assertion.
  EntryDeduplicator.prototype['assertFirstExecution'] = () => {};
  const { recallOutcome } = EntryDeduplicator.prototype;
  EntryDeduplicator.prototype.recallOutcome = function (this: EntryDeduplicator, command: LogCommand) {
    const recalled = recallOutcome.call(this, command);
    return isStep(command, StepKind.Prepare) ? undefined : recalled;
  };
}

/** Operations that fail are skipped, and the rest are applied. */
function partlyApplied(): void {
  type Outcomes = readonly OperationOutcome[];
  const asSuccessful = (outcomes: Outcomes): Outcomes => outcomes.map((outcome) => Object.assign(outcome, { code: 0 }));
  const carryOut = TransactionParticipant.prototype['commitBranch'];
  TransactionParticipant.prototype['commitBranch'] = function (request, branch, plan, otherOutcomes) {
    return carryOut.call(
      this,
      request,
      branch,
      { ...plan, outcomes: asSuccessful(plan.outcomes) },
      asSuccessful(otherOutcomes),
    );
  };
}

/** A writer of a unique value does not notice that another key took the value meanwhile. */
function lookedForOnce(): void {
  const { withUniquenessChecks } = UniqueChecks.prototype;
  UniqueChecks.prototype.withUniquenessChecks = async function (this: UniqueChecks, request, options) {
    return { ...(await withUniquenessChecks.call(this, request, options)), comparisons: request.comparisons };
  };
}

/** A restarted shard forgets its unique indexes until a leader announces them. */
function uniqueRuleForgotten(): void {
  UniqueFields.decode = () => new UniqueFields();
}

/** A deposed and re-elected leader trusts its old write barrier, although other leaders have written meanwhile. */
function barrierOfAnotherTerm(): void {
  WriteBarrier.prototype['isPausedFor'] = (group, cut) =>
    group.writePause?.cut === cut && group.raft.isLeader && group.leaderTerm === group.raft.currentTerm;
}

const isFinish = (command: LogCommand): boolean => isStep(command, StepKind.Finish);

/**
 * A transaction decided on another shard is applied at once, with the commands batched with it, although the shard is
 * held.
 */
function finishDuringHold(): void {
  const { propose } = ShardWrites.prototype;
  ShardWrites.prototype.propose = function (this: ShardWrites, group: RaftGroup) {
    const pendingBatches = group.commandBuilder['drafts'];
    const { writePause } = group;
    if (pendingBatches.some(({ batch }) => batch.commands.some(isFinish))) group.writePause = undefined;
    propose.call(this, group);
    group.writePause = writePause;
  };
}

export const transactionMutants = {
  'decide-after-abort': decideAfterAbort,
  'read-past-a-lock': readPastALock,
  'write-under-a-lock': writeUnderALock,
  'prepare-repeated': prepareRepeated,
  'partly-applied': partlyApplied,
  'looked-for-once': lookedForOnce,
  'unique-rule-forgotten': uniqueRuleForgotten,
  'barrier-of-another-term': barrierOfAnotherTerm,
  'finish-during-hold': finishDuringHold,
} as const;
