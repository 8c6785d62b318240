/**
 * Goal: `shard check` has the replicas of every shard compared once, waits for whichever node leads it, and reports
 * differences; `bucket info` and `status` report the same later. Method: nodes with scripted responses.
 */
import test from '#ava';
import { bucketId, nodeId, RingraftError, type ShardId, shardId } from '../../../../../../src/base/index.js';
import type { NodeComparisons, ReplicaDifference, ShardComparison } from '../../../../../../src/protocol/wire/index.js';
import { assertLines } from '../../../../../support/assert-lines.js';
import { aBucket, aClusterMap, aMapShard } from '../../../../../support/builders/maps.js';
import { aLeader, aNode, clusterReporting, followerOnNode } from '../../../../../support/builders/statuses.js';
import { FakeClient, fastForwardClock, kvctl } from '../../../../../support/fakes/fake-client.js';

const ids = ['n1', 'n2', 'n3'].map(nodeId);
const map = aClusterMap(
  ids,
  [1, 2].map((id) => aMapShard({ id: shardId(id), arcStart: (id - 1) * 2 ** 31, arcEnd: id * 2 ** 31 }, ids)),
  { buckets: [aBucket(), aBucket({ id: bucketId(2), name: 'sessions' })] },
);

const decided: ReplicaDifference = {
  sides: [[ids[0], ids[2]] as never, [ids[1]] as never],
  isDecided: true,
  buckets: [bucketId(1)],
  arcs: [[0, 100]],
};
const undecided = { ...decided, sides: ids.map((id) => [id]), isDecided: false };

const leaderless = { comparisons: [], underWay: [] };
const nothing: NodeComparisons = { ...leaderless, leaderless };

/** n1 leads shards 0 and 1, n2 leads 2. A requested comparison finishes two polls later. */
function client(results: Readonly<Record<number, Partial<ShardComparison>>> = {}): FakeClient {
  const fake = new FakeClient();
  fake.clusterMap = { map, leaders: [ids[0] as never, ids[1] as never] };
  fake.onManage = () => ({ map });
  const led: Readonly<Record<string, readonly number[]>> = { n1: [0, 1], n2: [2] };
  const asked = new Map<ShardId, number>();
  fake.comparisonsOf = (node, order) => {
    const here = (led[node] ?? []).map((id) => id as ShardId);
    for (const id of here) if (order.includes(id)) asked.set(id, 0);
    const counted = here.filter((id) => asked.has(id));
    for (const id of counted) asked.set(id, (asked.get(id) ?? 0) + 1);
    const isDone = (id: ShardId): boolean => (asked.get(id) ?? 0) > 2;
    const done = counted.filter(isDone).map((id) => ({ shardId: id, index: 9, agoMs: 720_000, ...results[id] }));
    return { comparisons: done, underWay: counted.filter((id) => !isDone(id)), leaderless };
  };
  return fake;
}

const run = (argv: readonly string[], fake: FakeClient) => kvctl(argv, { client: fake, clock: fastForwardClock() });

test("each shard's comparison is requested once from every node; all equal gives exit code 0", async (t) => {
  const fake = client();
  const { code, out, err } = await run(['shard', 'check'], fake);
  t.is(code, 0, err);
  t.is(out.toString(), 'the replicas of every shard match\n');
  t.deepEqual(
    fake.calls.filter(({ method }) => method === 'compare').map(({ bucket }) => bucket),
    ['0,1,2', '0,1,2', '0,1,2'],
  );
  const two = await run(['shard', 'check', '1', '2'], client());
  t.is(two.out.toString(), 'the replicas of shards 1 and 2 match\n');
  t.is((await run(['shard', 'check', '7'], client())).code, 1);
});

test('differences and failed comparisons are reported, with exit code 1', async (t) => {
  const fake = (): FakeClient =>
    client({ 1: { difference: decided }, 2: { difference: undecided, missing: [ids[2] as never] } });
  const { code, out } = await run(['shard', 'check'], fake());
  t.is(code, 1);
  t.is(
    out.toString(),
    [
      'the replicas of 1 of 3 shards match',
      'shard 1: n2 differs from n1 and n3, and will be replaced automatically',
      'shard 2: n1, n2 and n3 differ, and no majority agrees, so nothing is repaired automatically (docs/operations.md#replicas-that-differ)',
      'shard 2: n3 could not be compared',
      '',
    ].join('\n'),
  );
  const told = JSON.parse((await run(['shard', 'check', '1', '-o', 'json'], fake())).out.toString());
  t.like(told, { equal: false, shards: [{ shard: 1, equal: false, missing: [], difference: { isDecided: true } }] });
});

test('a request that was lost with its leader is sent again; a cluster that compares nothing says why', async (t) => {
  const fake = client();
  const { comparisonsOf } = fake;
  let questions = 0;
  // The first request is lost.
  fake.comparisonsOf = (node, order) => (++questions <= 6 ? nothing : comparisonsOf(node, order, []));
  t.is((await run(['shard', 'check'], fake)).code, 0);
  const refusing = client();
  refusing.comparisonsOf = (_, order) => {
    if (order.length > 0) throw new RingraftError('CONFIG', 'the node refuses');
    return nothing;
  };
  const refused = await run(['shard', 'check'], refusing);
  t.is(refused.code, 2);
  t.regex(refused.err, /the node refuses/);
});

test('bucket info reports the shards that differ in this bucket, and when the first was compared', async (t) => {
  const info = async (name: string, comparisons: readonly Partial<ShardComparison>[]) => {
    const fake = client();
    fake.comparisonsOf = (node) => {
      const found = comparisons.map((one, at) => ({ shardId: shardId(at + 1), index: 3, agoMs: 60_000, ...one }));
      return { comparisons: node === 'n1' ? found : [], underWay: [], leaderless };
    };
    const { out } = await run(['bucket', 'info', name], fake);
    const text = out.toString();
    return text.slice(text.indexOf('replicas'));
  };
  t.is(await info('default', []), 'replicas     not compared yet\n');
  t.is(await info('default', [{}, { agoMs: 720_000 }]), 'replicas     equal, checked 12 m ago\n');
  t.is(await info('default', [{}]), 'replicas     equal, checked 1 m ago, 1 of 2 shards\n');
  const differing = [{ difference: decided }, {}];
  t.is(
    await info('default', differing),
    'replicas     not equal, checked 1 m ago\n             shard 1: n2 differs from n1 and n3, and will be replaced automatically\n',
  );
  t.is(await info('sessions', differing), 'replicas     equal, checked 1 m ago\n');
  const older = new FakeClient();
  older.onManage = () => ({ map });
  const { code, out } = await run(['bucket', 'info', 'default', '-o', 'json'], older);
  t.is(code, 0);
  t.like(JSON.parse(out.toString()), { replicas: { shards: 2, compared: 0, checkedAgoMs: null, differing: [] } });
});

/**
 * The same cluster with a leaderless bucket. n3 compares the replicas of shard 1, n1 those of shard 2; `known` holds
 * the earlier results.
 */
function leaderlessClient(
  known: readonly ShardComparison[],
  results: Readonly<Record<number, Partial<ShardComparison>>>,
) {
  const fake = client();
  const merging = { kind: 'siblings', writeQuorum: 2, readQuorum: 2, isStrict: false } as const;
  const carts = aBucket({ id: bucketId(3), name: 'carts', mode: 'leaderless', merging });
  const mixed = { ...map, buckets: [...map.buckets, carts] };
  fake.clusterMap = { map: mixed, leaders: [ids[0] as never, ids[1] as never] };
  fake.onManage = () => ({ map: mixed });
  const { comparisonsOf } = fake;
  const places: Readonly<Record<string, number>> = { n3: 1, n1: 2 };
  const done = new Map(known.map((one) => [one.shardId, one]));
  const open = new Set<ShardId>();
  fake.comparisonsOf = (node, order, leaderlessOrder) => {
    const here = places[node] as ShardId | undefined;
    const leaderless = { comparisons: [...done.values()].filter((one) => one.shardId === here), underWay: [...open] };
    if (here !== undefined && open.delete(here)) {
      done.set(here, { shardId: here, index: 2000, agoMs: 100, ...results[here] });
    } else if (here !== undefined && leaderlessOrder.includes(here)) open.add(here);
    return { ...comparisonsOf(node, order, []), leaderless };
  };
  return fake;
}

test('leaderless replicas are compared too, and the reported differences were found after the request', async (t) => {
  const before = [{ shardId: shardId(1), index: 1000, agoMs: 5000, difference: decided }];
  const equal = leaderlessClient(before, {});
  const { code, out, err } = await run(['shard', 'check'], equal);
  t.is(code, 0, err);
  t.regex(out.toString(), /^.* every shard match\n$/);
  const orders = equal.calls.filter(({ method }) => method === 'compareLeaderless').map(({ bucket }) => bucket);
  t.deepEqual(orders.slice(0, 3), ['1,2', '1,2', '1,2'], 'the system shard has none');

  const differing = { 1: { difference: { ...decided, buckets: [bucketId(3)] } }, 2: { missing: [ids[1] as never] } };
  const found = await run(['shard', 'check'], leaderlessClient([], differing));
  t.is(found.code, 1);
  assertLines(t, found.out.toString().split('\n'), [
    'the replicas of 1 of 3 shards match',
    'leaderless replicas of shard 1: n2 differs from n1 and n3, and will be refilled automatically',
    /^leaderless replicas of shard 2: n2 .* compared$/,
    '',
  ]);
  const told = JSON.parse(
    (await run(['shard', 'check', '1', '-o', 'json'], leaderlessClient([], differing))).out.toString(),
  );
  t.like(told, { equal: false, shards: [{ shard: 1, equal: true }] });
  t.like(told.leaderless, [{ shard: 1, equal: false, missing: [], difference: { isDecided: true } }]);
});

test('bucket info of a leaderless bucket reports on its replicas', async (t) => {
  const info = async (name: string, comparisons: readonly ShardComparison[]): Promise<string> => {
    const { out } = await run(['bucket', 'info', name], leaderlessClient(comparisons, {}));
    const text = out.toString();
    return text.slice(text.indexOf('replicas'));
  };
  const one = { shardId: shardId(1), index: 1000, agoMs: 60_000 };
  const other = { shardId: shardId(2), index: 1000, agoMs: 1000 };
  t.is(await info('carts', []), 'replicas     not compared yet\n');
  t.is(await info('carts', [one, other]), 'replicas     equal, checked 1 m ago\n');
  const difference = { ...decided, buckets: [bucketId(3)] };
  t.is(
    await info('carts', [{ ...one, difference }, other]),
    'replicas     not equal, checked 1 m ago\n             shard 1: n2 differs from n1 and n3, and will be refilled automatically\n',
  );
  t.is(await info('default', [{ ...one, difference }, other]), 'replicas     not compared yet\n');
});

test('status says that leaderless replicas differ, and fails', async (t) => {
  const nodes = [aNode('n1', [aLeader()], { counters: { leaderlessDiffering: 1 } }), aNode('n2', [followerOnNode(2)])];
  const { code, out } = await kvctl(['status'], {
    client: clusterReporting(...nodes, aNode('n3', [followerOnNode(3)])),
  });
  t.is(code, 1);
  t.regex(out.toString(), /n1 found that the leaderless replicas of 1 shard differ/);
});

test('status and shard info say that replicas differ, and fail', async (t) => {
  const { sides, isDecided } = undecided;
  const told = clusterReporting(
    aNode('n1', [aLeader({ difference: { sides, isDecided } })]),
    aNode('n2', [followerOnNode(2)]),
    aNode('n3', [followerOnNode(3)]),
  );
  const status = await kvctl(['status'], { client: told });
  t.is(status.code, 1);
  t.regex(status.out.toString(), /^problem: shard 7 is inconsistent: n1, n2 and n3 differ/m);
  const info = await kvctl(['shard', 'info', '7'], { client: told });
  t.regex(info.out.toString(), /its replicas are inconsistent: n1, n2 and n3 differ/);
});
