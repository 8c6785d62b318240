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
 * 1. `+` is no bucket name, so no permission for a bucket matches these subjects.
 * 2. Buckets are in ascending order, so a set of buckets needs one permission.
 */
import { isUtf8 } from 'node:buffer';
import { RingraftError } from '../../../base/index.js';
import { bucketNamePattern } from '../buckets/buckets.js';
import { validateSubjectSuffix } from './public-api.js';

/** The keys of a bucket that begin with these tokens, each followed by a dot. Without tokens, all its keys. */
export type ScopePart = { readonly bucket: string; readonly tokens: readonly string[] };
export type TransactionScope = readonly ScopePart[];

export const scopeSeparator = '+';
/** With these limits, a subject stays below nats-server's default `max_control_line` of 4096 bytes. */
export const maxScopeBuckets = 10;
const maxPrefixTokens = 8;
const maxPrefixBytes = 200;

const noToken = '*';
const wildcardTail = '>';

export const prefixOfTokens = (tokens: readonly string[]): Buffer =>
  Buffer.from(tokens.map((token) => `${token}.`).join(''));

const isKeyToken = (token: string): boolean =>
  token !== '' && token !== noToken && token !== wildcardTail && validateSubjectSuffix(token) === undefined;

export const fitsScope = (tokens: readonly string[]): boolean =>
  tokens.length <= maxPrefixTokens && prefixOfTokens(tokens).length <= maxPrefixBytes && tokens.every(isKeyToken);

/** The leading whole tokens of a key that a scope can name. */
function leadingTokens(key: Buffer): readonly string[] {
  const tokens: string[] = [];
  for (let start = 0; tokens.length < maxPrefixTokens;) {
    const dotIndex = key.indexOf('.', start);
    if (dotIndex < 0 || dotIndex >= maxPrefixBytes) break;
    const token = key.subarray(start, dotIndex);
    if (!isUtf8(token) || !isKeyToken(token.toString())) break;
    tokens.push(token.toString());
    start = dotIndex + 1;
  }
  return tokens;
}

function commonTokens(tokens: readonly string[], otherTokens: readonly string[]): readonly string[] {
  const firstDifference = tokens.findIndex((token, index) => token !== otherTokens[index]);
  return firstDifference < 0 ? tokens : tokens.slice(0, firstDifference);
}

export const compareByBucket = (part: ScopePart, otherPart: ScopePart): number =>
  Number(part.bucket > otherPart.bucket) - Number(part.bucket < otherPart.bucket);

/** The narrowest scope that contains the keys. */
export function scopeOfKeys(keys: readonly { readonly bucket: string; readonly key: Buffer }[]): TransactionScope {
  const buckets = new Map<string, readonly string[]>();
  for (const { bucket, key } of keys) {
    const tokens = leadingTokens(key);
    buckets.set(bucket, commonTokens(buckets.get(bucket) ?? tokens, tokens));
  }
  return [...buckets].map(([bucket, tokens]) => ({ bucket, tokens })).sort(compareByBucket);
}

export const scopeContains = (outerScope: TransactionScope, innerScope: TransactionScope): boolean =>
  innerScope.every(({ bucket, tokens }) =>
    outerScope.some((part) => part.bucket === bucket && part.tokens.every((token, index) => token === tokens[index])),
  );

/** Requires that the scope is sorted by bucket. The text is both a subject's end and the permission for it. */
export function formatScope(scope: TransactionScope): string {
  const buckets = [scopeSeparator, ...scope.map(({ bucket }) => bucket)];
  const depth = scope.reduce((maxDepth, { tokens }) => Math.max(maxDepth, tokens.length), 0);
  if (depth === 0) return buckets.join('.');
  const rows = Array.from({ length: depth }, (_, row) => scope.map(({ tokens }) => tokens[row] ?? noToken));
  return [...buckets, scopeSeparator, ...rows.flat(), wildcardTail].join('.');
}

const malformedScopeError = (rule: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `the subject of a transaction over several buckets ${rule}`);

/** The inverse of `formatScope`. Throws BAD_REQUEST. */
export function parseScope(text: string): TransactionScope {
  const [, ...subjectTokens] = text.split('.');
  const separatorIndex = subjectTokens.indexOf(scopeSeparator);
  const buckets = separatorIndex < 0 ? subjectTokens : subjectTokens.slice(0, separatorIndex);
  if (buckets.length < 2 || !buckets.every((bucket) => bucketNamePattern.test(bucket))) {
    throw malformedScopeError(`must name two or more buckets after the ${scopeSeparator}`);
  }
  if (buckets.some((bucket, index) => index > 0 && bucket <= (buckets[index - 1] as string))) {
    throw malformedScopeError('must name each bucket once, in ascending ASCII order');
  }
  const cells = separatorIndex < 0 ? [] : subjectTokens.slice(separatorIndex + 1, -1);
  if (separatorIndex >= 0 && (subjectTokens.at(-1) !== wildcardTail || cells.length % buckets.length !== 0)) {
    throw malformedScopeError(
      `must have one token per bucket for each level of the key prefixes after the second ${scopeSeparator}, and end with ${wildcardTail}`,
    );
  }
  return buckets.map((bucket, column) => {
    const bucketCells = cells.filter((_, index) => index % buckets.length === column);
    const tokens = bucketCells.slice(0, bucketCells.findLastIndex((token) => token !== noToken) + 1);
    if (fitsScope(tokens)) return { bucket, tokens };
    throw malformedScopeError(
      `must have key prefixes of at most ${maxPrefixTokens} whole tokens and ${maxPrefixBytes} bytes`,
    );
  });
}

export function checkScopeSize({ length }: TransactionScope): void {
  if (length <= maxScopeBuckets) return;
  const message = `the subject of a transaction can name at most ${maxScopeBuckets} buckets, not ${length}; nothing was changed`;
  throw new RingraftError('TOO_LARGE', message);
}
