/**
 * Goal: a direct client sends no operation on data to a cluster below the served level, and an operator's requests still
 * work there. Method: fake nodes whose map has the level that the test gives it.
 */
import test from '#ava';
import { lowestServedLevel, newestFeatureLevel, seededRandom } from '../../../../src/base/index.js';
import { connectClient } from '../../../../src/client/direct/index.js';
import { abortSignal } from '../../../../src/protocol/calls/index.js';
import { Branch, gatesBucketId } from '../../../../src/protocol/wire/index.js';
import { rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';

const unservedLevel = lowestServedLevel - 1;
const refusal = {
  code: 'CONFIG',
  happened: 'no',
  message: `cluster test has feature level ${unservedLevel}, but this client requires level ${lowestServedLevel}; upgrade all its nodes`,
};

async function startAt(level: number) {
  const { bus, clock, cluster } = await startFixture();
  const setLevel = (newLevel: number): void => {
    cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level: newLevel };
  };
  setLevel(level);
  const client = await clock.until(connectClient(bus, { cluster: 'test', clock, random: seededRandom(2) }));
  return { clock, cluster, client, setLevel };
}

type Client = Awaited<ReturnType<typeof startAt>>['client'];

const put = { op: 'put', key: 'a', value: '1' } as const;
const calls: Record<string, (client: Client, timeoutMs: number) => Promise<unknown>> = {
  put: (client, timeoutMs) => client.put('default', 'a', '1', { timeoutMs }),
  'read of one replica': (client, timeoutMs) => client.get('default', 'a', { consistency: 'one', timeoutMs }),
  'read in a missing bucket': (client, timeoutMs) => client.get('missing', 'a', { timeoutMs }),
  'read of many keys': (client, timeoutMs) => client.getMany('default', ['a', 'b'], { timeoutMs }),
  count: (client, timeoutMs) => client.count('default', { timeoutMs }),
  'snapshot scan': (client, timeoutMs) => Array.fromAsync(client.scan('default', { snapshot: true, timeoutMs })),
  find: (client, timeoutMs) => Array.fromAsync(client.find('default', { age: 1 }, { timeoutMs })),
  transaction: (client, timeoutMs) => client.transact('default', { do: [put] }, { timeoutMs }),
  'transaction with a request id': (client, timeoutMs) =>
    client.transact('default', { do: [put] }, { requestId: 'once', timeoutMs }),
};

for (const [name, call] of Object.entries(calls)) {
  test(`a ${name} waits for its timeout, sends nothing, and names the level`, async (t) => {
    const { clock, cluster, client } = await startAt(unservedLevel);
    // One timeout is below the client's default, and one above it.
    for (const timeoutMs of [500, 20_000]) {
      const startMs = clock.nowMs();
      t.like(await rejectionOf(clock, call(client, timeoutMs)), refusal);
      const tookMs = clock.nowMs() - startMs;
      t.true(tookMs >= timeoutMs - 200 && tookMs <= timeoutMs, `${tookMs} of ${timeoutMs} ms`);
    }
    t.deepEqual([cluster.batches, cluster.scanRequests], [[], 0]);
  });
}

test('a step that names no bucket waits too', async (t) => {
  const { clock, cluster, client, setLevel } = await startAt(unservedLevel);
  const lock = { home: { bucketId: gatesBucketId, key: Buffer.from('a') }, attempt: Buffer.from('attempt') } as never;
  t.like(await rejectionOf(clock, client.transport.primaryClient.decisionFor(lock)), refusal);
  t.deepEqual(cluster.batches, []);
  clock.after(300, () => setLevel(lowestServedLevel));
  t.is(await clock.until(client.transport.primaryClient.decisionFor(lock)), Branch.None);
});

test('calls that wait go on in their order once the level has risen', async (t) => {
  const { clock, client, setLevel } = await startAt(unservedLevel);
  clock.after(700, () => setLevel(lowestServedLevel));
  const writes = ['1', '2', '3'].map((value) => client.put('default', 'a', value));
  const [entry] = await clock.until(Promise.all([client.get('default', 'a'), client.count('cities'), ...writes]));
  t.is(entry?.value.toString(), '3');
});

test('a write that is aborted while it waits is not sent when the level rises', async (t) => {
  const { clock, cluster, client, setLevel } = await startAt(unservedLevel);
  const control = new AbortController();
  clock.after(200, () => control.abort());
  const write = client.put('default', 'a', '1', { [abortSignal]: control.signal } as object);
  t.like(await rejectionOf(clock, write), { code: 'CLOSED', happened: 'no' });
  setLevel(lowestServedLevel);
  await clock.advance(1000);
  t.deepEqual([cluster.batches, clock.pendingTimers], [[], 0]);
});

test('a call keeps waiting while the nodes restart, and ends when the client is closed', async (t) => {
  const { clock, cluster, client } = await startAt(unservedLevel);
  for (const node of cluster.nodes) cluster.stop(node);
  t.like(await rejectionOf(clock, client.count('default')), refusal);
  clock.after(300, () => void client.close());
  t.like(await rejectionOf(clock, client.count('default')), { code: 'CLOSED' });
});

test('the map, the status of a node and the manager can be reached below the served level', async (t) => {
  const { clock, client } = await startAt(unservedLevel);
  t.like(await clock.until(client.map()), { map: { level: unservedLevel } });
  t.like(await clock.until(client.latestMap()), { level: unservedLevel });
  t.like(await clock.until(client.admin.manage({ op: 'map' })), { map: { level: unservedLevel } });
  t.like(await clock.until(client.admin.nodeStatus('n1')), { nodeId: 'n1' });
});

test('a client stops routing when a cluster below the served level replaces its own', async (t) => {
  const { clock, cluster, client, setLevel } = await startAt(lowestServedLevel);
  cluster.script = () => 'lost';
  const lostWrite = rejectionOf(clock, client.put('default', 'a', '1'));
  setLevel(unservedLevel);
  await clock.until(client.map());
  await lostWrite;
  t.like(await rejectionOf(clock, client.put('default', 'b', '1')), refusal);
  t.is(cluster.batches.flatMap(({ batch }) => batch.operations).length, 1);
});

test('keepLifetime is refused at the level of release 0.6, unless the manager has a newer map', async (t) => {
  const { clock, cluster, client, setLevel } = await startAt(lowestServedLevel);
  const write = () => client.put('default', 'a', '1', { keepLifetime: true });
  const expected = { code: 'CONFIG', happened: 'no' };
  t.like(await rejectionOf(clock, write()), expected);
  t.like(await rejectionOf(clock, client.transact('default', { do: [{ ...put, keepLifetime: true }] })), expected);
  t.deepEqual(cluster.batches, []);
  setLevel(newestFeatureLevel);
  t.like(await clock.until(write()), { revision: 1 });
});
