/** How a shard that was split handles commands that were routed by an older cluster map. */
import { emptyBytes } from '../../../base/index.js';
import {
  Branch,
  encodeTransactionResponse,
  isApplicationSession,
  keysOfStep,
  type LogCommand,
  okCode,
  StepKind,
  TransactionStatus,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import type { Outcome } from '../sessions/outcome.js';
import type { SessionTouch } from '../sessions/outcome-record.js';
import type { ShardState } from '../shards/shard-state.js';
import { definitionOf } from './command-kinds.js';

/** Whether the command belongs to another shard. A `Finish` step never does, because each shard unlocks its own keys. */
export function belongsToOtherShard(
  shard: ShardState,
  command: LogCommand,
  step: TransactionStep | undefined,
): boolean {
  if (shard.storedArc === undefined) return false;
  const targetsKey = step === undefined ? definitionOf(command.kind).isRoutedByKey : step.kind !== StepKind.Finish;
  return targetsKey && shard.hasMovedKey(command.key);
}

/** Whether a split has moved some keys of the transaction step to another shard. */
export const spansSplitShards = (shard: ShardState, step: TransactionStep): boolean =>
  shard.storedArc !== undefined && keysOfStep(step).some(({ key }) => shard.hasMovedKey(key));

/**
 * The outcome of a transaction step whose keys a split has spread over several shards: the coordinator must regroup the
 * transaction by shard. A retry gets the same result, so the outcome is not remembered under the request id.
 */
export const spansShardsOutcome: Outcome = {
  code: okCode,
  revision: 0,
  found: true,
  oldValue: encodeTransactionResponse({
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
 * remembered. Clients of release 0.1 acknowledge writes per shard, so an acknowledgement that they send to the child
 * overlooks writes that they sent to the old shard and may still retry.
 */
export function withoutAcknowledgements(shard: ShardState, callers: readonly SessionTouch[]): readonly SessionTouch[] {
  if (shard.storedArc === undefined || shard.sessionTimeMs >= shard.storedArc.keepsOutcomesUntilMs) return callers;
  return callers.map((caller) =>
    isApplicationSession(caller) ? caller : { clientId: caller.clientId, ackedBelow: Math.min(caller.ackedBelow, 1) },
  );
}
