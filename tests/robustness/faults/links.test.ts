/**
 * Goal: the links between real brokers, and between a node and its broker, behave as the fault server says, and no
 * route bypasses it. Method: three nats-servers joined through its proxies; the reachability matrix and the brokers'
 * own lists of routes are compared with the plan.
 */
import { statSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from '#tap';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { bridge, oneWay, slowConsumer, split } from '../../../src/tools/faults/index.js';
import {
  BrokerCluster,
  durationMsOf,
  nodes,
  partitionedLinks,
  unreachableLinks,
} from '../../support/broker-cluster.js';
import { until } from '../../support/until.js';

const cluster = await BrokerCluster.startProxied();
const { control, config } = cluster;
t.teardown(() => cluster.stop());

const maxProbes = 20;

/** Checks that exactly these links are cut. A probe also misses open links if a process stalls, and is then repeated. */
async function checkCut(t: Test, links: readonly string[], message = 'these links are cut'): Promise<void> {
  let silent = unreachableLinks(await cluster.probe());
  for (let probes = 1; probes < maxProbes && silent.some((link) => !links.includes(link)); probes++) {
    const again = unreachableLinks(await cluster.probe());
    silent = silent.filter((link) => again.includes(link));
  }
  t.same(silent, links, message);
}

t.test('brokers that start after the fault server find and reach each other', async (t) => {
  await cluster.untilFullyConnected();
  t.equal((await cluster.probe()).length, 6);
  t.equal(statSync(config.controlSocket).mode & 0o777, 0o600, 'only this user may tell the server');
});

t.test('a one-way partition cuts exactly that direction', async (t) => {
  await control.inject({ id: 'one', ...oneWay('n1', 'n2') });
  await checkCut(t, ['nats-n1>nats-n2']);
  t.match(await control.list(), [{ id: 'one', description: 'n1 -> n2 cut' }]);
  t.equal(await control.remove('one'), true);
  t.equal(await control.remove('one'), false);
  t.comment(`whole again after ${await cluster.untilFullyConnected()} ms`);
});

t.test('a fault whose id is taken, or that names no link, is refused and changes nothing', async (t) => {
  await control.inject({ id: 'same', ...oneWay('n3', 'n1') });
  await t.rejects(control.inject({ id: 'same', ...oneWay('n1', 'n3') }), { code: 'CONFLICT' });
  await t.rejects(control.inject({ id: 'other', ...oneWay('n1', 'n9') }), { code: 'BAD_REQUEST', message: /nats-n9/ });
  await checkCut(t, ['nats-n3>nats-n1']);
  t.equal(await control.heal(), 1);
  await cluster.untilFullyConnected();
});

t.test('a reset ends each connection of the links once, and the brokers dial again', async (t) => {
  const both = [
    { from: 'nats-n1', to: 'nats-n2' },
    { from: 'nats-n2', to: 'nats-n1' },
  ];
  t.equal(await control.reset(both), 1);
  t.comment(`whole again after ${await cluster.untilFullyConnected()} ms`);
  t.equal(await control.reset([...both, { from: 'nats-n1', to: 'nats-n3' }]), 2);
  await cluster.untilFullyConnected();
});

t.test('split 1 | 2: exactly the pairs across are gone, until it heals', async (t) => {
  const plan = split([['n1'], ['n2', 'n3']]);
  await control.inject({ id: 'split', ...plan });
  await checkCut(t, partitionedLinks(plan));
  await control.heal();
  await cluster.untilFullyConnected();
});

t.test(
  'after a partition longer than the ping timeout a third broker gossips, and no route bypasses the proxies',
  async (t) => {
    const plan = bridge(nodes, 'n3');
    await control.inject({ id: 'bridge', ...plan });
    const givenUpMs = await durationMsOf(() =>
      until('the cut route is closed', async () => (await cluster.dialledPorts()).length === 2),
    );
    t.comment(`the brokers gave the cut route up after ${givenUpMs} ms`);
    // A broker that reconnects is gossiped to the other brokers, which dial it.
    for (const from of ['nats-n1', 'nats-n2']) {
      await control.reset([{ from, to: 'nats-n3' }]);
      await until(
        'the route is back',
        async () => unreachableLinks(await cluster.probe()).join() === partitionedLinks(plan).join(),
      );
    }
    // Dials caused by gossip follow at once; the extra second is for retries.
    await sleep(1000);
    await checkCut(t, partitionedLinks(plan));
    await control.heal();
    t.comment(`whole again ${await cluster.untilFullyConnected()} ms after healing`);
    const proxied = config.pairs.map(({ listenPort }) => listenPort).sort();
    t.same(await cluster.dialledPorts(), proxied, 'every route goes by its proxy');
  },
);

t.test('a node whose broker link is cut receives nothing until it heals', async (t) => {
  const [, node] = config.nodes;
  const connect = (name: string, port: number | undefined) =>
    connectNats({ servers: [`nats://127.0.0.1:${port}`], name }, ['client']);
  const far = await connect('far', config.hosts[0]?.clientPort);
  const near = await connect('n2', node?.listenPort);
  t.teardown(() => Promise.all([far.close(), near.close()]));
  const received: string[] = [];
  near.subscribe('client', 'words', ({ payload }) => received.push(payload.toString()));
  await near.flush('client');
  const say = async (word: string): Promise<readonly string[]> => {
    far.publish('client', 'words', Buffer.from(word));
    await far.flush('client');
    return received;
  };
  await until('a message arrives', async () => (await say('before')).includes('before'));
  await control.inject({ id: 'slow', ...slowConsumer('n2') });
  await say('held');
  await checkCut(t, [], 'the brokers still hear each other');
  t.notOk(received.includes('held'));
  await control.heal();
  await until('a message arrives', async () => (await say('after')).includes('after'));
  t.ok(received.includes('held'), 'TCP held it');
});

t.test('a broker that was killed and restarted is reachable again in both directions', async (t) => {
  await cluster.restartBroker(1);
  t.comment(`whole again ${await cluster.untilFullyConnected()} ms after its start`);
  await control.inject({ id: 'again', ...oneWay('n2', 'n1') });
  await checkCut(t, ['nats-n2>nats-n1']);
  t.equal(await control.heal(), 1);
});

t.test('the server exits on request, without further output', async (t) => {
  t.equal(await cluster.stopServer(), 0);
  t.throws(() => statSync(config.controlSocket));
  await t.rejects(control.list(), { code: 'UNREACHABLE', message: /fault server/ });
});
