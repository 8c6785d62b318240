/** Goal: the number of replicas changes on a running cluster, and leaders follow the preferred region. Method: kvctl on three real nodes. */
import t from '#tap';
import { replicaNodesOf } from '../../../src/node/cluster/placement/planning.js';
import { allShards, isMoving } from '../../../src/protocol/wire/index.js';
import { fetchMap } from '../../../src/router/admin-tasks/index.js';
import { readyCluster } from '../../support/cluster.js';
import { missingKeys } from '../../support/real-cluster/missing-keys.js';
import { until } from '../../support/until.js';

const shards = 2;
const cluster = await readyCluster(t, { inProcess: true, shards });
const client = await cluster.client();

t.test('shards get one replica, then three again, and no key is lost', async (t) => {
  const written = new Map<string, string>();
  for (const replication of [1, 3]) {
    await cluster.output('cluster', 'set', `replication=${replication}`, 'maxMoves=8');
    const pairs = Array.from({ length: 20 }, (_, at): [string, string] => [`${replication}/${at}`, `${at}`]);
    await client.putMany('default', pairs);
    for (const [key, value] of pairs) written.set(key, value);
    await until(`every shard has ${replication} replicas`, async () =>
      allShards(await fetchMap(client, 60_000)).every(
        (shard) => !isMoving(shard) && replicaNodesOf(shard).length === replication,
      ),
    );
    t.same(await missingKeys(client, written), [], `with ${replication}`);
  }
});

t.test('all leaders move to the preferred region', async (t) => {
  for (const [node, region] of Object.entries({ n1: 'eu', n2: 'eu', n3: 'us' })) {
    await cluster.output('node', 'set', node, '--region', region);
  }
  await cluster.output('cluster', 'set', 'leaderRegions=us');
  const leadsAll = async (): Promise<boolean> =>
    (await client.admin.nodeStatus('n3')).shards.filter(({ shardId, role }) => shardId > 0 && role === 'leader')
      .length === shards;
  await t.resolves(until('n3 leads every shard', leadsAll));
});
