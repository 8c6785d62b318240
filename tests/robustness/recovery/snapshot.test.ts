/**
 * Goal: a node that was down for longer than the logs reach back catches up by snapshots, and then counts towards the
 * majority.
 */
import t from '#tap';
import { systemShardId } from '../../../src/base/index.js';
import { allShardsLed, readyCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

t.test('a node that missed more than the log keeps is brought back by a snapshot', async (t) => {
  const cluster = await readyCluster(t, { shards: 2, inProcess: true });
  const client = await cluster.client();
  await client.put('default', 'before', 'x');
  await cluster.signal('n3', 'SIGKILL');
  await cluster.untilLed((response) => response.leaders.every((leader) => leader !== null && leader !== 'n3'));
  const replicas = async () => {
    const statuses = await Promise.all(['n1', 'n2'].map((id) => client.admin.nodeStatus(id)));
    return statuses.flatMap(({ shards }) => shards.filter(({ shardId }) => shardId !== systemShardId));
  };
  const lastOfN3 = Math.max(...(await replicas()).map(({ lastIndex }) => lastIndex));
  const value = Buffer.alloc(256 * 1024, 7);
  for (let round = 0; round < 5; round++) {
    await client.putMany(
      'default',
      Array.from({ length: 20 }, (_, at) => [`large/${round}/${at}`, value] as const),
    );
  }
  await until('the logs begin after what n3 has', async () =>
    (await replicas()).every(({ firstIndex }) => firstIndex > lastOfN3 + 1),
  );
  cluster.startNode('n3');
  await cluster.untilLed(allShardsLed);
  const appliedOf = async (id: string): Promise<number> =>
    (await client.admin.nodeStatus(id)).shards.reduce((sum, shard) => sum + shard.appliedIndex, 0);
  const installed = async (): Promise<number> => (await client.admin.nodeStatus('n3')).counters.snapshotsInstalled ?? 0;
  await until('n3 has its snapshots', async () => (await installed()) >= 2);
  t.ok(await until('n3 has caught up', async () => (await appliedOf('n1')) <= (await appliedOf('n3'))));
  t.equal(await installed(), 2, 'one snapshot a shard');
  // With another node gone, every majority needs the restored replica.
  await cluster.signal('n1', 'SIGKILL');
  await cluster.untilLed((response) => response.leaders.every((leader) => leader !== null && leader !== 'n1'));
  t.ok((await client.get('default', 'large/4/19'))?.value.equals(value));
  t.equal((await client.get('default', 'before'))?.value.toString(), 'x');
});
