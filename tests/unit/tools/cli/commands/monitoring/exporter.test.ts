/** Goal: during an outage the exporter still responds, and tells whether NATS or the nodes are gone. */
import test from '#ava';
import { RingraftError } from '../../../../../../src/base/index.js';
import { clusterScraper } from '../../../../../../src/tools/cli/commands/monitoring/exporter.js';
import { aLeader, aNode, clusterReporting } from '../../../../../support/builders/statuses.js';

test('a scrape names the cause of an outage', async (t) => {
  let isConnected = true;
  const client = Object.assign(clusterReporting(aNode('n1', [aLeader()]), 'down', 'down'), {
    isConnected: () => isConnected,
  });
  const scrape = clusterScraper(client, 'test', 1000);
  const gauges = async () => {
    const { status, text } = await scrape();
    const samples = text.matchAll(/^ringraft_(up|cluster_(?:nats_connected|reachable|nodes))\{.*\} (\d)$/gm);
    return [status, ...Array.from(samples, ([, name, value]) => `${name} ${value}`)].join(', ');
  };
  t.is(await gauges(), '200, up 1, up 0, up 0, cluster_nats_connected 1, cluster_reachable 1, cluster_nodes 3');
  client.map = () => Promise.reject(new RingraftError('UNREACHABLE', 'no responders'));
  t.is(await gauges(), '200, up 0, up 0, up 0, cluster_nats_connected 1, cluster_reachable 0');
  isConnected = false;
  t.is(await gauges(), '200, cluster_nats_connected 0, cluster_reachable 0');
});
