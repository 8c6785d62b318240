/**
 * Goal: a client finds a shard again after it has moved, and operations in flight take effect once. Method: fake nodes
 * on a virtual clock; one node joins and another leaves.
 */
import test from '#ava';
import type { NodeId } from '../../../../src/base/index.js';
import { ringHash, ringSize } from '../../../../src/protocol/ring/index.js';
import type { ClusterMap, MapShard } from '../../../../src/protocol/wire/index.js';
import { RoutingTable } from '../../../../src/router/cluster-map/routing-table.js';
import { aClusterMap, aMapShard } from '../../../support/builders/maps.js';
import { type ClientFixture, startFixture } from '../../../support/fakes/client-fixture.js';
import { refusal } from '../../../support/fakes/fake-cluster.js';

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'] as [NodeId, NodeId, NodeId, NodeId];

const entry = (homes: readonly NodeId[], leaving: readonly NodeId[], epoch: number): MapShard =>
  aMapShard({ id: 1 as MapShard['id'], arcStart: 0, arcEnd: 2 ** 32 }, homes, { leaving, epoch });
const mapOf = (shard: MapShard): ClusterMap => aClusterMap([n1, n2, n3, n4], [shard], { epoch: shard.epoch });
const tableOf = (shard: MapShard, leader: NodeId | null) =>
  new RoutingTable({ map: mapOf(shard), leaders: [leader] }, (token) => `reply.${token}`);

/** The nodes that the client tries, in order, while no leader is known. */
function asked(table: RoutingTable, times: number): readonly string[] {
  const route = table.routeAt(0);
  return Array.from({ length: times }, () => String(table.choose(route, undefined, 0)?.id));
}

test('nodes that a shard is leaving are tried too, because one may lead until the move is done', (t) => {
  const table = tableOf(entry([n4, n2, n3], [n1], 5), null);
  t.deepEqual(asked(table, 4).toSorted(), [n1, n2, n3, n4]);
  t.deepEqual(
    table.routeAt(0).replicas.map(({ id }) => id),
    [n4, n2, n3, n1],
    'after those that stay',
  );
});

test('a newer map keeps a known leader that is leaving, and drops one that has left', (t) => {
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

/** Publishes a newer map that places the shard on `homes`. */
function place({ cluster }: ClientFixture, homes: readonly NodeId[], leaving: readonly NodeId[] = []): void {
  const map = cluster.map as { epoch: number; shards: readonly MapShard[] };
  map.shards = map.shards.map((shard) => ({ ...shard, replicas: homes.map((nodeId) => ({ nodeId })), leaving }));
  // The client may hold the same object, so a new epoch needs a new one.
  Object.assign(cluster, { map: { ...map, epoch: map.epoch + 1 } });
}

test('pitfall 40: a write in flight while its shard moves is retried at the new location and applied once', async (t) => {
  for (const outcome of ['lost', 'unanswered'] as const) {
    const fixture = await startFixture({ nodes: 4, shards: 1, timeoutMs: 10_000 });
    const { clock, cluster, client } = fixture;
    place(fixture, [n1, n2, n3]);
    cluster.leadAll(n1);
    await clock.until(client.put('default', 'before', '1'));
    cluster.script = (_, node) => (node === n1 ? outcome : undefined);
    const put = client.put('default', 'k', 'v');
    await clock.advance(20);
    // The shard has moved with its client sessions; n1 no longer holds any of it.
    place(fixture, [n4, n2, n3]);
    cluster.leadAll(n4);
    cluster.script = ({ requestId }, node) => (node === n1 ? refusal(requestId, 'WRONG_SHARD') : undefined);
    await clock.until(put);
    t.is(cluster.appliedWrites.length, 2, `${outcome}: once each`);
    t.is(new Set(cluster.appliedWrites).size, 2, outcome);
    t.is((await clock.until(client.get('default', 'k')))?.value.toString(), 'v', outcome);
    await client.close();
  }
});

test('a permanently lost node is not retried forever: the next map locates the shard', async (t) => {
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

/** Scans all keys in small pages without prefetching, and runs `then` after the first few. */
async function scanned(
  { clock, client, cluster }: ClientFixture,
  then: () => Promise<void>,
): Promise<readonly string[]> {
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

/** Makes the client learn the newest map. */
async function hear({ clock, client, cluster }: ClientFixture): Promise<void> {
  const before = cluster.mapRequests;
  while (cluster.mapRequests === before) {
    await clock.until(client.get('default', 'any'));
    await clock.advance(100);
  }
}

test('a scan continues although every replica has moved since it began', async (t) => {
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

test('a scan returns every key once although an arc is split while it runs', async (t) => {
  const fixture = await startFixture({ nodes: 3, shards: 2 });
  const { clock, cluster, client } = fixture;
  await clock.until(
    client.putMany(
      'default',
      keys.map((key) => [key, key] as const),
    ),
  );
  const found = await scanned(fixture, async () => {
    cluster.splitShard(0);
    await hear(fixture);
  });
  t.deepEqual(found, keys);
});

test('a write in flight during an arc split takes effect once, and later writes do not overtake it', async (t) => {
  const fixture = await startFixture({ nodes: 3, shards: 1, timeoutMs: 10_000 });
  const { clock, cluster, client } = fixture;
  const [first, second] = keys.filter((key) => ringHash(Buffer.from(key)) >= ringSize / 2) as [string, string];
  cluster.script = ({ key }) => (key.toString() === first ? 'unanswered' : undefined);
  const waiting = client.put('default', first, '1');
  await clock.advance(5);
  cluster.splitShard(0);
  await hear(fixture);
  await clock.until(client.put('default', second, '2'));
  cluster.script = () => undefined;
  await clock.until(waiting);
  t.is(cluster.appliedWrites.length, 2);
  t.is(new Set(cluster.appliedWrites).size, 2);
});
