/**
 * Goal: `ringraft/testing` gives a store that is clean after every reset, has faults that take effect, and leaves nothing behind.
 * Method: one secured cluster of three nodes, and single nodes in processes that are killed.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../../src/base/index.js';
import { connect, json, type Store } from '../../../src/client/sdk/index.js';
import { procStatFields } from '../../../src/tools/local-cluster/index.js';
import { startTestCluster, type TestClusterOptions } from '../../../src/tools/testing/index.js';
import { runCommand } from '../../support/deployment/installed.js';
import { hangGuardMs } from '../../support/hang-guard.js';
import { processesWith } from '../../support/real-cluster/process-stats.js';
import { inDirectory } from '../../support/temporary-directory.js';
import { until } from '../../support/until.js';

const parentOf = (pid: number | undefined): number => Number(procStatFields(pid as number)[1]);

const cluster = await startTestCluster({
  shards: 2,
  buckets: {
    users: { indexes: { email: { on: '$.email', unique: true }, age: '$.age' } },
    log: { kind: 'ordered', ttl: '1h', indexes: [{ name: 'level', on: '$.level' }] },
    carts: { kind: 'leaderless' },
  },
  secure: { applications: { shop: ['users', 'log', 'carts'] } },
});
t.teardown(() => cluster.stop());
const admin = await cluster.connect({ timeout: hangGuardMs });
const shop = await cluster.connect({ application: 'shop', timeout: hangGuardMs });
/** `cluster` does not know this client, and cannot tell it of a reset. */
const own = await connect({ ...cluster.login(), timeout: hangGuardMs });
t.teardown(() => own.close());
const usersOf = (store: Store) => store.bucket('users', { codec: json<{ email: string; age: number }>() });
const anna = { email: 'anna@example.org', age: 30 };

t.test('an application has its own permissions', async (t) => {
  await t.rejects(shop.bucket('default').get('a'), { code: 'DENIED' });
  await t.rejects(cluster.connect({ application: 'toString' }), { code: 'BAD_REQUEST', message: /no application/ });
});

t.test('after a reset, connected clients find the buckets of the options, empty', async (t) => {
  const planned = await admin.admin.buckets();
  t.match(planned, [
    { name: 'default' },
    { name: 'users', indexes: [{ name: 'age' }, { name: 'email', unique: true }] },
    { name: 'log', kind: 'ordered', ttlMs: 3_600_000, indexes: [{ name: 'level', on: '$.level' }] },
    { name: 'carts', kind: 'leaderless' },
  ]);
  await admin.admin.createBucket('extra');
  await admin.admin.dropIndex('users', 'age');
  await admin.admin.changeBucket('log', { ttl: '2h' });
  for (const store of [own, shop]) {
    const [users, log, carts] = [usersOf(store), store.bucket('log'), store.bucket('carts')];
    await users.put('anna', anna, { requestId: 'first' });
    await log.put('a', 'x');
    await carts.put('a', 'x');
    const held = await log.lock('job', { ttl: '6s' });
    await cluster.reset();
    t.equal(await users.count(), 0);
    t.equal(await users.findCount({ age: 30 }), 0);
    t.equal(await carts.get('a'), undefined);
    t.equal((await log.put('a', 'x')).revision, 1);
    await (await log.lock('job', { wait: 0 })).release();
    await until('the old lock is lost', () => !held.isHeld);
    await users.put('anna', { ...anna, age: 31 }, { requestId: 'first' });
    t.equal((await users.get('anna'))?.value.age, 31, 'the request id is forgotten');
    await t.rejects(users.put('bert', anna), { code: 'NOT_UNIQUE' });
  }
  t.same(await admin.admin.buckets(), planned);
});

t.test('a reset replaces all buckets in one change of the map', async (t) => {
  const epoch = async (): Promise<number> => (await admin.admin.map()).map.epoch;
  await shop.bucket('log').put('a', 'x');
  const before = await epoch();
  await cluster.reset();
  const response = await admin.admin.manage({ op: 'history', limit: 100 });
  const changes = 'changes' in response ? response.changes.filter((change) => change.epoch > before) : [];
  t.same(
    changes.map(({ kind }) => kind).filter((kind) => kind === 'bucketCreated' || kind === 'bucketRemoved'),
    ['bucketCreated'],
  );
  t.equal((await shop.bucket('log').put('b', 'x')).revision, 1);
  await usersOf(shop).put('anna', { ...anna, age: 31 });
  await t.rejects(usersOf(shop).put('bert', anna), { code: 'NOT_UNIQUE' });
});

t.test('faults take effect, and a reset heals them', async (t) => {
  const users = usersOf(admin);
  const choice = { bucket: 'users', key: 'anna' };
  const killed = await cluster.killLeader(choice);
  await t.rejects(admin.admin.nodeStatus(killed, 500));
  t.equal((await users.get('anna'))?.value.age, 31);
  const next = await cluster.leaderOf(choice);
  t.not(next, killed);

  await cluster.partition(next);
  await t.rejects(users.put('anna', anna, { timeout: 500 }), 'one node of three takes no write');
  await t.rejects(cluster.leaderOf(choice), { code: 'BAD_REQUEST', message: /a majority of its nodes/ });
  await cluster.restart(killed);
  t.equal((await users.get('anna'))?.value.email, anna.email);

  await cluster.reset();
  for (const node of cluster.nodes) t.equal((await admin.admin.nodeStatus(node)).nodeId, node);
  t.equal(await usersOf(shop).get('anna'), undefined);
});

t.test('the leader of a key is that of its shard', async (t) => {
  await admin.admin.manage({ op: 'settings', set: { leaders: 'spread' } });
  const { map } = await admin.admin.map();
  const applied = async (): Promise<readonly number[]> => {
    const leaders = await Promise.all(map.shards.map(({ id }) => cluster.leaderOf({ shard: id })));
    const statuses = await Promise.all(leaders.map((node) => admin.admin.nodeStatus(node)));
    return map.shards.map(({ id }, at) => statuses[at]?.shards.find(({ shardId }) => shardId === id)?.lastIndex ?? 0);
  };
  const writes = 10;
  for (const bucket of ['default', 'log']) {
    const before = await applied();
    for (let count = 0; count < writes; count++) await admin.bucket(bucket).put('key', 'x');
    const grown = (await applied()).map((index, at) => index - (before[at] as number));
    const written = grown.indexOf(Math.max(...grown));
    const leaders = await until('the two shards have different leaders', async () => {
      const look = () => Promise.all(map.shards.map(({ id }) => cluster.leaderOf({ shard: id })));
      const [earlier, ofKey, later] = [await look(), await cluster.leaderOf({ bucket, key: 'key' }), await look()];
      return earlier[0] !== earlier[1] && earlier.join() === later.join() && { ofKey, ofShard: earlier[written] };
    });
    t.equal(leaders.ofKey, leaders.ofShard, bucket);
  }
});

t.test('wrong arguments are refused by name', async (t) => {
  await t.rejects(cluster.kill('n7'), { code: 'BAD_REQUEST', message: /no node "n7"; it has n1, n2, n3/ });
  await t.rejects(cluster.leaderOf({ shard: 9 }), { code: 'BAD_REQUEST', message: /no shard 9/ });
  await t.rejects(cluster.leaderOf({ bucket: 'nope', key: 'a' }), { code: 'NOT_FOUND' });
  await t.rejects(cluster.killLeader({ bucket: 'carts', key: 'a' }), { code: 'BAD_REQUEST', message: /leaderless/ });
  for (const [options, message] of [
    [{ node: 1 }, /unknown option "?node/],
    [{ nodes: 0 }, /nodes must be an integer from 1/],
    [{ buckets: { a: { indexes: { b: { unique: true } } } } }, /"on" of index b/],
    [{ buckets: { a: { indexes: [{ on: '$.b' }] } } }, /name of an index of bucket a/],
    [{ secure: { applications: { shop: 'orders' } } }, /application shop must be an array of strings/],
    [{ secure: { applications: { shop: ['a.*'] } } }, /invalid grant "a\.\*": use BUCKET/],
  ] as const) {
    await t.rejects(startTestCluster(options as TestClusterOptions), { code: 'BAD_REQUEST', message });
  }
});

t.test('stop leaves nothing, and later calls are refused', async (t) => {
  t.equal(processesWith(cluster.directory).length, 4);
  await cluster[Symbol.asyncDispose]();
  t.same([processesWith(cluster.directory), existsSync(cluster.directory)], [[], false]);
  await t.rejects(shop.bucket('users').get('a'), { code: 'CLOSED' });
  await t.rejects(cluster.reset(), { code: 'CLOSED' });
});

const starting = `import { startTestCluster } from 'ringraft/testing';
const cluster = await startTestCluster({ nodes: 1, shards: 1 });`;

/** Runs a test program in a process group of its own, with a temporary directory of its own. */
function startProgram(directory: string, source: string) {
  const env = { ...process.env, TMPDIR: directory };
  const args = ['--input-type=module', '-e', source];
  return spawn(process.execPath, args, { cwd: packageRoot(), env, detached: true, stdio: ['pipe', 'pipe', 'inherit'] });
}

const untilNothingIn = (directory: string): Promise<boolean> =>
  until('nothing is left', () => processesWith(directory).length + readdirSync(directory).length === 0);

t.test('nothing is left when the process group of a test is killed, even during the start', (t) =>
  inDirectory('killed', async (directory) => {
    const program = startProgram(directory, starting);
    await until('a node runs', () => processesWith(directory).length === 2);
    process.kill(-(program.pid as number), 'SIGKILL');
    t.ok(await untilNothingIn(directory));
  }),
);

t.test('nothing is left when the supervisor is killed', (t) =>
  inDirectory('killed', async (directory) => {
    const program = startProgram(directory, `${starting.replace(/;$/, '')}.catch(({ code }) => console.log(code));`);
    const printed = once(program.stdout, 'data');
    await until('nats-server runs', () => processesWith(directory).length > 0);
    process.kill(parentOf(processesWith(directory)[0]), 'SIGKILL');
    t.equal(String(await printed).trim(), 'CLOSED');
    t.ok(await untilNothingIn(directory));
  }),
);

t.test('a test process that does not stop its cluster ends, and leaves nothing', (t) =>
  inDirectory('forgotten', async (directory) => {
    t.same(await once(startProgram(directory, starting), 'exit'), [0, null]);
    t.ok(await untilNothingIn(directory));
  }),
);

t.test('a nats-server that cannot be started is named', (t) =>
  inDirectory('missing', async (directory) => {
    const variables = [`TMPDIR=${directory}`, `NATS_SERVER=${join(directory, 'none')}`];
    const args = [process.execPath, '--input-type=module', '-e', starting];
    const { stderr } = await runCommand(packageRoot(), 'env', ...variables, ...args);
    t.match(stderr, /nats-server of the test cluster could not be started: .*none ENOENT/);
    t.same(readdirSync(directory), []);
  }),
);
