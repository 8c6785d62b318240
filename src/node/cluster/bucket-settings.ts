/** Derives a bucket's settings from an admin command or a configuration, and refuses invalid combinations. Pure. */
import type { BucketSettings, BucketWish, MapBucket, Merging } from '../../protocol/wire/index.js';
import { bad } from './admin-commands.js';
import { requestedQuota } from './bucket-quota.js';

/** The settings that only leaderless buckets have. */
const leaderlessSettings = ['merge', 'writeQuorum', 'readQuorum', 'strict'] as const;

/**
 * Returns the requested settings, plus the derived ones of a leaderless bucket. `known` is the existing bucket, if any.
 * `epoch` is that of the first map with these settings.
 */
export function requestedSettings(
  wish: BucketWish,
  replication: number,
  known?: MapBucket,
  epoch = 1,
): Partial<BucketSettings> {
  if (known !== undefined) checkImmutable(wish, known);
  const { merge: _merge, writeQuorum: _write, readQuorum: _read, strict: _strict, mirror, ...rest } = wish;
  const { evict: _evict, cacheEvict: _cacheEvict, maxBytes: _maxBytes, ...others } = rest;
  const settings = { ...others, ...requestedQuota(wish, known), ...(mirror && { mirror }) };
  if ((wish.mode ?? known?.mode) === 'leaderless') {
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
    const sharedSince = known?.merging?.sharedSince ?? (mirror ? epoch : undefined);
    return {
      ...settings,
      merging: {
        ...mergingAsked(wish, replication, known?.merging),
        since: known?.merging?.since ?? epoch,
        ...(sharedSince === undefined ? {} : { sharedSince }),
      },
    };
  }
  if (mirror && known !== undefined) throw bad(`bucket ${known.name} has leaders: a mirror is a bucket of its own`);
  const stray = leaderlessSettings.find((name) => wish[name] !== undefined);
  if (stray === undefined) return settings;
  throw bad(`${stray} is for leaderless buckets, which are created with mode leaderless`);
}

/**
 * A bucket cannot become or stop being leaderless, or change its merge kind, because its stored values could not be
 * read as another kind.
 */
function checkImmutable({ mode, merge }: BucketWish, { name, mode: former, merging }: MapBucket): void {
  if (mode !== undefined && mode !== former && (mode === 'leaderless' || former === 'leaderless')) {
    throw bad(`bucket ${name} has mode ${former} for good: create another one with mode ${mode}`);
  }
  if (merge !== undefined && merging !== undefined && merge !== merging.kind) {
    throw bad(`bucket ${name} merges as ${merging.kind} for good: create another one with merge ${merge}`);
  }
}

function mergingAsked(wish: BucketWish, replication: number, known: Merging | undefined): Merging {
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
