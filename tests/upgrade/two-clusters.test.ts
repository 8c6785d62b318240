/**
 * Goal: the rules for two clusters on one prefix hold while one of them, or both, run a release.
 * Method: clusters of one node share a NATS account. This build's clients use each of them.
 */
import t from '#tap';
import { readyCluster, type TestClusterOptions } from '../support/cluster.js';
import {
  checkCalls,
  checkWatches,
  natsConfigWith,
  openStore,
  startNodes,
  stopNodes,
  untilStatusSays,
} from '../support/real-cluster/two-clusters.js';
import { releasedBuild, releases } from './releases.js';

for (const release of releases.filter(({ version }) => ['0.4', '0.5'].includes(version))) {
  t.test(`beside a cluster of release ${release.version}`, async (t) => {
    const { kvd } = await releasedBuild(release);
    const start = async (options: TestClusterOptions) => {
      const settings = { jetstreamDomain: 'shop' };
      const cluster = await readyCluster(t, { nodes: 1, shards: 1, inProcess: true, settings, ...options });
      await cluster.untilSettled();
      await (await cluster.client()).put('default', 'owner', cluster.name);
      return cluster;
    };
    const old = await start({ name: 'old', kvd, natsConfig: natsConfigWith() });

    await t.test('a new cluster leaves the prefix and the domain to it', async (t) => {
      const fresh = await start({ name: 'fresh', sharedNats: old.nats });
      for (const subjects of ['kv.>', '$JS.shop.API.>'])
        t.equal(await untilStatusSays(fresh, `does not serve ${subjects}, because cluster old does`), 1);
      await checkWatches(t, await openStore(t, fresh, 'administrator'), fresh);
    });

    const other = await start({ name: 'other', kvd, sharedNats: old.nats });
    const application = await openStore(t, other, 'application');

    await t.test('between two such clusters, calls name a node, and a watch is refused', async (t) => {
      await checkCalls(t, application, other, old, 'both-old');
      const watch = application.store.bucket('default').watch({ key: 'owner' });
      await t.rejects(watch[Symbol.asyncIterator]().next(), { code: 'CONFIG' });
    });

    await t.test('an upgraded cluster goes on serving, and clients stay with theirs', async (t) => {
      await stopNodes(other);
      other.kvd = undefined;
      await startNodes(other);
      t.equal(await untilStatusSays(other, 'cluster old also serves kv.>'), 1);
      await checkCalls(t, application, other, old, 'connected-before');
      for (const [own, foreign] of [
        [other, old],
        [old, other],
      ] as const) {
        const program = await openStore(t, own, 'application');
        await checkCalls(t, program, own, foreign, `in-${own.name}`);
        await checkWatches(t, program, own);
      }
    });

    await t.test('a client goes on when the release takes the place of its cluster', async (t) => {
      await stopNodes(old);
      const { store } = await openStore(t, other, 'application');
      await stopNodes(other);
      const successor = await start({ name: 'other', kvd, sharedNats: old.nats });
      await store.bucket('default').put('after', 'v');
      t.equal(String((await (await successor.client()).get('default', 'after'))?.value), 'v');
    });
  });
}
