/**
 * Goal: a normal first start, stop and restart log no warning.
 * Method: real nodes, started by `kvctl up` or one after another. Their logs are read after each stop.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { TestCluster } from '../../support/cluster.js';
import { SecureCluster } from '../../support/real-cluster/secure-cluster.js';
import { logLines } from '../../support/wordings.js';

const warningsIn = (log: string): readonly string[] => log.split('\n').filter((line) => /"level":[4-6]0\b/.test(line));

t.test('nodes that start one after another log no warning, at the first start and at a restart', async (t) => {
  const cluster = await TestCluster.create({ shards: 2 });
  t.teardown(() => cluster.stop());
  for (const isFirst of [true, false]) {
    cluster.startNode('n1');
    await cluster.untilLogged('n1', isFirst ? logLines.waitingForFounders : '"serving"');
    for (const id of ['n2', 'n3']) cluster.startNode(id);
    await cluster.untilSettled();
    for (const id of cluster.nodeIds) t.equal(await cluster.signal(id, 'SIGTERM'), 0);
    for (const id of cluster.nodeIds) t.strictSame(warningsIn(cluster.logOf(id)), [], id);
  }
});

t.test('a secured local cluster logs no warning over up, down, up and down', async (t) => {
  const cluster = await SecureCluster.start([], ['--shards', '2']);
  t.teardown(() => cluster.stop());
  await cluster.output('down');
  await cluster.output('up', '--secure', cluster.keysDirectory);
  await cluster.output('down');
  for (const id of ['n1', 'n2', 'n3']) {
    const log = readFileSync(join(cluster.stateDirectory, 'logs', `${id}.log`), 'utf8');
    t.equal(log.match(/"msg":"stopped"/g)?.length, 2, id);
    t.strictSame(warningsIn(log), [], id);
  }
});
