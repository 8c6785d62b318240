/**
 * Resync: makes a mirror copy its source again, whatever history the source has now. Keys that the source lacks are
 * deleted when the copy is complete. An ordered bucket is emptied first (`renewal.ts`).
 */
import { highest, isRingraftError, RingraftError } from '../../base/index.js';
import { findLiveBucket } from '../../protocol/wire/index.js';
import { fetchMap, waitUntil } from '../../router/admin-tasks/index.js';
import { fetchMirrorStatus, type MirroredBucket, type MirrorTarget, noProgress } from '../../router/mirror/index.js';
import type { MirrorCommandDeps } from './creation.js';
import { retryOnShardSplit } from './current-target.js';
import { readAllShardProgress } from './promotion.js';

async function clearDivergence(target: MirrorTarget, shard: number): Promise<void> {
  for (;;) {
    const { progress, revision } = await target.progressOf(shard);
    if (progress?.isDiverged !== true) return;
    if ((await target.write(shard, revision, { ...progress, isDiverged: undefined }, [])) !== undefined) return;
  }
}

/**
 * Records a resync request in the first shard's progress, and is safe to repeat. The running follower's next write to
 * that shard fails, and the next follower finds the request.
 */
export async function requestResync(target: MirrorTarget): Promise<void> {
  for (;;) {
    const { progress = noProgress, revision } = await target.progressOf(0);
    const shardProgress = await readAllShardProgress(target);
    if (shardProgress.some(({ isEnded }) => isEnded)) {
      throw new RingraftError(
        'CONFLICT',
        'cannot resync a mirror whose promotion has started; run kvctl mirror promote again to finish it',
        { happened: 'no' },
      );
    }
    // A split copies the mark of a divergence. The first shard loses it last, so the mirror stays stopped until then.
    await Promise.all(
      shardProgress.flatMap(({ isDiverged }, shard) => (isDiverged && shard > 0 ? clearDivergence(target, shard) : [])),
    );
    // The newest page has no token from now on, so no follower can resume from the former position.
    const pages = shardProgress.map(({ page }) => page);
    const clearedPosition = { since: undefined, told: undefined, page: highest(pages, 0) + 1 };
    const resyncProgress = {
      ...progress,
      ...clearedPosition,
      writer: '',
      isDiverged: undefined,
      isResyncAsked: true,
    } as const;
    if ((await target.write(0, revision, resyncProgress, [])) !== undefined) return;
  }
}

/** Throws BAD_REQUEST for a leaderless bucket. */
export function refuseLeaderlessResync({ name, merging }: MirroredBucket): void {
  if (merging === undefined) return;
  const reason =
    'it merges with the other site and cannot diverge. Check kvctl mirror status. Removing the bucket and creating the mirror again refills it, but loses the writes that have not reached the other site.';
  throw new RingraftError('BAD_REQUEST', `cannot resync leaderless bucket ${name}: ${reason}`);
}

/** Resolves before the copy is complete. */
export async function resyncMirror(deps: MirrorCommandDeps, bucket: MirroredBucket): Promise<void> {
  const { client, timeoutMs } = deps;
  refuseLeaderlessResync(bucket);
  await retryOnShardSplit(deps, bucket, requestResync);
  // The request holds even if this wait times out. The wait only keeps the next `mirror status` from showing the old
  // divergence.
  const isBucketReplaced = async (): Promise<boolean> =>
    bucket.ordered === true &&
    findLiveBucket((await fetchMap(client, timeoutMs)).buckets, bucket.name)?.id !== bucket.id;
  const isDivergenceCleared = async (): Promise<boolean> =>
    (await fetchMirrorStatus(client, bucket, timeoutMs))?.isDiverged !== true || isBucketReplaced();
  await waitUntil(deps, {
    describeUnmet: () => '',
    timeoutMs,
    poll: isDivergenceCleared,
    onTransientError: () => {},
  }).catch((error: unknown) => {
    if (!isRingraftError(error, 'TIMEOUT')) throw error;
  });
}
