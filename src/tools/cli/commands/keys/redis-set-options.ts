/**
 * The Redis SET options after `kvctl set KEY VALUE`. Each is either supported, or rejected with the kvctl alternative.
 */
import { RingraftError } from '../../../../base/index.js';
import type { WriteOptions } from '../../../../client/core/index.js';
import type { Context } from '../../frame/context.js';

type RedisExpiryOption = { readonly unitMs: number; readonly isAbsolute: boolean; readonly unitName: string };

const expiryOptions: ReadonlyMap<string, RedisExpiryOption> = new Map([
  ['EX', { unitMs: 1000, isAbsolute: false, unitName: 'seconds' }],
  ['PX', { unitMs: 1, isAbsolute: false, unitName: 'milliseconds' }],
  ['EXAT', { unitMs: 1000, isAbsolute: true, unitName: 'seconds since 1970' }],
  ['PXAT', { unitMs: 1, isAbsolute: true, unitName: 'milliseconds since 1970' }],
]);

export const isAbsoluteExpiryOption = (word: string): boolean =>
  expiryOptions.get(word.toUpperCase())?.isAbsolute === true;

const readThenSwapAdvice = '`kvctl get KEY -o json`, then `kvctl cas KEY VALUE --revision N`';

const adviceByUnsupportedOption: ReadonlyMap<string, string> = new Map([
  ['XX', readThenSwapAdvice],
  ['GET', `${readThenSwapAdvice}, or a get and a put in one \`kvctl txn\``],
  ['IFEQ', '`kvctl cas KEY OLD NEW`'],
  ...['IFNE', 'IFDEQ', 'IFDNE'].map((name) => [name, readThenSwapAdvice] as const),
]);

/** Option names that are also plausible keys. `set ny 1 nx 2` is not valid in Redis, so it stores two keys. */
const ambiguousOptionNames = ['nx', 'xx', 'get'];

const notStoredError = (reason: string): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `${reason}. Nothing was stored. To store these words as keys and values, use \`kvctl put\``,
  );

function isRedisOption(word: string | undefined): boolean {
  const name = word?.toUpperCase() ?? '';
  return name === 'NX' || name === 'KEEPTTL' || expiryOptions.has(name) || adviceByUnsupportedOption.has(name);
}

/** Given the words after the first value, returns the index of the first Redis option in a key position, or -1. */
const findFirstOption = (operands: readonly string[]): number =>
  operands.findIndex((word, index) => {
    const isKeyWithValue =
      ambiguousOptionNames.includes(word) && index + 1 < operands.length && !isRedisOption(operands[index + 1]);
    return index % 2 === 0 && isRedisOption(word) && !isKeyWithValue;
  });

/** Whether the words have the form of Redis' options, even if an argument is invalid, as in `ex 1h`, or an unset variable. */
function isOptionList(operands: readonly string[]): boolean {
  for (let index = 0; index < operands.length; index++) {
    const name = operands[index]?.toUpperCase() ?? '';
    if (!isRedisOption(name)) return false;
    if (expiryOptions.has(name) && !isRedisOption(operands[index + 1]) && !/^(-?\d|$)/.test(operands[++index] ?? ''))
      return false;
    if (name.startsWith('IF')) index++;
  }
  return true;
}

/** Whether the words are keys and values, as in `px 10 py 20`. `EX 60` in capitals is an option wherever it stands. */
const areKeyValuePairs = (operands: readonly string[]): boolean =>
  operands.length % 2 === 0 &&
  !isOptionList(operands) &&
  !operands.some((word, index) => expiryOptions.has(word) && /^\d+$/.test(operands[index + 1] ?? ''));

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

/** `put` stores the options of Redis as keys. `operands` are those after the first value. */
export function warnOfRedisOptions(context: Context, operands: readonly string[]): void {
  if (findFirstOption(operands) !== 0 || !isOptionList(operands) || operands.length % 2 === 1) return;
  context.warn(`${operands[0]} is stored as a key. Only \`kvctl set\` reads the options of Redis' SET; put has --ttl`);
}

/**
 * Parses the words after the first value as Redis options. Returns undefined if they are more keys and values. Throws
 * BAD_REQUEST for an invalid option.
 */
export function parseRedisSetOptions(
  context: Context,
  operands: readonly string[],
  hasTtlOption: boolean,
): WriteOptions | undefined {
  const firstOptionIndex = findFirstOption(operands);
  if (firstOptionIndex < 0) return undefined;
  if (areKeyValuePairs(operands)) {
    context.warn(`${operands[firstOptionIndex]} is stored as a key, not read as an option of Redis' SET`);
    return undefined;
  }
  if (firstOptionIndex > 0)
    throw notStoredError(
      `${operands[firstOptionIndex]} is an option of Redis' SET, and requires a single key; for several keys, use --ttl`,
    );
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
      throw notStoredError(
        alternative === undefined
          ? `${JSON.stringify(word)} is not an option of Redis' SET; for a TTL on several keys, use --ttl`
          : `${name} of Redis' SET is not supported: use ${alternative}`,
      );
    } else if (options.ttlMs !== undefined || hasTtlOption) {
      throw notStoredError(`${name} sets a second TTL: use only one of EX, PX, EXAT, PXAT and --ttl`);
    } else {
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
