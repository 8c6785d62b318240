/** Enters the outcomes of calls in the ledger. */
import { isRingraftError } from '../../../src/base/index.js';
import { type Context, type Limits, storeTimeoutMs } from './context.js';
import type { Condition } from './intents.js';
import type { KeyState } from './key-model.js';
import type { Access } from './ledger.js';

export type Fits<Result> = (result: Result, before: KeyState, after: KeyState) => boolean;

/** A client waits a little longer than the timeout for the node's own error. */
const graceMs = 1000;

export function recordFailure(context: Context, accesses: readonly Access[], error: unknown, limits: Limits): void {
  for (const access of accesses) context.ledger.fail(access, error);
  if (isRingraftError(error, 'NOT_UNIQUE') && accesses.some(({ text }) => text.includes('contested'))) return;
  context.excuse(`${accesses[0]?.key} in ${accesses[0]?.bucket}: ${accesses[0]?.text.slice(0, 80)}`, error, limits);
}

/** Records a call on one key. */
export async function record<Result>(
  context: Context,
  access: Access,
  call: Promise<Result>,
  { fits, limits, condition }: { fits: Fits<Result>; limits: Limits; condition?: Condition | undefined },
): Promise<void> {
  const { ledger, world } = context;
  try {
    const result = await call;
    ledger.succeed(
      access,
      result,
      (before, after) => condition?.holds(before) !== false && fits(result, before, after),
    );
  } catch (error) {
    if (condition !== undefined && isRingraftError(error, 'CONFLICT'))
      ledger.fail(access, error, (before) => !condition.holds(before));
    else recordFailure(context, [access], error, limits);
  }
  if (world.nowMs > access.calledMs + (limits.timeout ?? storeTimeoutMs) + graceMs)
    throw ledger.violation('deadline', access, 'outlasted its timeout');
}
