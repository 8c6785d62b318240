/**
 * Moves a JetStream bucket into an ordered bucket: copies it, follows it until the switch-over, and compares both.
 *
 * Invariants:
 * 1. The target's newest revision is the only record of progress, so a move can be killed at any time and run again.
 * 2. The result is `equal` only if the source did not change during the comparison, apart from expiries and their markers.
 * 3. The copy and the comparison read the source in the same way, so both would miss the same message. If nothing expires, the
 *    source's own count must therefore confirm what was read.
 */
import { isRingraftError, RingraftError, withUnknownOutcome } from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';
import type { JetStreamInfo } from '../../protocol/transport/index.js';
import { KeyChange, type MapBucket } from '../../protocol/wire/index.js';
import { VersionComparison, type VersionComparisonDeps, type VersionComparisonResult } from './comparison.js';
import { type JetStreamVersionPage, MoveBuckets, type MoveBucketsDeps } from './move-buckets.js';
import { recopyKeys } from './recopy.js';
import type { SourceVersion } from './source-versions.js';
import { mismatchedSettings, prepareTarget, type TargetDeps, ttlOf } from './target-bucket.js';

export type MoveInProgress = {
  readonly phase: 'copying' | 'following' | 'draining' | 'comparing';
  /** The revision that the phase has reached, and the source's newest. */
  readonly revision: number;
  readonly last: number;
  /** While the copy is behind: the age of the last version that was copied. */
  readonly lagMs?: number;
};

export type MoveInDeps = TargetDeps &
  Omit<MoveBucketsDeps, 'stallMs'> & {
    readonly stallMs: number;
    /** If given, the source is followed until this is aborted. Until then, failures that may pass are retried indefinitely. */
    readonly switchOverSignal: AbortSignal | undefined;
    readonly onProgress: (progress: MoveInProgress) => void;
  };

export type MoveInResult = Omit<VersionComparisonResult, 'delivered'> & {
  /** `changing`: the source was written during every comparison. */
  readonly outcome: 'equal' | 'different' | 'changing';
  readonly isCreated: boolean;
  /** The target's newest revision before and after this run. */
  readonly resumedAfter: number;
  readonly revision: number;
  readonly copied: number;
  /** The versions that were dropped, because the source no longer has them. */
  readonly dropped: number;
};

const maxComparisonRounds = 3;
const followWaitMs = 500;
/** A sweep for purged versions reads both buckets, so it is followed by a pause of a multiple of its duration. */
const sweepPauseFactor = 10;
const minSweepPauseMs = 1000;
const emptyComparison: VersionComparisonResult = {
  equal: 0,
  delivered: 0,
  withExtras: 0,
  differenceCount: 0,
  differences: [],
};

class BucketMove {
  private readonly buckets: MoveBuckets;
  /** The target's newest revision. */
  private revision = 0;
  private copied = 0;
  private dropped = 0;
  private nextPurgeSweepMs = 0;
  /** Whether this run may have changed the target. */
  mayHaveChangedTarget = false;

  constructor(
    private readonly deps: MoveInDeps,
    bucket: MapBucket,
    info: JetStreamInfo,
  ) {
    const stallMs = (): number => (this.isFollowing ? Number.POSITIVE_INFINITY : deps.stallMs);
    this.buckets = new MoveBuckets({ ...deps, stallMs }, bucket, info);
  }

  private get isFollowing(): boolean {
    return this.deps.switchOverSignal?.aborted === false;
  }

  async run(): Promise<Omit<MoveInResult, 'isCreated'>> {
    const { switchOverSignal, onProgress, warn } = this.deps;
    const { revision: resumedAfter } = await this.buckets.targetHead();
    await this.catchUp('copying');
    while (this.isFollowing) {
      const { state } = await this.catchUp('following');
      onProgress({ phase: 'following', revision: this.revision, last: this.revision });
      await this.dropPurgedVersions(state);
      await this.copy(await this.buckets.waitForSourcePage(this.revision, followWaitMs));
    }
    let comparisonResult: VersionComparisonResult | undefined;
    for (let round = 0; round < maxComparisonRounds && comparisonResult === undefined; round++)
      comparisonResult = await this.compare(
        await this.catchUp(switchOverSignal === undefined ? 'copying' : 'draining'),
      );
    const { delivered: _, ...comparisonFields } = comparisonResult ?? emptyComparison;
    const { withExtras } = comparisonFields;
    if (withExtras > 0)
      warn(
        `custom headers, or the payload or TTL of a marker, were not copied for ${pluralize(withExtras, 'version')}`,
      );
    const outcome =
      comparisonResult === undefined ? 'changing' : comparisonFields.differenceCount > 0 ? 'different' : 'equal';
    return {
      outcome,
      resumedAfter,
      revision: this.revision,
      copied: this.copied,
      dropped: this.dropped,
      ...comparisonFields,
    };
  }

  /** The source's state, checked against the target's. */
  private async fetchValidatedSource(): Promise<JetStreamInfo> {
    const { bucket } = this.buckets;
    // The target is read first, because another process may be copying too.
    this.revision = (await this.buckets.targetHead()).revision;
    const info = await this.buckets.sourceInfo();
    const refusal = (reason: string) => new RingraftError('CONFLICT', `bucket "${bucket.name}" ${reason}`);
    const mismatchedSetting = mismatchedSettings(info.config, bucket).find(({ remedy }) => remedy !== undefined);
    if (mismatchedSetting !== undefined)
      throw refusal(
        `no longer has the retention settings of its source: ${mismatchedSetting.text}. Run \`${mismatchedSetting.remedy}\`, and then this command again`,
      );
    if (this.revision <= info.state.last_seq) return info;
    const revisions = `is at revision ${this.revision}, but the source is only at ${info.state.last_seq}`;
    throw refusal(
      `${revisions}: the source has lost writes or was restored. The bucket may hold the only copy of those writes. If you do not need them, remove it, and run this again`,
    );
  }

  /** Copies at least what the source has now, and returns that state. */
  private async catchUp(phase: MoveInProgress['phase']): Promise<JetStreamInfo> {
    const { onProgress, clock } = this.deps;
    const info = await this.fetchValidatedSource();
    const { last_seq: last } = info.state;
    while (this.revision < last) {
      const page = await this.buckets.readSource(this.revision);
      await this.copy(page);
      const { revision } = this;
      const newest = page.versions.at(-1);
      const lag = newest && revision < last && { lagMs: Math.max(0, clock.wallMs() - newest.writtenAtMs) };
      onProgress({ phase, revision, last: Math.max(last, revision), ...lag });
    }
    return info;
  }

  private async copy({ versions, upTo }: JetStreamVersionPage): Promise<void> {
    const { buckets } = this;
    // Near the quota, versions in flight reserve more space than they need, so they go one at a time.
    let isNearQuota = false;
    while (this.revision < upTo) {
      this.mayHaveChangedTarget = true;
      const remainingVersions = versions.filter(({ revision }) => revision > this.revision);
      const batch = isNearQuota ? remainingVersions.slice(0, 1) : remainingVersions;
      if (batch.length === 0) await buckets.skipToRevision(this.revision, upTo);
      const { count, error } = await buckets.replay(this.revision, batch);
      const previousRevision = this.revision;
      const isDone = count > 0 && count === batch.length;
      this.revision = isDone ? (batch.at(-1) as SourceVersion).revision : (await buckets.targetHead()).revision;
      if (this.revision < previousRevision)
        throw new RingraftError(
          'CONFLICT',
          `bucket ${buckets.bucket.name} was rolled back during the copy. Run this again`,
        );
      this.copied += batch.filter(({ revision }) => revision <= this.revision).length;
      if (error === undefined || isRingraftError(error, 'CONFLICT') || this.revision > previousRevision) continue;
      const isFull = isRingraftError(error, 'BUCKET_FULL');
      if (!isFull || (isNearQuota && !(await this.dropVersionsToFreeSpace())))
        throw copyError(error, batch[0] as SourceVersion);
      isNearQuota = true;
    }
  }

  /**
   * A purge of the stream leaves no message, so it shows only in the counts. The copy must have caught up with `state`, and
   * each later revision explains one more version at most.
   */
  private async dropPurgedVersions(state: JetStreamInfo['state']): Promise<void> {
    const { clock } = this.deps;
    const startMs = clock.nowMs();
    if (startMs < this.nextPurgeSweepMs) return;
    const { versions, revision } = await this.buckets.targetHead();
    if (versions <= state.messages + revision - state.last_seq) return;
    // A version may be gone because it was superseded, so its successor is copied before it is dropped.
    const mayDrop = async (): Promise<boolean> => {
      await this.catchUp('following');
      return this.isFollowing;
    };
    await this.createComparison(revision, { mayDrop, onProgress() {} }).run();
    const endMs = clock.nowMs();
    this.nextPurgeSweepMs = endMs + Math.max(minSweepPauseMs, sweepPauseFactor * (endMs - startMs));
  }

  /** The source may have made space by a purge or an expiry. Returns whether versions were dropped. */
  private async dropVersionsToFreeSpace(): Promise<boolean> {
    const droppedBefore = this.dropped;
    await this.createComparison(this.revision, { mayDrop: async () => true }).run();
    return this.dropped > droppedBefore;
  }

  private createComparison(
    last: number,
    deps: Pick<VersionComparisonDeps, 'mayDrop'> & Partial<VersionComparisonDeps>,
  ): VersionComparison {
    const onProgress = (revision: number): void => this.deps.onProgress({ phase: 'comparing', revision, last });
    const onCopied = (count: number): void => {
      this.copied += count;
    };
    const onDropped = (count: number): void => {
      this.dropped += count;
      this.mayHaveChangedTarget = true;
    };
    return new VersionComparison({ buckets: this.buckets, onCopied, onDropped, onProgress, ...deps }, last);
  }

  /** Copies the markers that the server has written for expired keys. Returns how far, or undefined at any other write. */
  private async copyExpiryMarkers(after: number, last: number): Promise<number | undefined> {
    let reachedRevision = after;
    while (reachedRevision < last) {
      const page = await this.buckets.readSource(reachedRevision);
      if (page.versions.some(({ kind }) => kind !== KeyChange.Expire)) return undefined;
      await this.copy(page);
      reachedRevision = page.upTo;
    }
    return reachedRevision;
  }

  /** Undefined if the source has changed since it had the state `stateBefore`. */
  private async compare({ config, state: stateBefore }: JetStreamInfo): Promise<VersionComparisonResult | undefined> {
    const canExpire = ttlOf(config) > 0 || config.allow_msg_ttl === true;
    let checkedUpTo = stateBefore.last_seq;
    // A write may have superseded a version. Dropping that before its successor is copied would make the key disappear.
    const isUnchanged = async (): Promise<boolean> => {
      const { state } = await this.fetchValidatedSource();
      if (!config.subject_delete_marker_ttl)
        return state.last_seq === stateBefore.last_seq && (canExpire || state.messages === stateBefore.messages);
      const reachedRevision = await this.copyExpiryMarkers(checkedUpTo, state.last_seq);
      checkedUpTo = reachedRevision ?? checkedUpTo;
      return reachedRevision !== undefined;
    };
    const hasHistoryWithTtls = config.allow_msg_ttl === true && (this.buckets.bucket.history ?? 1) > 1;
    const repair = (keys: readonly Buffer[]) => {
      this.mayHaveChangedTarget = true;
      return recopyKeys(this.buckets, keys, this.revision);
    };
    if (!(await isUnchanged())) return undefined;
    const deps = { mayDrop: isUnchanged, ...(hasHistoryWithTtls && { repair }) };
    const comparisonResult = await this.createComparison(stateBefore.last_seq, deps).run();
    if (comparisonResult === undefined || !(await isUnchanged())) return undefined;
    if (canExpire || comparisonResult.delivered === stateBefore.messages) return comparisonResult;
    const countsText = `stream ${config.name} counts ${stateBefore.messages} messages, but delivers ${comparisonResult.delivered}`;
    throw new RingraftError('CONFLICT', `${countsText}: its replicas may differ. Check them, and run this again`);
  }
}

function copyError(error: Error, { revision, key }: SourceVersion): Error {
  if (!isRingraftError(error)) return error;
  const message = `revision ${revision} of key ${key} cannot be copied: ${error.message}. Once that is resolved, run this again to resume`;
  return new RingraftError(error.code, message, { happened: error.happened, fields: error.fields, cause: error });
}

export async function moveIn(deps: MoveInDeps): Promise<MoveInResult> {
  const { client, stream, name, timeoutMs } = deps;
  const info = await stream.info();
  const { isCreated, isChanged, id } = await prepareTarget(deps, info);
  let move: BucketMove | undefined;
  try {
    // The client's own map may not have the new bucket yet.
    await client.latestMap(undefined, timeoutMs);
    const bucket = await client.bucketNamed(name);
    if (bucket.id !== id)
      throw new RingraftError('CONFLICT', `bucket ${name} was replaced by another bucket of that name. Run this again`);
    move = new BucketMove(deps, bucket, info);
    return { isCreated, ...(await move.run()) };
  } catch (error) {
    throw isChanged || move?.mayHaveChangedTarget
      ? withUnknownOutcome(error, undefined, { isPartlyStored: true })
      : error;
  }
}
