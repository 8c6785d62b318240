/**
 * Goal: a shard that moves under a client is found again, and what was in flight takes effect once. Method: fake nodes on
 * a virtual clock; one of them comes, another goes.
 */
import test from '#ava';
import type { NodeId } from '../../../../src/base/index.js';
import { RoutingTable } from '../../../../src/client/direct/routing-table.js';
import { ringHash, ringSize } from '../../../../src/protocol/ring/index.js';
import type { ClusterMap, MapShard } from '../../../../src/protocol/wire/index.js';
import { type Fixture, startFixture } from '../../../support/client-fixture.js';
import { refusal } from '../../../support/fake-cluster.js';
import { aClusterMap, aMapShard } from '../../../support/maps.js';

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'] as [NodeId, NodeId, NodeId, NodeId];

const entry = (homes: readonly NodeId[], leaving: readonly NodeId[], epoch: number): MapShard =>
  aMapShard({ id: 1 as MapShard['id'], arcStart: 0, arcEnd: 2 ** 32 }, homes, { leaving, epoch });
const mapOf = (shard: MapShard): ClusterMap => aClusterMap([n1, n2, n3, n4], [shard], { epoch: shard.epoch });
const tableOf = (shard: MapShard, leader: NodeId | null) =>
  new RoutingTable({ map: mapOf(shard), leaders: [leader] }, (token) => `reply.${token}`);

/** Whom it asks, one after the other, while nobody is known to lead. */
function asked(table: RoutingTable, times: number): readonly string[] {
  const route = table.routeAt(0);
  return Array.from({ length: times }, () => String(table.choose(route, undefined, 0)?.id));
}

test('nodes that a shard is leaving are asked as well: until the move is done one of them may lead', (t) => {
  const table = tableOf(entry([n4, n2, n3], [n1], 5), null);
  t.deepEqual(asked(table, 4).toSorted(), [n1, n2, n3, n4]);
  t.deepEqual(
    table.routeAt(0).replicas.map(({ id }) => id),
    [n4, n2, n3, n1],
    'after those that stay',
  );
});

test('a leader that is leaving stays known over a newer map, one that has left does not', (t) => {
  const table = tableOf(entry([n1, n2, n3], [], 1), n1);
  table.update({ map: mapOf(entry([n4, n2, n3], [n1], 2)), leaders: [null] }, 0);
  t.is(table.routeAt(0).leader?.id, n1);
  table.update({ map: mapOf(entry([n4, n2, n3], [], 3)), leaders: [null] }, 0);
  t.is(table.routeAt(0).leader, undefined);
  t.deepEqual(asked(table, 3).toSorted(), [n2, n3, n4]);
});

test('an older map changes nothing', (t) => {
  const table = tableOf(entry([n4, n2, n3], [], 3), n4);
  table.update({ map: mapOf(entry([n1, n2, n3], [], 2)), leaders: [n1] }, 0);
  t.is(table.map.epoch, 3);
  t.is(table.routeAt(0).leader?.id, n4);
});

/** The shard is on `homes` from now on, in a newer map. */
function place({ cluster }: Fixture, homes: readonly NodeId[], leaving: readonly NodeId[] = []): void {
  const map = cluster.map as { epoch: number; shards: readonly MapShard[] };
  map.shards = map.shards.map((shard) => ({ ...shard, replicas: homes.map((nodeId) => ({ nodeId })), leaving }));
  // The client may hold the very object: a map of a new epoch is a new one.
  Object.assign(cluster, { map: { ...map, epoch: map.epoch + 1 } });
}

test('pitfall 40: a write in flight while its shard moves is repeated where the shard is, and applied once', async (t) => {
  for (const fate of ['lost', 'unanswered'] as const) {
    const fixture = await startFixture({ nodes: 4, shards: 1, timeoutMs: 10_000 });
    const { clock, cluster, client } = fixture;
    place(fixture, [n1, n2, n3]);
    cluster.leadAll(n1);
    await clock.until(client.put('default', 'before', '1'));
    cluster.script = (_, node) => (node === n1 ? fate : undefined);
    const put = client.put('default', 'k', 'v');
    await clock.advance(20);
    // The shard has moved, with what its groups remember of clients; n1 holds nothing of it any more.
    place(fixture, [n4, n2, n3]);
    cluster.leadAll(n4);
    cluster.script = ({ requestId }, node) => (node === n1 ? refusal(requestId, 'WRONG_SHARD') : undefined);
    await clock.until(put);
    t.is(cluster.applied.length, 2, `${fate}: once each`);
    t.is(new Set(cluster.applied).size, 2, fate);
    t.is((await clock.until(client.get('default', 'k')))?.value.toString(), 'v', fate);
    await client.close();
  }
});

test('a node that is gone for good is not asked for ever: the map that comes after says where the shard is', async (t) => {
  const fixture = await startFixture({ nodes: 4, shards: 1, timeoutMs: 10_000 });
  const { clock, cluster, client } = fixture;
  cluster.leadAll(n1);
  await clock.until(client.put('default', 'before', '1'));
  for (const node of [n1, n2, n3]) cluster.stop(node);
  place(fixture, [n4]);
  cluster.leadAll(n4);
  await clock.until(client.put('default', 'k', 'v'));
  t.is(cluster.batches.at(-1)?.node, n4);
});

const keys = Array.from({ length: 200 }, (_, at) => `k${String(at).padStart(3, '0')}`);

/** Scans all keys, a few a page and none ahead; `then` happens when some were given. */
async function scanned({ clock, client, cluster }: Fixture, then: () => Promise<void>): Promise<readonly string[]> {
  cluster.scanPagePairs = 10;
  const iterator = client.scan('default', { limit: 1000 })[Symbol.asyncIterator]();
  const found: string[] = [];
  for (;;) {
    const next = await clock.until(iterator.next());
    if (next.done) return found;
    found.push(next.value.key.toString());
    if (found.length === 15) await then();
  }
}

/** The client hears of the newest map. */
async function hear({ clock, client, cluster }: Fixture): Promise<void> {
  const before = cluster.mapRequests;
  while (cluster.mapRequests === before) {
    await clock.until(client.get('default', 'any'));
    await clock.advance(100);
  }
}

test('a scan goes on where the shards are, although every replica moved since it began', async (t) => {
  const fixture = await startFixture({ nodes: 4, shards: 3, timeoutMs: 5000 });
  const { clock, cluster, client } = fixture;
  place(fixture, [n1, n2, n3]);
  cluster.leadAll(n1);
  await clock.until(
    client.putMany(
      'default',
      keys.map((key) => [key, key] as const),
    ),
  );
  await hear(fixture);
  const found = await scanned(fixture, async () => {
    place(fixture, [n4]);
    cluster.leadAll(n4);
    for (const node of [n1, n2, n3]) cluster.stop(node);
  });
  t.deepEqual(found, keys);
});

test('a scan gives every key once although an arc is cut in two while it runs', async (t) => {
  const fixture = await startFixture({ nodes: 3, shards: 2 });
  const { clock, cluster, client } = fixture;
  await clock.until(
    client.putMany(
      'default',
      keys.map((key) => [key, key] as const),
    ),
  );
  const found = await scanned(fixture, async () => {
    cluster.cut(0);
    await hear(fixture);
  });
  t.deepEqual(found, keys);
});

test('a write that was on its way when its arc was cut takes effect once, and later ones do not outrun it', async (t) => {
  const fixture = await startFixture({ nodes: 3, shards: 1, timeoutMs: 10_000 });
  const { clock, cluster, client } = fixture;
  const [first, second] = keys.filter((key) => ringHash(Buffer.from(key)) >= ringSize / 2) as [string, string];
  cluster.script = ({ key }) => (key.toString() === first ? 'unanswered' : undefined);
  const waiting = client.put('default', first, '1');
  await clock.advance(5);
  cluster.cut(0);
  await hear(fixture);
  await clock.until(client.put('default', second, '2'));
  cluster.script = () => undefined;
  await clock.until(waiting);
  t.is(cluster.applied.length, 2);
  t.is(new Set(cluster.applied).size, 2);
});
