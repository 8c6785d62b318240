/**
 * Goal: requests to the node in the client's own process bypass NATS, and callers see no other difference.
 * Method: fake nodes on a virtual clock, one of them with an in-process endpoint; messages on the bus are counted.
 */
import test from '#ava';
import { type NodeId, nodeId, type RingraftError } from '../../../../src/base/index.js';
import { nodeOperationsSubject, type Operation, OperationKind } from '../../../../src/protocol/wire/index.js';
import {
  type ClientFixture,
  type ClientFixtureOptions,
  rejectionOf,
  startFixture,
} from '../../../support/fakes/client-fixture.js';
import { refusal } from '../../../support/fakes/fake-cluster.js';

const atHome = (options: ClientFixtureOptions = {}): Promise<ClientFixture> =>
  startFixture({ shards: 1, localNode: 'n1', ...options });

/** The nodes that were sent a message on their subjects. */
function askedOverNats({ bus, cluster }: ClientFixture): NodeId[] {
  const subjects = bus.published.map(({ subject }) => subject);
  return cluster.nodes.filter((node) => subjects.includes(nodeOperationsSubject(cluster.map.cluster, node)));
}

test('the in-process node is called without NATS, the other nodes over NATS', async (t) => {
  const fixture = await atHome();
  const { clock, cluster, client } = fixture;
  const { revision } = await clock.until(client.put('default', 'k', 'v'));
  const found = await clock.until(client.get('default', 'k'));
  t.is(String(found?.value), 'v');
  t.is(found?.revision, revision);
  t.deepEqual(askedOverNats(fixture), []);
  t.is(clock.nowMs(), 2, 'only the map was asked for over NATS');
  cluster.leadAll(nodeId('n2'));
  t.is(String((await clock.until(client.get('default', 'k')))?.value), 'v');
  t.deepEqual(askedOverNats(fixture), ['n2']);
});

test('replica reads call the in-process node without NATS', async (t) => {
  const fixture = await atHome();
  const { clock, cluster, client } = fixture;
  await clock.until(client.put('default', 'k', 'v'));
  cluster.script = (operation, node) => {
    const replica = { replicaId: 1 + cluster.nodes.indexOf(node), touchedIndex: 0, voters: [1, 2, 3], outgoing: [] };
    const value = Buffer.from('v');
    return { ...refusal(operation.requestId, 'BUSY'), code: 0, found: true, value, revision: 1, replica };
  };
  const found = await clock.until(client.get('default', 'k', { consistency: 'quorum' }));
  t.is(String(found?.value), 'v');
  t.deepEqual(askedOverNats(fixture), ['n2', 'n3']);
  for (let read = 0; read < 3; read++) await clock.until(client.get('default', 'k', { consistency: 'one' }));
  t.is(cluster.batches.filter(({ node }) => node === 'n1').length, 3, 'the put, and two reads');
});

test("the client and the node do not see each other's mutations of an operation", async (t) => {
  const { clock, cluster, client } = await atHome({ timeoutMs: 5000 });
  const taken: Operation[] = [];
  cluster.script = (operation) => {
    taken.push(operation);
    operation.ttlMs = 1000 * taken.length;
    return taken.length < 3 ? 'lost' : undefined;
  };
  await clock.until(client.put('default', 'k', 'v'));
  t.deepEqual(
    taken.map(({ ttlMs }) => ttlMs),
    [1000, 2000, 3000],
  );
  t.is(new Set(taken.map(({ requestId }) => requestId)).size, 3, 'each attempt has its own');
  t.deepEqual(
    taken.map(({ sequence }) => sequence),
    [1, 1, 1],
  );
  t.is(cluster.appliedWrites.length, 1);
});

test('a response to an attempt presumed lost counts, and a refusal of one attempt does not settle the other', async (t) => {
  const { clock, cluster, client } = await atHome({ timeoutMs: 1000 });
  cluster.script = ({ requestId }) => (cluster.batches.length === 1 ? 'unanswered' : refusal(requestId, 'NO_QUORUM'));
  const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
  t.is(error.happened, 'unknown');
  t.is(cluster.appliedWrites.length, 1);
});

test('the client fails over at once from a stopped node', async (t) => {
  const fixture = await atHome();
  const { clock, cluster, client } = fixture;
  await clock.until(client.put('default', 'k', 'v'));
  cluster.leadAll(nodeId('n3'));
  cluster.stop(nodeId('n1'));
  const startedMs = clock.nowMs();
  await clock.until(client.put('default', 'k', 'w'));
  t.true(clock.nowMs() - startedMs < 20, `${clock.nowMs() - startedMs} ms`);
  t.is(cluster.appliedWrites.length, 2);
});

test('a slow in-process node is not probed over NATS', async (t) => {
  const fixture = await atHome({ timeoutMs: 300 });
  const { clock, cluster, client } = fixture;
  cluster.script = () => 'lost';
  const error = (await rejectionOf(clock, client.get('default', 'k'))) as RingraftError;
  t.is(error.code, 'TIMEOUT');
  t.deepEqual(askedOverNats(fixture), []);
});

test('during a NATS outage the in-process node is not called either, and operations end the same way', async (t) => {
  for (const localNode of [undefined, 'n1']) {
    const { clock, bus, cluster, client } = await startFixture({
      shards: 1,
      timeoutMs: 200,
      ...(localNode === undefined ? {} : { localNode }),
    });
    bus.setConnected(false);
    const error = (await rejectionOf(clock, client.put('default', 'k', 'v'))) as RingraftError;
    t.is(error.code, 'UNREACHABLE');
    t.is(error.happened, 'no');
    const put = client.put('default', 'k', 'v');
    await clock.advance(100);
    bus.setConnected(true);
    await clock.until(put);
    t.is(cluster.appliedWrites.length, 1);
  }
});

test('an operation too large for a message is refused before it reaches the node', async (t) => {
  const { clock, cluster, client } = await atHome({ maxPayloadBytes: 64 * 1024 });
  const error = (await rejectionOf(clock, client.put('default', 'k', Buffer.alloc(64 * 1024)))) as RingraftError;
  t.is(error.code, 'TOO_LARGE');
  t.is(cluster.batches.length, 0);
});

test('batches are no larger than messages would be', async (t) => {
  const { clock, cluster, client } = await atHome({ maxPayloadBytes: 64 * 1024 });
  const pairs = Array.from({ length: 10 }, (_, at) => [`k${at}`, Buffer.alloc(20_000)] as const);
  const settled = await clock.until(client.putMany('default', pairs));
  t.true(settled.every(({ ok }) => ok));
  t.is(cluster.batches.length, 4);
  t.true(cluster.batches.every(({ batch }) => batch.operations.every(({ kind }) => kind === OperationKind.Put)));
});
