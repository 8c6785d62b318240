/**
 * Keeps the commands of one entry in the order of their calls (docs/internals/protocol.md, "Call order").
 *
 * Invariants:
 * 1. A command that names a predecessor is executed only directly after it, and only if every command of its batch so
 *    far was decided. A recalled outcome does not mend a broken batch: its request id may be from an earlier call.
 * 2. The successors of a command that waits for a lock wait with it.
 * 3. A refusal from here is not remembered, so the sequence number or request id stays unused.
 */
import {
  type Command,
  CommandKind,
  codeNumber,
  decodeTransactionAnswer,
  isOrderRefusal,
  type KeyName,
  OperationKind,
  OrderRefusal,
  TransactionStatus,
  type TransactionStep,
  writerOfClient,
} from '../../../protocol/wire/index.js';
import { elsewhereOutcome, lockedOutcome, type Outcome } from '../sessions/outcome.js';
import { expiredOutcome } from '../sessions/sessions.js';
import type { ShardState } from '../shards/shard-state.js';
import { refused } from './effect.js';
import { isPage, keysOfPageIn } from './key-page.js';
import type { PreparedEntry } from './prepared-entry.js';

const outOfOrder = refused(OrderRefusal.OutOfOrder, undefined);
const fenced = refused(OrderRefusal.Fenced, undefined);
const notUnique = codeNumber('NOT_UNIQUE');

/** Once the logged reads of an entry have returned this much, further ones must be sent again. */
export const maxEntryReadBytes = 1024 * 1024;

/** Whether the outcome ends its call. A write that lacks a uniqueness check comes again as a transaction. */
function isDecided({ kind }: Command, outcome: Outcome): boolean {
  const { code, oldValue } = outcome;
  if (outcome === elsewhereOutcome || outcome === expiredOutcome) return false;
  if (code === notUnique || isOrderRefusal(code)) return false;
  if (kind !== CommandKind.Transaction || oldValue === undefined) return true;
  try {
    const { status, outcomes } = decodeTransactionAnswer(oldValue);
    if (status === TransactionStatus.Impossible) return outcomes[0]?.code !== notUnique;
    return status === TransactionStatus.Done;
  } catch {
    // A reused sequence has recalled the value of another kind of command. That must not stop every replica.
    return false;
  }
}

/** The steps that finish a transaction have no operations, so they pass every fence. */
function fenceableKeys(command: Command, step: TransactionStep | undefined): readonly KeyName[] {
  if (step !== undefined) return [...step.thenDo, ...step.elseDo].filter(({ kind }) => kind !== OperationKind.Get);
  const { kind, bucketId } = command;
  return isPage(kind) ? Array.from(keysOfPageIn(command), (key) => ({ bucketId, key })) : [command];
}

export const writerOf = ({ writer, session }: Command, { sessions }: PreparedEntry): number =>
  writer ?? writerOfClient(sessions[session - 1]?.clientId ?? '');

export class EntryOrder {
  /** The position of the last command that did not have its turn. */
  private brokenAt = -1;
  private readBytes = 0;

  /** The applier fills `outcomes` as it goes. */
  constructor(
    private readonly shard: ShardState,
    private readonly entry: PreparedEntry,
    private readonly outcomes: readonly Outcome[],
  ) {}

  /** Returns undefined if the command at this position may be executed. */
  refusalOf(at: number): Outcome | undefined {
    const command = this.entry.commands[at] as Command;
    const refusal = command.predecessor === undefined ? undefined : this.refusalByPredecessor(command, at);
    if (refusal !== undefined) this.brokenAt = at;
    if (this.shard.fences.size > 0 && this.isFenced(command, at)) return fenced;
    const isOverBudget = command.kind === CommandKind.Get && this.readBytes >= maxEntryReadBytes;
    return refusal ?? (isOverBudget ? outOfOrder : undefined);
  }

  noteRead({ oldValue }: Outcome): void {
    this.readBytes += oldValue?.length ?? 0;
  }

  private refusalByPredecessor(command: Command, at: number): Outcome | undefined {
    const { entry } = this;
    const previous = entry.commands[at - 1];
    if (previous === undefined || previous.callSequence !== command.predecessor) return outOfOrder;
    if (writerOf(previous, entry) !== writerOf(command, entry)) return outOfOrder;
    const outcome = this.outcomes[at - 1] as Outcome;
    if (outcome === lockedOutcome) return lockedOutcome;
    return this.brokenAt !== at - 1 && isDecided(previous, outcome) ? undefined : outOfOrder;
  }

  private isFenced(command: Command, at: number): boolean {
    const { callSequence } = command;
    if (callSequence === undefined) return false;
    const writer = writerOf(command, this.entry);
    const keys = fenceableKeys(command, this.entry.steps?.[at]);
    return keys.some((name) => this.shard.fences.refuses(name, writer, callSequence));
  }
}
