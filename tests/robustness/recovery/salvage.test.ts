/**
 * Goal: with three of five nodes lost, kvctl saves exactly what the other two have, and names the rest.
 * Method: the lost nodes are those of one shard, and a survivor is restarted. The expected keys follow from their ring positions.
 */
import { join } from 'node:path';
import t from '#tap';
import { ringHash } from '../../../src/protocol/ring/index.js';
import type { MapShard } from '../../../src/protocol/wire/index.js';
import { readyCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const cluster = await readyCluster(t, { nodes: 5, shards: 6, inProcess: true });
const client = await cluster.client();
const [usual, saved] = [join(cluster.directory, 'backups'), join(cluster.directory, 'backups-salvage')];
const one = ['--consistency', 'one'];

const keys = Array.from({ length: 60 }, (_, at) => `key-${at}`).sort();
const valueFor = (key: string): string => JSON.stringify({ email: key, padding: 'x'.repeat(20_000) });
await cluster.output('bucket', 'create', 'users');
await cluster.output('bucket', 'index', 'users', 'email', '$.email', '--unique');
await cluster.output('bucket', 'create', 'carts', '--mode', 'leaderless');
await cluster.output('backup', 'create', usual);
await Promise.all(
  keys.flatMap((key) => [
    client.put('users', key, valueFor(key)),
    // A replica that is slow for a moment counts as down.
    until(`all replicas have ${key}`, () => client.put('carts', key, key, { writeQuorum: 3, strict: true })),
  ]),
);
const untilApplied = () =>
  until('all replicas have applied all entries', async () => {
    const replicas = (await Promise.all(cluster.nodeIds.map((node) => client.admin.nodeStatus(node)))).flatMap(
      (s) => s.shards,
    );
    return replicas.every((replica) =>
      replicas.every((other) => other.shardId !== replica.shardId || replica.appliedIndex === other.lastIndex),
    );
  });
await untilApplied();
// A follower records on its disk that an entry is committed when it writes the next one.
await client.putMany(
  'other',
  keys.map((key) => [key, key] as const),
);

const { map } = await client.map();
const homesOf = ({ replicas }: MapShard): string[] => replicas.map(({ nodeId }) => nodeId);
const lostNodes = homesOf(map.shards[0] as MapShard);
const lostShards = map.shards.filter((shard) => homesOf(shard).every((node) => lostNodes.includes(node)));
const isIn = (key: string, { arcStart, arcEnd }: MapShard): boolean =>
  ringHash(Buffer.from(key)) >= arcStart && ringHash(Buffer.from(key)) < arcEnd;
const left = keys.filter((key) => !lostShards.some((shard) => isIn(key, shard)));
const restarted = cluster.nodeIds.find((node) => !lostNodes.includes(node)) as string;

await untilApplied();
await Promise.all([...lostNodes, restarted].map((node) => cluster.signal(node, 'SIGKILL')));
cluster.startNode(restarted);
await cluster.untilLogged(restarted, '"serving"');

await t.test('failed reads say how to proceed, and buckets are listed', async (t) => {
  // On a slow machine the second may pass before kvctl has the map.
  const counted = await until('kvctl reaches a survivor', async () => {
    const result = await cluster.kvctl(['count', '-b', 'users', '--timeout', '1s']);
    return result.stderr.includes('UNREACHABLE') ? undefined : result;
  });
  t.match(counted.stderr, /NO_LEADER|TIMEOUT/);
  t.match(counted.stderr, /`--consistency one`.*`kvctl cluster recover`/s);
  t.match(await cluster.output('bucket', 'ls', ...one), /users.*carts|carts.*users/s);
});

await t.test('an export names the lost ranges, and saves the others with --partial', async (t) => {
  const refused = await cluster.kvctl(['export', '-b', 'users', ...one]);
  t.same([refused.code, refused.stdout.length], [5, 0]);
  for (const { id } of lostShards) t.match(refused.stderr, `shard ${id} (`);
  t.ok(left.length > 0 && left.length < keys.length);
  for (const bucket of ['users', 'carts']) {
    const { code, stdout, stderr } = await cluster.kvctl(['export', '-b', bucket, ...one, '--partial']);
    t.equal(code, 8, stderr);
    t.match(stderr, /the export is incomplete/);
    t.notMatch(stderr, 'does not serve', 'the restarted node serves its copies too');
    const lines = stdout.toString().trim().split('\n');
    t.same(
      lines.map((line) => JSON.parse(line).key),
      left,
    );
  }
});

await t.test('a backup has the same keys, is marked, and can be restored', async (t) => {
  const beside = await cluster.kvctl(['backup', 'create', usual, ...one]);
  t.equal(beside.code, 4);
  t.match(beside.stderr, `kvctl backup create --consistency one '${saved}'`);
  t.equal((await cluster.kvctl(['backup', 'create', saved, ...one])).code, 5);

  const created = await cluster.kvctl(['backup', 'create', saved, ...one, '--partial', '--rate', '20MB', '-o', 'json']);
  t.equal(created.code, 8, created.stderr);
  const { consistency, missing } = JSON.parse(created.stdout.toString());
  t.equal(consistency, 'one');
  t.same(
    missing,
    lostShards.map((shard) => ({
      shard: shard.id,
      arcStart: shard.arcStart,
      arcEnd: shard.arcEnd,
      nodes: homesOf(shard),
    })),
  );
  const verified = await cluster.kvctl(['backup', 'verify', saved]);
  t.equal(verified.code, 0);
  t.match(verified.stderr, /was taken with --consistency one.*is incomplete/s);

  for (const node of lostNodes) cluster.startNode(node);
  await Promise.all(lostNodes.map((node) => cluster.untilLogged(node, '"serving"')));
  await until('every shard has a leader', async () => {
    const statuses = await Promise.all(cluster.nodeIds.map((node) => client.admin.nodeStatus(node)));
    const led = statuses.flatMap(({ shards }) => shards.filter(({ role }) => role === 'leader'));
    return [map.system, ...map.shards].every(({ id }) => led.some(({ shardId }) => shardId === id));
  });
  await cluster.output('bucket', 'create', 'proof-of-a-manager');
  const restored = await cluster.kvctl(['backup', 'restore', saved, '--replace']);
  t.equal(restored.code, 0, restored.stderr);
  t.match(restored.stderr, /is incomplete/);
  const after = await cluster.client();
  const values: string[] = [];
  for await (const { value } of after.scan('users')) values.push(value.toString());
  t.same(values, left.map(valueFor));
  t.match(restored.stdout.toString(), `carts: ${left.length} keys`);
  await t.rejects(after.put('users', 'twin', valueFor(left[0] as string)), { code: 'NOT_UNIQUE' });
});
