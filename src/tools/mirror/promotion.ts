/**
 * Promotion (failover): turns a mirror into an independent, writable bucket with the rules of its source.
 *
 * Invariants:
 * 1. A shard that is marked as ended stays so. A follower reads all shards before it writes to any, and each write is
 *    conditional on what it read.
 * 2. The bucket accepts writes only after the last step, so no client sees it without its rules. Every step is safe to
 *    repeat.
 */
import { highest, isRingraftError, RingraftError, withUnknownOutcome } from '../../base/index.js';
import type { BucketIndex, BucketRules, RequestedBucketSettings } from '../../protocol/wire/index.js';
import { describeDuplicates, fetchMap, runBucketCommand, waitUntil } from '../../router/admin-tasks/index.js';
import {
  adoptRules,
  divergedMessage,
  fetchMirrorStatus,
  fetchStoredMirrorRules,
  hasDiverged,
  type LocalMirrorTarget,
  type MirroredBucket,
  type MirrorProgress,
  type MirrorStatus,
  type MirrorTarget,
  noProgress,
  ShardLayoutChangedError,
} from '../../router/mirror/index.js';
import type { MirrorCommandDeps } from './creation.js';
import { retryOnShardSplit } from './current-target.js';
import { findLockKeys } from './unflagged-lock-keys.js';
import { enforceUnique, findDuplicates, type IndexDuplicates, waitForUniqueIndexes } from './unique-indexes.js';

export type PromotionResult = {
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
  readonly duplicates: readonly IndexDuplicates[];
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
const minNoProgressTimeoutMs = 10_000;
/**
 * Headroom for revisions that the source assigned without the mirror seeing them: twelve hours of 100,000 writes a
 * second to one shard.
 */
const revisionHeadroom = 2 ** 32;
/** A revision has six bytes. */
const maxRevisionFloor = 2 ** 47;
const maxDeletionsPerWrite = 100;

/** Describes how current the mirror is known to be. */
export const caughtUpMessage = (wholeMs: number, formatTime = (ms: number) => new Date(ms).toISOString()): string =>
  wholeMs === 0
    ? 'the mirror never caught up with its source'
    : `the mirror has all of its source's writes up to ${formatTime(wholeMs)}`;

/**
 * Waits for two confirmations that the mirror is caught up, for as long as it makes progress. Returns its last status.
 */
async function untilCaughtUp(
  deps: MirrorCommandDeps,
  bucket: MirroredBucket,
): Promise<{ readonly isWhole: boolean; readonly status: MirrorStatus | undefined }> {
  const { client, clock, timeoutMs } = deps;
  const noProgressTimeoutMs = Math.max(timeoutMs, minNoProgressTimeoutMs);
  let status = await fetchMirrorStatus(client, bucket, timeoutMs);
  let firstStatus = status;
  let isWhole = false;
  let lastProgressMs = clock.nowMs();
  const pollIsCaughtUpOrDiverged = async (): Promise<boolean> => {
    const previousStatus = status;
    status = (await fetchMirrorStatus(client, bucket, timeoutMs)) ?? status;
    if (status === undefined) return false;
    // Each node counts its own confirmations, from 0 when it begins to follow.
    if (status.node !== firstStatus?.node || status.confirmed < firstStatus.confirmed) firstStatus = status;
    if (hasAdvanced(previousStatus, status)) lastProgressMs = clock.nowMs();
    isWhole =
      !status.isCopying &&
      status.problem === undefined &&
      status.confirmed >= firstStatus.confirmed + requiredConfirmations;
    return isWhole || status.isDiverged === true;
  };
  for (
    let remainingMs = noProgressTimeoutMs;
    remainingMs > 0;
    remainingMs = lastProgressMs + noProgressTimeoutMs - clock.nowMs()
  ) {
    try {
      if (
        await waitUntil(deps, {
          describeUnmet: () => '',
          timeoutMs: remainingMs,
          happened: 'no',
          onTransientError: () => {},
          poll: pollIsCaughtUpOrDiverged,
        })
      )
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
function hasAdvanced(previousStatus: MirrorStatus | undefined, nextStatus: MirrorStatus): boolean {
  if (nextStatus.problem !== undefined) return false;
  if (previousStatus === undefined || nextStatus.confirmed > previousStatus.confirmed) return true;
  if ((nextStatus.compared ?? 0) > (previousStatus.compared ?? 0)) return true;
  return previousStatus.isCopying && (!nextStatus.isCopying || nextStatus.changes > previousStatus.changes);
}

type Completeness = Pick<PromotionResult, 'isWhole' | 'wholeMs'>;

/** Rejects if the mirror may lack changes, unless the promotion is forced. */
async function checkCaughtUp(
  deps: MirrorCommandDeps,
  bucket: MirroredBucket,
  { isForced, formatTime }: PromotionOptions,
): Promise<Completeness> {
  const hasProgress = bucket.merging === undefined;
  const isDiverged = async (): Promise<boolean> => hasProgress && retryOnShardSplit(deps, bucket, hasDiverged);
  // An earlier promotion passed this point and was interrupted, so no more changes can arrive.
  const isEnded =
    hasProgress && (await retryOnShardSplit(deps, bucket, readAllShardProgress)).some(({ isEnded }) => isEnded);
  const { isWhole, status } =
    isEnded || (await isDiverged())
      ? { isWhole: false, status: await fetchMirrorStatus(deps.client, bucket, deps.timeoutMs) }
      : await untilCaughtUp(deps, bucket);
  const wholeMs = status?.wholeMs ?? 0;
  if (isWhole || isForced || isEnded) return { isWhole, wholeMs };
  if (await isDiverged()) throw new RingraftError('CONFLICT', divergedMessage(bucket), { happened: 'no' });
  const reason = status?.problem === undefined ? '' : ` (${status.problem})`;
  const message = `cannot confirm that the mirror has caught up with ${bucket.mirror.from}${reason}: ${caughtUpMessage(wholeMs, formatTime)}. Retry when the source responds, or use --force and lose the unreplicated writes.`;
  throw new RingraftError('UNREACHABLE', message, { happened: 'no' });
}

const shardIndexesOf = ({ shards }: MirrorTarget): readonly number[] =>
  Array.from({ length: shards }, (_, shard) => shard);

export const readAllShardProgress = (target: MirrorTarget): Promise<readonly MirrorProgress[]> =>
  Promise.all(shardIndexesOf(target).map(async (shard) => (await target.progressOf(shard)).progress ?? noProgress));

class ReplacementInProgressError extends RingraftError {
  constructor() {
    super('CONFLICT', 'the mirror is being emptied for a resync; promote it when the resync has finished', {
      happened: 'no',
    });
  }
}

/** Marks the shard as ended, and deletes `keys` in the same transaction. */
async function markShardEnded(target: MirrorTarget, shard: number, keys: readonly Buffer[] = []): Promise<void> {
  const deletions = keys.map((key) => ({ key, value: undefined, expiresAtMs: 0 }));
  for (;;) {
    const { progress = noProgress, revision } = await target.progressOf(shard);
    if (progress.ordered?.isRenewing) throw new ReplacementInProgressError();
    if (progress.isEnded && keys.length === 0) return;
    const endedProgress = { ...progress, writer: '', isEnded: true } as const;
    if ((await target.write(shard, revision, endedProgress, deletions)) !== undefined) return;
  }
}

/** Afterwards no follower can write to the mirror, even changes that it has already received. */
export async function markAllShardsEnded(target: MirrorTarget): Promise<void> {
  await Promise.all(shardIndexesOf(target).map((shard) => markShardEnded(target, shard)));
}

async function deleteLockKeys(target: MirrorTarget): Promise<void> {
  const keys = await findLockKeys(target);
  for (const shard of shardIndexesOf(target)) {
    const shardKeys = keys.filter((key) => target.shardOf(key) === shard);
    for (let index = 0; index < shardKeys.length; index += maxDeletionsPerWrite) {
      await markShardEnded(target, shard, shardKeys.slice(index, index + maxDeletionsPerWrite));
    }
  }
}

/** Frees the source's locks, and makes fencing tokens continue above the source's. Returns warnings. */
async function freeLocksAndRaiseRevisions(
  deps: MirrorCommandDeps,
  target: LocalMirrorTarget,
): Promise<readonly string[]> {
  const progress = await readAllShardProgress(target);
  const warnings: string[] = [];
  const revisions = progress.map(({ sourceRevision = 0 }) => sourceRevision);
  const floor = highest(revisions, 0) + revisionHeadroom;
  if (floor < maxRevisionFloor) await target.raiseRevisions(floor);
  else warnings.push(smallerFencingTokensWarning);
  // A half that was split off just before has not been raised. One that is split off from now on inherits the revisions.
  if (target.isOutdatedBy(await fetchMap(deps.client, deps.timeoutMs))) throw new ShardLayoutChangedError();
  if (progress.every(({ omitsLeased, isCopying }) => omitsLeased && !isCopying)) return warnings;
  await deleteLockKeys(target);
  if (progress.every(({ omitsLeased, page }) => omitsLeased || page === 0)) return warnings;
  return [...warnings, unflaggedLeasesWarning];
}

/**
 * Like `freeLocksAndRaiseRevisions`, for an ordered bucket, which from now on assigns its own revisions. It continues the sequence without a
 * gap if it has everything. Otherwise clients may hold revisions of the source that must not be assigned again.
 */
async function takeOverSequence(target: LocalMirrorTarget, isWhole: boolean): Promise<readonly string[]> {
  for (;;) {
    const { progress = noProgress, revision } = await target.progressOf(0);
    const floor = (progress.sourceRevision ?? 0) + (isWhole ? 0 : revisionHeadroom);
    const upTo = floor < maxRevisionFloor ? floor : 0;
    if (typeof (await target.copyVersions(revision, progress, { after: 0, upTo, isLast: true })) !== 'number') continue;
    const { hasSuperseded, isComparisonDue, comparedUpTo } = progress.ordered ?? {};
    if (hasSuperseded) await deleteLockKeys(target);
    return [
      ...(upTo < floor ? [smallerFencingTokensWarning] : []),
      ...(hasSuperseded ? [supersededValuesWarning] : []),
      ...(isComparisonDue || comparedUpTo !== undefined ? [purgedVersionsRemainWarning] : []),
    ];
  }
}

const smallerFencingTokensWarning =
  'fencing tokens may be smaller here than they were at the source: stop the old lock holders, and reset the highest token that your resources remember';
const supersededValuesWarning =
  'some keys may have an older value from the history of the source, without its TTL or lease: the keys of locks were deleted, and other such keys stay until they are deleted. Delete those that should have expired';
const purgedVersionsRemainWarning =
  'versions that the source has purged may still be here: purge those keys again if they must be gone';
const unflaggedLeasesWarning =
  'keys were copied without regard to their leases: the keys of locks were deleted, and other keys that were on a lease stay until they are deleted. Delete those yourself';
const incompleteCopyWarning =
  'copying the source had not finished: some keys may be missing or outdated. Compare them with the source or a backup';
const unknownRulesWarning =
  'the TTL, history, quota and indexes of the source are unknown, because it was never reached: set them with kvctl bucket config and kvctl bucket index';

type PreparedRules = {
  readonly rules: BucketRules | undefined;
  /** The bucket settings that the last step of the promotion applies. */
  readonly settings: RequestedBucketSettings;
  readonly uniqueIndexes: readonly BucketIndex[];
  readonly warnings: readonly string[];
};

/**
 * Runs every check of the source's settings and indexes that can refuse the promotion. The mirror keeps following
 * meanwhile, and also if this rejects.
 */
async function prepareRules(
  deps: MirrorCommandDeps,
  bucket: MirroredBucket,
  isForced: boolean,
): Promise<PreparedRules> {
  const { source: rules, adopted } = await fetchStoredMirrorRules(deps.client, bucket);
  const refusals = rules === undefined ? [] : await adoptRules(deps.client, bucket, rules, adopted);
  const { indexes: _indexes, history: _history, ...settings } = rules ?? { indexes: [] };
  const ruleWarnings = refusals.map((refusal) => `cannot apply a setting or index of the source: ${refusal}`);
  if (ruleWarnings.length > 0 && !isForced) {
    throw new RingraftError('CONFLICT', `${ruleWarnings.join('; ')}. Use --force to promote anyway.`, {
      happened: 'no',
    });
  }
  const uniqueIndexes = await waitForUniqueIndexes(deps, bucket);
  for (const index of isForced ? [] : uniqueIndexes) await checkNoDuplicates(deps, bucket, index);
  const warnings = rules === undefined ? [unknownRulesWarning] : ruleWarnings;
  return { rules, settings, uniqueIndexes, warnings };
}

async function checkNoDuplicates(deps: MirrorCommandDeps, bucket: MirroredBucket, index: BucketIndex): Promise<void> {
  const indexDuplicates = await findDuplicates(deps, bucket, index);
  if (indexDuplicates === undefined) return;
  const message = `index ${index.name} of bucket ${bucket.name} is not unique: ${describeDuplicates(indexDuplicates)}. The bucket is still a mirror: correct the keys at the source, or use --force`;
  throw new RingraftError('NOT_UNIQUE', message, {
    happened: 'no',
    fields: { index: index.name, keys: indexDuplicates.named },
  });
}

export async function promoteMirror(
  deps: MirrorCommandDeps,
  bucket: MirroredBucket,
  options: PromotionOptions,
): Promise<PromotionResult> {
  const { client, timeoutMs } = deps;
  const makeWritable = (settings: RequestedBucketSettings) =>
    runBucketCommand(client, { op: 'configureBucket', name: bucket.name, ...settings, mirror: null }, timeoutMs);
  if (bucket.merging !== undefined) {
    // The follower need not be stopped first: nodes refuse its merges once they have the new map.
    const completeness = await checkCaughtUp(deps, bucket, options);
    return { epoch: (await makeWritable({})).epoch, ...completeness, duplicates: [], warnings: [] };
  }
  const completeness = await checkCaughtUp(deps, bucket, options);
  const { rules, settings, uniqueIndexes, warnings } = await prepareRules(deps, bucket, options.isForced);
  try {
    const { lockWarnings, copyWarnings } = await retryOnShardSplit(deps, bucket, async (target) => {
      await markAllShardsEnded(target);
      const lockWarnings = await (bucket.ordered === true
        ? takeOverSequence(target, completeness.isWhole)
        : freeLocksAndRaiseRevisions(deps, target));
      return {
        lockWarnings,
        copyWarnings: (await readAllShardProgress(target)).some(({ isCopying }) => isCopying)
          ? [incompleteCopyWarning]
          : [],
      };
    });
    const duplicates: IndexDuplicates[] = [];
    for (const index of uniqueIndexes) {
      const indexDuplicates = await enforceUnique(deps, bucket, index);
      if (indexDuplicates !== undefined) duplicates.push(indexDuplicates);
    }
    const { epoch } = await makeWritable(settings);
    return {
      epoch,
      ...completeness,
      ...(rules && { rules }),
      duplicates,
      warnings: [...copyWarnings, ...warnings, ...lockWarnings],
    };
  } catch (error) {
    if (error instanceof ReplacementInProgressError) throw error;
    throw withUnknownOutcome(error, `bucket ${bucket.name} has stopped mirroring, so run kvctl mirror promote again`);
  }
}
