/** Keys as in JetStream key-value buckets: dot-separated tokens, and filters with wildcards. */
import { filterOfAll, type KeyFilter } from '../../protocol/wire/index.js';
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

/** A filter on stored (encoded) keys. Throws for an invalid one. */
export function keyFilter(filters: string | readonly string[] = '>', encode: (key: string) => string): KeyFilter {
  const all = [filters].flat().map(encode);
  if (all.length === 0) throw refused('the list of key filters must not be empty');
  for (const filter of all) {
    const isMisplaced = /(?:^|\.)>\./.test(filter);
    if (emptyToken.test(filter) || !filterRule.test(filter) || isMisplaced) throw new Error(`invalid key: ${filter}`);
  }
  return filterOfAll(all);
}
