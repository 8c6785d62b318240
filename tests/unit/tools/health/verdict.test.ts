/**
 * Goal: the verdict says which keys work, what one more failure would do, and announces only moves that can happen.
 * Method: cluster maps and the reports that their running nodes would give.
 */

import test from '#ava';
import { bucketId, nodeId, orderedPrefix, shardId } from '../../../../src/base/index.js';
import { ClusterHealth } from '../../../../src/protocol/health/index.js';
import { initHash, ringHash } from '../../../../src/protocol/ring/index.js';
import type { ClusterMap, MapShard, NodeStatus, ShardStatus } from '../../../../src/protocol/wire/index.js';
import { type SurveyedNode, verdictOf } from '../../../../src/tools/health/index.js';
import { aBucket, aClusterMap, aMapShard } from '../../../support/builders/maps.js';
import { aNode, aPeer, aShard } from '../../../support/builders/statuses.js';

test.before(initHash);

const idsOf = (digits: string) => [...digits].map((digit) => nodeId(`n${digit}`));

/** `123` stands for n1, n2 and n3. The shards have equal arcs, and the system shard is on the first nodes. */
function mapOf(nodes: string, shards: readonly string[], fields: Partial<ClusterMap> = {}): ClusterMap {
  const width = 2 ** 32 / shards.length;
  const placed = shards.map((homes, at) =>
    aMapShard({ id: shardId(at + 1), arcStart: at * width, arcEnd: (at + 1) * width }, idsOf(homes)),
  );
  return aClusterMap(idsOf(nodes), placed, fields);
}

const withShard = (map: ClusterMap, at: number, fields: Partial<MapShard>): ClusterMap => ({
  ...map,
  shards: map.shards.with(at, { ...(map.shards[at] as MapShard), ...fields }),
});

const withCondition = (map: ClusterMap, id: string, condition: 'down' | 'drained'): ClusterMap => ({
  ...map,
  nodes: map.nodes.map((node) => (node.id === id ? { ...node, condition } : node)),
});

type Quirks = {
  readonly node?: (id: string) => Partial<NodeStatus>;
  readonly replica?: (id: string, shard: number) => Partial<ShardStatus> | false;
};

/** The first running replica of each shard claims to lead it, as a quiescent leader does even without a majority. */
function judge(map: ClusterMap, down = '', quirks: Quirks = {}) {
  const isUp = (id: string): boolean => !idsOf(down).includes(nodeId(id));
  const nodes = map.nodes.map(({ id }): SurveyedNode => {
    if (!isUp(id)) return { id, state: 'down', status: undefined };
    const replicas = [map.system, ...map.shards].flatMap((shard) => {
      const homes = [...shard.replicas.map((replica) => replica.nodeId), ...shard.leaving].filter(isUp);
      const role = homes[0] === id ? 'leader' : 'follower';
      return homes.includes(id) ? [aShard({ shardId: shard.id, role, ...quirks.replica?.(id, shard.id) })] : [];
    });
    return { id, state: 'up', status: aNode(id, replicas, quirks.node?.(id)) };
  });
  return verdictOf(new ClusterHealth(map, nodes));
}

const three = mapOf('123', ['123', '231', '312', '123']);
const five = mapOf('12345', ['123', '345', '451', '234']);
const leaderless = (name: string, isStrict: boolean, writeQuorum = 2) =>
  aBucket({
    id: bucketId(9),
    name,
    mode: 'leaderless',
    merging: { kind: 'set', writeQuorum, readQuorum: 2, isStrict },
  });

test('a cluster is healthy during a move or a split, and without its drained nodes', (t) => {
  t.deepEqual(judge(three), {
    state: 'healthy',
    sentence: 'Healthy: 3 nodes are up, and all 4 shards have a leader.',
    margin: 1,
    unavailableShards: [],
    unavailableBuckets: [],
  });
  const moving = withShard(mapOf('1234', ['124']), 0, { leaving: idsOf('3') });
  t.is(judge(moving, '', { replica: (id) => id === 'n4' && { role: 'learner' } }).state, 'healthy');
  const splitting = withShard(three, 3, { isSplitting: true, split: { from: shardId(3), epoch: 1 } });
  t.is(judge(splitting, '', { replica: (_, shard) => shard === 4 && { role: 'follower' } }).state, 'healthy');
  t.is(judge(withCondition(mapOf('1234', ['123']), 'n4', 'drained'), '4').state, 'healthy');
});

test('a degraded cluster says what one more failure would do, and whether the node can be replaced', (t) => {
  t.is(
    judge(three, '2').sentence,
    'Degraded: n2 is down. Reads and writes work; one more failure would stop 4 shards and the system shard. ' +
      'There is no spare node to replace n2.',
  );
  t.is(
    judge(five, '5').sentence,
    'Degraded: n5 is down. Reads and writes work; one more failure could stop 2 shards. ' +
      'Other nodes replace n5 after 1 m of downtime.',
  );
  t.regex(judge(withCondition(five, 'n5', 'down'), '5').sentence, /Other nodes are replacing n5\.$/);
  t.regex(judge(withCondition(three, 'n2', 'down'), '2').sentence, /no spare .* n2\.$/);
  t.regex(judge(mapOf('12345', ['12345'], { replication: 5 }), '1').sentence, /would survive one more failure\./);
  t.is(
    judge(withCondition(mapOf('1234', ['123']), 'n4', 'down'), '4').sentence,
    'Degraded: n4 is down. Reads and writes work; they would survive one more failure.',
  );
});

test('without a majority of the system shard, keys work and nothing moves', (t) => {
  const { state, sentence } = judge(mapOf('123456', ['345', '456']), '12');
  t.is(state, 'degraded');
  t.regex(
    sentence,
    /Reads and writes work; .* The system shard has no majority, so no replica can move and no bucket or setting can change\.$/,
  );
});

test('a cluster that is down names the shards, their share of the ring and the buckets', (t) => {
  const tagIn = (shard: number): number =>
    Array.from({ length: 99 }, (_, at) => at + 2).find(
      (tag) => ringHash(orderedPrefix(tag)) >>> 30 === shard - 1,
    ) as number;
  const ordered = (name: string, shard: number) => aBucket({ id: bucketId(tagIn(shard)), name, ordered: true });
  const buckets = [aBucket(), ordered('jobs', 2), ordered('audit', 1), leaderless('carts', false)];
  t.deepEqual(judge({ ...five, buckets }, '45'), {
    state: 'down',
    sentence:
      'Down: n4 and n5 are down. 2 of 4 shards (2, 3) have no majority, so the keys on 50.0 % of the ring and all keys ' +
      'of ordered bucket jobs are unavailable. Leaderless bucket carts still works, but reads may miss writes. ' +
      'Shards without a majority cannot move off n4 and n5.',
    margin: -1,
    unavailableShards: [2, 3],
    unavailableBuckets: ['default', 'jobs'],
  });
  t.like(judge({ ...five, buckets: buckets.slice(2) }, '45'), { state: 'degraded', unavailableShards: [] });
  t.like(judge({ ...three, buckets: buckets.slice(3) }, '123'), { state: 'down', unavailableBuckets: ['carts'] });
});

test('an available bucket can be read while every shard has a replica that responds', (t) => {
  const buckets = [aBucket({ name: 'prices', mode: 'available' })];
  t.regex(judge({ ...three, buckets }, '23').sentence, /^Down: .* Available bucket prices can still be read, /);
  t.notRegex(judge({ ...three, buckets }, '2').sentence, /prices/);
  t.notRegex(judge({ ...five, buckets }, '345').sentence, /can still be read/);
});

test('a leaderless bucket is down only if its quorum is strict and out of reach', (t) => {
  const withCarts = (...settings: [boolean, number?]) => ({ ...three, buckets: [leaderless('carts', ...settings)] });
  t.is(judge(withCarts(false), '12').state, 'degraded');
  t.regex(judge(withCarts(true), '1').sentence, /^Degraded: .* would stop .* and leaderless bucket carts\./);
  t.like(judge(withCarts(true), '12'), { state: 'down', unavailableBuckets: ['carts'] });
  t.regex(
    judge(withCarts(true, 3), '1').sentence,
    /^Down: n1 is down\. No quorum is left for leaderless bucket carts on 100\.0 %/,
  );
});

test('a running node counts for nothing while its replica does not vote, or its leader does not hear it', (t) => {
  const rebuilding: Quirks = { replica: (id, shard) => id === 'n3' && shard === 1 && { role: 'damaged' } };
  t.regex(judge(three, '', rebuilding).sentence, /^Degraded: n3 has replicas to rebuild\. .* could stop 1 shard\.$/);
  t.like(judge(three, '2', rebuilding), { state: 'down', unavailableShards: [1] });
  const isolated: Quirks = { node: () => ({ peers: [aPeer('n3', 5000, true)] }) };
  t.regex(judge(mapOf('123', ['123']), '', isolated).sentence, /^Degraded: n3 is cut off from other nodes\./);
  t.regex(judge(mapOf('123', ['123']), '2', isolated).sentence, /^Down: .* has no leader/);
  t.regex(
    judge(three, '', { replica: (_, shard) => shard === 2 && { role: 'candidate' } }).sentence,
    /^Down: 1 of 4 shards \(2\) has no leader/,
  );
  t.regex(judge(withShard(three, 0, { isLost: true })).sentence, /^Down: 1 of 4 shards \(1\) has lost all replicas/);
});

test('full disks stop writes once no replica has space', (t) => {
  const disk = { state: 'full', freeBytes: 0, reserveBytes: 1 } as const;
  t.regex(
    judge(three, '', { node: (id) => (id === 'n1' ? { disk } : {}) }).sentence,
    /^Degraded: n1 has a full disk\./,
  );
  t.regex(judge(three, '', { node: () => ({ disk }) }).sentence, /^Down: .* 100\.0 % of the ring cannot be written\.$/);
});
