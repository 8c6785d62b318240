/**
 * Goal: a shard move is requested as typed, followed entry by entry, and reported as done only when the cluster map
 * says so.
 */
import test from '#ava';
import { nodeId, RingraftError, shardId } from '../../../../../../src/base/index.js';
import type { ClusterMap, ClusterView, ManagerRequest } from '../../../../../../src/protocol/wire/index.js';
import { assertLines } from '../../../../../support/assert-lines.js';
import { aClusterMap, aMapShard } from '../../../../../support/builders/maps.js';
import { aMove, aView, fakeManager, threeNodes } from '../../../../../support/builders/views.js';
import { FakeClient, type FakeRunOptions, fastForwardClock, kvctl } from '../../../../../support/fakes/fake-client.js';

const mapWith = (replicas: readonly string[], leaving: readonly string[] = []): ClusterMap =>
  aClusterMap(['n1', 'n2', 'n3', 'n4'].map(nodeId), [
    aMapShard({ id: shardId(7), arcStart: 0, arcEnd: 2 ** 32 }, replicas.map(nodeId), {
      leaving: leaving.map(nodeId),
    }),
  ]);

const underWay = (matchIndex: number, fields: Parameters<typeof aMove>[0] = {}): ClusterView =>
  aView(threeNodes(), { moves: [aMove({ progress: { matchIndex, lastIndex: 200 }, ...fields })] });
const still = aView(threeNodes());

function clientWith(views: Parameters<typeof fakeManager>[0], maps: readonly ClusterMap[] = []): FakeClient {
  const client = new FakeClient();
  let at = 0;
  client.onManage = fakeManager(views, ({ op }) =>
    op === 'map' ? { map: maps[Math.min(at++, maps.length - 1)] as ClusterMap } : { done: true, epoch: 43 },
  );
  return client;
}

const shard = (argv: readonly string[], client: FakeClient, options: FakeRunOptions = {}) =>
  kvctl(['shard', ...argv], { client, clock: fastForwardClock(), ...options });

const ordersOf = (client: FakeClient): readonly object[] =>
  client.calls
    .filter(({ method, bucket }) => method === 'manage' && bucket !== 'view' && bucket !== 'map')
    .map(({ options }) => options);

const move = ['move', '7', '--from', 'n1', '--to', 'n4'];

test('shard move sends the command and does not wait by default; --cancel cancels', async (t) => {
  const client = clientWith([still]);
  const moved = await shard(move, client);
  t.is(moved.code, 0, moved.err);
  t.is(moved.out.toString(), 'shard 7 is moving from n1 to n4\n');
  const cancelled = await shard(['move', '--cancel', '7'], client);
  t.is(cancelled.code, 0, cancelled.err);
  t.is(cancelled.out.toString(), 'cancelled the move of shard 7\n');
  t.deepEqual(ordersOf(client), [
    { op: 'move', shard: 7, from: 'n1', to: 'n4' },
    { op: 'cancelMove', shard: 7 },
  ] satisfies ManagerRequest[]);
  const json = JSON.parse((await shard(['move', '7', '--cancel', '-o', 'json'], client)).out.toString());
  t.deepEqual(json, { shard: 7, epoch: 43, cancelled: true });
});

test('shard move --wait shows the entries, and is done when the map has no leaving replica', async (t) => {
  const client = clientWith(
    [
      still,
      underWay(0, { phase: 'waiting', progress: null }),
      underWay(50),
      new RingraftError('NO_LEADER', 'an election'),
      underWay(200, { phase: 'swapping' }),
      still,
    ],
    [mapWith(['n4', 'n2', 'n3'], ['n1']), mapWith(['n4', 'n2', 'n3'])],
  );
  const { code, out, err } = await shard([...move, '--wait'], client);
  t.is(code, 0, err);
  t.is(out.toString(), 'shard 7 has moved from n1 to n4\n');
  assertLines(t, err.trimEnd().split('\n'), [
    'shard 7 from n1 to n4  queued behind other moves',
    'shard 7 from n1 to n4  creating the replica',
    'shard 7 from n1 to n4   20 %  50 of 200 entries  copying data',
    /^shard 7 from n1 to n4 {2}waiting .* manager/,
    'shard 7 from n1 to n4  100 %  200 of 200 entries  switching voters',
  ]);
});

test('shard move --wait -o json says that it is done', async (t) => {
  const client = clientWith([underWay(1), still], [mapWith(['n4', 'n2', 'n3'])]);
  const { out } = await shard([...move, '--wait', '-o', 'json'], client);
  t.deepEqual(JSON.parse(out.toString()), { shard: 7, from: 'n1', to: 'n4', epoch: 43, done: true });
});

test('a move that was cancelled is a conflict, not done', async (t) => {
  const client = clientWith([underWay(1), still], [mapWith(['n1', 'n2', 'n3'])]);
  const { code, err } = await shard([...move, '--wait'], client);
  t.is(code, 4);
  t.regex(err, /cancelled or changed/);
});

test('--wait-timeout and Ctrl-C end the waiting, not the move', async (t) => {
  const late = await shard([...move, '--wait-timeout', '1s'], clientWith([underWay(1)]));
  t.is(late.code, 6);
  t.regex(late.err, /the move continues in the background/);
  const interrupt = new AbortController();
  const client = clientWith([underWay(1)]);
  const respond = client.onManage;
  client.onManage = (request) => {
    if (request.op === 'view') interrupt.abort();
    return respond(request);
  };
  const { code, err, out } = await shard([...move, '--wait'], client, { signal: interrupt.signal });
  t.is(code, 130);
  t.regex(err, /but the move continues\. To cancel it, run `kvctl shard move --cancel 7`/);
  t.is(out.length, 0);
});

test('shard moves lists the moves in progress, as text and as JSON', async (t) => {
  const view = aView(threeNodes(), {
    moves: [
      aMove(),
      aMove({ shardId: shardId(0), from: [], to: [nodeId('n2')], phase: 'waiting', progress: null, ageMs: 80 }),
    ],
    waitingMoves: 1200,
  });
  const { code, out } = await shard(['moves'], clientWith([view]));
  t.is(code, 0);
  t.is(
    out.toString(),
    [
      '2 replicas moving, 1,200 queued',
      ' SHARD  FROM   TO  PHASE                          ENTRIES    AGE',
      '     7  n1     n4  copying data          25 % (50 of 200)  1.5 s',
      'system  (new)  n2  creating the replica                 -  80 ms',
      '',
    ].join('\n'),
  );
  t.is((await shard(['moves'], clientWith([still]))).out.toString(), 'nothing is being moved\n');
  const json = JSON.parse((await shard(['moves', '-o', 'json'], clientWith([view]))).out.toString());
  t.like(json, { epoch: 42, waitingMoves: 1200 });
  t.is(json.moves.length, 2);
});

test('shard moves --watch continues until Ctrl-C', async (t) => {
  const interrupt = new AbortController();
  const client = clientWith([underWay(1), still]);
  const respond = client.onManage;
  let polls = 0;
  client.onManage = (request) => {
    if (++polls === 2) interrupt.abort();
    return respond(request);
  };
  const { code, out } = await shard(['moves', '--watch'], client, { signal: interrupt.signal });
  t.is(code, 0);
  t.regex(out.toString(), /1 replica moving.*nothing /s);
});

test('invalid arguments give exit code 2, and nothing is sent', async (t) => {
  for (const argv of [
    ['move'],
    ['move', 'seven', '--from', 'n1', '--to', 'n4'],
    ['move', '7'],
    ['move', '7', '--from', 'n1'],
    ['move', '7', '--from', 'n1', '--to', 'n1'],
    ['move', '7', '--from', 'N1', '--to', 'n4'],
    ['move', '7', '--cancel', '--from', 'n1'],
    ['moves', '7'],
  ]) {
    const client = clientWith([still]);
    const { code } = await shard(argv, client);
    t.is(code, 2, argv.join(' '));
    t.deepEqual(client.calls, []);
  }
});

test('both have help with examples', async (t) => {
  for (const name of ['move', 'moves']) {
    t.regex((await kvctl(['shard', name, '--help'])).out.toString(), /Examples:.*kvctl shard move/s);
  }
});

test('a move passes on the warning of the manager, and the list says why it is stuck', async (t) => {
  const client = new FakeClient();
  const reason = 'the disk of n4 is full';
  client.onManage = fakeManager([underWay(0, { stuck: reason })], () => ({ done: true, epoch: 43, warning: reason }));
  t.regex((await shard(move, client)).err, /^kvctl: the disk of n4 is full/);
  t.regex((await shard(['moves'], client)).out.toString(), / stuck: the disk of n4 is full /);
});
