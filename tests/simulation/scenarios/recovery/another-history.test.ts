/**
 * Goal: a direct client that outlives its cluster's history never acts on the wrong bucket, and adopts the current map
 * by itself.
 * Method: clients connect, then the cluster is bootstrapped again or rolled back. Each request is the first of a
 * separate client.
 */
import test from '#ava';
import { systemShardId } from '../../../../src/base/index.js';
import { connectClient, type RoutedClient } from '../../../../src/client/direct/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import type { ManagerRequest, RequestedBucketSettings } from '../../../../src/protocol/wire/index.js';
import { SimCluster } from '../../world/sim-cluster.js';
import { ClusterScenario } from '../cluster-scenario.js';
import { defaultHostLimits, defaultRaftSettings } from '../scenario.js';

const leaderless: RequestedBucketSettings = { mode: 'leaderless', merge: 'newest' };

async function begun(): Promise<ClusterScenario> {
  await initHash();
  const s = new ClusterScenario(1, { shards: 2 });
  await s.start();
  return s;
}

function connect(s: ClusterScenario): Promise<RoutedClient> {
  const { process } = s.client;
  const options = { cluster: 'sim', clock: process.clock, random: s.world.fork(), timeoutMs: 20_000 };
  return s.wait(connectClient(s.cluster.network.connect('c1', process), options));
}

async function order(s: ClusterScenario, ...requests: readonly ManagerRequest[]): Promise<void> {
  const client = await connect(s);
  for (const request of requests) await s.wait(client.admin.manage(request));
  await s.runFor(500);
}

const create = (name: string, requested: RequestedBucketSettings = {}): ManagerRequest => ({
  op: 'createBucket',
  name,
  ...requested,
});
const index = (name: string): ManagerRequest => ({ op: 'createIndex', name, index: 'price', on: '$.price' });

async function foundAnew(s: ClusterScenario, shards: number): Promise<void> {
  s.cluster.destroy();
  const settings = {
    raft: defaultRaftSettings,
    limits: defaultHostLimits,
    segmentBytes: 256 * 1024,
    cacheBytes: 100_000,
  };
  const options = { founders: 3, spares: 0, shards, replication: 3, settings, management: {} };
  const next = new SimCluster(s.world, { ...options, network: s.cluster.network }, () => {});
  for (const node of next.founders) node.start();
  await s.until(() => next.unsettledReason() === undefined, 20_000, 'the new cluster is founded');
}

async function rollBack(s: ClusterScenario, putBack: () => void): Promise<void> {
  putBack();
  await s.untilSettled('the cluster is back');
}

async function keysOf(client: RoutedClient, bucket: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of client.scan(bucket)) keys.push(String(key));
  return keys;
}

const value = '{"price":1}';
const put = (key: string) => ({ op: 'put', key, value }) as const;
const textOf = (item: { readonly value: Buffer } | undefined): string => String(item?.value);

/** Each call with its expected outcome. */
const calls: readonly (readonly [(client: RoutedClient) => Promise<unknown>, unknown])[] = [
  [async (client) => textOf(await client.get('a', 'seed')), value],
  [async (client) => textOf(await client.get('a', 'seed', { consistency: 'one' })), value],
  [async (client) => textOf(await client.get('a', 'seed', { consistency: 'quorum' })), value],
  [(client) => keysOf(client, 'a'), ['seed']],
  [(client) => client.findCount('a', { price: 1 }), 1],
  [async (client) => (await client.put('a', 'put', value)).revision > 0, true],
  [async (client) => (await client.batch('a', [put('b1'), put('b2')])).map(({ ok }) => ok), [true, true]],
  [async (client) => (await client.transact('a', { do: ['t1', 't2', 't3'].map(put) })).succeeded, true],
  [async (client) => (await client.put('l', 'merged', value)).quorum, 'met'],
  [(client) => client.put('lost', 'k', value).catch(({ code, happened }) => [code, happened]), ['NOT_FOUND', 'no']],
];

const before = [create('a'), create('l', leaderless), create('lost'), index('a')];
/** The ids of `before` go to other buckets. */
const after = [create('x'), create('y', leaderless), create('a'), index('a'), create('l', leaderless)];
const settings = (count: number): ManagerRequest[] =>
  Array.from({ length: count }, (_, at) => ({ op: 'settings', set: { maxMoves: 20 + at } }));

const epochs = { greater: 0, equal: 1, lower: 4 } as const;
for (const disaster of ['founded anew', 'rolled back'] as const) {
  for (const [epoch, moreChanges] of Object.entries(epochs)) {
    test(`a cluster that is ${disaster}, with a map whose epoch is ${epoch}, serves every request in the right bucket`, async (t) => {
      const s = await begun();
      const putBack = s.cluster.takeImages();
      await order(s, ...before, ...settings(moreChanges));
      const clients: RoutedClient[] = [];
      for (const _ of calls) clients.push(await connect(s));
      const lostEpoch = s.map.epoch;
      await (disaster === 'founded anew' ? foundAnew(s, 3) : rollBack(s, putBack));
      await order(s, ...after);
      const fresh = await connect(s);
      t.is(Math.sign(lostEpoch - (await s.wait(fresh.map())).map.epoch), Math.sign(moreChanges - 1));
      await s.wait(fresh.put('a', 'seed', value));
      await s.runFor(1000);
      for (const [at, [call, expected]] of calls.entries())
        t.deepEqual(await s.wait(call(clients[at] as RoutedClient)), expected, `call ${at}`);
      await s.runFor(500);
      const keys = await s.wait(Promise.all(['a', 'l', 'x', 'y'].map((bucket) => keysOf(fresh, bucket))));
      t.deepEqual(keys, [['b1', 'b2', 'put', 'seed', 't1', 't2', 't3'], ['merged'], [], []]);
    });
  }
}

test('a client returns to the older map of a cluster that was rolled back and has not changed since', async (t) => {
  const s = await begun();
  await order(s, create('a'));
  await s.wait((await connect(s)).put('a', 'old', 'v'));
  const putBack = s.cluster.takeImages();
  await order(s, { op: 'removeBucket', name: 'a' }, create('a'), { op: 'settings', set: { minShards: 3 } });
  await s.untilSettled('a shard is split');
  const [reader, replicaReader, scanner] = [await connect(s), await connect(s), await connect(s)];
  await rollBack(s, putBack);
  t.is(textOf(await s.wait(reader.get('a', 'old'))), 'v');
  t.is(textOf(await s.wait(replicaReader.get('a', 'old', { consistency: 'one' }))), 'v');
  t.deepEqual(await s.wait(keysOf(scanner, 'a')), ['old']);
});

test('a lagging node neither reverts a client to its older map nor refuses the client', async (t) => {
  const s = await begun();
  await order(s, create('a'));
  const client = await connect(s);
  await s.wait(client.put('a', 'k', 'v'));
  await s.runFor(500);
  const { network } = s.cluster;
  const cut = (one: string, others: readonly string[]): void => {
    for (const other of others) {
      network.cutLink(one, other, 0);
      network.cutLink(other, one, 0);
    }
  };
  // The partitioned node stays manager for a moment. The next manager starts a branch that this node does not know.
  const lagging = String(s.map.system.replicas[0]?.nodeId);
  const others = ['n1', 'n2', 'n3'].filter((id) => id !== lagging);
  cut(lagging, others);
  await s.runFor(2000);
  await order(s, create('b'));
  const bucket = await s.wait(client.bucketNamed('b'));
  t.is(s.map.branches?.length, 2);
  for (let round = 0; round < 10; round++) await s.wait(client.map());
  cut('c1', others);
  t.true((await s.wait(client.map())).map.epoch < s.map.epoch);
  await s.runFor(1500);
  t.deepEqual(await s.wait(client.bucketNamed('b')), bucket);
  t.is(textOf(await s.wait(client.get('a', 'k', { consistency: 'one' }))), 'v');
});

test('a session that is ahead of a rolled-back shard is served at level one', async (t) => {
  const s = await begun();
  await order(s, create('a'));
  const client = await connect(s);
  await s.wait(client.put('a', 'k', 'old'));
  const putBack = s.cluster.takeImages();
  for (let round = 0; round < 30; round++) await s.wait(client.put('a', 'k', 'lost'));
  await rollBack(s, putBack);
  t.is(textOf(await s.wait(client.get('a', 'k', { consistency: 'one' }))), 'old');
});

test('a write that the lost history may have applied is not sent to the new one', async (t) => {
  const s = await begun();
  await order(s, create('a'));
  const [client, witness] = [await connect(s), await connect(s)];
  await s.wait(client.put('a', 'n', '0'));
  for (const { id } of s.cluster.nodes) s.cluster.network.cutLink(id, 'c1', Number.POSITIVE_INFINITY);
  const outcome = client.incr('a', 'n').catch(({ code, happened }) => [code, happened]);
  await s.runFor(200);
  await foundAnew(s, 2);
  s.healPartitions();
  await order(s, create('a'));
  t.deepEqual(await s.wait(outcome), ['TIMEOUT', 'unknown']);
  t.is(await s.wait(witness.get('a', 'n')), undefined);
});

test('a scan in progress does not continue in another history', async (t) => {
  const s = await begun();
  await order(s, create('a'));
  const client = await connect(s);
  const pairs = Array.from({ length: 400 }, (_, at) => [`k${at}`, 'x'.repeat(4000)] as const);
  await s.wait(client.putMany('a', pairs));
  const scan = client.scan('a')[Symbol.asyncIterator]();
  t.false((await s.wait(scan.next())).done);
  await foundAnew(s, 2);
  await order(s, create('x'), create('a'));
  const rest = async (): Promise<void> => {
    while (!(await scan.next()).done);
  };
  await t.throwsAsync(s.wait(rest()), { code: 'NOT_FOUND', message: /recreated or rolled back/ });
});

/** Each manager makes one change, which begins a branch. */
async function changeManagers(s: ClusterScenario, count: number): Promise<void> {
  const admin = await connect(s);
  const branches = (): number =>
    s.cluster.clusterChecks.changes.filter(({ branchMark }) => branchMark !== undefined).length;
  const wanted = branches() + count;
  for (let at = 0; branches() < wanted; at++) {
    if (at > 4 * count) throw new Error(`only ${branches()} of ${wanted} branches`);
    // The administrator's call polls, and so can miss for seconds a leader that hands the shard back to the preferred one.
    await s.until(() => s.cluster.leaderOf(systemShardId) !== undefined, 5000, 'there is a manager');
    const { host, process, id } = s.cluster.manager;
    const group = [...(host?.replicas() ?? [])].find(({ shardId }) => shardId === systemShardId);
    const successor = s.cluster.nodes.filter((node) => node.id !== id)[at % 2];
    if (group === undefined || successor === undefined) throw new Error('the manager has no successor');
    process?.run(() => {
      group.raft.transferLeadership(group.voterOn(successor.id), process.clock.nowMs());
      host?.markGroupForTurn(group);
    });
    await s.until(() => !group.raft.isLeader, 5000, 'the manager steps down');
    await s.wait(admin.admin.manage({ op: 'settings', set: { maxMoves: 20 + (at % 2) } }));
  }
  await s.runFor(500);
}

// Requests carry three branches, and a map keeps 64.
for (const managers of [5, 70]) {
  test(`a client that was idle during ${managers} changes of the manager is served`, async (t) => {
    const s = await begun();
    await order(s, create('a'), create('l', leaderless), index('a'));
    const clients: RoutedClient[] = [];
    for (const _ of calls) clients.push(await connect(s));
    await s.wait((await connect(s)).put('a', 'seed', value));
    await changeManagers(s, managers);
    for (const [at, [call, expected]] of calls.entries())
      t.deepEqual(await s.wait(call(clients[at] as RoutedClient)), expected, `call ${at}`);
  });
}
