/** A log entry with its decoded content. */

import {
  type Command,
  CommandKind,
  decodeCommandBatch,
  decodeStep,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import { type Entry, EntryType } from '../../../raft/index.js';
import type { SessionTouch } from '../sessions/outcome-record.js';

export type PreparedEntry = {
  readonly entry: Entry;
  readonly timeStampMs: number;
  readonly featureLevel: number;
  readonly sessions: readonly SessionTouch[];
  readonly commands: readonly Command[];
  /** The decoded transaction steps, at the indexes of their commands. Undefined if the entry has none. */
  readonly steps: readonly (TransactionStep | undefined)[] | undefined;
  /** Present only in a leader's first entry. */
  readonly failoverNumber?: number;
};

const isStep = ({ kind }: Command): boolean => kind === CommandKind.Transaction;

export function stepsIn(commands: readonly Command[]): PreparedEntry['steps'] {
  if (!commands.some(isStep)) return undefined;
  return commands.map((command) => (isStep(command) ? decodeStep(command.value) : undefined));
}

export function prepare(entry: Entry): PreparedEntry {
  if (entry.type !== EntryType.Normal) {
    return { entry, timeStampMs: 0, featureLevel: 0, sessions: [], commands: [], steps: undefined };
  }
  const { timeStampMs, featureLevel, sessions, commands, failoverNumber } = decodeCommandBatch(entry.data);
  const prepared = { entry, timeStampMs, featureLevel, sessions, commands, steps: stepsIn(commands) };
  return failoverNumber === undefined ? prepared : { ...prepared, failoverNumber };
}
