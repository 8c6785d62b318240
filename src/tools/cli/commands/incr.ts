/** kvctl incr: atomically increments an integer value. */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { exitCodes, json, write } from '../../terminal/index.js';
import { type Command, optionalText, text } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { keepTtlOption, keyFields, ttlOption, withRequestId, writeOptions } from '../parts/key-options.js';
import { typedMerging, warnIfMissed, withMergingWrites, writtenFields } from '../parts/merging-options.js';
import { shownValue } from '../parts/shown.js';
import { advisedWrite } from '../parts/without-majority.js';

function amountFrom(text: string | undefined): number {
  if (text === undefined) return 1;
  const amount = /^[+-]?\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (!Number.isSafeInteger(amount))
    throw new RingraftError(
      'BAD_REQUEST',
      `invalid increment ${JSON.stringify(text)}: must be an integer between -2^53 and 2^53`,
    );
  return amount;
}

const wholeNumber = /^-?\d{1,16}$/;

/**
 * Reads the value that could not be incremented and adds it to the error, because the node's error does not include it.
 */
async function withValue(context: Context, key: Buffer, refusal: unknown): Promise<unknown> {
  if (!isRingraftError(refusal, 'BAD_REQUEST')) return refusal;
  const client = await context.connectKeys();
  const found = await client.get(context.args.bucket, key, { timeoutMs: context.timeoutMs }).catch(() => undefined);
  // The error of a leaderless bucket already explains what the bucket accepts.
  if (found === undefined || found.context !== undefined) return refusal;
  const value = shownValue(found.value);
  const reason = wholeNumber.test(value)
    ? `the result would be outside the range of -2^53 to 2^53; the value is ${value}`
    : `the value is not an integer: ${JSON.stringify(value)}`;
  return new RingraftError('BAD_REQUEST', `not incremented: ${reason}`, { cause: refusal });
}

export const incr: Command = advisedWrite({
  command: 'incr <key> [by]',
  describe: 'Increment an integer value and print the result',
  builder: (parser) =>
    withMergingWrites(withRequestId(parser))
      .positional('key', { type: 'string', describe: 'The key; a missing key starts at 0' })
      .positional('by', { type: 'string', describe: 'The increment, which may be negative [default: 1]' })
      .option('ttl', ttlOption)
      .option('keep-ttl', keepTtlOption)
      .example('$0 incr visits', 'increment by 1')
      .example('$0 incr stock -- -5', 'decrement by 5')
      .example('$0 incr visits --request-id order-17', 'idempotent: a retry does not count twice'),
  typedOnly: typedMerging,
  async run(context, args) {
    const key = context.key(text(args, 'key'));
    const by = amountFrom(optionalText(args, 'by'));
    const client = await context.connectKeys();
    const added = client.incr(context.args.bucket, key, by, writeOptions(context, args));
    const counted = await added.catch(async (error: unknown) => {
      throw await withValue(context, key, error);
    });
    const { value } = counted;
    const isJson = context.args.output === 'json';
    await write(context.io.out, isJson ? json({ ...keyFields(key), value, ...writtenFields(counted) }) : `${value}\n`);
    warnIfMissed(context, counted, 'stored on');
    return exitCodes.ok;
  },
});
