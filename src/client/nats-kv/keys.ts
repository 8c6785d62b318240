/** Keys as in JetStream key-value buckets: dot-separated tokens, and filters with wildcards. */
import type { KvCodecs, KvKeyCodec } from './codecs.js';
import { refused } from './errors.js';

const keyRule = /^[-/=.\w]+$/;
const filterRule = /^[-/=.>*\w]+$/;
const bucketRule = /^[-\w]+$/;
const emptyToken = /^\.|\.$|\.\./;

/** Throws what `@nats-io/kv` throws. */
export function validateKey(key: string): void {
  if (emptyToken.test(key) || !keyRule.test(key)) throw new Error(`invalid key: ${key}`);
}

export function validateBucket(name: string): void {
  if (!bucketRule.test(name)) throw new Error(`invalid bucket name: ${name}`);
}

export const hasWildcards = (key: string): boolean => /(?:^|\.)[*>](?:\.|$)/.test(key);

const perToken =
  (code: (token: string) => string) =>
  (key: string): string =>
    key
      .split('.')
      .map((token) => (token === '*' || token === '>' ? token : code(token)))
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

/** A filter on stored (encoded) keys. */
export type KeyFilter = {
  /** The part that a node can search by: the tokens before the first wildcard with a trailing dot, or one whole key. */
  readonly prefix: string;
  readonly isOneKey: boolean;
  readonly matches: (key: string) => boolean;
};

function matchesTokens(pattern: readonly string[], key: string): boolean {
  const tokens = key.split('.');
  for (const [at, wanted] of pattern.entries()) {
    if (wanted === '>') return tokens.length > at;
    if (tokens[at] === undefined || (wanted !== '*' && wanted !== tokens[at])) return false;
  }
  return tokens.length === pattern.length;
}

/** Tokens that all patterns begin with, up to the first wildcard. */
function sharedTokens(patterns: readonly (readonly string[])[]): readonly string[] {
  const [first = []] = patterns;
  const end = first.findIndex(
    (token, at) => token === '*' || token === '>' || patterns.some((pattern) => pattern[at] !== token),
  );
  return end < 0 ? first : first.slice(0, end);
}

/** Throws for an invalid filter. */
export function keyFilter(filters: string | readonly string[] = '>', encode: (key: string) => string): KeyFilter {
  const all = [filters].flat().map(encode);
  if (all.length === 0) throw refused('a list of keys to filter by is empty');
  for (const filter of all) {
    const isMisplaced = /(?:^|\.)>\./.test(filter);
    if (emptyToken.test(filter) || !filterRule.test(filter) || isMisplaced) throw new Error(`invalid key: ${filter}`);
  }
  const patterns = all.map((filter) => filter.split('.'));
  const isOneKey = new Set(all).size === 1 && !hasWildcards(all[0] as string);
  const tokens = sharedTokens(patterns);
  // A pattern may consist of only the shared tokens, such as `a` next to `a.b`. The prefix must then be one token
  // shorter.
  const isWhole = patterns.some(({ length }) => length === tokens.length);
  const behind = isOneKey ? tokens : isWhole ? tokens.slice(0, -1) : tokens;
  return {
    prefix: isOneKey ? tokens.join('.') : behind.map((token) => `${token}.`).join(''),
    isOneKey,
    matches: (key) => patterns.some((pattern) => matchesTokens(pattern, key)),
  };
}
