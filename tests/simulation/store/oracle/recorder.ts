/**
 * Feeds the oracle from a node's state machine, and checks why keys are removed:
 *
 * 1. A key on a live lease is removed only by the operator, and has no TTL.
 * 2. Any other key expires only when its TTL is over, and is deleted only by a client, by eviction or by a mirror.
 * 3. After a forced recovery no key gets a revision that it had in the lost history, and no ordered bucket either.
 */
import { type BucketId, isOrderedKey, systemBucketId, userKeyOf } from '../../../../src/base/index.js';
import { generationOf, KeyChange } from '../../../../src/protocol/wire/index.js';
import type { StateMachine } from '../../../../src/storage/state-machine/index.js';
import type { ShardState } from '../../../../src/storage/state-machine/shards/shard-state.js';
import { Violation } from '../../checkers/raft-checks.js';
import type { SimNode } from '../../world/sim-node.js';
import type { SimSite } from '../site.js';
import { describeVersion, type OracleChange, type OracleVersion } from './oracle.js';
import { OrderedRecorder } from './ordered-recorder.js';

type KeyInBucket = { readonly bucketId: BucketId; readonly key: Buffer };

function checkRemoval(site: SimSite, shard: ShardState, keyName: KeyInBucket, kind: KeyChange, revision: number): void {
  const bucket = site.timeline.bucket(keyName.bucketId);
  const key = userKeyOf(keyName.key).toString();
  const before = bucket.versionBefore(key, revision);
  const { name = '', mirror } = bucket.settingsHistory.at(-1) ?? {};
  const fail = (check: string, reason: string): never => {
    throw new Violation(check, `${key} in ${site.name}/${name}, ${describeVersion(before)}, was removed ${reason}`);
  };
  const lease = shard.leases.attachmentOf(keyName.bucketId, keyName.key)?.lease;
  // A waiter for a lock deletes its provisional ticket, and the restore of a prefix deletes the keys that its backup lacks.
  const isDeletable =
    site.deletedKeys.has(key) ||
    key.includes('/tickets/') ||
    site.prefixRestores.some(
      ({ bucket, prefix, lastingKeys }) => bucket === name && key.startsWith(prefix) && !lastingKeys.has(key),
    );
  const wasRequested = kind === KeyChange.Delete && isDeletable;
  if (lease?.isEnded === true || wasRequested) return;
  if (lease !== undefined) fail('lease', 'while its lease was alive');
  // Eviction also removes the versions of a key that is gone.
  if (before.value === undefined) return;
  if (kind === KeyChange.Expire) {
    if (before.expiresAtMs === 0 || before.expiresAtMs > Math.min(shard.timeMs, site.expiredUpToMs))
      fail('expiry', 'before its TTL was over');
    if (bucket.settingsHistory.some(({ ttlMs }) => ttlMs > 0)) site.effects.record('ttl', name);
  } else if (mirror === undefined) {
    if (!bucket.settingsHistory.some(({ evict }) => evict !== undefined))
      fail('removal', 'though no client asked for it');
    site.effects.record('eviction', name);
  }
}

function checkRevision(site: SimSite, shard: ShardState, { bucketId, key }: KeyInBucket, version: OracleVersion): void {
  const { forced } = site.cluster.shardOf(shard.shardId);
  // The chosen replica first applies what it had, under the revisions that follow from its log.
  if (forced === undefined || shard.appliedTerm < forced.term || version.isRestored) return;
  for (const { buckets } of site.lostTimelines) {
    const bucket = buckets.get(bucketId);
    const lostVersion = bucket?.newestVersion(bucket.sequence.newest?.key ?? key.toString('latin1'));
    if (lostVersion !== undefined && lostVersion.revision >= version.revision && !lostVersion.isRestored)
      throw new Violation(
        'revision',
        `${key} gets ${describeVersion(version)}, and had ${describeVersion(lostVersion)} before the recovery`,
      );
  }
}

export function recordChanges(site: SimSite, store: StateMachine, node: SimNode): void {
  /** A survivor keeps applying entries of the old generation until it restarts. */
  const isOfEndedGeneration = (): boolean =>
    node.host !== undefined && generationOf(node.host.localMap.current) < generationOf(site.cluster.map);
  const writer = store['writer'];
  const { records, shardedWriter } = writer;
  const { put } = shardedWriter;
  const { storeRecord: restore, publishRemoval, eraseRecord } = records;
  const { world } = site;
  /** The state machine must not see the checkers' exceptions. */
  const runGuarded = (work: () => void): void => {
    try {
      if (!isOfEndedGeneration()) work();
    } catch (error) {
      world.fail(error);
    }
  };
  const record = (shard: ShardState, keyName: KeyInBucket, change: OracleChange, removal?: KeyChange): void => {
    const { bucketId } = keyName;
    if (bucketId === systemBucketId) return;
    const { timeline } = site;
    const key = userKeyOf(keyName.key);
    const version = { ...change, appliedMs: world.nowMs, index: shard.appliedIndex + 1 };
    runGuarded(() => {
      const bucket = timeline.bucket(bucketId);
      if (!bucket.record(key.toString('latin1'), version)) return;
      if (version.value !== undefined) timeline.values.add(version.value);
      site.trace(site.name, 'applied', { bucketId, key: key.toString(), version: describeVersion(version) });
      if (removal !== undefined) checkRemoval(site, shard, keyName, removal, version.revision);
      checkRevision(site, shard, { bucketId, key }, version);
      site.onChange(bucket, key.toString(), version);
    });
  };
  const orderedRecorder = new OrderedRecorder({ site, runGuarded, record }, writer.orderedWriter);
  shardedWriter.put = (shard, keyName, expiresAtMs, value, ...otherArgs) => {
    const text = value.toString();
    const revision = put.call(shardedWriter, shard, keyName, expiresAtMs, value, ...otherArgs);
    record(shard, keyName, { revision, value: text, expiresAtMs, isRestored: false });
    return revision;
  };
  records.storeRecord = (shard, keyName, before, after, expiresAtMs) => {
    const [newest] = after;
    const value = newest.kind === KeyChange.Put ? newest.value.toString() : undefined;
    if (isOrderedKey(keyName.key)) orderedRecorder.onChange({ shard, keyName, before, after, expiresAtMs });
    else record(shard, keyName, { revision: newest.revision, value, expiresAtMs, isRestored: true });
    return restore.call(records, shard, keyName, before, after, expiresAtMs);
  };
  records.eraseRecord = (shard, keyName, before) => {
    orderedRecorder.onChange({ shard, keyName, before, after: [], expiresAtMs: 0 });
    eraseRecord.call(records, shard, keyName, before);
  };
  records.publishRemoval = (shard, keyName, kind, ...otherArgs) => {
    const revision = publishRemoval.call(records, shard, keyName, kind, ...otherArgs);
    record(shard, keyName, { revision, value: undefined, expiresAtMs: 0, isRestored: false }, kind);
    return revision;
  };
}
