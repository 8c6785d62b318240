/** Goal: `kvctl move-in` never takes a cluster for JetStream, whichever of the two is of the last release. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import t from '#tap';
import { readyCluster } from '../support/cluster.js';
import { until } from '../support/until.js';
import { untilLevel } from './feature-level.js';
import { lastRelease, presentBuild, releasedBuild } from './releases.js';

const [released, present] = [await releasedBuild(lastRelease), await presentBuild()];
const pairs = [
  { tool: released, nodes: present },
  { tool: present, nodes: released },
];

for (const { tool, nodes } of pairs) {
  t.test(`kvctl of ${tool.name} is refused without --from, with nodes of ${nodes.name}`, async (t) => {
    const settings = () => ({ jetstreamDefault: true });
    const cluster = await readyCluster(t, { kvd: nodes.kvd, nodes: 1, shards: 1, settings });
    const client = await cluster.client();
    await untilLevel(cluster, client, nodes.level);
    await until('the node serves', () => cluster.logOf('n1').includes('served without a domain'));
    for (const name of ['prepared', 'used']) await cluster.output('bucket', 'create', name, '--kind=ordered');
    for (const name of ['used', 'other']) await client.put(name, 'a', 'x');
    const before = (await client.map()).map.buckets;
    // Unless they are refused, all of these report `equal`: the first two without having copied anything.
    for (const args of [['prepared'], ['converted', '--source', 'other'], ['twin', '--source', 'used']]) {
      const moving = promisify(execFile)(process.execPath, [tool.kvctl, ...cluster.targetArgs, 'move-in', ...args]);
      await t.rejects(moving, { code: 2, stderr: /it is served by Ringraft, not JetStream.* --from or --domain/ });
    }
    t.same((await client.map()).map.buckets, before);
  });
}
