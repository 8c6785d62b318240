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
  CommandKind,
  codeNumber,
  decodeTransactionResponse,
  isClaim,
  isOrderRefusal,
  type KeyName,
  type LogCommand,
  OperationKind,
  OrderRefusal,
  TransactionStatus,
  type TransactionStep,
  writerIdOfClient,
} from '../../../protocol/wire/index.js';
import { lockedOutcome, type Outcome, wrongShardOutcome } from '../sessions/outcome.js';
import { sessionExpiredOutcome } from '../sessions/sessions.js';
import type { ShardState } from '../shards/shard-state.js';
import { definitionOf } from './command-kinds.js';
import { refusedOutcome } from './effect.js';
import { pageKeysOf } from './effects/key-page.js';
import type { PreparedEntry } from './prepared-entry.js';

const outOfOrderOutcome = refusedOutcome(OrderRefusal.OutOfOrder, undefined);
const fencedOutcome = refusedOutcome(OrderRefusal.Fenced, undefined);
const notUniqueCode = codeNumber('NOT_UNIQUE');

/** Once the logged reads of an entry have returned this much, further ones must be sent again. */
export const maxEntryReadBytes = 1024 * 1024;

/** Whether the outcome ends its call. A write that lacks a uniqueness check comes again as a transaction. */
function isDecided({ kind }: LogCommand, outcome: Outcome): boolean {
  const { code, oldValue } = outcome;
  if (outcome === wrongShardOutcome || outcome === sessionExpiredOutcome) return false;
  if (code === notUniqueCode || isOrderRefusal(code)) return false;
  if (kind !== CommandKind.Transaction || oldValue === undefined) return true;
  try {
    const response = decodeTransactionResponse(oldValue);
    const { status, outcomes } = response;
    if (status === TransactionStatus.Impossible) return outcomes[0]?.code !== notUniqueCode && !isClaim(response);
    return status === TransactionStatus.Done;
  } catch {
    // A reused sequence has recalled the value of another kind of command. That must not stop every replica.
    return false;
  }
}

/** The steps that finish a transaction have no operations, so they pass every fence. */
function fenceableKeys(command: LogCommand, step: TransactionStep | undefined): readonly KeyName[] {
  if (step !== undefined) return [...step.thenDo, ...step.elseDo].filter(({ kind }) => kind !== OperationKind.Get);
  const { kind, bucketId } = command;
  return definitionOf(kind).isPage ? Array.from(pageKeysOf(command), (key) => ({ bucketId, key })) : [command];
}

export const writerIdOf = ({ writer, session }: LogCommand, { sessions }: PreparedEntry): number =>
  writer ?? writerIdOfClient(sessions[session - 1]?.clientId ?? '');

export class CallOrderChecker {
  /** The position of the last command that did not have its turn. */
  private lastRefusedIndex = -1;
  private readBytes = 0;

  /** The applier fills `outcomes` as it goes. */
  constructor(
    private readonly shard: ShardState,
    private readonly entry: PreparedEntry,
    private readonly outcomes: readonly Outcome[],
  ) {}

  /** Returns undefined if the command at this position may be executed. */
  callOrderRefusal(commandIndex: number): Outcome | undefined {
    const command = this.entry.commands[commandIndex] as LogCommand;
    const refusal = command.predecessor === undefined ? undefined : this.predecessorRefusal(command, commandIndex);
    if (refusal !== undefined) this.lastRefusedIndex = commandIndex;
    if (this.shard.keyFences.size > 0 && this.isFenced(command, commandIndex)) return fencedOutcome;
    const isOverBudget = command.kind === CommandKind.Get && this.readBytes >= maxEntryReadBytes;
    return refusal ?? (isOverBudget ? outOfOrderOutcome : undefined);
  }

  recordRead({ oldValue }: Outcome): void {
    this.readBytes += oldValue?.length ?? 0;
  }

  private predecessorRefusal(command: LogCommand, commandIndex: number): Outcome | undefined {
    const { entry } = this;
    const previousCommand = entry.commands[commandIndex - 1];
    if (previousCommand === undefined || previousCommand.callSequence !== command.predecessor) return outOfOrderOutcome;
    if (writerIdOf(previousCommand, entry) !== writerIdOf(command, entry)) return outOfOrderOutcome;
    const outcome = this.outcomes[commandIndex - 1] as Outcome;
    if (outcome === lockedOutcome) return lockedOutcome;
    return this.lastRefusedIndex !== commandIndex - 1 && isDecided(previousCommand, outcome)
      ? undefined
      : outOfOrderOutcome;
  }

  private isFenced(command: LogCommand, commandIndex: number): boolean {
    const { callSequence } = command;
    if (callSequence === undefined) return false;
    const writerId = writerIdOf(command, this.entry);
    const keys = fenceableKeys(command, this.entry.steps?.[commandIndex]);
    return keys.some((name) => this.shard.keyFences.refuses(name, writerId, callSequence));
  }
}
