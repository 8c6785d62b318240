/**
 * Goal: a site that was away for longer than tombstones are kept resurrects no old value, and both sites eventually
 * collect their tombstones.
 * Method: two real clusters with delays of seconds instead of minutes, and a link that is cut.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from '#tap';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import type { TestCluster } from '../../../support/cluster.js';
import { readyCluster } from '../../../support/cluster.js';
import { SiteLink } from '../../../support/nats/site-link.js';
import { shortTimeoutBuild } from '../../../support/short-timeout-build.js';
import { until } from '../../../support/until.js';

const keys = Array.from({ length: 20 }, (_, at) => `k${at}`);
const nodes = 3;

/** The total number of tombstones that the nodes have collected. */
async function forgottenBy(cluster: TestCluster, client: DirectClient): Promise<number> {
  const all = await Promise.all(cluster.nodeIds.map((id) => client.admin.metrics(id)));
  return all.reduce((sum, text) => sum + Number(/deletions_forgotten_total\S* (\d+)/.exec(text)?.[1] ?? Number.NaN), 0);
}

async function deleteWhileAway(t: Test, splits: boolean): Promise<void> {
  const { kvd, remove } = shortTimeoutBuild({
    'node/leaderless/nodes/hybrid-clock.ts': { maxUpdateAgeMs: 4000, maxSkewMs: 1000 },
    'node/leaderless/anti-entropy/shared-tombstone-collector.ts': { intervalMs: 1000 },
    'kvd/mirror/site-tombstone-collector.ts': { collectIntervalMs: 1000 },
    'kvd/mirror/site-follower.ts': { maxMergeablePageAgeMs: 3000 },
  });
  t.teardown(remove);
  const link = await SiteLink.open();
  t.teardown(() => link.close());
  const paris = await readyCluster(t, { shards: 2, nodes, kvd });
  const oslo = await readyCluster(t, { shards: 2, nodes: 1, kvd });
  await Promise.all([paris.untilSettled(), oslo.untilSettled()]);
  link.forwardTo(paris.nats.url);
  const [here, there] = [await paris.client(), await oslo.client()];
  await oslo.output('mirror', 'create', 's', '--from', link.url, '--merge', 'siblings');
  await paris.output('mirror', 'create', 's', '--from', oslo.nats.url, '--merge', 'siblings');
  for (const key of keys) await here.put('s', key, 'old');
  const left = async () => (await Promise.all(keys.map((key) => there.get('s', key)))).filter(Boolean).length;
  await until('the other site has all keys', async () => (await left()) === keys.length);

  link.partition();
  for (const key of keys) await here.delete('s', key);
  // Each site comes back with a token from before the other's split.
  if (splits)
    for (const site of [paris, oslo]) for (const shard of ['1', '2']) await site.output('shard', 'split', shard);
  // Without the other site, all tombstones would be collected within this time.
  await sleep(30_000);
  t.equal(await left(), keys.length, 'the other site has not heard of it');
  t.equal(await forgottenBy(paris, here), 0, 'so it is said still');
  link.heal();
  await until('the other site has all deletions', async () => (await left()) === 0);
  t.equal((await Promise.all(keys.map((key) => here.get('s', key)))).filter(Boolean).length, 0, 'nothing is back');
  await until(
    'both sites have forgotten them',
    async () =>
      (await forgottenBy(paris, here)) >= nodes * keys.length && (await forgottenBy(oslo, there)) >= keys.length,
  );
  t.equal(await left(), 0);
}

t.test('what was deleted while a site was away stays deleted', (t) => deleteWhileAway(t, false));
t.test('the same holds if both sites split their shards meanwhile', (t) => deleteWhileAway(t, true));
