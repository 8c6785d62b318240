/**
 * The Redis SET options after `kvctl set KEY VALUE`. Each is either supported, or rejected with the kvctl alternative.
 */
import { RingraftError } from '../../../base/index.js';
import type { WriteOptions } from '../../../client/core/index.js';
import type { Context } from '../frame/context.js';

type Expiry = { readonly unitMs: number; readonly isAbsolute: boolean; readonly what: string };

const expiries: ReadonlyMap<string, Expiry> = new Map([
  ['EX', { unitMs: 1000, isAbsolute: false, what: 'seconds' }],
  ['PX', { unitMs: 1, isAbsolute: false, what: 'milliseconds' }],
  ['EXAT', { unitMs: 1000, isAbsolute: true, what: 'seconds since 1970' }],
  ['PXAT', { unitMs: 1, isAbsolute: true, what: 'milliseconds since 1970' }],
]);

const readThenSwap = '`kvctl get KEY -o json`, then `kvctl cas KEY VALUE --revision N`';

const alternatives: ReadonlyMap<string, string> = new Map([
  ['XX', readThenSwap],
  ['GET', `${readThenSwap}, or a get and a put in one \`kvctl txn\``],
  ['IFEQ', '`kvctl cas KEY OLD NEW`'],
  ...['IFNE', 'IFDEQ', 'IFDNE'].map((name) => [name, readThenSwap] as const),
]);

/** Option names that are also plausible keys. `set ny 1 nx 2` is not valid in Redis, so it stores two keys. */
const alsoKeys = ['nx', 'xx', 'get'];

const refusal = (reason: string): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `${reason}. Nothing was stored. To store these words as keys and values, use \`kvctl put\``,
  );

function isOption(word: string | undefined): boolean {
  const name = word?.toUpperCase() ?? '';
  return name === 'NX' || name === 'KEEPTTL' || expiries.has(name) || alternatives.has(name);
}

/** Given the words after the first value, returns the index of the first Redis option in a key position, or -1. */
const firstOptionIn = (words: readonly string[]): number =>
  words.findIndex((word, at) => {
    const isKeyWithValue = alsoKeys.includes(word) && at + 1 < words.length && !isOption(words[at + 1]);
    return at % 2 === 0 && isOption(word) && !isKeyWithValue;
  });

/** Whether the words have the form of Redis' options, even if an argument is invalid, as in `ex 1h`, or an unset variable. */
function isOptionList(words: readonly string[]): boolean {
  for (let at = 0; at < words.length; at++) {
    const name = words[at]?.toUpperCase() ?? '';
    if (!isOption(name)) return false;
    if (expiries.has(name) && !isOption(words[at + 1]) && !/^(-?\d|$)/.test(words[++at] ?? '')) return false;
    if (name.startsWith('IF')) at++;
  }
  return true;
}

/** Whether the words are keys and values, as in `px 10 py 20`. `EX 60` in capitals is an option wherever it stands. */
const arePairs = (words: readonly string[]): boolean =>
  words.length % 2 === 0 &&
  !isOptionList(words) &&
  !words.some((word, at) => expiries.has(word) && /^\d+$/.test(words[at + 1] ?? ''));

function ttlMsOf(name: string, { unitMs, isAbsolute, what }: Expiry, given: string | undefined, nowMs: number): number {
  const ms = /^\d+$/.test(given ?? '') ? Number(given) * unitMs : 0;
  if (ms === 0 || !Number.isSafeInteger(ms)) {
    throw refusal(`${name} requires a positive integer number of ${what}; for a duration such as 90s or 1h, use --ttl`);
  }
  if (isAbsolute && ms <= nowMs) throw refusal(`${name} ${given} is in the past; for a duration from now, use --ttl`);
  return isAbsolute ? ms - nowMs : ms;
}

/** `put` stores the options of Redis as keys. `words` are those after the first value. */
export function warnOfRedisOptions(context: Context, words: readonly string[]): void {
  if (firstOptionIn(words) !== 0 || !isOptionList(words) || words.length % 2 === 1) return;
  context.warn(`${words[0]} is stored as a key. Only \`kvctl set\` reads the options of Redis' SET; put has --ttl`);
}

/**
 * Parses the words after the first value as Redis options. Returns undefined if they are more keys and values. Throws
 * BAD_REQUEST for an invalid option.
 */
export function redisSetOptions(context: Context, words: readonly string[]): WriteOptions | undefined {
  const first = firstOptionIn(words);
  if (first < 0) return undefined;
  if (arePairs(words)) {
    context.warn(`${words[first]} is stored as a key, not read as an option of Redis' SET`);
    return undefined;
  }
  if (first > 0)
    throw refusal(`${words[first]} is an option of Redis' SET, and requires a single key; for several keys, use --ttl`);
  let options: WriteOptions = {};
  const rest = [...words];
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const name = word.toUpperCase();
    const expiry = expiries.get(name);
    if (name === 'NX') {
      options = { ...options, ifAbsent: true };
    } else if (name === 'KEEPTTL') {
      options = { ...options, keepTtl: true };
    } else if (expiry === undefined) {
      const instead = alternatives.get(name);
      throw refusal(
        instead === undefined
          ? `${JSON.stringify(word)} is not an option of Redis' SET; for a TTL on several keys, use --ttl`
          : `${name} of Redis' SET is not supported: use ${instead}`,
      );
    } else if (options.ttlMs !== undefined || context.isTyped('ttl')) {
      throw refusal(`${name} sets a second TTL: use only one of EX, PX, EXAT, PXAT and --ttl`);
    } else {
      options = { ...options, ttlMs: ttlMsOf(name, expiry, rest.shift(), context.clock.wallMs()) };
    }
  }
  if (options.keepTtl === true && options.ttlMs !== undefined) {
    throw refusal('KEEPTTL cannot be combined with an expiry; to give only a new key a TTL, use --keep-ttl with --ttl');
  }
  return options;
}
