/**
 * Goal: of two clusters with one name, clients get the one with the majority.
 * Method: a cluster is lost, another is bootstrapped from the same configuration, and the old machines return.
 */
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import {
  adminSubject,
  censusSubject,
  clusterIdOf,
  mapSubject,
  scopedSubject,
} from '../../../../src/protocol/wire/index.js';
import { clusterScenario } from '../cluster-scenario.js';
import {
  crashAll,
  idOfCluster,
  readByNewClient,
  replaceLostCluster,
  returnRunning,
  servingNodeIds,
  smallClusterOptions,
  startAll,
  straysOf,
} from './old-machines.js';

test(
  'old machines that boot withdraw, stay out while their successor is down, and keep their data',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await replaceLostCluster(s);
    const received = new Set<string>();
    s.cluster.network.intercept = ({ to, message: { subject } }) => {
      if (to.startsWith('old-') && !subject.startsWith('_INBOX')) received.add(subject);
      return true;
    };
    startAll(old.nodes);
    await s.runFor(2000);
    s.cluster.network
      .connect('c1', s.client.process)
      .publish('client', adminSubject('sim', s.node('n1').id), emptyBytes);
    t.is(await readByNewClient(s, 3), 'new');
    t.deepEqual(straysOf(s.node('n1')), ['n1 withdrawn', 'n2 withdrawn', 'n3 withdrawn']);
    t.like(s.node('n1').host?.status.strays?.[1], { clusterId: idOfCluster(old), host: 'old-n2' });
    crashAll(s.cluster.nodes);
    await s.runFor(8000);
    t.deepEqual([servingNodeIds(old), [...received]], [[], [censusSubject('sim')]]);
    crashAll(old.nodes);
    startAll(old.nodes);
    await s.until(() => old.unsettledReason() === undefined, 20_000, 'the old cluster serves by itself');
    t.is(await readByNewClient(s, 4), 'old');
    crashAll(old.nodes);
  }),
);

test(
  'a running node withdraws when a partition heals, and is forgotten once it is stopped',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await replaceLostCluster(s);
    await returnRunning(s, [old.node('n2')]);
    t.deepEqual(servingNodeIds(old), ['n2']);
    await s.until(() => `${straysOf(s.node('n1'))}` === 'n2 withdrawn', 15_000, 'it has withdrawn');
    t.deepEqual(servingNodeIds(old), []);
    crashAll(old.nodes);
    await s.until(() => straysOf(s.node('n1')).length === 0, 5000, 'it is forgotten');
  }),
);

test(
  'the command of a client that has not heard of a second majority changes only its own cluster',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await replaceLostCluster(s);
    await returnRunning(s, old.nodes);
    await s.until(() => old.unsettledReason() === undefined, 20_000, 'the old cluster has a manager');
    await s.wait(s.client.raw.admin.manage({ op: 'createBucket', name: 'ours' }));
    await s.runFor(500);
    const found = [s.cluster, old].map(({ map }) => map?.buckets.some(({ name }) => name === 'ours'));
    t.deepEqual(found, [true, false]);
    crashAll(old.nodes);
  }),
);

test(
  'a client follows a new cluster although a passive subscriber hides that the old one is gone',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = s.addCluster('old-');
    startAll(old.nodes);
    await s.until(() => old.unsettledReason() === undefined, 20_000, 'the old cluster serves');
    const client = s.newClient(2);
    await s.wait(client.connect());
    const subject = scopedSubject(mapSubject('sim'), idOfCluster(old));
    s.cluster.network.connect('tap', client.process).subscribe('client', subject, () => {});
    crashAll(old.nodes);
    await s.start();
    t.is(clusterIdOf((await s.wait(client.raw.map())).map), idOfCluster(s.cluster));
  }),
);
