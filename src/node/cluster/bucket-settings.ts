/** Derives a bucket's settings from an admin command or a configuration, and refuses invalid combinations. Pure. */
import {
  bucketSettingList,
  type MapBucket,
  type Merging,
  type PartialBucket,
  policyOf,
  type RequestedBucketSettings,
  whyNotOrdered,
} from '../../protocol/wire/index.js';
import { bad } from './admin-commands.js';

/**
 * Returns the bucket after the change, for `wholeBucket`. `known` is the existing bucket, if any. `epoch` is that of the
 * first map with these settings.
 */
export function requestedSettings(
  wish: RequestedBucketSettings,
  replication: number,
  known?: MapBucket,
  epoch = 1,
): PartialBucket {
  if (known !== undefined) checkImmutable(wish, known);
  checkQuota(wish, known);
  const wanted = { ...known, ...wish };
  const conflict = whyNotOrdered(wanted);
  if (conflict !== undefined) throw bad(conflict);
  const policies = { evict: policyOf(wanted.evict), cacheEvict: policyOf(wanted.cacheEvict) };
  const settings = { ...wanted, ...policies, mirror: wanted.mirror ?? undefined };
  if (settings.mode === 'leaderless') {
    if (wish.announce === true) {
      throw bad('a leaderless bucket cannot announce changes. Use a watch, or a sharded or ordered bucket');
    }
    if (wish.defaultLevel !== undefined) {
      throw bad('a leaderless bucket cannot have a default consistency level. Set readQuorum instead');
    }
    if (wish.history !== undefined) {
      throw bad('a leaderless bucket cannot keep a history. Use a sharded or ordered bucket');
    }
    const sharedSince = known?.merging?.sharedSince ?? (wish.mirror ? epoch : undefined);
    return {
      ...settings,
      merging: {
        ...mergingAsked(wish, replication, known?.merging),
        since: known?.merging?.since ?? epoch,
        ...(sharedSince === undefined ? {} : { sharedSince }),
      },
    };
  }
  if (wish.mirror && known !== undefined)
    throw bad(
      `cannot turn bucket ${known.name} into a mirror, because it is not leaderless. Create the mirror under a new name`,
    );
  const stray = bucketSettingList.find(({ name, isLeaderless }) => isLeaderless && wish[name] !== undefined);
  if (stray === undefined) return settings;
  throw bad(`${stray.name} applies only to leaderless buckets. Omit it, or create the bucket with mode leaderless`);
}

/**
 * A bucket cannot become or stop being leaderless or ordered, or change its merge kind, because its stored values could not be
 * read as another kind.
 */
function checkImmutable({ mode, merge, ordered }: RequestedBucketSettings, known: MapBucket): void {
  const { name, mode: former, merging } = known;
  if (ordered !== undefined && ordered !== (known.ordered === true)) {
    throw bad(
      `bucket ${name} is ${ordered ? 'not ordered' : 'ordered'}, and that cannot be changed. Create another bucket`,
    );
  }
  if (mode !== undefined && mode !== former && (mode === 'leaderless' || former === 'leaderless')) {
    throw bad(
      `bucket ${name} has mode ${former}, which cannot be changed to ${mode}. Create another bucket with mode ${mode}`,
    );
  }
  if (merge !== undefined && merging !== undefined && merge !== merging.kind) {
    throw bad(
      `bucket ${name} has merge ${merging.kind}, which cannot be changed. Create another bucket with merge ${merge}`,
    );
  }
}

function checkQuota(wish: RequestedBucketSettings, known: MapBucket | undefined): void {
  const { maxBytes = known?.maxBytes, cacheShare = known?.cacheShare } = wish;
  const evictAsked = policyOf(wish.evict);
  if ((maxBytes || evictAsked) && (wish.mode ?? known?.mode) === 'leaderless') {
    throw bad(
      `${maxBytes ? 'maxBytes' : 'evict'} cannot be set on a leaderless bucket. Use a sharded bucket, or a TTL`,
    );
  }
  if (maxBytes && (wish.mirror === undefined ? known?.mirror : wish.mirror)) {
    throw bad('maxBytes cannot be set on a mirror. Limit its source bucket instead');
  }
  if (evictAsked && !maxBytes) throw bad('evict requires maxBytes, the size at which keys are evicted');
  if (policyOf(wish.cacheEvict) && !cacheShare) {
    throw bad('cacheEvict requires cacheShare, the share of the cache that is reserved for the bucket');
  }
}

function mergingAsked(wish: RequestedBucketSettings, replication: number, known: Merging | undefined): Merging {
  const majority = Math.floor(replication / 2) + 1;
  const quorum = (name: 'writeQuorum' | 'readQuorum'): number => {
    const nodes = wish[name] ?? known?.[name] ?? majority;
    if (nodes <= replication) return nodes;
    throw bad(`${name} must be at most the replication factor, ${replication}, not ${nodes}`);
  };
  return {
    kind: wish.merge ?? known?.kind ?? 'siblings',
    writeQuorum: quorum('writeQuorum'),
    readQuorum: quorum('readQuorum'),
    isStrict: wish.strict ?? known?.isStrict ?? false,
  };
}
