/**
 * Goal: with three of five nodes lost, a forced recovery keeps all that the survivors had, and the lost nodes cannot come back with their data.
 * Method: the lost nodes are those of one shard. The expected keys follow from their ring positions. docs/backup.md has two of three.
 */
import { rmSync } from 'node:fs';
import t from '#tap';
import { ringHash } from '../../../src/protocol/ring/index.js';
import type { MapShard } from '../../../src/protocol/wire/index.js';
import { readyCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const cluster = await readyCluster(t, { nodes: 5, shards: 6, inProcess: true, timeoutMs: 30_000 });
const client = await cluster.client();
const recover = (...args: string[]) => cluster.kvctl(['cluster', 'recover', '--timeout', '10s', ...args]);

const keys = Array.from({ length: 60 }, (_, at) => `key-${at}`).sort();
await cluster.output('bucket', 'create', 'carts', '--mode', 'leaderless');
for (const key of keys) {
  await client.put('default', key, key);
  // A replica that is slow for a moment counts as down.
  await until(`all replicas have ${key}`, () => client.put('carts', key, key, { writeQuorum: 3, strict: true }));
}
await until('every replica has every entry', async () => {
  const replicas = (await Promise.all(cluster.nodeIds.map((id) => client.admin.nodeStatus(id)))).flatMap(
    (s) => s.shards,
  );
  return replicas.every((a) => replicas.every((b) => a.shardId !== b.shardId || a.appliedIndex === b.lastIndex));
});

const { map } = await client.map();
const homesOf = ({ replicas }: MapShard): string[] => replicas.map(({ nodeId }) => nodeId);
const lost = homesOf(map.shards[0] as MapShard).sort();
const [first, second, third] = lost as [string, string, string];
const lostShards = map.shards.filter((shard) => homesOf(shard).every((node) => lost.includes(node)));
const isLost = (key: string): boolean =>
  lostShards.some(
    ({ arcStart, arcEnd }) => ringHash(Buffer.from(key)) >= arcStart && ringHash(Buffer.from(key)) < arcEnd,
  );
const left = keys.filter((key) => !isLost(key));
const lostKey = keys.find(isLost) as string;

async function scanned(): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of client.scan('default')) values.push(value.toString());
  return values;
}

await t.test(
  'recovery is refused while a named node responds, nothing needs it, or an unnamed node is silent',
  async (t) => {
    t.match(await recover('--lost', first, '--yes'), { code: 4, stderr: `still running: ${first}` });
    await cluster.signal(first, 'SIGKILL');
    t.match(await recover('--lost', first, '--yes'), { code: 4, stderr: 'every shard has a majority' });
    await Promise.all([second, third].map((node) => cluster.signal(node, 'SIGKILL')));
    t.match(await recover('--lost', `${first},${second}`, '--yes'), { stderr: `${third} does not respond` });
    t.equal((await client.map()).map.recovery, undefined);
    const { code, stdout } = await cluster.kvctl(['status']);
    t.equal(code, 5);
    t.match(stdout.toString(), `\`kvctl cluster recover --lost ${lost.join(',')}\``);
  },
);

await t.test('the survivors serve their keys, and a range without a survivor stays unavailable', async (t) => {
  const { code, stdout, stderr } = await recover('--lost', lost.join(','), '--yes', '-o', 'json');
  t.equal(code, 0, stderr);
  const { shards } = JSON.parse(stdout.toString()) as { shards: { id: number; outcome: string }[] };
  const outcomeOf = (shard: MapShard): string | undefined =>
    ['lost', 'forced', 'majority'][homesOf(shard).filter((node) => !lost.includes(node)).length];
  t.same(
    shards.map(({ outcome }) => outcome),
    [map.system, ...map.shards].map(outcomeOf),
  );
  for (const bucket of ['default', 'carts'])
    for (const key of left) t.equal((await client.get(bucket, key))?.value.toString(), key);
  for (const key of left) await client.put('carts', key, 'written with fewer replicas than its quorum');
  // The error gives the reason only if a node has answered the last attempt before the timeout.
  const unavailable = await until('kvctl says why the key is unavailable', async () => {
    const result = await cluster.kvctl(['get', lostKey, '--timeout', '3s']);
    return (result.code === 0 || result.stderr.includes('survived the recovery')) && result;
  });
  t.match(unavailable, { code: 5, stderr: 'survived the recovery' });
  for (const command of [['status'], ['cluster', 'status']]) {
    const status = await cluster.kvctl(command);
    t.equal(status.code, command.length === 1 ? 5 : 1);
    t.match(
      status.stdout.toString(),
      /problem: no replica of shard .*Add 1 more.*warning: after the recovery, no lock is granted/s,
    );
  }
});

await t.test('with --empty that range takes writes', async (t) => {
  t.match(await recover('--empty', '--yes'), { code: 0, stderr: 'NO SURVIVOR: it is recreated empty' });
  t.same(await scanned(), left);
  await client.put('default', lostKey, lostKey);
});

await t.test('locks are held back until they are released', async (t) => {
  const held = await cluster.kvctl(['lock', 'job', '--wait', '1s', '--', 'true']);
  t.not(held.code, 0);
  t.match(held.stderr, '--release-locks');
  t.equal((await recover('--release-locks')).code, 0);
  t.equal((await cluster.kvctl(['lock', 'job', '--', 'true'])).code, 0);
});

await t.test('the lost nodes exit with their data, and join without them', async (t) => {
  t.same(await Promise.all(lost.map((node) => cluster.startNode(node).exited)), [2, 2, 2]);
  for (const node of lost) t.match(cluster.logOf(node), `was recovered without ${node}`);
  rmSync(cluster.dataDirectoryOf(first), { recursive: true });
  cluster.startNode(first);
  await until('every shard has three replicas', async () => {
    const { shards } = (await client.map()).map;
    return shards.every(({ replicas, adding }) => replicas.length === 3 && adding === undefined);
  });
  await until('the cluster is well', async () => (await cluster.kvctl(['status'])).code === 0);
  t.same(await scanned(), [...left, lostKey].sort());
});
