/**
 * Goal: a leaderless replica that silently diverges is found and repaired.
 * Method: one simulated node's data is changed, with valid checksums and without updating its node clock.
 */
import test from '#ava';
import type { ShardId } from '../../../../src/base/index.js';
import { decodeObject, encodeObject } from '../../../../src/node/leaderless/crdt/crdt-object.js';
import type { ShardComparison } from '../../../../src/protocol/wire/index.js';
import { benchBucket, LeaderlessBench } from '../../../simulation/scenarios/leaderless/leaderless-bench.js';
import { leaderlessReplicasOf } from '../../../simulation/workloads/leaderless-buckets.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';

const keys = Array.from({ length: 300 }, (_, at) => `key-${at}`);

async function filled(): Promise<LeaderlessBench> {
  const bench = await LeaderlessBench.start();
  for (const [at, key] of keys.entries()) await bench.put(bench.nodes[at % 3] as SimNode, key, `value of ${key}`);
  await bench.runFor(5000);
  return bench;
}

/** Changes a key in the node's replica without creating a dot. */
function spoil(bench: LeaderlessBench, node: SimNode, name: string, change: 'removed' | 'altered'): ShardId {
  const key = { bucketId: benchBucket, key: Buffer.from(name) };
  for (const [shardId, copy] of leaderlessReplicasOf(node.host)) {
    const { leaderlessStore } = node;
    const found = leaderlessStore?.getCached(key.bucketId, key.key, 0);
    const direct = leaderlessStore?.directShard(shardId);
    if (typeof found !== 'object' || found.value === undefined || direct === undefined) continue;
    const shard = bench.map.shards.find(({ id }) => id === shardId);
    if (shard === undefined || !bench.isKeyInShard(shard, name)) continue;
    if (change === 'removed') direct.remove(key, 0);
    else {
      const { entries, context } = decodeObject(found.value.value);
      const other = entries.map((entry) => ({ ...entry, value: Buffer.from('another value') }));
      direct.put(key, encodeObject({ entries: other, context }), 0, null);
    }
    direct.markApplied(copy.appliedIndex);
    return shardId;
  }
  throw new Error(`${name} is not in memory on ${node.id}`);
}

for (const change of ['removed', 'altered'] as const) {
  test(`a value that was silently ${change} on one of three nodes is found and repaired`, async (t) => {
    const bench = await filled();
    const [first, , odd] = bench.nodes as [SimNode, SimNode, SimNode];
    const shardId = spoil(bench, odd, 'key-7', change);
    for (const node of bench.nodes) node.process?.run(() => void node.host?.compareLeaderless([shardId]));
    const found = (): number =>
      bench.nodes.reduce((sum, node) => sum + bench.counter(node, 'leaderlessDifferences'), 0);
    await bench.until(() => found() === 1, 60_000);
    await bench.runFor(10_000);
    for (const node of bench.nodes) node.process?.run(() => void node.host?.compareLeaderless([shardId]));
    await bench.runFor(20_000);
    t.is(found(), 1, 'the next comparison finds nothing');
    const told = first.host?.compareLeaderless([]).comparisons ?? [];
    t.true(
      bench.nodes.some((node) => node.host?.compareLeaderless([]).comparisons.some((one) => one.shardId === shardId)),
    );
    t.true(told.every(({ difference }) => difference === undefined));
    t.is(await bench.get(odd, 'key-7'), 'value of key-7');
  });
}

test('a value that one replica lost silently is still read, and the loss does not spread', async (t) => {
  const bench = await filled();
  const [first, second, odd] = bench.nodes as [SimNode, SimNode, SimNode];
  spoil(bench, odd, 'key-7', 'removed');
  for (const node of [odd, first, second, odd]) t.is(await bench.get(node, 'key-7'), 'value of key-7', node.id);
  const sum = (name: string): number => bench.nodes.reduce((all, node) => all + bench.counter(node, name), 0);
  await bench.until(() => sum('leaderlessDifferences') === 1, 60_000);
  await bench.runFor(10_000);
  bench.isolate(odd);
  t.is(await bench.get(odd, 'key-7'), 'value of key-7', 'the reader had the copies compared');
});

const large = 'x'.repeat(4000);

for (const place of [0, 2]) {
  test(`a replica that silently lost nearly all of its megabytes gets them back: n${place + 1}`, async (t) => {
    const bench = await LeaderlessBench.start({ cacheBytes: 16_000_000 });
    const names = Array.from({ length: 600 }, (_, at) => `key-${at}`);
    for (const [at, key] of names.entries()) await bench.put(bench.nodes[at % 3] as SimNode, key, `${key} ${large}`);
    await bench.runFor(5000);
    const odd = bench.nodes[place] as SimNode;
    const shards = new Set(names.slice(0, 590).map((name) => spoil(bench, odd, name, 'removed')));
    await bench.runFor(5000);
    for (const node of bench.nodes) node.process?.run(() => void node.host?.compareLeaderless([...shards]));
    const sum = (name: string): number => bench.nodes.reduce((all, node) => all + bench.counter(node, name), 0);
    await bench.until(() => sum('leaderlessDifferences') === shards.size, 60_000);
    const told = (): readonly ShardComparison[] =>
      bench.nodes.flatMap((node) => node.host?.compareLeaderless([]).comparisons ?? []);
    // The first may be equal again by now.
    const differences = told().flatMap(({ difference }) => difference ?? []);
    t.true(differences.length > 0 && differences.every(({ sides }) => sides[1]?.join() === odd.id));
    await bench.until(() => told().every(({ difference, missing }) => (difference ?? missing) === undefined), 60_000);
    bench.isolate(odd);
    for (const key of [0, 7, 300, 599].map((at) => names[at] as string)) {
      t.is(await bench.get(odd, key), `${key} ${large}`);
    }
  });
}

test('replicas under constant writes compare equal', async (t) => {
  const bench = await filled();
  for (let round = 0; round < 200; round++) {
    await bench.put(bench.nodes[round % 3] as SimNode, keys[(round * 7) % keys.length] as string, `round ${round}`);
    await bench.runFor(40);
    if (round % 50 === 0) {
      for (const node of bench.nodes) node.process?.run(() => void node.host?.compareLeaderless([1, 2] as ShardId[]));
    }
  }
  await bench.runFor(10_000);
  const sum = (name: string): number => bench.nodes.reduce((all, node) => all + bench.counter(node, name), 0);
  t.true(sum('leaderlessCompared') >= 4);
  t.is(sum('leaderlessDifferences'), 0);
});

test('while the comparing node is being filled the other replicas are compared, and all of them afterwards', async (t) => {
  const bench = await filled();
  const shard = bench.map.shards.find((one) => bench.isKeyInShard(one, 'key-7'));
  const replicas = shard?.replicas.map(({ nodeId }) => bench.nodes.find(({ id }) => id === nodeId));
  // The second replica fills the first.
  const [first, source, odd] = replicas as [SimNode, SimNode, SimNode];
  const shardId = spoil(bench, odd, 'key-7', 'altered');
  first.process?.run(() => leaderlessReplicasOf(first.host).get(shardId)?.markDamaged());
  for (const node of bench.nodes) node.process?.run(() => void node.host?.compareLeaderless([shardId]));
  const told = () => first.host?.compareLeaderless([]).comparisons ?? [];
  await bench.until(() => told().length > 0, 60_000);
  t.like(told()[0], { missing: [first.id], difference: { isDecided: false, sides: [[source.id], [odd.id]].sort() } });
  await bench.until(() => told()[0]?.difference?.isDecided === true, 60_000);
  await bench.until(() => told()[0]?.difference === undefined, 60_000);
  t.is(told()[0]?.missing, undefined);
  bench.isolate(odd);
  t.is(await bench.get(odd, 'key-7'), 'value of key-7');
});

test('an expired value is not a difference for a node whose clock is behind', async (t) => {
  const bench = await LeaderlessBench.start();
  const [first, second] = bench.nodes as [SimNode, SimNode];
  const fields = { value: Buffer.from('for a while'), ttlMs: 90_000 };
  await bench.execute(
    second,
    keys.slice(0, 20).map((key) => ({ ...fields, key: Buffer.from(key) })),
  );
  await bench.runFor(5000);
  first.clockFault.wallOffsetMs -= 600_000;
  await bench.runFor(120_000);
  for (const node of bench.nodes) node.process?.run(() => void node.host?.compareLeaderless([1, 2] as ShardId[]));
  await bench.runFor(20_000);
  const sum = (name: string): number => bench.nodes.reduce((all, node) => all + bench.counter(node, name), 0);
  t.is(sum('leaderlessCompared'), 2);
  t.is(sum('leaderlessDifferences'), 0);
});
