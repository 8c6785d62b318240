/**
 * The permissions for an application's transactions over several buckets. NATS cannot require each token of a subject
 * to be in a set, so every combination of buckets is a permission of its own. Pure.
 *
 * Invariant: an application gets at most 2016 such permissions. The more buckets it has, the fewer it may combine.
 */
import {
  compareByBucket,
  fitsScope,
  formatScope,
  maxScopeBuckets,
  type ScopePart,
  type TransactionScope,
} from '../../protocol/wire/index.js';
import type { Grant } from './grants.js';

/** An application with up to `parts` buckets may use `buckets` of them in one transaction. */
const transactionTiers = [
  { parts: maxScopeBuckets, buckets: maxScopeBuckets },
  { parts: 15, buckets: 4 },
  { parts: 22, buckets: 3 },
  { parts: 64, buckets: 2 },
] as const;

/** A grant of a key prefix has two parts, because it includes the keys that have a brace before the prefix. */
function scopePartsOf(grants: readonly Grant[]): readonly ScopePart[] {
  const fullyGrantedBuckets = new Set(
    grants.filter(({ keyTokens }) => keyTokens === undefined).map(({ bucket }) => bucket),
  );
  const parts = grants.flatMap(({ bucket, keyTokens = [] }): ScopePart[] => {
    if (fullyGrantedBuckets.has(bucket)) return [{ bucket, tokens: [] }];
    return [keyTokens, keyTokens.with(0, `{${keyTokens[0]}`)].filter(fitsScope).map((tokens) => ({ bucket, tokens }));
  });
  return [...new Map(parts.map((part) => [formatScope([part]), part])).values()].sort(compareByBucket);
}

/** How many buckets one transaction of an application may use, if it has that many. */
export function maxBucketsPerTransaction(grants: readonly Grant[]): number {
  const { length } = scopePartsOf(grants);
  return transactionTiers.find(({ parts }) => length <= parts)?.buckets ?? 1;
}

/** Every combination of two or more parts in different buckets, within the limit. */
export function transactionScopes(grants: readonly Grant[]): readonly TransactionScope[] {
  const maxBuckets = maxBucketsPerTransaction(grants);
  let scopes: readonly TransactionScope[] = [[]];
  for (const part of scopePartsOf(grants)) {
    const extendableScopes = scopes.filter(
      (scope) => scope.length < maxBuckets && scope.at(-1)?.bucket !== part.bucket,
    );
    scopes = [...scopes, ...extendableScopes.map((scope) => [...scope, part])];
  }
  return scopes.filter(({ length }) => length > 1);
}
