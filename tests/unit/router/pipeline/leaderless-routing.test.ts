/**
 * Goal: both clients give the same results for leaderless buckets, choose the right coordinator, and fail over when it
 * does not respond.
 * Method: fake nodes with shared state, on a virtual clock.
 */
import test from '#ava';
import { type Clock, type NodeId, type RingraftError, seededRandom } from '../../../../src/base/index.js';
import { connectRequests } from '../../../../src/client/api/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import { connectClient } from '../../../../src/client/direct/index.js';
import { decodeMergeRequest, encodeMergeMetadata } from '../../../../src/protocol/wire/index.js';
import { leaderlessChecks } from '../../../support/checks/leaderless-checks.js';
import { type ClientFixture, rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';
import { refusal, result } from '../../../support/fakes/fake-cluster.js';
import { FakeLeaderless } from '../../../support/fakes/fake-leaderless.js';
import type { LocalBus } from '../../../support/fakes/local-bus.js';
import { startServiceFixture } from '../../../support/fakes/service-fixture.js';

/** Simulates NATS permissions that allow only subjects which name a key. */
function holdToKeys(bus: LocalBus, clock: Clock): void {
  bus.filter = ({ subject }) => {
    const [prefix, , , key] = subject.split('.');
    if (prefix !== 'kv' || key !== undefined) return true;
    clock.after(1, () => bus.denySubject(subject));
    return false;
  };
}

for (const [title, check] of Object.entries(leaderlessChecks)) {
  for (const api of ['of administrators', 'of applications', 'of applications held to keys']) {
    test(`client ${api}: ${title}`, async (t) => {
      const fixture = await startServiceFixture();
      const { bus, clock, cluster } = fixture;
      new FakeLeaderless(cluster);
      const client: KeyClient =
        api === 'of administrators'
          ? await clock.until(connectClient(bus, { cluster: 'test', clock, random: seededRandom(7) }))
          : connectRequests(bus, { prefix: 'kv', clock, random: seededRandom(7) });
      if (api.endsWith('keys')) holdToKeys(bus, clock);
      await t.notThrowsAsync(clock.until(check(client, 'own.'), 600_000));
    });
  }
}

/** One shard of `n1`, `n2` and `n3`, led by `n1`, in a cluster of five nodes. */
async function oneShard(timeoutMs = 5000): Promise<ClientFixture> {
  const fixture = await startFixture({ shards: 1, nodes: 5, timeoutMs });
  const { cluster, client, clock } = fixture;
  new FakeLeaderless(cluster);
  cluster.map = {
    ...cluster.map,
    shards: cluster.map.shards.map((shard) => ({ ...shard, replicas: shard.replicas.slice(0, 3) })),
  };
  await clock.until(client.map());
  return fixture;
}

const nodesAsked = ({ cluster }: ClientFixture): readonly NodeId[] =>
  cluster.batches.filter(({ batch }) => batch.operations.length > 0).map(({ node }) => node);

const stop = ({ cluster }: ClientFixture, ...nodes: readonly string[]): void => {
  for (const node of cluster.nodes) if (nodes.includes(node)) cluster.stop(node);
};

test('the writes of a key have one coordinator while no leader is known', async (t) => {
  const fixture = await oneShard();
  const { bus, clock, cluster } = fixture;
  cluster.leaders.fill(null);
  const client = await clock.until(
    connectClient(bus, { cluster: cluster.map.cluster, clock, random: seededRandom(7) }),
  );
  await clock.until(Promise.all(['a', 'b', 'c', 'd'].map((value) => client.put('newest', 'k', value))));
  t.deepEqual([...new Set(nodesAsked(fixture))], ['n1']);
});

test('the shard leader is tried first, then the other replicas, then any node', async (t) => {
  const fixture = await oneShard();
  const { clock, client } = fixture;
  await clock.until(Promise.all(['k', 'l', 'm'].map((key) => client.put('siblings', key, 'v'))));
  t.deepEqual(nodesAsked(fixture), ['n1']);
  stop(fixture, 'n1');
  await clock.until(client.put('siblings', 'k', 'v'));
  t.true(['n2', 'n3'].includes(nodesAsked(fixture).at(-1) ?? ''));
  stop(fixture, 'n2', 'n3');
  const startedMs = clock.nowMs();
  await clock.until(client.put('siblings', 'k', 'v'));
  t.true(['n4', 'n5'].includes(nodesAsked(fixture).at(-1) ?? ''));
  t.true(clock.nowMs() - startedMs < 100, 'nobody waits where nobody listens');
  t.is((await clock.until(client.get('siblings', 'k')))?.value.toString(), 'v');
});

test('a write carries its deadline, by the clock of the receiving node', async (t) => {
  const fixture = await oneShard();
  const { clock, client, cluster } = fixture;
  const { script } = cluster;
  cluster.script = (operation, node) => (node === 'n1' ? 'lost' : script(operation, node));
  const sentMs = clock.wallMs();
  await clock.until(client.put('siblings', 'k', 'v'));
  const [first, second] = cluster.batches.filter(({ batch }) => batch.operations.length > 0);
  const [firstMs = 0, secondMs = 0] = [first?.batch.notAfterMs, second?.batch.notAfterMs];
  t.true(firstMs > sentMs);
  t.true(secondMs - firstMs >= firstMs - sentMs, 'the second is sent when the first is given up, not before');
  cluster.script = script;
  await clock.until(client.put('default', 'k', 'v'));
  t.is(cluster.batches.at(-1)?.batch.notAfterMs, 0, 'where a leader knows it again it may come late');
});

test('a read fails with no reachable replica only if no other node can serve it', async (t) => {
  const fixture = await oneShard();
  const { clock, client, cluster } = fixture;
  const { script } = cluster;
  await clock.until(client.put('siblings', 'k', 'v'));
  const metadata = { values: [], copies: 0, isQuorumMissed: true, isOverlapping: false };
  const merged = encodeMergeMetadata({ ...metadata, context: Buffer.alloc(1) });
  const isApart = (node: NodeId): boolean => node === 'n1' || node === 'n4';
  cluster.script = (operation, node) =>
    isApart(node) ? refusal(operation.requestId, 'NO_QUORUM', { merged }) : script(operation, node);
  t.is((await clock.until(client.get('siblings', 'k')))?.value.toString(), 'v');
  stop(fixture, 'n2', 'n3', 'n5');
  const { item, copies, quorum } = await clock.until(client.lookUp('siblings', 'k'));
  t.deepEqual([item, copies, quorum], [undefined, 0, 'missed']);
});

test('unresponsive nodes are skipped, and not tried first for a while', async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  const { script } = cluster;
  const silent = ['n1', 'n2', 'n3'];
  cluster.script = (operation, node) => (silent.includes(node) ? 'lost' : script(operation, node));
  await clock.until(client.put('siblings', 'k', 'v'));
  t.deepEqual([...nodesAsked(fixture).slice(0, 3)].sort(), silent);
  const asked = cluster.batches.length;
  await clock.until(client.put('siblings', 'k', 'v'));
  t.false(
    nodesAsked(fixture)
      .slice(asked)
      .some((node) => silent.includes(node)),
  );
});

test('one operation probes whether a silent node is back, and the others do not wait for it', async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  const { script } = cluster;
  cluster.script = (operation, node) => (node === 'n1' ? 'lost' : script(operation, node));
  await clock.until(client.put('siblings', 'k', 'v'));
  const askedOfFirst = (): number =>
    cluster.batches.filter(({ node }) => node === 'n1').reduce((sum, { batch }) => sum + batch.operations.length, 0);
  t.is(askedOfFirst(), 1);
  await clock.advance(2100);
  await clock.until(Promise.all(Array.from({ length: 50 }, (_, at) => client.put('siblings', `k${at}`, 'v'))));
  t.is(askedOfFirst(), 2);
  cluster.script = script;
  await clock.advance(2100);
  await clock.until(client.put('siblings', 'k', 'v'));
  await clock.until(Promise.all(Array.from({ length: 50 }, (_, at) => client.put('siblings', `k${at}`, 'v'))));
  t.is(askedOfFirst(), 53, 'it is back, and leads');
});

test('an unanswered increment is not sent to another node', async (t) => {
  const fixture = await oneShard(2000);
  const { clock, cluster, client } = fixture;
  cluster.script = () => 'lost';
  const error = (await rejectionOf(clock, client.incr('counter', 'n'))) as RingraftError;
  t.like(error, { code: 'TIMEOUT', happened: 'unknown' });
  t.deepEqual(nodesAsked(fixture), ['n1']);
});

test('an increment goes to another node if it is certain that no node received it', async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  const { script } = cluster;
  cluster.script = (operation, node) =>
    node === 'n1' ? refusal(operation.requestId, 'CLOSED') : script(operation, node);
  t.is((await clock.until(client.incr('counter', 'n', 3))).value, 3);
  stop(fixture, 'n1', 'n2', 'n3');
  t.is((await clock.until(client.incr('counter', 'n', 3))).value, 6);
});

test("an increment that a node may have counted ends with that node's response", async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  cluster.script = ({ requestId }) => refusal(requestId, 'NO_QUORUM', { maybeHappened: true, message: 'one of two' });
  const error = (await rejectionOf(clock, client.incr('counter', 'n', 1, { strict: true }))) as RingraftError;
  t.like(error, { code: 'NO_QUORUM', happened: 'unknown', message: 'one of two' });
  t.is(nodesAsked(fixture).length, 1);
});

test('an increment survives a reconnect, and still goes to no other node', async (t) => {
  const fixture = await oneShard(1000);
  const { bus, clock, cluster, client } = fixture;
  cluster.script = () => 'lost';
  const outcome = rejectionOf(clock, client.incr('counter', 'n'));
  await clock.advance(100);
  bus.setConnected(false);
  bus.setConnected(true);
  t.like((await outcome) as RingraftError, { code: 'TIMEOUT', happened: 'unknown' });
  t.is(nodesAsked(fixture).length, 1);
});

test('a response reports how many nodes have a write, and whether they are the requested ones', async (t) => {
  const { clock, cluster, client } = await oneShard();
  t.like(await clock.until(client.put('siblings', 'k', 'v')), { revision: 0, copies: 2, quorum: 'met' });
  const metadata = { context: Buffer.of(1), values: [], copies: 1, isQuorumMissed: true, isOverlapping: false };
  cluster.script = ({ requestId }) => result(requestId, { merged: encodeMergeMetadata(metadata) });
  t.deepEqual(await clock.until(client.put('siblings', 'k', 'v')), {
    revision: 0,
    context: 'AQ',
    copies: 1,
    quorum: 'missed',
  });
});

test('ifValue is refused in a leaderless bucket', async (t) => {
  const { clock, client } = await oneShard();
  const error = (await rejectionOf(
    clock,
    client.put('siblings', 'k', 'v', { ifValue: Buffer.from('v') }),
  )) as RingraftError;
  t.is(error.message, 'ifValue is no condition of a leaderless bucket: give the context of a read');
});

test('a strict write fails if several nodes report too few acknowledgements', async (t) => {
  const fixture = await oneShard();
  const { clock, cluster, client } = fixture;
  const message = '1 of 2 replicas';
  cluster.script = ({ requestId }) => refusal(requestId, 'NO_QUORUM', { maybeHappened: true, message });
  const startedMs = clock.nowMs();
  const error = (await rejectionOf(clock, client.put('siblings', 'k', 'v', { strict: true }))) as RingraftError;
  t.like(error, { code: 'NO_QUORUM', happened: 'unknown', message });
  t.true(new Set(nodesAsked(fixture)).size >= 3);
  t.true(clock.nowMs() - startedMs < 100);
});

test('options are sent beside the operation, and a plain operation has none', async (t) => {
  const { clock, cluster, client } = await oneShard();
  const sent = (): Buffer => cluster.batches.at(-1)?.batch.operations[0]?.merging ?? Buffer.of(0);
  await clock.until(client.put('siblings', 'k', 'v'));
  t.is(sent().length, 0);
  await clock.until(client.put('siblings', 'k', 'v', { writeQuorum: 3, strict: true, context: 'MQ' }));
  const field = Buffer.alloc(0);
  t.deepEqual(decodeMergeRequest(sent()), { field, context: Buffer.from('1'), quorum: 3, isStrict: true });
  await clock.until(client.get('siblings', 'k', { consistency: 'one' }));
  t.deepEqual(decodeMergeRequest(sent()), { field, context: undefined, quorum: 1, isStrict: undefined });
  await clock.until(client.put('default', 'k', 'v'));
  t.is(sent().length, 0);
});

test('writes to leaderless buckets use no sequence number', async (t) => {
  const { clock, cluster, client } = await oneShard();
  await clock.until(client.put('siblings', 'k', 'v'));
  t.is(cluster.batches.at(-1)?.batch.operations[0]?.sequence, 0);
  await clock.until(client.put('default', 'k', 'v'));
  t.is(cluster.batches.at(-1)?.batch.operations[0]?.sequence, 1);
});

test('a slow coordinator gets more time for a write, which is not resent within that time after a reconnect', async (t) => {
  const fixture = await oneShard();
  const { bus, clock, cluster, client } = fixture;
  bus.delayMs = ({ subject }) => (subject.startsWith('_INBOX') ? 350 : 1);
  await clock.until(client.put('siblings', 'a', 'v'));
  cluster.script = () => 'lost';
  client.put('siblings', 'b', 'v').catch(() => {});
  await clock.advance(10);
  t.true((cluster.batches.at(-1)?.batch.notAfterMs ?? 0) > clock.wallMs() + 600);
  bus.setConnected(false);
  bus.setConnected(true);
  await clock.advance(800);
  bus.setConnected(false);
  bus.setConnected(true);
  await clock.advance(100);
  t.is(nodesAsked(fixture).length, 2);
});

for (const bucket of ['default', 'siblings']) {
  test(`slow responses delay a failover in the ${bucket} bucket by at most a quarter of the timeout`, async (t) => {
    const fixture = await oneShard();
    const { bus, clock, cluster, client } = fixture;
    bus.delayMs = ({ subject }) => (subject.startsWith('_INBOX') ? 3000 : 1);
    const slowPut = client.put(bucket, 'a', 'v');
    await clock.advance(10);
    bus.filter = ({ subject }) => !subject.startsWith('_INBOX');
    await clock.until(slowPut);
    const { filter } = bus;
    bus.filter = () => true;
    bus.delayMs = () => 1;
    await clock.until(client.map());
    bus.filter = filter;
    cluster.batches.length = 0;
    client.put(bucket, 'a', 'w').catch(() => {});
    await clock.advance(1400);
    t.true(nodesAsked(fixture).length > 1);
  });
}
