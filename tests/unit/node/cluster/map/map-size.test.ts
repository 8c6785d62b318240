/**
 * Goal: a cluster map that admin commands have filled stays readable, and the cluster can still replace a node and free
 * space in the map.
 */
import test from '#ava';
import { newestFeatureLevel } from '../../../../../src/base/index.js';
import { changeSettings, drainNode, joinNode } from '../../../../../src/node/cluster/commands/admin-commands.js';
import {
  configureBucket,
  createBucket,
  removeBucket,
  renameBucket,
} from '../../../../../src/node/cluster/commands/bucket-commands.js';
import { applyChange } from '../../../../../src/node/cluster/map/map-changes.js';
import type { ChangeDraft } from '../../../../../src/node/cluster/map/map-keeper.js';
import { maxMapBytes, validateMapSize } from '../../../../../src/node/cluster/map/map-size.js';
import { type ClusterMap, maxKeptBranches } from '../../../../../src/protocol/wire/index.js';
import { aMap, n1, n2, n3 } from '../fake-system.js';

const maxPayloadBytes = 32_768;

const after = (map: ClusterMap, draft: ChangeDraft | undefined): ClusterMap =>
  draft === undefined ? map : applyChange(map, { ...draft, epoch: map.epoch + 1, atMs: 0 });

/** Applies the numbered admin commands until one is refused. */
function fill(start: ClusterMap, order: (map: ClusterMap, at: number) => ChangeDraft | undefined): ClusterMap {
  for (let map = start, at = 0; ; at++) {
    const draft = order(map, at);
    if (validateMapSize(map, draft, maxPayloadBytes) !== undefined) return map;
    map = after(map, draft);
  }
}

/** A map that is filled with buckets, and then with small changes to them. Its long name leaves space for only a few. */
function fullMap(): ClusterMap {
  const empty = aMap(8, [n1, n2, n3], { level: newestFeatureLevel, cluster: 'x'.repeat(maxMapBytes - 12_000) });
  const map = fill(empty, (map, at) => createBucket(map, { op: 'createBucket', name: `b${at}` }));
  return fill(map, (map, at) => configureBucket(map, { op: 'configureBucket', name: `b${at}`, maxBytes: 10 ** 9 }));
}

test('a full map takes a new node, a drain, fewer replicas and the removal of buckets', (t) => {
  const orders: ((map: ClusterMap) => ChangeDraft | undefined)[] = [
    (map) =>
      joinNode(map, { op: 'join', node: { id: 'n1-replacement', zone: 'z', weight: 1, level: newestFeatureLevel } }),
    (map) => drainNode(map, n1),
    (map) => changeSettings(map, { replication: 1 }),
    (map) => renameBucket(map, { op: 'renameBucket', name: 'b0', to: 'b1', replace: true }),
    (map) => removeBucket(map, { op: 'removeBucket', name: 'b2' }),
  ];
  let map = fullMap();
  for (const order of orders) {
    const draft = order(map);
    t.is(validateMapSize(map, draft, maxPayloadBytes), undefined, draft?.summary);
    map = after(map, draft);
  }
});

test('a full map stays within its limit after any number of managers', (t) => {
  let map = fullMap();
  for (let term = 0; term < 2 * maxKeptBranches; term++)
    map = after(map, { kind: 'leadersSpread', summary: '', branchMark: 2 ** 32 - 1 });
  const bytes = JSON.stringify({ map, leaders: map.shards.map(() => n1) }).length;
  t.true(bytes > maxMapBytes - 2768 && bytes <= maxMapBytes, `${bytes} bytes`);
});

test('the map may exceed a message, up to a limit of its own', (t) => {
  const map = aMap(8, [n1, n2, n3], { level: newestFeatureLevel, cluster: 'x'.repeat(maxPayloadBytes) });
  const draft = createBucket(map, { op: 'createBucket', name: 'more', description: 'x'.repeat(1000) });
  t.is(validateMapSize(map, draft, maxPayloadBytes / 2), undefined);
  const huge = { ...map, cluster: 'x'.repeat(maxMapBytes) };
  t.regex(validateMapSize(huge, draft, maxPayloadBytes)?.message ?? '', /would take \d+ bytes, and its limit is/);
});

test('there are no more shards than a watch token has room for', (t) => {
  const map = aMap(8, [n1, n2, n3], { level: newestFeatureLevel });
  const overflow = (minShards: number, bytes: number) =>
    validateMapSize(map, changeSettings(map, { minShards }), bytes);
  t.is(overflow(512, maxPayloadBytes), undefined);
  t.like(overflow(513, maxPayloadBytes), { code: 'TOO_LARGE', fields: { bytes: 32_832 } });
  t.is(overflow(4096, 256 * 1024), undefined);
});
