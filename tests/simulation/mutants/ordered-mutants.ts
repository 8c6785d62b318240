/** Mutants of ordered buckets; see `mutants.ts`. The whole-store simulation finds them. */
import { LockWaiter } from '../../../src/client/locks/lock-queue.js';
import { OrderedFollower } from '../../../src/kvd/mirror/ordered-follower.js';
import { OrderedRequest } from '../../../src/node/watch/ordered/ordered-request.js';
import { OrderedWriter } from '../../../src/storage/state-machine/commands/writers/ordered-writer.js';
import { VersionReader } from '../../../src/storage/state-machine/ordered/version-reader.js';
import { VersionTail } from '../../../src/storage/state-machine/ordered/version-tail.js';
import { revisionIndexKey } from '../../../src/storage/state-machine/records/revision-index.js';
import { BucketHeads } from '../../../src/storage/state-machine/shards/bucket-heads.js';

const lastOfEachKey = <Change extends { readonly key: Buffer }>(changes: readonly Change[]): Change[] =>
  changes.filter((change, index) => !changes.slice(index + 1).some(({ key }) => key.equals(change.key)));

/** Dropping a record takes a revision that no version has. */
function dropTakesRevision(): void {
  const drop = OrderedWriter.prototype['dropRecord'];
  OrderedWriter.prototype['dropRecord'] = function (this: OrderedWriter, shard, keyName, before) {
    drop.call(this, shard, keyName, before);
    shard.bucketHeads.mutableHeadOf(keyName).revision++;
  };
}

/** The new half of a split shard gets the keys of a bucket, but not its sequence. */
function headLostInSplit(): void {
  const { splitOff } = BucketHeads.prototype;
  BucketHeads.prototype.splitOff = function (this: BucketHeads, arc) {
    splitOff.call(this, arc);
    return new BucketHeads();
  };
}

/** After a forced recovery, a bucket goes on from the last revision that survived. */
function sequenceDoesNotLeap(): void {
  OrderedWriter.prototype.jumpRevision = () => {};
}

/** A marker is dropped by the first sweep that sees it. */
function markerDroppedEarly(): void {
  OrderedWriter.prototype.expireMarker = function (this: OrderedWriter, shard, keyName, before) {
    this['dropRecord'](shard, keyName, before);
  };
}

/** The revision index keeps the entry of a value that was overwritten. */
function revisionIndexKeepsEntry(): void {
  const account = OrderedWriter.prototype['updateIndexAndTotals'];
  OrderedWriter.prototype['updateIndexAndTotals'] = function (this: OrderedWriter, shard, keyName, before, after) {
    account.call(this, shard, keyName, before, after);
    if (before === undefined || after.length !== 1) return;
    const key = revisionIndexKey(
      shard.bucketHeads.mutableHeadOf(keyName).ringPosition,
      keyName.bucketId,
      before.revision,
    );
    this['deps'].pipeline.pendingWritesOf(shard).put(key, Buffer.from('stale'));
  };
}

/** A watcher gets only the last of a key's recent changes, as in a sharded bucket. */
function changesCoalesced(): void {
  const { versionsAfter } = VersionTail.prototype;
  VersionTail.prototype.versionsAfter = function (this: VersionTail, ...args) {
    const recent = versionsAfter.apply(this, args);
    return recent && { ...recent, versions: lastOfEachKey(recent.versions) };
  };
}

/** A watcher that resumes from a plain revision misses the next one. */
function resumeSkipsRevision(): void {
  const { run } = OrderedRequest.prototype;
  OrderedRequest.prototype.run = function (this: OrderedRequest) {
    const position = this['position'];
    if (!this['isListing'] && this['seenShardRevision'] === undefined)
      this['position'] = { ...position, after: position.after + 1 };
    return run.call(this);
  };
}

/** A read by revision finds only the newest version of each key. */
function olderVersionUnreadable(): void {
  const { readVersions } = VersionReader.prototype;
  VersionReader.prototype.readVersions = function (this: VersionReader, shardId, query) {
    return readVersions.call(this, shardId, { ...query, isNewestOnly: true });
  };
}

/** A client's index entry stays under the revision of its lease, which in an ordered bucket is above the tickets. */
function lockEntryAboveTicket(): void {
  const moveEntry = LockWaiter.prototype['moveIndexEntry'];
  LockWaiter.prototype['moveIndexEntry'] = async function (this: LockWaiter, number) {
    if (this['ticket'] > 0) await moveEntry.call(this, number);
  };
}

/** A copy gives each version the time of its arrival. */
function copyTakesOwnTime(): void {
  const { replay } = OrderedWriter.prototype;
  OrderedWriter.prototype.replay = function (this: OrderedWriter, shard, keyName, before, version, expiresAtMs) {
    replay.call(this, shard, keyName, before, { ...version, writtenAtMs: shard.timeMs }, expiresAtMs);
  };
}

/** A mirror writes only the last of a key's versions in each page. */
function mirrorOmitsHistory(): void {
  const copy = OrderedFollower.prototype['copyPage'];
  OrderedFollower.prototype['copyPage'] = function (this: OrderedFollower, page, sequence) {
    return copy.call(this, { ...page, changes: lastOfEachKey(page.changes) }, sequence);
  };
}

export const orderedMutants = {
  'drop-takes-revision': dropTakesRevision,
  'head-lost-in-split': headLostInSplit,
  'sequence-does-not-leap': sequenceDoesNotLeap,
  'marker-dropped-early': markerDroppedEarly,
  'revision-index-keeps-entry': revisionIndexKeepsEntry,
  'changes-coalesced': changesCoalesced,
  'resume-skips-revision': resumeSkipsRevision,
  'older-version-unreadable': olderVersionUnreadable,
  'lock-entry-above-ticket': lockEntryAboveTicket,
  'copy-takes-own-time': copyTakesOwnTime,
  'mirror-omits-history': mirrorOmitsHistory,
} as const;
