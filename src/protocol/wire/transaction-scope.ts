/**
 * The scope of a transaction over several buckets, as it is written in a subject after `<prefix>.txn.`:
 *
 *   +.orders.stock              any keys of `orders` and `stock`
 *   +.carts.stock.+.web.*.>     the keys of `carts` that begin with `web.`, and any keys of `stock`
 *
 * After the second `+` come rows with one token per bucket: the first token of each key prefix, then the second, and so
 * on. `*` stands for no token. A permission for a short prefix thus matches the subject of any longer one.
 *
 * Invariants:
 * 1. `+` is no bucket name, so no permission for a bucket matches these subjects, and older nodes refuse them.
 * 2. Buckets are in ascending order, so a set of buckets needs one permission.
 */
import { isUtf8 } from 'node:buffer';
import { RingraftError } from '../../base/index.js';
import { bucketNamePattern } from './buckets.js';
import { unfitForSubject } from './public-api.js';

/** The keys of a bucket that begin with these tokens, each followed by a dot. Without tokens, all its keys. */
export type ScopePart = { readonly bucket: string; readonly tokens: readonly string[] };
export type TransactionScope = readonly ScopePart[];

export const scopeMark = '+';
/** With these limits, a subject stays below nats-server's default `max_control_line` of 4096 bytes. */
export const maxScopeBuckets = 10;
const maxPrefixTokens = 8;
const maxPrefixBytes = 200;

const noToken = '*';
const end = '>';

export const prefixOfTokens = (tokens: readonly string[]): Buffer =>
  Buffer.from(tokens.map((token) => `${token}.`).join(''));

const isKeyToken = (token: string): boolean =>
  token !== '' && token !== noToken && token !== end && unfitForSubject(token) === undefined;

export const fitsScope = (tokens: readonly string[]): boolean =>
  tokens.length <= maxPrefixTokens && prefixOfTokens(tokens).length <= maxPrefixBytes && tokens.every(isKeyToken);

/** The leading whole tokens of a key that a scope can name. */
function leadingTokens(key: Buffer): readonly string[] {
  const tokens: string[] = [];
  for (let from = 0; tokens.length < maxPrefixTokens; ) {
    const dot = key.indexOf('.', from);
    if (dot < 0 || dot >= maxPrefixBytes) break;
    const token = key.subarray(from, dot);
    if (!isUtf8(token) || !isKeyToken(token.toString())) break;
    tokens.push(token.toString());
    from = dot + 1;
  }
  return tokens;
}

function commonTokens(some: readonly string[], others: readonly string[]): readonly string[] {
  const differing = some.findIndex((token, at) => token !== others[at]);
  return differing < 0 ? some : some.slice(0, differing);
}

export const byBucket = (one: ScopePart, other: ScopePart): number =>
  Number(one.bucket > other.bucket) - Number(one.bucket < other.bucket);

/** The narrowest scope that contains the keys. */
export function scopeOfKeys(keys: readonly { readonly bucket: string; readonly key: Buffer }[]): TransactionScope {
  const buckets = new Map<string, readonly string[]>();
  for (const { bucket, key } of keys) {
    const tokens = leadingTokens(key);
    buckets.set(bucket, commonTokens(buckets.get(bucket) ?? tokens, tokens));
  }
  return [...buckets].map(([bucket, tokens]) => ({ bucket, tokens })).sort(byBucket);
}

export const scopeContains = (outer: TransactionScope, inner: TransactionScope): boolean =>
  inner.every(({ bucket, tokens }) =>
    outer.some((part) => part.bucket === bucket && part.tokens.every((token, at) => token === tokens[at])),
  );

/** Requires that the scope is sorted by bucket. The text is both a subject's end and the permission for it. */
export function scopeText(scope: TransactionScope): string {
  const buckets = [scopeMark, ...scope.map(({ bucket }) => bucket)];
  const depth = scope.reduce((deepest, { tokens }) => Math.max(deepest, tokens.length), 0);
  if (depth === 0) return buckets.join('.');
  const rows = Array.from({ length: depth }, (_, row) => scope.map(({ tokens }) => tokens[row] ?? noToken));
  return [...buckets, scopeMark, ...rows.flat(), end].join('.');
}

const malformed = (rule: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `the subject of a transaction over several buckets ${rule}`);

/** The inverse of `scopeText`. Throws BAD_REQUEST. */
export function parseScope(text: string): TransactionScope {
  const [, ...rest] = text.split('.');
  const separator = rest.indexOf(scopeMark);
  const buckets = separator < 0 ? rest : rest.slice(0, separator);
  if (buckets.length < 2 || !buckets.every((bucket) => bucketNamePattern.test(bucket))) {
    throw malformed(`must name two or more buckets after the ${scopeMark}`);
  }
  if (buckets.some((bucket, at) => at > 0 && bucket <= (buckets[at - 1] as string))) {
    throw malformed('must name each bucket once, in ascending ASCII order');
  }
  const cells = separator < 0 ? [] : rest.slice(separator + 1, -1);
  if (separator >= 0 && (rest.at(-1) !== end || cells.length % buckets.length !== 0)) {
    throw malformed(
      `must have one token per bucket for each level of the key prefixes after the second ${scopeMark}, and end with ${end}`,
    );
  }
  return buckets.map((bucket, column) => {
    const own = cells.filter((_, at) => at % buckets.length === column);
    const tokens = own.slice(0, own.findLastIndex((token) => token !== noToken) + 1);
    if (fitsScope(tokens)) return { bucket, tokens };
    throw malformed(`must have key prefixes of at most ${maxPrefixTokens} whole tokens and ${maxPrefixBytes} bytes`);
  });
}

export function checkScopeSize({ length }: TransactionScope): void {
  if (length <= maxScopeBuckets) return;
  const message = `the subject of a transaction can name at most ${maxScopeBuckets} buckets, not ${length}; nothing was changed`;
  throw new RingraftError('TOO_LARGE', message);
}
