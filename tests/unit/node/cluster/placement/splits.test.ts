/** Goal: the manager splits the shards that it should, and no others. */
import test from '#ava';
import { newestFeatureLevel, type ShardId } from '../../../../../src/base/index.js';
import { applyChange } from '../../../../../src/node/cluster/map/map-changes.js';
import type { ChangeDraft } from '../../../../../src/node/cluster/map/map-keeper.js';
import { maxMapBytes, validateMapSize } from '../../../../../src/node/cluster/map/map-size.js';
import {
  AutoSplitter,
  draftFinishedSplits,
  draftGrowthSplits,
  splitDelayMs,
  splitShard,
} from '../../../../../src/node/cluster/placement/splits.js';
import {
  type ClusterMap,
  type ClusterSettings,
  foundingShards,
  type ShardLoad,
  shardsAtCount,
} from '../../../../../src/protocol/wire/index.js';
import { defaultClusterSettings } from '../../../../support/builders/maps.js';
import { aMap, aReport, n1, n2, n3 } from '../fake-system.js';

const mapOf = (shards: number, settings: Partial<ClusterSettings> = {}): ClusterMap =>
  aMap(shards, [n1, n2, n3], { level: newestFeatureLevel, settings: { ...defaultClusterSettings, ...settings } });

const after = (map: ClusterMap, draft: ChangeDraft | undefined): ClusterMap =>
  draft === undefined ? map : applyChange(map, { ...draft, epoch: map.epoch + 1, atMs: 0 });

const settled = (map: ClusterMap): ClusterMap =>
  after(map, draftFinishedSplits(map, new Map(map.shards.map(({ id }) => [id, aReport(id)]))));

const arcsOf = (shards: ClusterMap['shards']) => shards.map(({ id, arcStart, arcEnd }) => [id, arcStart, arcEnd]);

test('shards split up to the requested number, none more than twice as wide as another, and every earlier layout is known', (t) => {
  let map = mapOf(3, { minShards: 50 });
  const earlier = [map];
  for (let draft = draftGrowthSplits(map); draft !== undefined; draft = draftGrowthSplits(map)) {
    map = settled(after(map, draft));
    earlier.push(map);
  }
  const widths = map.shards.map(({ arcStart, arcEnd }) => arcEnd - arcStart);
  t.is(widths.length, 50);
  t.true(Math.max(...widths) <= 2 * Math.min(...widths) + 2);
  for (const { shards } of earlier) {
    t.deepEqual(arcsOf(shardsAtCount(map, shards.length)), arcsOf(shards));
  }
  t.deepEqual(arcsOf(foundingShards(map)), arcsOf(mapOf(3).shards));
});

test('nothing is split while its last split is in progress', (t) => {
  const begun = after(mapOf(1), splitShard(mapOf(1), 1, 0x100000));
  t.throws(() => splitShard(begun, 1, 0x80000), { code: 'BUSY' });
  t.throws(() => splitShard(begun, 2, 0x500000), { code: 'BUSY' });
  t.is(
    draftFinishedSplits(begun, new Map([[1 as ShardId, aReport(1)]])),
    undefined,
    'the old half says nothing of the new one',
  );
  t.is(splitShard(settled(begun), 2, 0x500000)?.summary, 'shard 2 into 2 and 3, on request');
});

test('no half is narrower than 65,536 positions', (t) => {
  t.throws(() => splitShard(mapOf(1), 1, 0xffff), { message: /from 00010000 to ffff0000, not at 0000ffff$/ });
  const narrow = settled(after(mapOf(1), splitShard(mapOf(1), 1, 0x1ffff)));
  t.throws(() => splitShard(narrow, 1, 0x10000), { message: /^shard 1 is too small to split/ });
});

test('a mirror with leaders does not prevent splits', (t) => {
  const map = mapOf(2, { minShards: 4 });
  const bucket = { ...map.buckets[0], name: 'orders', mirror: { from: 'nats://east', bucket: 'orders' } };
  const following = { ...map, buckets: [bucket] } as ClusterMap;
  t.not(splitShard(following, 1, 0x50000), undefined);
  t.not(draftGrowthSplits(following), undefined);
});

/** What gets split when shard 1 of four has this load at every check for the given time. */
function splitAfter(
  forMs: number,
  loadAt: (nowMs: number) => Partial<ShardLoad>,
  autoSplit = true,
): string | undefined {
  let nowMs = 0;
  const usual = { operationsPerSecond: 400, writesPerSecond: 0, hottestShare: 0.01, bytes: 1000 };
  const splits = new AutoSplitter({
    loadOf: (shardId) => ({ shardId, ...usual, ...(shardId === 1 && loadAt(nowMs)) }),
  });
  for (const map = mapOf(4, { autoSplit }); nowMs <= forMs; nowMs += 1000) {
    const draft = splits.draft(map, nowMs);
    if (draft !== undefined) return draft.summary;
  }
  return undefined;
}

test('a shard that stays hot or large is split, if automatic splits are on', (t) => {
  const hot = () => ({ operationsPerSecond: 900 });
  t.is(splitAfter(splitDelayMs, hot), 'shard 1 into 1 and 5, it has 900 operations a second');
  t.is(
    splitAfter(splitDelayMs, () => ({ bytes: 2 ** 30 })),
    'shard 1 into 1 and 5, it has 1024 MiB',
  );
  t.is(splitAfter(splitDelayMs - 1000, hot), undefined);
  t.is(splitAfter(10 * splitDelayMs, hot, false), undefined);
});

test('bursts, an even load and one hot key split nothing', (t) => {
  const longMs = 10 * splitDelayMs;
  t.is(
    splitAfter(longMs, (nowMs) => (nowMs % 50_000 === 0 ? {} : { operationsPerSecond: 9000 })),
    undefined,
  );
  t.is(
    splitAfter(longMs, () => ({ operationsPerSecond: 700 })),
    undefined,
  );
  t.is(
    splitAfter(longMs, () => ({ operationsPerSecond: 9000, hottestShare: 0.8 })),
    undefined,
  );
});

/** A long name of the cluster takes the rest of the limit. */
const validateWithin = (map: ClusterMap, draft: ChangeDraft, bytes: number) =>
  validateMapSize({ ...map, cluster: map.cluster + 'x'.repeat(maxMapBytes - bytes) }, draft, maxMapBytes);

test('a command for more shards is refused if the map would exceed its limit, and accepted if it clearly does not', (t) => {
  const start = mapOf(3);
  const order: ChangeDraft = { kind: 'settingsChanged', summary: '', settings: { ...start.settings, minShards: 200 } };
  let map = after(start, order);
  for (let draft = draftGrowthSplits(map); draft !== undefined; draft = draftGrowthSplits(map))
    map = settled(after(map, draft));
  const bytes = JSON.stringify({ map, leaders: map.shards.map(() => n1) }).length;
  t.is(validateWithin(start, order, bytes + 2000)?.code, 'TOO_LARGE');
  t.is(validateWithin(start, order, 1.15 * bytes), undefined);

  const change = (set: Partial<ClusterSettings>): ChangeDraft => ({ ...order, settings: { ...map.settings, ...set } });
  t.is(validateWithin(map, change({ replication: 5 }), 1.2 * bytes)?.code, 'TOO_LARGE');
  t.is(validateWithin(map, change({ autoSplit: false }), bytes + 100), undefined, 'a small change may use the reserve');
  t.is(validateWithin(map, change({ minShards: 0 }), 1000), undefined, 'one that adds nothing is never refused');
});
