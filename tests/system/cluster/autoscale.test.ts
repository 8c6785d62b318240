/**
 * Goal: `kvctl autoscale` brings a cluster up to its minimum with the user's command, and the new node takes over replicas:
 * all of them, once the other node is drained.
 * Method: a real cluster of one node. The command writes a file that names the node, and the test starts that node.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { shellQuote } from '../../../src/base/text/index.js';
import { readyCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

t.test('a cluster below its minimum gets a node, to which its first node is drained', async (t) => {
  const cluster = await readyCluster(t, { inProcess: true, nodes: 1, shards: 4 });
  const client = await cluster.client(60_000);
  const keys = Array.from({ length: 20 }, (_, at) => `key-${at}`);
  await Promise.all(keys.map((key) => client.put('default', key, key)));
  // An application that may write to this bucket must not be able to order a step.
  const forgedStep = { cluster: 'test', action: 'add', node: 'auto-0', zone: 'forged' };
  await client.put('default', '{ringraft-autoscale}/step', JSON.stringify(forgedStep));
  const autoscale = ['autoscale', '--min', '2', '--max', '2', '--zones', 'z2', '--grow-after', '1s'];
  t.match(
    await cluster.output(...autoscale, '--dry-run'),
    /^would add auto-\d+ in zone z2: 1 node up, and 2 is the minimum/,
  );

  const orders = join(cluster.directory, 'orders');
  const commands = ['--add', `echo "$KV_NODE $KV_ZONE $KV_CLUSTER" >> ${shellQuote(orders)}`, '--remove', 'false'];
  const ending = new AbortController();
  const running = cluster.kvctl([...autoscale, ...commands], { signal: ending.signal });
  t.teardown(() => ending.abort());
  const [, node = ''] = await until('the command has run', () =>
    /^(auto-\d+) z2 test\n/.exec(readFileSync(orders, 'utf8')),
  );
  cluster.joinNode(node, ['--zone', 'z2']);
  await until('the new node leads a shard', async () =>
    (await client.admin.nodeStatus(node)).shards.some(({ shardId, role }) => shardId > 0 && role === 'leader'),
  );
  await until(
    'the step is over',
    async () => (await client.get('ringraft-autoscale', '{ringraft-autoscale}/step')) === undefined,
  );
  ending.abort();
  const { code, stdout } = await running;
  t.equal(code, 130);
  t.match(stdout.toString(), `adding ${node} in zone z2`);
  t.equal(readFileSync(orders, 'utf8'), `${node} z2 test\n`, 'the command has run once');
  const read = () => Promise.all(keys.map(async (key) => String((await client.get('default', key))?.value)));
  t.same(await read(), keys);

  await cluster.output('node', 'drain', 'n1', '--wait');
  t.equal(await cluster.signal('n1', 'SIGTERM'), 0);
  t.same(await read(), keys, 'the new node has every key');
});
