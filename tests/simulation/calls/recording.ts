/** Enters the outcomes of calls in the ledger. */
import { isRingraftError } from '../../../src/base/index.js';
import { type CallsContext, type SimCallLimits, storeTimeoutMs } from './context.js';
import type { DrawnCondition } from './intents.js';
import type { KeyState } from './key-model.js';
import type { LedgerAccess } from './ledger.js';

export type ResultMatcher<Result> = (result: Result, before: KeyState, after: KeyState) => boolean;

/** A client waits a little longer than the timeout for the node's own error. */
const graceMs = 1000;

export function recordFailure(
  context: CallsContext,
  accesses: readonly LedgerAccess[],
  error: unknown,
  limits: SimCallLimits,
): void {
  for (const access of accesses) context.ledger.recordError(access, error);
  if (isRingraftError(error, 'NOT_UNIQUE') && accesses.some(({ text }) => text.includes('contested'))) return;
  context.assertExplained(
    `${accesses[0]?.key} in ${accesses[0]?.bucket}: ${accesses[0]?.text.slice(0, 80)}`,
    error,
    limits,
  );
}

/** Records a call on one key. */
export async function recordCall<Result>(
  context: CallsContext,
  access: LedgerAccess,
  call: Promise<Result>,
  {
    matches,
    limits,
    condition,
  }: { matches: ResultMatcher<Result>; limits: SimCallLimits; condition?: DrawnCondition | undefined },
): Promise<void> {
  const { ledger, world } = context;
  try {
    const result = await call;
    ledger.recordSuccess(
      access,
      result,
      (before, after) => condition?.isMetBy(before) !== false && matches(result, before, after),
    );
  } catch (error) {
    if (condition !== undefined && isRingraftError(error, 'CONFLICT'))
      ledger.recordError(access, error, (before) => !condition.isMetBy(before));
    else recordFailure(context, [access], error, limits);
  }
  if (world.nowMs > access.calledMs + (limits.timeout ?? storeTimeoutMs) + graceMs)
    throw ledger.violation('deadline', access, 'outlasted its timeout');
}
