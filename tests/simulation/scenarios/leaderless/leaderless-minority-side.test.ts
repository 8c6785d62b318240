/**
 * Goal: on the minority side of a partition that NATS never notices, every client is served by the node that it
 * reaches, and no increment counts twice.
 * Method: five nodes with the NATS API on the virtual clock. The queue groups keep choosing among all five.
 */
import test from '#ava';
import { connectRequests } from '../../../../src/client/api/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import { connectClient } from '../../../../src/client/direct/index.js';
import type { SimDelivery, SimEndpoint } from '../../world/network.js';
import { SimProcess } from '../../world/sim-process.js';
import { type Scenario, scenario } from '../scenario.js';
import { startNodeServices } from '../scenario-service.js';
import { untilReplicasConverge } from './leaderless-scenario.js';

const options = { isLeaderless: true, nodes: 5, shards: 3, timeoutMs: 5000 };
const farSide = ['n3', 'n4', 'n5'];

const behindRoutes = (endpoint: SimEndpoint): SimEndpoint => Object.assign(endpoint, { hasSingleServer: false });

async function serveAll(s: Scenario): Promise<void> {
  for (const node of s.nodes) {
    behindRoutes(node.endpoint as SimEndpoint);
    await startNodeServices(s, node);
  }
}

function partsOf(s: Scenario) {
  const process = new SimProcess('user', s.world, { rate: 1, wallOffsetMs: 0 });
  return { bus: behindRoutes(s.network.connect('user', process)), clock: process.clock, random: s.world.fork() };
}

const kinds = {
  direct(s: Scenario): Promise<KeyClient> {
    const { bus, ...deps } = partsOf(s);
    return s.wait(connectClient(bus, { cluster: 'sim', ...deps }));
  },
  async application(s: Scenario): Promise<KeyClient> {
    const { bus, ...deps } = partsOf(s);
    return connectRequests(bus, { prefix: 'kv', ...deps });
  },
};

async function keysIn(client: KeyClient, bucket: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of client.scan(bucket)) keys.push(key.toString());
  return keys;
}

const keys = ['a', 'b', 'c', 'd', 'e', 'f'];

for (const [kind, connect] of Object.entries(kinds)) {
  test(
    `${kind} clients that connect before and during a silent partition are served on the minority side`,
    scenario(options, async (t, s) => {
      await serveAll(s);
      await s.wait(s.client.put('plain', 'v'));
      const early = await connect(s);
      await s.wait(early.incr('counter', 'a', 0));
      await s.runFor(500);
      s.partition(['n1', 'n2', 'user'], farSide);
      await s.runFor(3000);
      const late = await connect(s);
      for (const [round, client] of [early, late, late].entries()) {
        await s.wait(Promise.all(keys.map((key) => client.incr('counter', key, 1))));
        await s.wait(client.put('newest', 'k', `v${round}`));
        t.is((await s.wait(client.get('newest', 'k')))?.value.toString(), `v${round}`);
        t.deepEqual(await s.wait(keysIn(client, 'counter')), keys);
        t.is((await s.wait(client.get('default', 'plain', { consistency: 'one' })))?.value.toString(), 'v');
        if (round === 1) await s.runFor(2500);
      }
      s.healPartitions();
      await untilReplicasConverge(s, 60_000);
      for (const key of keys) t.is((await s.wait(late.get('counter', key)))?.value.toString(), '3', key);
    }),
  );

  test(
    `steady ${kind} clients of a healthy cluster send one message for each increment`,
    scenario(options, async (t, s) => {
      await serveAll(s);
      const client = await connect(s);
      await s.wait(client.incr('counter', 'a', 1));
      await s.runFor(100);
      const sent: SimDelivery[] = [];
      s.network.intercept = (delivery) => delivery.from !== 'user' || sent.push(delivery) > 0;
      for (let count = 0; count < 8; count++) {
        await s.wait(client.incr('counter', 'a', 1));
        await s.runFor(500);
      }
      t.is(sent.length, 8);
      t.false(sent.some(({ message }) => message.headers?.['Kv-Once'] !== undefined));
    }),
  );
}

test(
  'an increment counts once although its receipts are lost and many copies arrive',
  scenario(options, async (t, s) => {
    await serveAll(s);
    const client = await kinds.application(s);
    s.partition(['n1', 'n2', 'user'], farSide);
    let receipts = 0;
    s.network.intercept = ({ to, message }) => to !== 'user' || !/\.t\d/.test(message.subject) || ++receipts < 0;
    s.network.distanceMs = (_, to) => (to === 'user' && receipts > 0 ? 1000 : 0);
    // NATS chooses the node at random, so the number of copies that reach this side first depends on the seed.
    await s.wait(client.incr('counter', 'a', 1, { timeoutMs: 20_000 }), 25_000);
    t.true(receipts > 1, `${receipts} copies arrived`);
    s.network.distanceMs = () => 0;
    t.is((await s.wait(client.get('counter', 'a')))?.value.toString(), '1');
  }),
);

test(
  'an increment counts once if its first attempt is lost and the session of its second is refused',
  scenario(options, async (t, s) => {
    await serveAll(s);
    const client = await kinds.application(s);
    s.partition(['n1', 'n2', 'user'], farSide);
    const attempts = new Set<string | undefined>();
    let laterCopies = 0;
    s.network.intercept = ({ message }) =>
      message.subject !== 'kv.incr.counter' || (attempts.add(message.replyTo).size > 1 && ++laterCopies > 3);
    await s.wait(client.incr('counter', 'a', 1));
    t.is((await s.wait(client.get('counter', 'a')))?.value.toString(), '1');
  }),
);

test(
  'an increment that has waited for its turn is not sent before a running roll call has named a node',
  scenario(options, async (t, s) => {
    await serveAll(s);
    const client = await kinds.application(s);
    s.partition(['n1', 'n2', 'user'], farSide);
    s.network.distanceMs = (_, to) => (to === 'user' ? 20 : 0);
    let unaddressed = 0;
    s.network.intercept = ({ from, message }) => {
      if (from === 'user' && /^kv\.(incr|batch)/.test(message.subject) && !message.headers?.['Kv-Once']) unaddressed++;
      // Each lost read starts a roll call.
      return message.subject !== 'kv.get.default';
    };
    const lostRead = client.get('default', 'lost', { timeoutMs: 20_000 }).catch(() => {});
    const incrementOften = async (key: string): Promise<void> => {
      for (let count = 0; count < 20; count++) await client.incr('counter', key, 1, { timeoutMs: 20_000 });
    };
    await s.wait(Promise.all([lostRead, ...[...keys, ...keys, ...keys].map(incrementOften)]));
    t.is(unaddressed, 0);
  }),
);

test(
  'no increment is lost when the node that the client addresses stops gracefully',
  scenario(options, async (t, s) => {
    // The last node misses every roll call.
    for (const node of s.nodes.slice(0, -1)) await startNodeServices(s, node);
    const client = await kinds.application(s);
    let addressedNode: string | undefined;
    s.network.intercept = ({ message }) => {
      addressedNode ??= message.headers?.['Kv-Once']?.split('/')[0];
      return true;
    };
    await s.wait(client.incr('counter', 'a', 0));
    let isStopped = false;
    void s.nodes
      .find(({ id }) => id === addressedNode)
      ?.services?.stop(async () => {
        isStopped = true;
      });
    for (let count = 0; count < 30; count++) {
      await s.runFor(100);
      await s.wait(client.incr('counter', 'a', 1));
    }
    t.true(isStopped);
    t.is((await s.wait(client.get('counter', 'a')))?.value.toString(), '30');
  }),
);

test(
  'a node that restarts within its process does not wait for its passes',
  scenario(options, async (t, s) => {
    await serveAll(s);
    await s.wait((await kinds.application(s)).incr('counter', 'a', 1));
    const startMs = s.world.nowMs;
    await s.wait(s.nodes[0]?.services?.stop(async () => {}, true) as Promise<void>);
    t.true(s.world.nowMs - startMs < 1000);
  }),
);
