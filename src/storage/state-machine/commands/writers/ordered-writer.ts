/**
 * Applies the changes of keys in ordered buckets. The revision field of such a key holds the bucket's own sequence, and
 * every removal leaves a marker.
 *
 * Invariants:
 * 1. Each new version takes the next revision of its bucket. Dropping versions takes none.
 * 2. The revision index and the bucket's head describe exactly the versions in the records, in every engine batch.
 * 3. A value that disappears leaves a marker, or else `vanishedAt` in the head, which resets the bucket's watchers.
 * 4. Every change of a record is in the shard's change ring or leaves a removal record, as incremental backups require.
 */
import { assert, emptyBytes, orderedPrefixBytes, userKeyOf } from '../../../../base/index.js';
import {
  ConditionKind,
  type CopiedRange,
  defaultMarkerTtlMs,
  KeyChange,
  type KeyName,
  type LogCommand,
  Mark,
  type Version,
  withoutTraits,
} from '../../../../protocol/wire/index.js';
import type { ChangeRing } from '../../changes/change-ring.js';
import { followsRule } from '../../formats/entry-rules.js';
import type { RecentVersions } from '../../ordered/recent-versions.js';
import {
  isHidden,
  lastRevisionOf,
  newestVersionIn,
  type VersionList,
  versionsAfterWrite,
} from '../../records/ordered-versions.js';
import { revisionIndexKey } from '../../records/revision-index.js';
import { isLive, type StoredValue } from '../../records/stored-values.js';
import { isRemoved, removedKeyExpiryMs, versionsOf } from '../../records/versions.js';
import type { ShardState } from '../../shards/shard-state.js';
import type { WritePipeline } from '../../shards/write-pipeline.js';
import type { BucketWriter, KeyTarget } from './bucket-writer.js';
import type { RecordWriter } from './record-writer.js';

type OrderedKeyTarget = KeyTarget & Partial<Pick<LogCommand, 'condition' | 'expectedRevision'>>;

const expectsNoKey = ({ condition, expectedRevision }: OrderedKeyTarget): boolean =>
  condition === ConditionKind.Absent ||
  (expectedRevision === 0 && (condition === ConditionKind.Revision || condition === ConditionKind.LastRevision));

/** The version as the shard's format stores it. */
const toStorableVersion = (shard: ShardState, version: Version): Version =>
  followsRule(shard.featureLevel, 'versionTraits') ? version : withoutTraits(version);

/** How far a replayed revision that overtakes the shard's pushes it ahead. Each push costs other watchers a backfill. */
const replayRevisionHeadroom = 2 ** 20;

export type OrderedWriterDeps = {
  readonly pipeline: WritePipeline;
  readonly changeRing: ChangeRing;
  readonly recentVersions: RecentVersions;
};

export class OrderedWriter implements BucketWriter {
  constructor(
    private readonly deps: OrderedWriterDeps,
    private readonly records: RecordWriter,
  ) {}

  put(
    shard: ShardState,
    target: OrderedKeyTarget,
    expiresAtMs: number,
    value: Buffer,
    previous?: StoredValue,
    isLeased = target.keepsLease === true,
  ): number {
    const revision = shard.bucketHeads.mutableHeadOf(target).revision + 1;
    const isCreate = expectsNoKey(target) && lastRevisionOf(previous, shard.timeMs) === 0;
    const version = { revision, writtenAtMs: shard.timeMs, kind: KeyChange.Put, value, isCreate };
    this.appendVersion(shard, target, previous, version, expiresAtMs, isLeased);
    if (target.keepsLease === true) this.deps.changeRing.markLeased(shard);
    return revision;
  }

  putLeased(
    shard: ShardState,
    target: OrderedKeyTarget,
    expiresAtMs: number,
    value: Buffer,
    previous?: StoredValue,
  ): number {
    return this.put(shard, target, expiresAtMs, value, previous, true);
  }

  remove(shard: ShardState, target: OrderedKeyTarget, previous: StoredValue): number {
    return this.writeMarker(shard, target, previous, KeyChange.Delete, Mark.Plain);
  }

  purge(shard: ShardState, target: OrderedKeyTarget, previous: StoredValue): number {
    return this.writeMarker(shard, target, previous, KeyChange.Delete, Mark.Transient);
  }

  /** Writes a marker, and returns its revision. */
  writeMarker(
    shard: ShardState,
    target: OrderedKeyTarget,
    previous: StoredValue | undefined,
    kind: KeyChange,
    mark: Mark,
    ownTtlMs = 0,
  ): number {
    const revision = shard.bucketHeads.mutableHeadOf(target).revision + 1;
    this.appendVersion(
      shard,
      target,
      previous,
      { revision, writtenAtMs: shard.timeMs, kind, mark, value: emptyBytes, ownTtlMs },
      0,
    );
    return revision;
  }

  /**
   * Removes a value that has expired or lost its lease. Returns 0 if the key was removed already. As in JetStream, a bucket
   * with a TTL shows no marker for an expiry unless it has a `markerTtlMs`.
   */
  expire(shard: ShardState, target: OrderedKeyTarget, previous: StoredValue, markerTtlMs = 0): number {
    if (isRemoved(previous)) return 0;
    const hasExpired = !isLive(previous, shard.timeMs);
    const { revision, replayedUpTo } = shard.bucketHeads.mutableHeadOf(target);
    // While a bucket is being copied, its next revision belongs to the source.
    if (hasExpired && revision === replayedUpTo) {
      this.dropRecord(shard, target, previous);
      return 0;
    }
    const isSilent = hasExpired && (target.versionsTtlMs ?? 0) > 0 && markerTtlMs === 0;
    return this.writeMarker(shard, target, previous, KeyChange.Expire, isSilent ? Mark.Hidden : Mark.Transient);
  }

  reclaim(shard: ShardState, target: OrderedKeyTarget, previous: StoredValue, markerTtlMs: number): number {
    if (isRemoved(previous)) this.expireMarker(shard, target, previous, markerTtlMs);
    return this.expire(shard, target, previous, markerTtlMs);
  }

  /** Drops the record of a removed key if its time is over, and otherwise leaves a hint for that time. */
  expireMarker(shard: ShardState, target: OrderedKeyTarget, previous: StoredValue, markerTtlMs: number): void {
    const { mark = Mark.Plain, writtenAtMs, ownTtlMs = 0 } = newestVersionIn(previous);
    const { versionsTtlMs = 0 } = target;
    const defaultTtlMs = mark >= Mark.Transient ? markerTtlMs || defaultMarkerTtlMs(versionsTtlMs) : versionsTtlMs;
    // As in JetStream, the bucket's TTL cuts a marker's own one short.
    const ttlMs = Math.min(ownTtlMs, versionsTtlMs || ownTtlMs) || defaultTtlMs;
    if (ttlMs === 0) return;
    if (writtenAtMs + ttlMs <= shard.timeMs) this.dropRecord(shard, target, previous);
    else this.records.addExpiryHint(shard, target, writtenAtMs + ttlMs);
  }

  /** Drops the key's versions below a revision, and returns how many. A hidden marker stays until its time is over. */
  trim(shard: ShardState, target: OrderedKeyTarget, previous: StoredValue, belowRevision: number): number {
    const allVersions = [...versionsOf(previous)];
    const [newestVersion, ...olderVersions] = allVersions.filter(({ revision }) => revision >= belowRevision);
    if (
      isHidden(allVersions[0] as Version) ||
      (olderVersions.length + 1 === allVersions.length && newestVersion !== undefined)
    )
      return 0;
    if (newestVersion !== undefined)
      this.replaceRecord(shard, target, previous, [newestVersion, ...olderVersions], previous.expiresAtMs, 0);
    else this.dropRecord(shard, target, previous);
    shard.bucketHeads.mutableHeadOf(target).trimmedAt = shard.revision;
    return newestVersion === undefined ? allVersions.length : allVersions.length - olderVersions.length - 1;
  }

  /** Writes a version that was first written elsewhere. Its revision must be above the bucket's. */
  replay(
    shard: ShardState,
    target: OrderedKeyTarget,
    previous: StoredValue | undefined,
    version: Version,
    expiresAtMs: number,
  ): void {
    if (version.revision > shard.revision + 1) shard.revision = version.revision + replayRevisionHeadroom;
    this.appendVersion(shard, target, previous, version, expiresAtMs);
    shard.bucketHeads.mutableHeadOf(target).replayedUpTo = version.revision;
  }

  /** Continues a copy after revisions whose versions the source no longer has. */
  skipToRevision(shard: ShardState, target: KeyName, revision: number): void {
    this.raiseRevision(shard, target, revision);
    shard.bucketHeads.mutableHeadOf(target).replayedUpTo = revision;
  }

  /**
   * Moves a mirror's sequence to the end of the range that it has copied, whose last revisions may have no version.
   * The revisions that a promotion leaves out may be those of writes that were lost with the source.
   */
  advanceToCopiedRevision(shard: ShardState, target: KeyName, { upTo, isLast }: CopiedRange): void {
    if (upTo > shard.revision) shard.revision = upTo + replayRevisionHeadroom;
    if (isLast) this.jumpRevision(shard, target, upTo);
    const head = shard.bucketHeads.mutableHeadOf(target);
    head.revision = Math.max(head.revision, upTo);
    head.replayedUpTo = isLast ? 0 : head.revision;
  }

  /** Makes the bucket assign only revisions above `floorRevision`. */
  raiseRevision(shard: ShardState, target: KeyName, floorRevision: number): void {
    const head = shard.bucketHeads.mutableHeadOf(target);
    const isBeingCopied = head.replayedUpTo > 0 && head.replayedUpTo === head.revision;
    head.revision = Math.max(head.revision, floorRevision);
    if (isBeingCopied) head.replayedUpTo = head.revision;
    shard.revision = Math.max(shard.revision, floorRevision);
  }

  /**
   * Raises the sequence after a restore, a recovery or a promotion. A watcher that resumes from a revision below `floorRevision`
   * may know writes that were lost, so it is reset.
   */
  jumpRevision(shard: ShardState, target: KeyName, floorRevision: number): void {
    const head = shard.bucketHeads.mutableHeadOf(target);
    if (floorRevision <= head.revision) return;
    this.raiseRevision(shard, target, floorRevision);
    head.vanishedAt = shard.revision;
    head.vanishedAfter = floorRevision - 1;
  }

  restore(
    shard: ShardState,
    target: OrderedKeyTarget,
    previous: StoredValue | undefined,
    [newestVersion, ...olderVersions]: VersionList,
    expiresAtMs: number,
  ): void {
    const newVersions: VersionList = [
      toStorableVersion(shard, newestVersion),
      ...olderVersions.map((version) => toStorableVersion(shard, version)),
    ];
    const { revision, writtenAtMs } = newestVersion;
    this.raiseRevision(shard, target, revision);
    const head = shard.bucketHeads.mutableHeadOf(target);
    head.writtenAtMs = Math.max(head.writtenAtMs, writtenAtMs);
    this.updateIndexAndTotals(shard, target, previous, newVersions);
    this.records.storeRecord(shard, target, previous, newVersions, expiresAtMs);
    this.deps.recentVersions.dropTail(target.bucketId);
  }

  private appendVersion(
    shard: ShardState,
    target: OrderedKeyTarget,
    previous: StoredValue | undefined,
    newVersion: Version,
    expiresAtMs: number,
    isLeased = false,
  ): void {
    assert(!shard.hasDropped(target.bucketId), 'a dropped bucket must get no new version');
    const version = toStorableVersion(shard, newVersion);
    const head = shard.bucketHeads.mutableHeadOf(target);
    head.revision = version.revision;
    head.writtenAtMs = version.writtenAtMs;
    this.deps.recentVersions.addVersion(shard, target, version, expiresAtMs, isLeased);
    // A replayed version keeps the history that it kept when it was first written, even if that has expired since.
    const newVersions = versionsAfterWrite(version, previous, target.maxVersions ?? 0, version.writtenAtMs);
    const endMs = version.kind === KeyChange.Put ? expiresAtMs : removedKeyExpiryMs;
    this.replaceRecord(shard, target, previous, newVersions, endMs, version.revision);
  }

  /** `announcedRevision` is the revision of the new version, or 0 if there is none. */
  private replaceRecord(
    shard: ShardState,
    target: OrderedKeyTarget,
    previous: StoredValue | undefined,
    newVersions: VersionList,
    expiresAtMs: number,
    announcedRevision: number,
  ): void {
    this.updateIndexAndTotals(shard, target, previous, newVersions);
    this.records.storeRecord(shard, target, previous, newVersions, expiresAtMs);
    shard.revision++;
    this.deps.changeRing.appendOrdered(shard, newVersions[0].kind, target, announcedRevision);
  }

  /** Deletes the key's record, and takes no revision of the bucket. */
  private dropRecord(shard: ShardState, target: OrderedKeyTarget, previous: StoredValue): void {
    const head = shard.bucketHeads.mutableHeadOf(target);
    shard.revision++;
    this.deps.changeRing.appendOrdered(shard, KeyChange.Delete, target, 0);
    if (isRemoved(previous)) {
      head.droppedUpTo = Math.max(head.droppedUpTo, previous.revision);
      head.droppedAt = shard.revision;
    } else {
      head.vanishedAt = shard.revision;
      head.vanishedAfter = head.revision;
    }
    this.updateIndexAndTotals(shard, target, previous, []);
    this.records.eraseRecord(shard, target, previous);
  }

  /** Updates the revision index and the totals for a record that changes from `previous` to `newVersions`. */
  private updateIndexAndTotals(
    shard: ShardState,
    target: OrderedKeyTarget,
    previous: StoredValue | undefined,
    newVersions: readonly Version[],
  ): void {
    const { bucketId, key } = target;
    const head = shard.bucketHeads.mutableHeadOf(target);
    const pending = this.deps.pipeline.pendingWritesOf(shard);
    const addToTotals = (versions: readonly Version[], sign: number): void => {
      if (versions[0] === undefined || isHidden(versions[0])) return;
      head.keys += sign;
      head.versions += sign * versions.length;
      for (const { value } of versions) head.bytes += sign * (key.length - orderedPrefixBytes + value.length);
    };
    const oldVersions = previous === undefined ? [] : [...versionsOf(previous)];
    addToTotals(oldVersions, -1);
    addToTotals(newVersions, 1);
    for (const revision of revisionsMissingFrom(newVersions, oldVersions))
      pending.delete(revisionIndexKey(head.ringPosition, bucketId, revision));
    // The key is copied, so that the pending write does not retain the whole log entry.
    for (const revision of revisionsMissingFrom(oldVersions, newVersions))
      pending.put(revisionIndexKey(head.ringPosition, bucketId, revision), Buffer.from(userKeyOf(key)));
  }
}

/** The revisions of `candidates` that `versions` lacks. Both are in descending order. */
function revisionsMissingFrom(versions: readonly Version[], candidates: readonly Version[]): readonly number[] {
  const missingRevisions: number[] = [];
  let i = 0;
  for (const { revision } of candidates) {
    while ((versions[i]?.revision ?? 0) > revision) i++;
    if (versions[i]?.revision !== revision) missingRevisions.push(revision);
  }
  return missingRevisions;
}
