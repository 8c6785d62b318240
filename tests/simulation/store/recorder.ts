/**
 * Feeds the oracle from a node's state machine, and checks why keys are removed:
 *
 * 1. A key on a live lease is removed only by the operator, and has no TTL.
 * 2. Any other key expires only when its TTL is over, and is deleted only by a client, by eviction or by a mirror.
 * 3. After a forced recovery no key gets a revision that it had in the lost history, and no ordered bucket either.
 */
import { type BucketId, isOrderedKey, systemBucketId, userKeyOf } from '../../../src/base/index.js';
import { generationOf, KeyChange } from '../../../src/protocol/wire/index.js';
import type { KeyWriter } from '../../../src/storage/state-machine/commands/key-writer.js';
import type { StateMachine } from '../../../src/storage/state-machine/index.js';
import type { ShardState } from '../../../src/storage/state-machine/shards/shard-state.js';
import { Violation } from '../checks.js';
import type { SimNode } from '../sim-node.js';
import { OrderedRecorder } from './ordered-recorder.js';
import type { Site } from './site.js';
import { type Change, describe, type Version } from './truth.js';

type Named = { readonly bucketId: BucketId; readonly key: Buffer };

function judgeRemoval(site: Site, shard: ShardState, of: Named, kind: KeyChange, revision: number): void {
  const bucket = site.timeline.bucket(of.bucketId);
  const key = userKeyOf(of.key).toString();
  const before = bucket.before(key, revision);
  const { name = '', mirror } = bucket.settings.at(-1) ?? {};
  const fail = (check: string, why: string): never => {
    throw new Violation(check, `${key} in ${site.name}/${name}, ${describe(before)}, was removed ${why}`);
  };
  const lease = shard.leases.holding(of.bucketId, of.key)?.lease;
  // A waiter for a lock deletes its provisional ticket.
  const wasAsked = kind === KeyChange.Delete && (site.deletedKeys.has(key) || key.includes('/tickets/'));
  if (lease?.isOver === true || wasAsked) return;
  if (lease !== undefined) fail('lease', 'while its lease was alive');
  // Eviction also removes the versions of a key that is gone.
  if (before.value === undefined) return;
  if (kind === KeyChange.Expire) {
    if (before.expiresAtMs === 0 || before.expiresAtMs > Math.min(shard.timeMs, site.expiredUpToMs))
      fail('expiry', 'before its TTL was over');
    if (bucket.settings.some(({ ttlMs }) => ttlMs > 0)) site.effects.note('ttl', name);
  } else if (mirror === undefined) {
    if (!bucket.settings.some(({ evict }) => evict !== undefined)) fail('removal', 'though no client asked for it');
    site.effects.note('eviction', name);
  }
}

function judgeRevision(site: Site, shard: ShardState, { bucketId, key }: Named, version: Version): void {
  const { forced } = site.cluster.shardOf(shard.shardId);
  // The chosen replica first applies what it had, under the revisions that follow from its log.
  if (forced === undefined || shard.appliedTerm < forced.term || version.isRestored) return;
  for (const { buckets } of site.lostTimelines) {
    const bucket = buckets.get(bucketId);
    const lost = bucket?.newest(bucket.sequence.newest?.key ?? key.toString('latin1'));
    if (lost !== undefined && lost.revision >= version.revision && !lost.isRestored)
      throw new Violation(
        'revision',
        `${key} gets ${describe(version)}, and had ${describe(lost)} before the recovery`,
      );
  }
}

export function recordChanges(site: Site, store: StateMachine, node: SimNode): void {
  /** A survivor keeps applying entries of the old generation until it restarts. */
  const isOfEndedGeneration = (): boolean =>
    node.host !== undefined && generationOf(node.host.maps.current) < generationOf(site.cluster.map);
  const writer = Reflect.get(store, 'writer') as KeyWriter;
  const { put, store: restore, noteGone, erase } = writer;
  const { world } = site;
  /** The state machine must not see the checkers' exceptions. */
  const guarded = (work: () => void): void => {
    try {
      if (!isOfEndedGeneration()) work();
    } catch (error) {
      world.fail(error);
    }
  };
  const record = (shard: ShardState, of: Named, change: Change, removal?: KeyChange): void => {
    const { bucketId } = of;
    if (bucketId === systemBucketId) return;
    const { timeline } = site;
    const key = userKeyOf(of.key);
    const version = { ...change, appliedMs: world.nowMs, index: shard.appliedIndex + 1 };
    guarded(() => {
      const bucket = timeline.bucket(bucketId);
      if (!bucket.record(key.toString('latin1'), version)) return;
      if (version.value !== undefined) timeline.values.add(version.value);
      site.trace(site.name, 'applied', { bucketId, key: key.toString(), version: describe(version) });
      if (removal !== undefined) judgeRemoval(site, shard, of, removal, version.revision);
      judgeRevision(site, shard, { bucketId, key }, version);
      site.onChange(bucket, key.toString(), version);
    });
  };
  const ordered = new OrderedRecorder({ site, guarded, record }, writer.ordered);
  writer.put = (shard, of, expiresAtMs, value, ...rest) => {
    const text = value.toString();
    const revision = put.call(writer, shard, of, expiresAtMs, value, ...rest);
    if (!isOrderedKey(of.key)) record(shard, of, { revision, value: text, expiresAtMs, isRestored: false });
    return revision;
  };
  writer.store = (shard, of, before, after, endMs) => {
    const [newest] = after;
    const value = newest.kind === KeyChange.Put ? newest.value.toString() : undefined;
    if (isOrderedKey(of.key)) ordered.onChange({ shard, of, before, after, endMs });
    else record(shard, of, { revision: newest.revision, value, expiresAtMs: endMs, isRestored: true });
    return restore.call(writer, shard, of, before, after, endMs);
  };
  writer.erase = (shard, of, before) => {
    ordered.onChange({ shard, of, before, after: [], endMs: 0 });
    erase.call(writer, shard, of, before);
  };
  writer.noteGone = (shard, of, kind, ...rest) => {
    const revision = noteGone.call(writer, shard, of, kind, ...rest);
    record(shard, of, { revision, value: undefined, expiresAtMs: 0, isRestored: false }, kind);
    return revision;
  };
}
