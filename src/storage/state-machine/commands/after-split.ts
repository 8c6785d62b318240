/** How a shard that was split handles commands that were routed by an older cluster map. */
import { emptyBytes } from '../../../base/index.js';
import {
  Branch,
  type Command,
  CommandKind,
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

/** Whether the command belongs to another shard. A `Finish` step never does, because each half unlocks its own keys. */
export function isElsewhere(shard: ShardState, command: Command, step: TransactionStep | undefined): boolean {
  if (shard.keptArc === undefined) return false;
  const isAboutKey =
    step === undefined ? hasKey(command) || command.kind === CommandKind.Fence : step.kind !== StepKind.Finish;
  return isAboutKey && shard.hasLost(command.key);
}

/** Whether a split has moved some keys of the transaction step to another shard. */
export const isScattered = (shard: ShardState, step: TransactionStep): boolean =>
  shard.keptArc !== undefined && keysOfStep(step).some(({ key }) => shard.hasLost(key));

/**
 * The outcome of a transaction step whose keys a split has spread over several shards: the coordinator must regroup the
 * transaction by shard. A retry gets the same result, so the outcome is not remembered under the request id.
 */
export const scatteredOutcome: Outcome = {
  code: okCode,
  revision: 0,
  found: true,
  oldValue: encodeTransactionAnswer({
    status: TransactionStatus.Aborted,
    attempt: emptyBytes,
    branch: Branch.None,
    outcomes: [],
    elseOutcomes: [],
    holds: false,
    timeMs: 0,
    expiresAtMs: 0,
  }),
};

/**
 * For a while after a split, ignores the clients' acknowledgements (`ackedBelow`), so that their outcomes stay
 * remembered. Clients of release 0.1 acknowledge writes per shard, so an acknowledgement that they send to the new half
 * overlooks writes that they sent to the old shard and may still retry.
 */
export function withoutAcknowledgements(shard: ShardState, callers: readonly SessionTouch[]): readonly SessionTouch[] {
  if (shard.keptArc === undefined || shard.sessionTimeMs >= shard.keptArc.keepsOutcomesUntilMs) return callers;
  return callers.map(({ clientId, ackedBelow }) => ({ clientId, ackedBelow: Math.min(ackedBelow, 1) }));
}
