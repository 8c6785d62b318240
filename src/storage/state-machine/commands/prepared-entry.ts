/** A log entry with its decoded content. */

import {
  CommandKind,
  decodeCommandBatch,
  decodeTransactionStep,
  type LogCommand,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import { EntryType, type RaftEntry } from '../../../raft/index.js';
import type { SessionTouch } from '../sessions/outcome-record.js';

export type PreparedEntry = {
  readonly entry: RaftEntry;
  readonly timeStampMs: number;
  readonly featureLevel: number;
  readonly sessions: readonly SessionTouch[];
  readonly commands: readonly LogCommand[];
  /** The decoded transaction steps, at the indexes of their commands. Undefined if the entry has none. */
  readonly steps: readonly (TransactionStep | undefined)[] | undefined;
  /** Present only in a leader's first entry. */
  readonly failoverNumber?: number;
};

/** What a leader has made a command from. It may have decoded the command's transaction step already. */
export type CommandSource = { readonly transactionStep?: TransactionStep };

const isTransactionStep = ({ kind }: LogCommand): boolean => kind === CommandKind.Transaction;

export function stepsIn(commands: readonly LogCommand[], sources?: readonly CommandSource[]): PreparedEntry['steps'] {
  if (!commands.some(isTransactionStep)) return undefined;
  return commands.map((command, i) =>
    isTransactionStep(command) ? (sources?.[i]?.transactionStep ?? decodeTransactionStep(command.value)) : undefined,
  );
}

export function prepareEntry(entry: RaftEntry): PreparedEntry {
  if (entry.type !== EntryType.Normal) {
    return { entry, timeStampMs: 0, featureLevel: 0, sessions: [], commands: [], steps: undefined };
  }
  const { timeStampMs, featureLevel, sessions, commands, failoverNumber } = decodeCommandBatch(entry.data);
  const prepared = { entry, timeStampMs, featureLevel, sessions, commands, steps: stepsIn(commands) };
  return failoverNumber === undefined ? prepared : { ...prepared, failoverNumber };
}
