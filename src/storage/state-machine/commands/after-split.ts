/** How a shard that a split has cut takes commands that were sent by an older map. */
import { emptyBytes } from '../../../base/index.js';
import {
  Branch,
  type Command,
  encodeTransactionAnswer,
  keysOfStep,
  okCode,
  StepKind,
  TransactionStatus,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import type { Outcome } from '../sessions/outcome.js';
import type { SessionTouch } from '../sessions/outcome-record.js';
import type { ShardState } from '../shards/shard-state.js';
import { hasKey } from './command-kinds.js';

/** Whether the command is another shard's. Of the keys that a transaction lets go of, each half has its own. */
export function isElsewhere(shard: ShardState, command: Command, step: TransactionStep | undefined): boolean {
  if (shard.keptArc === undefined) return false;
  const isAboutKey = step === undefined ? hasKey(command) : step.kind !== StepKind.Finish;
  return isAboutKey && shard.hasLost(command.key);
}

/** Whether a split has parted the keys of the step. */
export const isScattered = (shard: ShardState, step: TransactionStep): boolean =>
  shard.keptArc !== undefined && keysOfStep(step).some(({ key }) => shard.hasLost(key));

/** Of such a step: the transaction is sorted by its shards anew. It comes to the same again, so nobody remembers it under its name. */
export const scatteredOutcome: Outcome = {
  code: okCode,
  revision: 0,
  found: true,
  oldValue: encodeTransactionAnswer({
    ...{ status: TransactionStatus.Aborted, attempt: emptyBytes, branch: Branch.None },
    ...{ outcomes: [], elseOutcomes: [], holds: false, timeMs: 0, expiresAtMs: 0 },
  }),
};

/**
 * Clients of the first release count by shard which writes are settled. What they tell the new half leaves out those that they numbered for
 * the old one, and may still send.
 */
export function withoutAcknowledgements(shard: ShardState, callers: readonly SessionTouch[]): readonly SessionTouch[] {
  if (shard.keptArc === undefined || shard.sessionTimeMs >= shard.keptArc.keepsOutcomesUntilMs) return callers;
  return callers.map(({ clientId, ackedBelow }) => ({ clientId, ackedBelow: Math.min(ackedBelow, 1) }));
}
