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
      throw bad(
        'a leaderless bucket announces no changes: no node knows all of them, and a merge may undo what was said',
      );
    }
    if (wish.defaultLevel !== undefined) {
      throw bad('a leaderless bucket takes no default level: its reads ask as many nodes as readQuorum says');
    }
    if (wish.history !== undefined) {
      throw bad('a leaderless bucket takes no history: its writes have no order, so no version is the one before');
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
    throw bad(`bucket ${known.name} has leaders: a mirror is a bucket of its own`);
  const stray = bucketSettingList.find(({ name, isLeaderless }) => isLeaderless && wish[name] !== undefined);
  if (stray === undefined) return settings;
  throw bad(`${stray.name} is for leaderless buckets, which are created with mode leaderless`);
}

/**
 * A bucket cannot become or stop being leaderless or ordered, or change its merge kind, because its stored values could not be
 * read as another kind.
 */
function checkImmutable({ mode, merge, ordered }: RequestedBucketSettings, known: MapBucket): void {
  const { name, mode: former, merging } = known;
  if (ordered !== undefined && ordered !== (known.ordered === true)) {
    throw bad(`bucket ${name} is ${ordered ? 'not ordered' : 'ordered'} for good: create another one`);
  }
  if (mode !== undefined && mode !== former && (mode === 'leaderless' || former === 'leaderless')) {
    throw bad(`bucket ${name} has mode ${former} for good: create another one with mode ${mode}`);
  }
  if (merge !== undefined && merging !== undefined && merge !== merging.kind) {
    throw bad(`bucket ${name} merges as ${merging.kind} for good: create another one with merge ${merge}`);
  }
}

function checkQuota(wish: RequestedBucketSettings, known: MapBucket | undefined): void {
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
}

function mergingAsked(wish: RequestedBucketSettings, replication: number, known: Merging | undefined): Merging {
  const majority = Math.floor(replication / 2) + 1;
  const quorum = (name: 'writeQuorum' | 'readQuorum'): number => {
    const nodes = wish[name] ?? known?.[name] ?? majority;
    if (nodes <= replication) return nodes;
    throw bad(`${name} is at most ${replication}, the replicas of a key, not ${nodes}`);
  };
  return {
    kind: wish.merge ?? known?.kind ?? 'siblings',
    writeQuorum: quorum('writeQuorum'),
    readQuorum: quorum('readQuorum'),
    isStrict: wish.strict ?? known?.isStrict ?? false,
  };
}
