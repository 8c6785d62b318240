/**
 * Goal: `kvctl cluster set replication` works on a real cluster under load, and so do hosts and regions. Method: five nodes; writers check
 * at every level what they wrote, while the shards get five replicas, then one, then three.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import type { Consistency } from '../../../../src/protocol/calls/index.js';
import { allShards, type ClusterMap, isMoving } from '../../../../src/protocol/wire/index.js';
import { fetchMap } from '../../../../src/router/admin-tasks/index.js';
import { readyCluster } from '../../../support/cluster.js';
import { until } from '../../../support/until.js';

const workerPauseMs = 10;

const cluster = await readyCluster(t, { nodes: 5, shards: 4 });
const client = await cluster.client(120_000);

const untilPlaced = (holds: (nodes: readonly string[], map: ClusterMap) => boolean): Promise<unknown> =>
  until('the replicas are in place', async () => {
    const map = await fetchMap(client, 120_000);
    return allShards(map).every((shard) => !isMoving(shard) && holds(replicaNodesOf(shard), map));
  });

/** Resolves with the number of rounds, or with the error. */
async function work(consistency: Consistency, goesOn: () => boolean): Promise<number | Error> {
  let round = 0;
  try {
    for (; goesOn(); round++) {
      const key = `${consistency}-${round % 50}`;
      await client.put('default', key, Buffer.from(String(round)));
      const read = (await client.get('default', key, { consistency }))?.value.toString();
      if (read !== String(round)) return new Error(`${key} is ${read}, and was written as ${round}`);
      await sleep(workerPauseMs);
    }
  } catch (error) {
    return error as Error;
  }
  return round;
}

t.test('shards get five replicas, one, and three, and no operation fails', async (t) => {
  await cluster.output('bucket', 'create', 'carts', '--mode', 'leaderless', '--merge', 'newest');
  const carts = Array.from({ length: 40 }, (_, at) => `cart-${at}`);
  for (const key of carts) await client.put('carts', key, Buffer.from(key), { writeQuorum: 3 });
  let goesOn = true;
  const workers = (['linearizable', 'lease', 'quorum'] as const).map((level) => work(level, () => goesOn));
  try {
    const grown = await cluster.kvctl(['cluster', 'set', 'replication=5', 'maxMoves=8']);
    t.match(grown.stdout.toString(), /replication=5/);
    t.match(grown.stderr, /bucket carts writes to 2 and reads from 2 of 5 nodes/);
    await untilPlaced(({ length }) => length === 5);
    await t.rejects(cluster.output('cluster', 'set', 'replication=1'), /factor to 1: leaderless bucket carts/);
    await cluster.output('bucket', 'config', 'carts', '--write-quorum', '1', '--read-quorum', '1');
    for (const replication of [1, 3]) {
      await cluster.output('cluster', 'set', `replication=${replication}`);
      await untilPlaced(({ length }) => length === replication);
    }
  } finally {
    goesOn = false;
  }
  for (const rounds of await Promise.all(workers)) t.ok(typeof rounds === 'number' && rounds > 0, `rounds: ${rounds}`);
  await client.map();
  const found = await Promise.all(carts.map((key) => client.get('carts', key, { readQuorum: 3 })));
  t.same(
    found.map((item) => item?.value.toString()),
    carts,
  );
});

t.test('a node configured with the initial replication factor starts', async (t) => {
  await cluster.output('cluster', 'set', 'replication=5');
  await untilPlaced(({ length }) => length === 5);
  await cluster.signal('n2', 'SIGTERM');
  const { exited } = cluster.startNode('n2');
  const serves = cluster.untilLed(() => cluster.logOf('n2').includes('"serving"')).then(() => 'serves');
  t.equal(await Promise.race([exited, serves]), 'serves');
  t.match(await cluster.output('cluster', 'settings'), /replication +5/);
});

t.test('hosts and regions are set, listed, planned with, and warned of', async (t) => {
  await cluster.output('cluster', 'set', 'replication=3');
  const regions = { n1: 'eu', n2: 'eu', n3: 'eu', n4: 'us', n5: 'us' };
  for (const [node, region] of Object.entries(regions)) await cluster.output('node', 'set', node, '--region', region);
  for (const node of ['n1', 'n2']) await cluster.output('node', 'set', node, '--host', 'm1', '--zone', 'z1');
  await untilPlaced((nodes, map) => {
    const isKnown = map.nodes.filter(({ host }) => host === 'm1').length === 2;
    return isKnown && nodes.length === 3 && !(nodes.includes('n1') && nodes.includes('n2'));
  });
  t.match(await cluster.output('node', 'ls'), /REGION +ZONE +HOST.*n2 [^\n]* eu +z1 +m1/s);
  const status = await cluster.kvctl(['cluster', 'status']);
  t.match(status.stdout.toString(), /warning: 5 of 5 shards .* one region/);
  t.match(await cluster.output('ring', 'plan', '--add', 'n6:z6:host=m6:region=asia'), /n6 +asia +z6 +m6 +1 +0 +\+4/);
  await t.rejects(cluster.output('ring', 'plan', '--add', 'n6:z6'), /the cluster has regions, so n6 needs one/);
});
