/**
 * Goal: a rolling upgrade of a released cluster under load goes unnoticed: no operation fails, nothing is lost, and
 * nothing is applied twice.
 * Method: the last release bootstraps a cluster and writes data of every kind. This build's nodes take over its
 * directories one after another, while programs of the release and of this build work on it. Clients and kvctl must get
 * no error, and neither must plain requests, which are never sent again. The load includes the transactions of
 * `transfers.ts`, and goes on while the leaders are packed and the leading node restarts.
 */
import t from '#tap';
import { clientDoor, connectTo, kvctlDoor, requestDoor } from './doors.js';
import { untilLevel } from './feature-level.js';
import { startReleasedCluster, storeFeatures } from './features/index.js';
import { UpgradeLoad } from './load.js';
import { contendForLock } from './lock-contention.js';
import { type Build, lastRelease, presentBuild, releasedBuild, spreadLeaders } from './releases.js';
import { copyReplica, passLeadership, replaceNode, untilOneReceiver, untilTrimmed } from './replacement.js';
import { storeData, storedDataDifferences } from './stored-data.js';
import { startTransfers } from './transfers.js';

t.test(`a rolling upgrade from release ${lastRelease.version} under load`, async (t) => {
  const [released, present] = [await releasedBuild(lastRelease), await presentBuild()];
  // Each node must lead a shard to send a snapshot of it.
  const cluster = await startReleasedCluster(t, released, { settings: spreadLeaders(released) });
  const { url } = cluster.nats;
  const client = await connectTo(url, released);
  t.teardown(() => client.close());
  const checkFeatures = await storeFeatures(t, cluster, released, { isRolling: true });
  const checkTransfers = await startTransfers(t, cluster, released, present);
  const stored = await storeData(client);
  await untilTrimmed(cluster, client);

  const load = new UpgradeLoad([
    await clientDoor(url, released),
    await clientDoor(url, present),
    await requestDoor(url, { retries: false }),
    kvctlDoor(cluster, released),
  ]);
  t.teardown(() => load.close());
  load.start();
  const checkLock = await contendForLock(t, cluster, [released, present]);
  const replace = async (id: string, build: Build): Promise<void> => {
    const step = `${id} is ${build === present ? 'upgraded' : 'downgraded'}`;
    const { log } = cluster.nodeOf(id);
    const code = await load.runStep(step, () => replaceNode(cluster, id, build));
    t.equal(code, 0, step, { log: log.join('').slice(-3000) });
  };
  const packLeaders = (step: string) =>
    load.runStep(step, async () => {
      await cluster.output('cluster', 'set', 'leaders=packed');
      return untilOneReceiver(cluster, client);
    });
  await replace('n1', present);
  await load.runStep('a released node sends a snapshot', () => copyReplica(cluster, client, { from: 'n2', to: 'n1' }));
  await load.runStep('an upgraded node sends a snapshot', () => copyReplica(cluster, client, { from: 'n1', to: 'n3' }));
  await load.runStep('leadership goes there and back', () => passLeadership(client, 'n1', 'n2'));
  await packLeaders('the leaders of a mixed cluster are packed');
  await replace('n2', present);
  // While one node runs the release, the others can be downgraded.
  await replace('n2', released);
  await replace('n2', present);
  await replace('n3', present);
  await load.runStep('the feature level rises', () => untilLevel(cluster, client, present.level));
  const receiver = await packLeaders('the leaders are packed');
  await load.runStep('the leading node restarts', async () => {
    const { log } = cluster.nodeOf(receiver);
    const code = await replaceNode(cluster, receiver, present);
    t.equal(code, 0, 'the leading node restarts', { log: log.join('').slice(-3000) });
    await untilOneReceiver(cluster, client);
  });
  await load.stop();
  await checkTransfers();
  // The stored settings are compared below.
  await cluster.output('cluster', 'set', 'leaders=spread');
  t.comment(`${load.operations} operations; the slowest, in ms: ${JSON.stringify(Object.fromEntries(load.slowestMs))}`);
  t.strictSame(load.failures, [], 'no operation failed');
  await checkLock();

  const reader = await clientDoor(url, released);
  t.teardown(() => reader.close());
  t.strictSame(await load.verify(reader), [], 'nothing written meanwhile is lost or there twice');
  t.strictSame(
    await storedDataDifferences(client, stored),
    [],
    'the client that was there before sees what was stored',
  );
  await checkFeatures(present);
});
