/**
 * Promotion (failover): turns a mirror into an independent, writable bucket with the rules of its source.
 *
 * Invariants:
 * 1. A shard that is marked as ended stays so. A follower reads all shards before it writes to any, and each write is
 *    conditional on what it read.
 * 2. The bucket accepts writes only after the last step, so no client sees it without its rules. Every step is safe to
 *    repeat.
 */
import { afterEffect, highest, isRingraftError, levelFor, RingraftError, supports } from '../../base/index.js';
import {
  type BucketIndex,
  type BucketRules,
  levelOf,
  maxOrdinaryValueBytes,
  type RequestedBucketSettings,
} from '../../protocol/wire/index.js';
import { equalValuesWords, fetchMap, runBucketCommand, waitUntil } from '../admin/index.js';
import { type ClusterTarget, Outgrown } from './cluster-target.js';
import type { MirrorCommandParts } from './creation.js';
import { withCurrentTarget } from './current-target.js';
import { hasDiverged, type MirrorTarget } from './follower.js';
import { findLockKeys } from './lock-keys.js';
import { divergedWords, fetchMirrorStatus, type MirroredBucket } from './metadata-keys.js';
import { noProgress, type Progress } from './progress.js';
import { adoptRules, askRules } from './rules.js';
import type { MirrorStatus } from './status.js';
import { builtUniqueIndexes, type Duplicates, enforceUnique, findDuplicates } from './unique-indexes.js';

export type Promoted = {
  readonly epoch: number;
  /** Whether the source confirmed, after the promotion began, that the mirror has everything. */
  readonly isWhole: boolean;
  /** The wall-clock time up to which the mirror has all the source's changes; 0 if it never caught up. */
  readonly wholeMs: number;
  /**
   * The settings and indexes that the bucket adopted from its source. Absent if the source never reported them, or the
   * bucket is leaderless.
   */
  readonly rules?: BucketRules;
  /** Keys that have the same value in a unique index. */
  readonly duplicates: readonly Duplicates[];
  /** The guarantees of the source that the promoted bucket lacks. */
  readonly warnings: readonly string[];
};

export type PromotionOptions = {
  /**
   * Proceeds even if the source is unreachable or has diverged, a unique index has duplicates, or a rule cannot be
   * adopted.
   */
  readonly isForced: boolean;
  /** Formats a time for messages. */
  readonly formatTime?: (wallMs: number) => string;
};

/**
 * How often the source must confirm that the mirror is caught up. The first confirmation may answer a request from
 * before the promotion, so it proves nothing.
 */
const requiredConfirmations = 2;
const minSilenceMs = 10_000;
/**
 * Headroom for revisions that the source assigned without the mirror seeing them: twelve hours of 100,000 writes a
 * second to one shard.
 */
const revisionHeadroom = 2 ** 32;
/** A revision has six bytes. */
const maxRevisionFloor = 2 ** 47;
const maxDeletionsPerWrite = 100;

/** Describes how current the mirror is known to be. */
export const wholeWords = (wholeMs: number, formatTime = (ms: number) => new Date(ms).toISOString()): string =>
  wholeMs === 0
    ? 'the mirror never caught up with its source'
    : `the mirror has all of its source's writes up to ${formatTime(wholeMs)}`;

/**
 * Waits for two confirmations that the mirror is caught up, for as long as it makes progress. Returns its last status.
 */
async function untilCaughtUp(
  parts: MirrorCommandParts,
  bucket: MirroredBucket,
): Promise<{ readonly isWhole: boolean; readonly status: MirrorStatus | undefined }> {
  const { client, clock, timeoutMs } = parts;
  const silenceMs = Math.max(timeoutMs, minSilenceMs);
  let status = await fetchMirrorStatus(client, bucket, timeoutMs);
  let first = status;
  let isWhole = false;
  let advancedMs = clock.nowMs();
  const look = async (): Promise<boolean> => {
    const last = status;
    status = (await fetchMirrorStatus(client, bucket, timeoutMs)) ?? status;
    if (status === undefined) return false;
    // Each node counts its own confirmations, from 0 when it begins to follow.
    if (status.node !== first?.node || status.confirmed < first.confirmed) first = status;
    if (hasAdvanced(last, status)) advancedMs = clock.nowMs();
    isWhole =
      !status.isCopying && status.problem === undefined && status.confirmed >= first.confirmed + requiredConfirmations;
    return isWhole || status.isDiverged === true;
  };
  for (let leftMs = silenceMs; leftMs > 0; leftMs = advancedMs + silenceMs - clock.nowMs()) {
    try {
      if (await waitUntil(parts, { unmet: () => '', timeoutMs: leftMs, happened: 'no', onSilence: () => {}, look }))
        break;
      throw new RingraftError('CLOSED', 'interrupted: the bucket is still a mirror');
    } catch (error) {
      if (!isRingraftError(error, 'TIMEOUT')) throw error;
    }
  }
  return { isWhole, status };
}

/**
 * Changes after the full copy do not count as progress. Otherwise a busy source could keep the promotion waiting
 * forever.
 */
function hasAdvanced(last: MirrorStatus | undefined, next: MirrorStatus): boolean {
  if (next.problem !== undefined) return false;
  if (last === undefined || next.confirmed > last.confirmed) return true;
  if ((next.compared ?? 0) > (last.compared ?? 0)) return true;
  return last.isCopying && (!next.isCopying || next.changes > last.changes);
}

type Whole = Pick<Promoted, 'isWhole' | 'wholeMs'>;

/** Rejects if the mirror may lack changes, unless the promotion is forced. */
async function checkCaughtUp(
  parts: MirrorCommandParts,
  bucket: MirroredBucket,
  { isForced, formatTime }: PromotionOptions,
): Promise<Whole> {
  const hasProgress = bucket.merging === undefined;
  const isDiverged = async (): Promise<boolean> => hasProgress && withCurrentTarget(parts, bucket, hasDiverged);
  // An earlier promotion passed this point and was interrupted, so no more changes can arrive.
  const isEnded = hasProgress && (await withCurrentTarget(parts, bucket, readProgress)).some(({ isEnded }) => isEnded);
  const { isWhole, status } =
    isEnded || (await isDiverged())
      ? { isWhole: false, status: await fetchMirrorStatus(parts.client, bucket, parts.timeoutMs) }
      : await untilCaughtUp(parts, bucket);
  const wholeMs = status?.wholeMs ?? 0;
  if (isWhole || isForced || isEnded) return { isWhole, wholeMs };
  if (await isDiverged()) throw new RingraftError('CONFLICT', divergedWords(bucket), { happened: 'no' });
  const why = status?.problem === undefined ? '' : ` (${status.problem})`;
  const message = `cannot confirm that the mirror has caught up with ${bucket.mirror.from}${why}: ${wholeWords(wholeMs, formatTime)}. Retry when the source responds, or use --force and lose the unreplicated writes.`;
  throw new RingraftError('UNREACHABLE', message, { happened: 'no' });
}

const shardsOf = ({ shards }: MirrorTarget): readonly number[] => Array.from({ length: shards }, (_, shard) => shard);

export const readProgress = (target: MirrorTarget): Promise<readonly Progress[]> =>
  Promise.all(shardsOf(target).map(async (shard) => (await target.progressOf(shard)).progress ?? noProgress));

class IsRenewing extends RingraftError {
  constructor() {
    super('CONFLICT', 'the mirror is being emptied for a resync; promote it when the resync has finished', {
      happened: 'no',
    });
  }
}

/** Marks the shard as ended, and deletes `keys` in the same transaction. */
async function endShard(target: MirrorTarget, shard: number, keys: readonly Buffer[] = []): Promise<void> {
  const deletions = keys.map((key) => ({ key, value: undefined, expiresAtMs: 0 }));
  for (;;) {
    const { progress = noProgress, revision } = await target.progressOf(shard);
    if (progress.ordered?.isRenewing) throw new IsRenewing();
    if (progress.isEnded && keys.length === 0) return;
    const ended = { ...progress, writer: '', isEnded: true } as const;
    if ((await target.write(shard, revision, ended, deletions)) !== undefined) return;
  }
}

/** Afterwards no follower can write to the mirror, even changes that it has already received. */
export async function endMirror(target: MirrorTarget): Promise<void> {
  await Promise.all(shardsOf(target).map((shard) => endShard(target, shard)));
}

async function deleteLockKeys(target: MirrorTarget): Promise<void> {
  const keys = await findLockKeys(target);
  for (const shard of shardsOf(target)) {
    const own = keys.filter((key) => target.shardOf(key) === shard);
    for (let at = 0; at < own.length; at += maxDeletionsPerWrite) {
      await endShard(target, shard, own.slice(at, at + maxDeletionsPerWrite));
    }
  }
}

/** Frees the source's locks, and makes fencing tokens continue above the source's. Returns warnings. */
async function freeLocks(parts: MirrorCommandParts, target: ClusterTarget, level: number): Promise<readonly string[]> {
  const progress = await readProgress(target);
  const warnings: string[] = [];
  const revisions = progress.map(({ sourceRevision = 0 }) => sourceRevision);
  const floor = highest(revisions, 0) + revisionHeadroom;
  if (supports(level, 'backups') && floor < maxRevisionFloor) await target.raiseRevisions(floor);
  else warnings.push(smallerFencesWords);
  // A half that was split off just before has not been raised. One that is split off from now on inherits the revisions.
  if (target.isOutgrownBy(await fetchMap(parts.client, parts.timeoutMs))) throw new Outgrown();
  if (progress.every(({ omitsLeased, isCopying }) => omitsLeased && !isCopying)) return warnings;
  await deleteLockKeys(target);
  if (progress.every(({ omitsLeased, page }) => omitsLeased || page === 0)) return warnings;
  return [...warnings, unflaggedWords];
}

/**
 * Like `freeLocks`, for an ordered bucket, which from now on assigns its own revisions. It continues the sequence without a
 * gap if it has everything. Otherwise clients may hold revisions of the source that must not be assigned again.
 */
async function takeSequenceOver(target: ClusterTarget, isWhole: boolean): Promise<readonly string[]> {
  for (;;) {
    const { progress = noProgress, revision } = await target.progressOf(0);
    const floor = (progress.sourceRevision ?? 0) + (isWhole ? 0 : revisionHeadroom);
    const upTo = floor < maxRevisionFloor ? floor : 0;
    if (typeof (await target.copy(revision, progress, { after: 0, upTo, isLast: true })) !== 'number') continue;
    const { hasSuperseded, isComparisonDue, comparedUpTo } = progress.ordered ?? {};
    if (hasSuperseded) await deleteLockKeys(target);
    return [
      ...(upTo < floor ? [smallerFencesWords] : []),
      ...(hasSuperseded ? [supersededWords] : []),
      ...(isComparisonDue || comparedUpTo !== undefined ? [uncomparedWords] : []),
    ];
  }
}

const smallerFencesWords =
  'fencing tokens may be smaller here than they were at the source: stop the old lock holders, and reset the highest token that your resources remember';
const supersededWords =
  'some keys may have an older value from the history of the source, without its TTL or lease: the keys of locks were deleted, and other such keys stay until they are deleted. Delete those that should have expired';
const uncomparedWords =
  'versions that the source has purged may still be here: purge those keys again if they must be gone';
const unflaggedWords =
  'keys were copied by or from release 0.2, which does not flag leases: the keys of locks were deleted, and other keys that were on a lease stay until they are deleted. Delete those yourself';
const copyingWords =
  'copying the source had not finished: some keys may be missing or outdated. Compare them with the source or a backup';
const undescribedWords =
  'the TTL, history, quota and indexes of the source are unknown, because it was never reached or a site runs release 0.2: set them with kvctl bucket config and kvctl bucket index';

type Takeover = {
  readonly rules: BucketRules | undefined;
  /** The bucket settings that the last step of the promotion applies. */
  readonly settings: RequestedBucketSettings;
  readonly uniqueIndexes: readonly BucketIndex[];
  readonly warnings: readonly string[];
};

/** Leaves out the settings that the manager would refuse at this feature level, and adds the reasons to `refusals`. */
function supportedRules(source: BucketRules, level: number, refusals: string[]): BucketRules {
  let rules = source;
  const { maxBytes, evict: _evict, ...unbounded } = rules;
  if (maxBytes !== undefined && !supports(level, 'caches')) {
    refusals.push(`maxBytes requires feature level ${levelFor('caches')}`);
    rules = unbounded;
  }
  const { maxValueBytes = 0, ...unlimited } = rules;
  if (maxValueBytes > maxOrdinaryValueBytes && !supports(level, 'largeValues')) {
    refusals.push(`a maxValueBytes above ${maxOrdinaryValueBytes} requires feature level ${levelFor('largeValues')}`);
    rules = unlimited;
  }
  return rules;
}

/**
 * Runs every check of the source's settings and indexes that can refuse the promotion. The mirror keeps following
 * meanwhile, and also if this rejects.
 */
async function prepareRules(
  parts: MirrorCommandParts,
  bucket: MirroredBucket,
  level: number,
  isForced: boolean,
): Promise<Takeover> {
  const { source: rules, adopted } = await askRules(parts.client, bucket);
  const refusals = rules === undefined ? [] : [...(await adoptRules(parts.client, bucket, rules, adopted))];
  const taken = rules && supportedRules(rules, level, refusals);
  const { indexes: _indexes, history: _history, ...settings } = taken ?? { indexes: [] };
  const lacks = refusals.map((refusal) => `cannot apply a setting or index of the source: ${refusal}`);
  if (lacks.length > 0 && !isForced) {
    throw new RingraftError('CONFLICT', `${lacks.join('; ')}. Use --force to promote anyway.`, { happened: 'no' });
  }
  const uniqueIndexes = await builtUniqueIndexes(parts, bucket);
  for (const index of isForced ? [] : uniqueIndexes) await checkNoDuplicates(parts, bucket, index);
  const warnings = rules === undefined ? [undescribedWords] : lacks;
  return { rules: taken, settings, uniqueIndexes, warnings };
}

async function checkNoDuplicates(parts: MirrorCommandParts, bucket: MirroredBucket, index: BucketIndex): Promise<void> {
  const found = await findDuplicates(parts, bucket, index);
  if (found === undefined) return;
  const message = `index ${index.name} of bucket ${bucket.name} is not unique: ${equalValuesWords(found)}. The bucket is still a mirror: correct the keys at the source, or use --force`;
  throw new RingraftError('NOT_UNIQUE', message, { happened: 'no', fields: { index: index.name, keys: found.named } });
}

export async function promoteMirror(
  parts: MirrorCommandParts,
  bucket: MirroredBucket,
  options: PromotionOptions,
): Promise<Promoted> {
  const { client, timeoutMs } = parts;
  const open = (settings: RequestedBucketSettings) =>
    runBucketCommand(client, { op: 'configureBucket', name: bucket.name, ...settings, mirror: null }, timeoutMs);
  if (bucket.merging !== undefined) {
    // The follower need not be stopped first: nodes refuse its merges once they have the new map.
    const whole = await checkCaughtUp(parts, bucket, options);
    return { epoch: (await open({})).epoch, ...whole, duplicates: [], warnings: [] };
  }
  const map = await fetchMap(client, timeoutMs);
  const whole = await checkCaughtUp(parts, bucket, options);
  const { rules, settings, uniqueIndexes, warnings } = await prepareRules(
    parts,
    bucket,
    levelOf(map),
    options.isForced,
  );
  try {
    const { ofLocks, ofCopy } = await withCurrentTarget(parts, bucket, async (target) => {
      await endMirror(target);
      const ofLocks = await (bucket.ordered === true
        ? takeSequenceOver(target, whole.isWhole)
        : freeLocks(parts, target, levelOf(map)));
      return { ofLocks, ofCopy: (await readProgress(target)).some(({ isCopying }) => isCopying) ? [copyingWords] : [] };
    });
    const duplicates: Duplicates[] = [];
    for (const index of uniqueIndexes) {
      const found = await enforceUnique(parts, bucket, index);
      if (found !== undefined) duplicates.push(found);
    }
    const { epoch } = await open(settings);
    return { epoch, ...whole, ...(rules && { rules }), duplicates, warnings: [...ofCopy, ...warnings, ...ofLocks] };
  } catch (error) {
    if (error instanceof IsRenewing) throw error;
    throw afterEffect(error, `bucket ${bucket.name} has stopped mirroring, so run kvctl mirror promote again`);
  }
}
