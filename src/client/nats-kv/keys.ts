/** Keys as in JetStream key-value buckets: dot-separated tokens, and filters with wildcards. */
import { isRingraftError } from '../../base/index.js';
import { combineFilters, type KeyFilter, WildcardFilter } from '../../protocol/wire/index.js';
import type { KvCodecs, KvKeyCodec } from './codecs.js';
import { badRequestError } from './errors.js';

const keyPattern = /^[-/=.\w]+$/;
const filterPattern = /^[-/=.>*\w]+$/;
const bucketPattern = /^[-\w]+$/;
const emptyTokenPattern = /^\.|\.$|\.\./;

/** Throws what `@nats-io/kv` throws. */
export function validateKey(key: string): void {
  if (emptyTokenPattern.test(key) || !keyPattern.test(key)) throw new Error(`invalid key: ${key}`);
}

export function validateBucket(name: string): void {
  if (!bucketPattern.test(name)) throw new Error(`invalid bucket name: ${name}`);
}

const perToken =
  (transform: (token: string) => string) =>
  (key: string): string =>
    key
      .split('.')
      .map((token) => (token === '*' || token === '>' ? token : transform(token)))
      .join('.');

/** A key codec that encodes each token in base64, for keys with otherwise invalid characters. */
export const Base64KeyCodec = (): KvKeyCodec => ({ encode: perToken(btoa), decode: perToken(atob) });

export const NoopKvCodecs = (): KvCodecs => ({
  key: { encode: (key) => key, decode: (key) => key },
  value: {
    encode: (value) => (typeof value === 'string' ? new TextEncoder().encode(value) : value),
    decode: (value) => value,
  },
});

/** A filter on stored (encoded) keys. Throws for an invalid one. */
export function keyFilter(filters: string | readonly string[] = '>', encode: (key: string) => string): KeyFilter {
  const patterns = [filters].flat().map(encode);
  if (patterns.length === 0) throw badRequestError('the list of key filters must not be empty');
  for (const filter of patterns) {
    const hasMisplacedWildcard = /(?:^|\.)>\./.test(filter);
    if (emptyTokenPattern.test(filter) || !filterPattern.test(filter) || hasMisplacedWildcard)
      throw new Error(`invalid key: ${filter}`);
  }
  return combineFilters(patterns);
}

/**
 * The filter with which the nodes send only the matching keys. Undefined if the prefix selects exactly those, or if the
 * nodes do not accept these patterns. The client therefore checks every key in any case.
 */
export function nodeFilterOf({ patterns, prefix, isOneKey }: KeyFilter): string | undefined {
  if (isOneKey || patterns.includes(`${prefix}>`)) return undefined;
  try {
    return new WildcardFilter(patterns).text;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return undefined;
  }
}

/** A key that a login with permission for the filter may ask about. */
export const sampleKeyOf = ({ prefix, isOneKey }: KeyFilter): string => (isOneKey ? prefix : `${prefix}a`);
