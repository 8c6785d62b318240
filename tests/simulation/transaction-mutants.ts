/** Mistakes that transactions could have, and others' have had, switched on by name; see `mutants.ts`. */
import { UniqueChecks } from '../../src/client/direct/unique/checks.js';
import { WriteBarrier } from '../../src/node/multiraft/backups/write-barrier.js';
import type { Group } from '../../src/node/multiraft/groups/group.js';
import { ShardWrites } from '../../src/node/multiraft/operations/writes.js';
import { LockResolver } from '../../src/node/multiraft/transactions/lock-resolver.js';
import {
  type Command,
  CommandKind,
  decodeStep,
  type OperationOutcome,
  StepKind,
} from '../../src/protocol/wire/index.js';
import { Applier } from '../../src/storage/state-machine/commands/apply.js';
import { EntryMemory } from '../../src/storage/state-machine/commands/entry-memory.js';
import type { Outcome } from '../../src/storage/state-machine/index.js';
import { UniqueFields } from '../../src/storage/state-machine/indexes/unique-fields.js';
import type { ShardState } from '../../src/storage/state-machine/shards/shard-state.js';
import { TransactionTable } from '../../src/storage/state-machine/shards/transaction-table.js';
import { TransactionParticipant } from '../../src/storage/state-machine/transactions/transactions.js';
import { replace } from './watch-mutants.js';

const isStep = ({ kind, value }: Command, step: StepKind): boolean =>
  kind === CommandKind.Transaction && decodeStep(value).kind === step;

/** Home says that an attempt is given up, and does not write it down: a late decision still takes effect. */
function decideAfterAbort(): void {
  TransactionTable.prototype.isGivenUp = () => false;
}

/** A read takes what it finds, whatever was decided about the key elsewhere (tikv#8589). */
function readPastALock(): void {
  LockResolver.prototype.reveal = (_group, _locks, done) => done(true);
}

/** Plain writes do not look at locks. */
function writeUnderALock(): void {
  type Apply = (this: Applier, shard: ShardState, ...rest: unknown[]) => Outcome;
  replace<Apply>(
    Applier.prototype,
    'applyCommand',
    (apply) =>
      function (this: Applier, shard, ...rest) {
        const isPlain = rest[2] === undefined;
        if (!isPlain) return apply.call(this, shard, ...rest);
        Object.defineProperty(shard.transactions, 'hasLocks', { value: false, configurable: true });
        try {
          return apply.call(this, shard, ...rest);
        } finally {
          Reflect.deleteProperty(shard.transactions, 'hasLocks');
        }
      },
  );
}

/** A late copy of a preparation locks its keys once more. */
function prepareRepeated(): void {
  const { recall } = EntryMemory.prototype;
  EntryMemory.prototype.recall = function (this: EntryMemory, command: Command) {
    const known = recall.call(this, command);
    return isStep(command, StepKind.Prepare) ? undefined : known;
  };
}

/** What cannot be done is left out, and the rest is done. */
function partlyApplied(): void {
  type CarryOut = (
    this: TransactionParticipant,
    asked: unknown,
    branch: unknown,
    plan: Plan,
    others: Outcomes,
  ) => Outcome;
  type Outcomes = readonly OperationOutcome[];
  type Plan = { readonly outcomes: Outcomes };
  const possible = (outcomes: Outcomes): Outcomes => outcomes.map((outcome) => Object.assign(outcome, { code: 0 }));
  replace<CarryOut>(
    TransactionParticipant.prototype,
    'carryOutAll',
    (carryOut) =>
      function (this: TransactionParticipant, asked, branch, plan, others) {
        return carryOut.call(this, asked, branch, { ...plan, outcomes: possible(plan.outcomes) }, possible(others));
      },
  );
}

/** Whoever brings in a value that may exist once does not see that another one came in meanwhile. */
function lookedForOnce(): void {
  const { check } = UniqueChecks.prototype;
  UniqueChecks.prototype.check = async function (this: UniqueChecks, asked, options) {
    return { ...(await check.call(this, asked, options)), comparisons: asked.comparisons };
  };
}

/** A shard that starts anew knows of nothing that may exist once, until a leader tells it. */
function uniqueRuleForgotten(): void {
  UniqueFields.decode = () => new UniqueFields();
}

/** A leader that was deposed and leads again takes the barrier, though others have written meanwhile. */
function barrierOfAnotherTerm(): void {
  type IsHeldFor = (this: WriteBarrier, group: Group, cut: string, term: number) => boolean;
  replace<IsHeldFor>(
    WriteBarrier.prototype,
    'isHeldFor',
    () => (group, cut) => group.hold?.cut === cut && group.raft.isLeader && group.leaderTerm === group.raft.currentTerm,
  );
}

const isFinish = (command: Command): boolean => isStep(command, StepKind.Finish);

/** What was decided elsewhere is done at once, though the shard is held, and what has gathered with it. */
function finishDuringHold(): void {
  const { propose } = ShardWrites.prototype;
  ShardWrites.prototype.propose = function (this: ShardWrites, group: Group) {
    type Gathered = readonly { readonly batch: { readonly commands: readonly Command[] } }[];
    const gathered = Reflect.get(group.builder, 'building') as Gathered;
    const { hold } = group;
    if (gathered.some(({ batch }) => batch.commands.some(isFinish))) group.hold = undefined;
    propose.call(this, group);
    group.hold = hold;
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

/** Whether only transactions show it. */
export const isTransactionMutant = (name: string): boolean => name in transactionMutants;
