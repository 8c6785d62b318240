/** kvctl incr: atomically increments an integer value. */

import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { operand, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { keyFields } from '../../options/key-options.js';
import { warnIfQuorumMissed, writeResultFields } from '../../options/leaderless-options.js';
import { requestFlags } from '../../options/request-flags.js';
import { abbreviateValue } from '../../output/table-cells.js';
import { prepareWrite } from './key-writes.js';

function parseIncrement(text: string): number {
  const amount = /^[+-]?\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (!Number.isSafeInteger(amount))
    throw new RingraftError(
      'BAD_REQUEST',
      `invalid increment ${JSON.stringify(text)}: must be an integer between -2^53 and 2^53`,
    );
  return amount;
}

const integerPattern = /^-?\d{1,16}$/;

/**
 * Reads the value that could not be incremented and adds it to the error, because the node's error does not include it.
 */
async function withCurrentValue(context: Context, key: Buffer, refusal: unknown): Promise<unknown> {
  if (!isRingraftError(refusal, 'BAD_REQUEST')) return refusal;
  const client = await context.connectKeyClient();
  const entry = await client.get(context.args.bucket, key, { timeoutMs: context.timeoutMs }).catch(() => undefined);
  // The error of a leaderless bucket already explains what the bucket accepts.
  if (entry === undefined || entry.context !== undefined) return refusal;
  const value = abbreviateValue(context, entry.value);
  const reason = integerPattern.test(value)
    ? `the result would be outside the range of -2^53 to 2^53; the value is ${value}`
    : `the value is not an integer: ${JSON.stringify(value)}`;
  return new RingraftError('BAD_REQUEST', `not incremented: ${reason}`, { cause: refusal });
}

export const incr = defineCommand({
  name: 'incr',
  describe: 'Increment an integer value and print the result',
  takesData: true,
  args: {
    key: operand('The key; a missing key starts at 0'),
    by: optionalOperand('The increment, which may be negative [default: 1]', { parse: parseIncrement }),
    ...requestFlags('incr'),
  },
  examples: [
    ['kvctl incr visits', 'increment by 1'],
    ['kvctl incr stock -- -5', 'decrement by 5'],
    ['kvctl incr visits --request-id order-17', 'idempotent: a retry does not count twice'],
  ],
  explainFailure: withWriteAdvice,
  async run(context, args) {
    const key = context.parseKey(args.key);
    const increment = args.by ?? 1;
    const { client, options } = await prepareWrite(context, args, [args.key]);
    const incrementing = client.incr(context.args.bucket, key, increment, options);
    const incrResult = await incrementing.catch(async (error: unknown) => {
      throw await withCurrentValue(context, key, error);
    });
    const { value } = incrResult;
    await context.print({ ...keyFields(key), value, ...writeResultFields(incrResult) }, `${value}\n`);
    warnIfQuorumMissed(context, incrResult, 'stored on');
  },
});
