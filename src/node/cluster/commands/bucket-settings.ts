/** Derives a bucket's settings from an admin command or a configuration, and refuses invalid combinations. Pure. */
import { majorityOf } from '../../../base/index.js';
import {
  bucketSettingList,
  type MapBucket,
  type Merging,
  type PartialBucket,
  policyOf,
  type RequestedBucketSettings,
  validateOrderedSettings,
} from '../../../protocol/wire/index.js';
import { badRequest } from './admin-commands.js';

/**
 * Returns the bucket after the change, for `normalizeBucket`. `existing` is the existing bucket, if any. `epoch` is that of the
 * first map with these settings.
 */
export function resolveBucketSettings(
  requested: RequestedBucketSettings,
  replication: number,
  existing?: MapBucket,
  epoch = 1,
): PartialBucket {
  if (existing !== undefined) checkImmutableSettings(requested, existing);
  checkQuotaSettings(requested, existing);
  const combined = { ...existing, ...requested };
  const conflict = validateOrderedSettings(combined);
  if (conflict !== undefined) throw badRequest(conflict);
  const policies = { evict: policyOf(combined.evict), cacheEvict: policyOf(combined.cacheEvict) };
  const settings = { ...combined, ...policies, mirror: combined.mirror ?? undefined };
  if (settings.mode === 'leaderless') {
    if (requested.announce === true) {
      throw badRequest('a leaderless bucket cannot announce changes. Use a watch, or a sharded or ordered bucket');
    }
    if (requested.defaultLevel !== undefined) {
      throw badRequest('a leaderless bucket cannot have a default consistency level. Set readQuorum instead');
    }
    if (requested.history !== undefined) {
      throw badRequest('a leaderless bucket cannot keep a history. Use a sharded or ordered bucket');
    }
    const sharedSince = existing?.merging?.sharedSince ?? (requested.mirror ? epoch : undefined);
    return {
      ...settings,
      merging: {
        ...leaderlessSettingsOf(requested, replication, existing?.merging),
        since: existing?.merging?.since ?? epoch,
        ...(sharedSince === undefined ? {} : { sharedSince }),
      },
    };
  }
  if (requested.mirror && existing !== undefined)
    throw badRequest(
      `cannot turn bucket ${existing.name} into a mirror, because it is not leaderless. Create the mirror under a new name`,
    );
  const leaderlessOnlySetting = bucketSettingList.find(
    ({ name, isLeaderless }) => isLeaderless && requested[name] !== undefined,
  );
  if (leaderlessOnlySetting === undefined) return settings;
  throw badRequest(
    `${leaderlessOnlySetting.name} applies only to leaderless buckets. Omit it, or create the bucket with kind leaderless`,
  );
}

/**
 * A bucket cannot become or stop being leaderless or ordered, or change its merge kind, because its stored values could not be
 * read as another kind.
 */
function checkImmutableSettings({ mode, merge, ordered }: RequestedBucketSettings, existing: MapBucket): void {
  const { name, mode: currentMode, merging } = existing;
  if (ordered !== undefined && ordered !== (existing.ordered === true)) {
    throw badRequest(
      `bucket ${name} is ${ordered ? 'not ordered' : 'ordered'}, and that cannot be changed. Create another bucket`,
    );
  }
  if (mode !== undefined && mode !== currentMode && (mode === 'leaderless' || currentMode === 'leaderless')) {
    throw badRequest(
      `bucket ${name} is ${mode === 'leaderless' ? 'not leaderless' : 'leaderless'}, and its kind cannot be changed. Create another bucket`,
    );
  }
  if (merge !== undefined && merging !== undefined && merge !== merging.kind) {
    throw badRequest(
      `bucket ${name} has merge ${merging.kind}, which cannot be changed. Create another bucket with merge ${merge}`,
    );
  }
}

function checkQuotaSettings(requested: RequestedBucketSettings, existing: MapBucket | undefined): void {
  const { maxBytes = existing?.maxBytes, cacheShare = existing?.cacheShare } = requested;
  const requestedEviction = policyOf(requested.evict);
  if ((maxBytes || requestedEviction) && (requested.mode ?? existing?.mode) === 'leaderless') {
    throw badRequest(
      `${maxBytes ? 'maxBytes' : 'evict'} cannot be set on a leaderless bucket. Use a sharded bucket, or a TTL`,
    );
  }
  if (maxBytes && (requested.mirror === undefined ? existing?.mirror : requested.mirror)) {
    throw badRequest('maxBytes cannot be set on a mirror. Limit its source bucket instead');
  }
  if (requestedEviction && !maxBytes) throw badRequest('evict requires maxBytes, the size at which keys are evicted');
  if (policyOf(requested.cacheEvict) && !cacheShare) {
    throw badRequest('cacheEvict requires cacheShare, the share of the cache that is reserved for the bucket');
  }
}

function leaderlessSettingsOf(
  requested: RequestedBucketSettings,
  replication: number,
  existing: Merging | undefined,
): Merging {
  const majority = majorityOf(replication);
  const resolveQuorum = (name: 'writeQuorum' | 'readQuorum'): number => {
    const quorumSize = requested[name] ?? existing?.[name] ?? majority;
    if (quorumSize <= replication) return quorumSize;
    throw badRequest(`${name} must be at most the replication factor, ${replication}, not ${quorumSize}`);
  };
  return {
    kind: requested.merge ?? existing?.kind ?? 'siblings',
    writeQuorum: resolveQuorum('writeQuorum'),
    readQuorum: resolveQuorum('readQuorum'),
    isStrict: requested.strict ?? existing?.isStrict ?? false,
  };
}
