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
import { emptyBytes, orderedPrefixBytes, supports, userKeyOf } from '../../../base/index.js';
import {
  type Command,
  ConditionKind,
  type CopiedRange,
  KeyChange,
  type KeyName,
  Mark,
  usualMarkerTtlMs,
  type Version,
  withoutTraits,
} from '../../../protocol/wire/index.js';
import type { ChangeRing } from '../changes/change-ring.js';
import type { RecentVersions } from '../ordered/recent-versions.js';
import {
  isHidden,
  lastRevisionOf,
  newestIn,
  type VersionList,
  versionsAfterWrite,
} from '../records/ordered-versions.js';
import { orderKey } from '../records/revision-index.js';
import { isLive, type StoredValue } from '../records/stored-values.js';
import { isRemoved, removedAtMs, versionsOf } from '../records/versions.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { HistorySettings } from './kept-versions.js';

type KeyOf = KeyName & HistorySettings & Partial<Pick<Command, 'condition' | 'expectedRevision'>>;

const expectsNoKey = ({ condition, expectedRevision }: KeyOf): boolean =>
  condition === ConditionKind.Absent ||
  (expectedRevision === 0 && (condition === ConditionKind.Revision || condition === ConditionKind.LastRevision));

/** The version as the shard's feature level stores it. Nodes that know no traits ignore them too. */
const storable = (shard: ShardState, version: Version): Version =>
  supports(shard.featureLevel, 'versionTraits') ? version : withoutTraits(version);

/** How far a replayed revision that overtakes the shard's pushes it ahead. Each push costs other watchers a backfill. */
const replayHeadroom = 2 ** 20;

/** The part of `KeyWriter` that stores a record with everything that derives from its value. */
export type RecordWriter = {
  store(shard: ShardState, of: KeyOf, before: StoredValue | undefined, after: VersionList, endMs: number): void;
  erase(shard: ShardState, of: KeyOf, before: StoredValue): void;
  addHint(shard: ShardState, of: KeyOf, expiresAtMs: number): void;
};

export type OrderedWriterParts = {
  readonly pipeline: WritePipeline;
  readonly changes: ChangeRing;
  readonly recent: RecentVersions;
};

export class OrderedWriter {
  constructor(
    private readonly parts: OrderedWriterParts,
    private readonly records: RecordWriter,
  ) {}

  /** Returns the new revision. */
  put(
    shard: ShardState,
    of: KeyOf,
    expiresAtMs: number,
    value: Buffer,
    before?: StoredValue,
    isLeased = false,
  ): number {
    const revision = shard.heads.edit(of).revision + 1;
    const isCreate = expectsNoKey(of) && lastRevisionOf(before, shard.timeMs) === 0;
    const version = { revision, writtenAtMs: shard.timeMs, kind: KeyChange.Put, value, isCreate };
    this.append(shard, of, before, version, expiresAtMs, isLeased);
    return revision;
  }

  /** Writes a marker, and returns its revision. */
  mark(
    shard: ShardState,
    of: KeyOf,
    before: StoredValue | undefined,
    kind: KeyChange,
    mark: Mark,
    ownTtlMs = 0,
  ): number {
    const revision = shard.heads.edit(of).revision + 1;
    this.append(shard, of, before, { revision, writtenAtMs: shard.timeMs, kind, mark, value: emptyBytes, ownTtlMs }, 0);
    return revision;
  }

  /**
   * Removes a value that has expired or lost its lease. Returns 0 if the key was removed already. As in JetStream, a bucket
   * with a TTL shows no marker for an expiry unless it has a `markerTtlMs`.
   */
  expire(shard: ShardState, of: KeyOf, before: StoredValue, markerTtlMs = 0): number {
    if (isRemoved(before)) return 0;
    const hasExpired = !isLive(before, shard.timeMs);
    const { revision, replayedUpTo } = shard.heads.edit(of);
    // While a bucket is being copied, its next revision belongs to the source.
    if (hasExpired && revision === replayedUpTo) {
      this.drop(shard, of, before);
      return 0;
    }
    const isSilent = hasExpired && (of.versionsTtlMs ?? 0) > 0 && markerTtlMs === 0;
    return this.mark(shard, of, before, KeyChange.Expire, isSilent ? Mark.Hidden : Mark.Transient);
  }

  /** Drops the record of a removed key if its time is over, and otherwise leaves a hint for that time. */
  expireMarker(shard: ShardState, of: KeyOf, before: StoredValue, markerTtlMs: number): void {
    const { mark = Mark.Plain, writtenAtMs, ownTtlMs = 0 } = newestIn(before);
    const { versionsTtlMs = 0 } = of;
    const usualMs = mark >= Mark.Transient ? markerTtlMs || usualMarkerTtlMs(versionsTtlMs) : versionsTtlMs;
    // As in JetStream, the bucket's TTL cuts a marker's own one short.
    const ttlMs = Math.min(ownTtlMs, versionsTtlMs || ownTtlMs) || usualMs;
    if (ttlMs === 0) return;
    if (writtenAtMs + ttlMs <= shard.timeMs) this.drop(shard, of, before);
    else this.records.addHint(shard, of, writtenAtMs + ttlMs);
  }

  /** Drops the key's versions below a revision, and returns how many. A hidden marker stays until its time is over. */
  trim(shard: ShardState, of: KeyOf, before: StoredValue, below: number): number {
    const all = [...versionsOf(before)];
    const [newest, ...older] = all.filter(({ revision }) => revision >= below);
    if (isHidden(all[0] as Version) || (older.length + 1 === all.length && newest !== undefined)) return 0;
    if (newest !== undefined) this.replace(shard, of, before, [newest, ...older], before.expiresAtMs, 0);
    else this.drop(shard, of, before);
    shard.heads.edit(of).trimmedAt = shard.revision;
    return newest === undefined ? all.length : all.length - older.length - 1;
  }

  /** Writes a version that was first written elsewhere. Its revision must be above the bucket's. */
  replay(shard: ShardState, of: KeyOf, before: StoredValue | undefined, version: Version, expiresAtMs: number): void {
    if (version.revision > shard.revision + 1) shard.revision = version.revision + replayHeadroom;
    this.append(shard, of, before, version, expiresAtMs);
    shard.heads.edit(of).replayedUpTo = version.revision;
  }

  /** Continues a copy after revisions whose versions the source no longer has. */
  skip(shard: ShardState, of: KeyName, revision: number): void {
    this.raise(shard, of, revision);
    shard.heads.edit(of).replayedUpTo = revision;
  }

  /**
   * Moves a mirror's sequence to the end of the range that it has copied, whose last revisions may have no version.
   * The revisions that a promotion leaves out may be those of writes that were lost with the source.
   */
  advance(shard: ShardState, of: KeyName, { upTo, isLast }: CopiedRange): void {
    if (upTo > shard.revision) shard.revision = upTo + replayHeadroom;
    if (isLast) this.leap(shard, of, upTo);
    const head = shard.heads.edit(of);
    head.revision = Math.max(head.revision, upTo);
    head.replayedUpTo = isLast ? 0 : head.revision;
  }

  /** Makes the bucket assign only revisions above `floor`. */
  raise(shard: ShardState, of: KeyName, floor: number): void {
    const head = shard.heads.edit(of);
    const isCopy = head.replayedUpTo > 0 && head.replayedUpTo === head.revision;
    head.revision = Math.max(head.revision, floor);
    if (isCopy) head.replayedUpTo = head.revision;
    shard.revision = Math.max(shard.revision, floor);
  }

  /**
   * Raises the sequence after a restore, a recovery or a promotion. A watcher that resumes from a revision below `floor`
   * may know writes that were lost, so it is reset.
   */
  leap(shard: ShardState, of: KeyName, floor: number): void {
    const head = shard.heads.edit(of);
    if (floor <= head.revision) return;
    this.raise(shard, of, floor);
    head.vanishedAt = shard.revision;
    head.vanishedAfter = floor - 1;
  }

  /** Writes a key from a backup with its original versions. */
  restore(
    shard: ShardState,
    of: KeyOf,
    before: StoredValue | undefined,
    [newest, ...older]: VersionList,
    endMs: number,
  ): void {
    const after: VersionList = [storable(shard, newest), ...older.map((version) => storable(shard, version))];
    const { revision, writtenAtMs } = newest;
    this.raise(shard, of, revision);
    const head = shard.heads.edit(of);
    head.writtenAtMs = Math.max(head.writtenAtMs, writtenAtMs);
    this.account(shard, of, before, after);
    this.records.store(shard, of, before, after, endMs);
    this.parts.recent.forget(of.bucketId);
  }

  private append(
    shard: ShardState,
    of: KeyOf,
    before: StoredValue | undefined,
    written: Version,
    expiresAtMs: number,
    isLeased = false,
  ): void {
    const version = storable(shard, written);
    const head = shard.heads.edit(of);
    head.revision = version.revision;
    head.writtenAtMs = version.writtenAtMs;
    this.parts.recent.note(shard, of, version, expiresAtMs, isLeased);
    // A replayed version keeps the history that it kept when it was first written, even if that has expired since.
    const after = versionsAfterWrite(version, before, of.maxVersions ?? 0, version.writtenAtMs);
    const endMs = version.kind === KeyChange.Put ? expiresAtMs : removedAtMs;
    this.replace(shard, of, before, after, endMs, version.revision);
  }

  /** `announced` is the revision of the new version, or 0 if there is none. */
  private replace(
    shard: ShardState,
    of: KeyOf,
    before: StoredValue | undefined,
    after: VersionList,
    endMs: number,
    announced: number,
  ): void {
    this.account(shard, of, before, after);
    this.records.store(shard, of, before, after, endMs);
    shard.revision++;
    this.parts.changes.noteOrdered(shard, after[0].kind, of, announced);
  }

  /** Deletes the key's record, and takes no revision of the bucket. */
  private drop(shard: ShardState, of: KeyOf, before: StoredValue): void {
    const head = shard.heads.edit(of);
    shard.revision++;
    this.parts.changes.noteOrdered(shard, KeyChange.Delete, of, 0);
    if (isRemoved(before)) {
      head.droppedUpTo = Math.max(head.droppedUpTo, before.revision);
      head.droppedAt = shard.revision;
    } else {
      head.vanishedAt = shard.revision;
      head.vanishedAfter = head.revision;
    }
    this.account(shard, of, before, []);
    this.records.erase(shard, of, before);
  }

  /** Updates the revision index and the totals for a record that changes from `before` to `after`. */
  private account(shard: ShardState, of: KeyOf, before: StoredValue | undefined, after: readonly Version[]): void {
    const { bucketId, key } = of;
    const head = shard.heads.edit(of);
    const pending = this.parts.pipeline.pendingOf(shard);
    const count = (list: readonly Version[], sign: number): void => {
      if (list[0] === undefined || isHidden(list[0])) return;
      head.keys += sign;
      head.versions += sign * list.length;
      for (const { value } of list) head.bytes += sign * (key.length - orderedPrefixBytes + value.length);
    };
    const old = before === undefined ? [] : [...versionsOf(before)];
    count(old, -1);
    count(after, 1);
    for (const revision of missingIn(after, old)) pending.delete(orderKey(head.ring, bucketId, revision));
    // The key is copied, so that the pending write does not retain the whole log entry.
    for (const revision of missingIn(old, after))
      pending.put(orderKey(head.ring, bucketId, revision), Buffer.from(userKeyOf(key)));
  }
}

/** The revisions of `others` that `list` lacks. Both are in descending order. */
function missingIn(list: readonly Version[], others: readonly Version[]): readonly number[] {
  const missing: number[] = [];
  let at = 0;
  for (const { revision } of others) {
    while ((list[at]?.revision ?? 0) > revision) at++;
    if (list[at]?.revision !== revision) missing.push(revision);
  }
  return missing;
}
