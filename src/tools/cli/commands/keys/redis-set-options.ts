/** The words after the value of `put`. With `set`, each option of Redis' SET is honoured, or refused with its alternative. */
import { RingraftError } from '../../../../base/index.js';
import type { WriteOptions } from '../../../../protocol/calls/index.js';
import type { Context } from '../../frame/context.js';

type RedisExpiryOption = { readonly unitMs: number; readonly isAbsolute: boolean; readonly unitName: string };

const expiryOptions: ReadonlyMap<string, RedisExpiryOption> = new Map([
  ['EX', { unitMs: 1000, isAbsolute: false, unitName: 'seconds' }],
  ['PX', { unitMs: 1, isAbsolute: false, unitName: 'milliseconds' }],
  ['EXAT', { unitMs: 1000, isAbsolute: true, unitName: 'seconds since 1970' }],
  ['PXAT', { unitMs: 1, isAbsolute: true, unitName: 'milliseconds since 1970' }],
]);

const readThenSwapAdvice = '`kvctl get KEY -o json`, then `kvctl cas KEY VALUE --revision N`';

const adviceByUnsupportedOption: ReadonlyMap<string, string> = new Map([
  ['XX', readThenSwapAdvice],
  ['GET', `${readThenSwapAdvice}, or a get and a put in one \`kvctl txn\``],
  ['IFEQ', '`kvctl cas KEY OLD NEW`'],
  ...['IFNE', 'IFDEQ', 'IFDNE'].map((name) => [name, readThenSwapAdvice] as const),
]);

const notStoredError = (reason: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `nothing was stored: ${reason}`);

const surplusWordError = (word: string): RingraftError =>
  notStoredError(
    `unexpected ${JSON.stringify(word)} after the value. Quote a value that contains spaces, name a bucket with -b BUCKET, give a TTL with --ttl, and store several keys with \`kvctl mset\``,
  );

function ttlMsOf(
  name: string,
  { unitMs, isAbsolute, unitName }: RedisExpiryOption,
  valueText: string | undefined,
  nowMs: number,
): number {
  const ms = /^\d+$/.test(valueText ?? '') ? Number(valueText) * unitMs : 0;
  if (ms === 0 || !Number.isSafeInteger(ms)) {
    throw notStoredError(
      `${name} requires a positive integer number of ${unitName}; for a duration such as 90s or 1h, use --ttl`,
    );
  }
  if (isAbsolute && ms <= nowMs)
    throw notStoredError(`${name} ${valueText} is in the past; for a duration from now, use --ttl`);
  return isAbsolute ? ms - nowMs : ms;
}

/** Throws BAD_REQUEST for an invalid option, and for any other word. */
export async function parseRedisSetOptions(
  context: Context,
  key: Buffer,
  operands: readonly string[],
  hasTtlOption: boolean,
): Promise<WriteOptions> {
  if (operands[0] !== undefined && context.args.invokedAs !== 'set') throw surplusWordError(operands[0]);
  let options: WriteOptions = {};
  const remaining = [...operands];
  for (let word = remaining.shift(); word !== undefined; word = remaining.shift()) {
    const name = word.toUpperCase();
    const expiry = expiryOptions.get(name);
    if (name === 'NX') {
      options = { ...options, ifAbsent: true };
    } else if (name === 'KEEPTTL') {
      options = { ...options, keepTtl: true };
    } else if (expiry === undefined) {
      const alternative = adviceByUnsupportedOption.get(name);
      if (alternative === undefined) throw surplusWordError(word);
      throw notStoredError(`${name} of Redis' SET is not supported: use ${alternative}`);
    } else if (options.ttlMs !== undefined || hasTtlOption) {
      throw notStoredError(`${name} sets a second TTL: use only one of EX, PX, EXAT, PXAT and --ttl`);
    } else {
      if (expiry.isAbsolute) await context.useClusterTime(key);
      options = { ...options, ttlMs: ttlMsOf(name, expiry, remaining.shift(), context.clock.wallMs()) };
    }
  }
  if (options.keepTtl === true && options.ttlMs !== undefined) {
    throw notStoredError(
      'KEEPTTL cannot be combined with an expiry; to give only a new key a TTL, use --keep-ttl with --ttl',
    );
  }
  return options;
}
