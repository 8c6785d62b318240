/**
 * Moves a JetStream bucket into an ordered bucket: copies it, follows it until the switch-over, and compares both.
 *
 * Invariants:
 * 1. The target's newest revision is the only record of progress, so a move can be killed at any time and run again.
 * 2. The result is `equal` only if the source did not change during the comparison, apart from expiries and their markers.
 * 3. The copy and the comparison read the source in the same way, so both would miss the same message. If nothing expires, the
 *    source's own count must therefore confirm what was read.
 */
import { afterEffect, firstFeatureLevel, isRingraftError, RingraftError } from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import type { JetStreamInfo } from '../../protocol/transport/index.js';
import { KeyChange, type MapBucket } from '../../protocol/wire/index.js';
import { type Compared, Comparison, type ComparisonParts } from './comparison.js';
import { recopy } from './recopy.js';
import { Sides, type SidesParts, type SourcePage } from './sides.js';
import type { SourceVersion } from './source-versions.js';
import { otherSettings, prepareTarget, type TargetParts, ttlOf } from './target-bucket.js';

export type MoveProgress = {
  readonly phase: 'copying' | 'following' | 'draining' | 'comparing';
  /** The revision that the phase has reached, and the source's newest. */
  readonly revision: number;
  readonly last: number;
  /** While the copy is behind: the age of the last version that was copied. */
  readonly lagMs?: number;
};

export type MoveInParts = TargetParts &
  Omit<SidesParts, 'stallMs'> & {
    readonly stallMs: number;
    /** If given, the source is followed until this is aborted. Until then, failures that may pass are retried indefinitely. */
    readonly switchOver: AbortSignal | undefined;
    readonly onProgress: (progress: MoveProgress) => void;
  };

export type MoveInResult = Omit<Compared, 'withExtras' | 'delivered'> & {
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

const maxComparisons = 3;
const followWaitMs = 500;
/** A sweep for purged versions reads both buckets, so it is followed by a pause of a multiple of its duration. */
const sweepPauseFactor = 10;
const minSweepPauseMs = 1000;
const nothingCompared: Compared = { equal: 0, delivered: 0, withExtras: 0, differenceCount: 0, differences: [] };

class Move {
  private readonly sides: Sides;
  /** The target's newest revision. */
  private revision = 0;
  private copied = 0;
  private dropped = 0;
  private nextSweepMs = 0;
  /** Whether this run may have changed the target. */
  hasEffect = false;

  constructor(
    private readonly parts: MoveInParts,
    bucket: MapBucket,
    info: JetStreamInfo,
    level: number,
  ) {
    const stallMs = (): number => (this.isFollowing ? Number.POSITIVE_INFINITY : parts.stallMs);
    this.sides = new Sides({ ...parts, stallMs }, bucket, info, level);
  }

  private get isFollowing(): boolean {
    return this.parts.switchOver?.aborted === false;
  }

  async run(): Promise<Omit<MoveInResult, 'isCreated'>> {
    const { switchOver, onProgress, note } = this.parts;
    const { revision: resumedAfter } = await this.sides.targetHead();
    await this.catchUp('copying');
    while (this.isFollowing) {
      const { state } = await this.catchUp('following');
      onProgress({ phase: 'following', revision: this.revision, last: this.revision });
      await this.followPurges(state);
      await this.copy(await this.sides.awaitSource(this.revision, followWaitMs));
    }
    let compared: Compared | undefined;
    for (let round = 0; round < maxComparisons && compared === undefined; round++)
      compared = await this.compare(await this.catchUp(switchOver === undefined ? 'copying' : 'draining'));
    const { withExtras, delivered: _, ...found } = compared ?? nothingCompared;
    if (withExtras > 0)
      note(`custom headers, or the payload or TTL of a marker, were not copied for ${counted(withExtras, 'version')}`);
    const outcome = compared === undefined ? 'changing' : found.differenceCount > 0 ? 'different' : 'equal';
    return { outcome, resumedAfter, revision: this.revision, copied: this.copied, dropped: this.dropped, ...found };
  }

  /** The source's state, checked against the target's. */
  private async look(): Promise<JetStreamInfo> {
    const { bucket } = this.sides;
    // The target is read first, because another process may be copying too.
    this.revision = (await this.sides.targetHead()).revision;
    const info = await this.sides.sourceInfo();
    const refused = (why: string) => new RingraftError('CONFLICT', `bucket "${bucket.name}" ${why}`);
    const other = otherSettings(info.config, bucket).find(({ remedy }) => remedy !== undefined);
    if (other !== undefined)
      throw refused(
        `no longer has the retention settings of its source: ${other.text}. Run \`${other.remedy}\`, and then this command again`,
      );
    if (this.revision <= info.state.last_seq) return info;
    const revisions = `is at revision ${this.revision}, but the source is only at ${info.state.last_seq}`;
    throw refused(
      `${revisions}: the source has lost writes or was restored. The bucket may hold the only copy of those writes. If you do not need them, remove it, and run this again`,
    );
  }

  /** Copies at least what the source has now, and returns that state. */
  private async catchUp(phase: MoveProgress['phase']): Promise<JetStreamInfo> {
    const { onProgress, clock } = this.parts;
    const info = await this.look();
    const { last_seq: last } = info.state;
    while (this.revision < last) {
      const page = await this.sides.readSource(this.revision);
      await this.copy(page);
      const { revision } = this;
      const newest = page.versions.at(-1);
      const lag = newest && revision < last && { lagMs: Math.max(0, clock.wallMs() - newest.writtenAtMs) };
      onProgress({ phase, revision, last: Math.max(last, revision), ...lag });
    }
    return info;
  }

  private async copy({ versions, upTo }: SourcePage): Promise<void> {
    const { sides } = this;
    // Near the quota, versions in flight reserve more space than they need, so they go one at a time.
    let isNearQuota = false;
    while (this.revision < upTo) {
      this.hasEffect = true;
      const left = versions.filter(({ revision }) => revision > this.revision);
      const sent = isNearQuota ? left.slice(0, 1) : left;
      if (sent.length === 0) await sides.skip(this.revision, upTo);
      const { count, error } = await sides.replay(this.revision, sent);
      const before = this.revision;
      const isDone = count > 0 && count === sent.length;
      this.revision = isDone ? (sent.at(-1) as SourceVersion).revision : (await sides.targetHead()).revision;
      if (this.revision < before)
        throw new RingraftError(
          'CONFLICT',
          `bucket ${sides.bucket.name} was rolled back during the copy. Run this again`,
        );
      this.copied += sent.filter(({ revision }) => revision <= this.revision).length;
      if (error === undefined || isRingraftError(error, 'CONFLICT') || this.revision > before) continue;
      const isFull = isRingraftError(error, 'BUCKET_FULL');
      if (!isFull || (isNearQuota && !(await this.freeSpace()))) throw refusalOf(error, sent[0] as SourceVersion);
      isNearQuota = true;
    }
  }

  /**
   * A purge of the stream leaves no message, so it shows only in the counts. The copy must have caught up with `state`, and
   * each later revision explains one more version at most.
   */
  private async followPurges(state: JetStreamInfo['state']): Promise<void> {
    const { clock } = this.parts;
    const startMs = clock.nowMs();
    if (startMs < this.nextSweepMs) return;
    const { versions, revision } = await this.sides.targetHead();
    if (versions <= state.messages + revision - state.last_seq) return;
    // A version may be gone because it was superseded, so its successor is copied before it is dropped.
    const mayDrop = async (): Promise<boolean> => {
      await this.catchUp('following');
      return this.isFollowing;
    };
    await this.comparison(revision, { mayDrop, onProgress() {} }).run();
    const endMs = clock.nowMs();
    this.nextSweepMs = endMs + Math.max(minSweepPauseMs, sweepPauseFactor * (endMs - startMs));
  }

  /** The source may have made space by a purge or an expiry. Returns whether versions were dropped. */
  private async freeSpace(): Promise<boolean> {
    const before = this.dropped;
    await this.comparison(this.revision, { mayDrop: async () => true }).run();
    return this.dropped > before;
  }

  private comparison(last: number, parts: Pick<ComparisonParts, 'mayDrop'> & Partial<ComparisonParts>): Comparison {
    const onProgress = (revision: number): void => this.parts.onProgress({ phase: 'comparing', revision, last });
    const onCopied = (count: number): void => {
      this.copied += count;
    };
    const onDropped = (count: number): void => {
      this.dropped += count;
      this.hasEffect = true;
    };
    return new Comparison({ sides: this.sides, onCopied, onDropped, onProgress, ...parts }, last);
  }

  /** Copies the markers that the server has written for expired keys. Returns how far, or undefined at any other write. */
  private async copyExpiries(after: number, last: number): Promise<number | undefined> {
    let reached = after;
    while (reached < last) {
      const page = await this.sides.readSource(reached);
      if (page.versions.some(({ kind }) => kind !== KeyChange.Expire)) return undefined;
      await this.copy(page);
      reached = page.upTo;
    }
    return reached;
  }

  /** Undefined if the source has changed since it had the state `before`. */
  private async compare({ config, state: before }: JetStreamInfo): Promise<Compared | undefined> {
    const expires = ttlOf(config) > 0 || config.allow_msg_ttl === true;
    let checkedUpTo = before.last_seq;
    // A write may have superseded a version. Dropping that before its successor is copied would make the key disappear.
    const isUnchanged = async (): Promise<boolean> => {
      const { state } = await this.look();
      if (!config.subject_delete_marker_ttl)
        return state.last_seq === before.last_seq && (expires || state.messages === before.messages);
      const reached = await this.copyExpiries(checkedUpTo, state.last_seq);
      checkedUpTo = reached ?? checkedUpTo;
      return reached !== undefined;
    };
    const hasHistoryWithTtls = config.allow_msg_ttl === true && (this.sides.bucket.history ?? 1) > 1;
    const repair = (keys: readonly Buffer[]) => {
      this.hasEffect = true;
      return recopy(this.sides, keys, this.revision);
    };
    if (!(await isUnchanged())) return undefined;
    const parts = { mayDrop: isUnchanged, ...(hasHistoryWithTtls && { repair }) };
    const compared = await this.comparison(before.last_seq, parts).run();
    if (compared === undefined || !(await isUnchanged())) return undefined;
    if (expires || compared.delivered === before.messages) return compared;
    const counts = `stream ${config.name} counts ${before.messages} messages, but delivers ${compared.delivered}`;
    throw new RingraftError('CONFLICT', `${counts}: its replicas may differ. Check them, and run this again`);
  }
}

function refusalOf(error: Error, { revision, key }: SourceVersion): Error {
  if (!isRingraftError(error)) return error;
  const message = `revision ${revision} of key ${key} cannot be copied: ${error.message}. Once that is resolved, run this again to resume`;
  return new RingraftError(error.code, message, { happened: error.happened, fields: error.fields, cause: error });
}

export async function moveIn(parts: MoveInParts): Promise<MoveInResult> {
  const { client, stream, name, timeoutMs } = parts;
  const info = await stream.info();
  const { isCreated, isChanged, id } = await prepareTarget(parts, info);
  let move: Move | undefined;
  try {
    const { map } = await client.map(timeoutMs);
    const bucket = await client.bucketNamed(name);
    if (bucket.id !== id)
      throw new RingraftError('CONFLICT', `bucket ${name} was replaced by another bucket of that name. Run this again`);
    move = new Move(parts, bucket, info, map.level ?? firstFeatureLevel);
    return { isCreated, ...(await move.run()) };
  } catch (error) {
    throw isChanged || move?.hasEffect ? afterEffect(error, undefined, { isPartlyStored: true }) : error;
  }
}
