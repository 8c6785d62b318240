/**
 * Derives a bucket's quota and eviction policies from an admin command or a configuration, and refuses invalid
 * combinations. Pure.
 */
import {
  type BucketSettings,
  type BucketWish,
  boundsOfBucket,
  type MapBucket,
  policyOf,
} from '../../protocol/wire/index.js';
import { bad } from './admin-commands.js';

/** Returns the bucket's complete quota and cache settings after the change. `known` is the existing bucket, if any. */
export function requestedQuota(wish: BucketWish, known?: MapBucket): Partial<BucketSettings> {
  const { maxBytes = known?.maxBytes, cacheShare = known?.cacheShare } = wish;
  const evictAsked = policyOf(wish.evict);
  if ((maxBytes || evictAsked) && (wish.mode ?? known?.mode) === 'leaderless') {
    throw bad(`a leaderless bucket takes no ${maxBytes ? 'maxBytes' : 'evict'}: it has no leader to choose what goes`);
  }
  if (maxBytes && (wish.mirror === undefined ? known?.mirror : wish.mirror)) {
    throw bad('a mirror takes no maxBytes: it holds what the bucket holds that it follows');
  }
  if (evictAsked && !maxBytes) throw bad('evict needs maxBytes: a bucket without a bound is never full');
  if (policyOf(wish.cacheEvict) && !cacheShare) {
    throw bad('cacheEvict needs cacheShare: it is for a part of the cache that the bucket has to itself');
  }
  const evict = policyOf(wish.evict ?? known?.evict);
  return boundsOfBucket({ maxBytes, evict, cacheShare, cacheEvict: policyOf(wish.cacheEvict ?? known?.cacheEvict) });
}
