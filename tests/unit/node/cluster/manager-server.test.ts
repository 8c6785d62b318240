/**
 * Goal: every request to the manager gets a correct response, and no request stops the node or corrupts the map.
 * Method: requests over a bus on a virtual clock, to a server over a fake system shard.
 */
import test from '#ava';
import { bucketId, seededRandom } from '../../../../src/base/index.js';
import { ManagerServer } from '../../../../src/node/cluster/manager-server.js';
import { assertMapInvariants } from '../../../../src/node/cluster/map/map-changes.js';
import type { Host } from '../../../../src/node/multiraft/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import {
  adminSubject,
  type ClusterMap,
  type ManagerAnswer,
  type ManagerRequest,
  type MapBucket,
  type MapChange,
  managerSubject,
  mapChangeSubject,
} from '../../../../src/protocol/wire/index.js';
import { aBucket, aMapNode, defaultClusterSettings } from '../../../support/builders/maps.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { fc } from '../../../support/fast-check.js';
import { silentLogger } from '../../../support/silent-logger.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { aMap, aReport, busy, FakeSystem, FakeWatch, fakeHost, n1, n2, n3, n4, ownLevels } from './fake-system.js';

const connectClient = () => Promise.reject(new Error('these tests have no unique index'));

const random = seededRandom(1);
test.before(() => initHash());

type Fixture = {
  readonly clock: VirtualClock;
  readonly bus: LocalBus;
  readonly system: FakeSystem;
  readonly watch: FakeWatch;
  readonly server: ManagerServer;
  readonly adopted: ClusterMap[];
  readonly fatal: unknown[];
  /** What every node responds on its admin subject. */
  readonly nodeResponse: object;
  /** Publishes an arbitrary payload and returns the raw response. */
  sendRequest(payload: unknown): Promise<ManagerAnswer>;
  sendRawRequest(payload: string): Promise<ManagerAnswer>;
};

/** Four nodes, with rebalancing off so that no shard moves by itself. */
const still = aMap(4, [n1, n2, n3, n4], {
  epoch: 0,
  level: 19,
  settings: { ...defaultClusterSettings, rebalance: false },
});

async function start(
  founding = still,
  maxPayloadBytes = 1024 * 1024,
  slowDisks: Host['slowDisks'] = [],
): Promise<Fixture> {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { maxPayloadBytes });
  const system = new FakeSystem();
  const nodeWatch = new FakeWatch(founding.nodes.map(({ id }) => id));
  const { host, adopted } = fakeHost(founding, system, slowDisks);
  const fatal: unknown[] = [];
  const onFatal = (error: unknown): void => void fatal.push(error);
  const deps = {
    bus,
    clock,
    random,
    logger: silentLogger,
    host,
    nodeWatch,
    cluster: 'test',
    nodeId: n1,
    ...ownLevels,
    connectClient,
    onFatal,
  };
  const server = new ManagerServer(deps);
  const nodeResponse = { founding: 'founding' };
  for (const { id } of founding.nodes) {
    bus.subscribe('client', adminSubject('test', id), ({ replyTo }) => {
      if (replyTo !== undefined) bus.publish('client', replyTo, Buffer.from(JSON.stringify(nodeResponse)));
    });
  }
  server.start();
  await clock.advance(200);
  const sendRawRequest = async (payload: string): Promise<ManagerAnswer> => {
    const response = await clock.until(bus.request(managerSubject('test'), Buffer.from(payload)), 5000);
    return response.noResponders ? error('none') : (JSON.parse(response.payload.toString()) as ManagerAnswer);
  };
  return {
    clock,
    bus,
    system,
    watch: nodeWatch,
    server,
    adopted,
    fatal,
    nodeResponse,
    sendRawRequest,
    sendRequest: (payload) => sendRawRequest(JSON.stringify(payload)),
  };
}

const error = (code: string): ManagerAnswer => ({ error: { code, message: '', happened: 'no' } }) as never;
const codeOf = (response: ManagerAnswer): string =>
  'error' in response ? response.error.code : `no error: ${JSON.stringify(response).slice(0, 200)}`;
const messageOf = (response: ManagerAnswer): string => ('error' in response ? response.error.message : '');

test('a malformed request is BAD_REQUEST, and the error says what is wrong', async (t) => {
  const { sendRequest, sendRawRequest } = await start();
  for (const payload of ['', '{', '[]', 'null', '7', '"view"', '{}', '{"op":7}', '{"op":null}']) {
    t.is(codeOf(await sendRawRequest(payload)), 'BAD_REQUEST', payload);
  }
  for (const op of ['toString', 'constructor', '__proto__', 'View', 'views'])
    t.regex(messageOf(await sendRequest({ op })), /unknown operation .*must be one of report, view/, op);
  t.regex(messageOf(await sendRequest({ op: 'drain', node: 'n2', nodes: ['n3'] })), /drain takes no field "nodes"/);
});

const wrongFields: readonly (readonly [string, object])[] = [
  ...[undefined, 0, -1, 1.5, '5', null, [], 2 ** 60].map((limit) => ['history', { limit }] as const),
  ...[-1, 'x', null, {}].map((before) => ['history', { limit: 1, before }] as const),
  ...[undefined, 7, null, [], {}].flatMap((node) =>
    ['drain', 'recommission', 'decommission', 'setNode'].map((op) => [op, { node }] as const),
  ),
  ['decommission', { node: 'n2', force: 'yes' }],
  ['setNode', { node: 'n2', weight: '2' }],
  ['setNode', { node: 'n2', zone: 7 }],
  ...[undefined, -1, 1.5, 65_536, '1', null].flatMap((shard) => [
    ['move', { shard, from: 'n1', to: 'n4' }] as const,
    ['cancelMove', { shard }] as const,
  ]),
  ['move', { shard: 1, from: 1, to: 'n4' }],
  ['move', { shard: 1, from: 'n1' }],
  ...[
    undefined,
    'n5',
    {},
    { id: 'n5' },
    { id: 'n5', zone: 'z', weight: 1 },
    { id: 'n5', zone: 'z', weight: null, level: 19 },
    { id: 5, zone: 'z', weight: 1, level: 19 },
    [],
  ].map((node) => ['join', { node }] as const),
  ...[undefined, 7, null, [], 'maxMoves=2'].map((set) => ['settings', { set }] as const),
  ...['createBucket', 'configureBucket', 'removeBucket'].flatMap((op) =>
    [undefined, 7, null, [], {}].map((name) => [op, { name }] as const),
  ),
  ...['createBucket', 'configureBucket'].flatMap((op) =>
    [
      { mode: 'strong' },
      { defaultLevel: 1 },
      { defaultLevel: 'eventual' },
      ...[-1, 1.5, '1', null, 2 ** 40].map((ttlMs) => ({ ttlMs })),
      ...[-1, 1.5, '1', null, 1_048_577].map((maxValueBytes) => ({ maxValueBytes })),
      ...[-0.1, 1.1, '0.5', null].map((cacheShare) => ({ cacheShare })),
      ...['on', 1, null].map((announce) => ({ announce })),
      { id: 7 },
      { isRemoved: false },
    ].map((fields) => [op, { name: 'default', ...fields }] as const),
  ),
  ...[undefined, 7, null, {}, [7], [null], [{}]].map((shards) => ['report', { node: 'n1', shards }] as const),
  ...[
    { shardId: '1' },
    { shardId: -1 },
    { epoch: null },
    { term: 1.5 },
    { phase: 'done' },
    { missing: 'n4' },
    { missing: [4] },
    { matchIndex: '0' },
    { lastIndex: undefined },
  ].map((fields) => ['report', { node: 'n1', shards: [{ ...aReport(1), ...fields }] }] as const),
];

test('a field of the wrong type is BAD_REQUEST, whatever the operation, and changes nothing', async (t) => {
  const { sendRequest, adopted, fatal } = await start();
  const before = adopted.length;
  for (const [op, fields] of wrongFields) {
    t.is(codeOf(await sendRequest({ op, ...fields })), 'BAD_REQUEST', JSON.stringify({ op, ...fields }));
  }
  t.is(adopted.length, before);
  t.deepEqual(fatal, []);
});

test('any JSON request gets a response, the node keeps running, and the map stays valid', async (t) => {
  const { sendRequest, server, fatal, adopted } = await start();
  const ops = ['report', 'view', 'map', 'history', 'join', 'drain', 'recommission', 'decommission', 'setNode', 'move'];
  const value = fc.oneof(fc.jsonValue(), fc.constantFrom('n1', 'n2', 'n4', 1, 2, 0, -0, 1e9));
  const names = fc.constantFrom(
    'node',
    'shards',
    'limit',
    'before',
    'force',
    'zone',
    'weight',
    'shard',
    'from',
    'to',
    'set',
    'name',
    'ttlMs',
    'cacheShare',
  );
  const request = fc
    .tuple(
      fc.constantFrom(...ops, 'cancelMove', 'settings', 'createBucket', 'configureBucket', 'removeBucket'),
      fc.dictionary(names, value, { maxKeys: 4 }),
    )
    .map(([op, fields]) => ({ ...fields, op }));
  await fc.assert(
    fc.property(request, async (each) => {
      const response = await sendRequest(each);
      t.is(typeof response, 'object');
      if ('error' in response) t.regex(response.error.code, /^(BAD_REQUEST|NOT_FOUND|WRONG_SHARD|CONFLICT|BUSY)$/);
      const map = adopted.at(-1);
      if (map !== undefined) assertMapInvariants(map);
    }),
    { numRuns: 300 },
  );
  t.deepEqual(fatal, []);
  server.stop();
});

test('admin commands are answered with their epoch, and announced to all nodes', async (t) => {
  const { clock, bus, sendRequest, adopted } = await start();
  const announced: MapChange[] = [];
  bus.subscribe('client', mapChangeSubject('test'), ({ payload }) => announced.push(JSON.parse(payload.toString())));
  t.deepEqual(await sendRequest({ op: 'settings', set: { maxMoves: 9 } }), { done: true, epoch: 2 });
  t.deepEqual(await sendRequest({ op: 'settings', set: { maxMoves: 9 } }), { done: true, epoch: 2 }, 'said again');
  t.deepEqual(await sendRequest({ op: 'setNode', node: 'n2', weight: 2 }), { done: true, epoch: 3 });
  await clock.advance(10);
  t.deepEqual(
    announced.map(({ epoch, kind }) => [epoch, kind]),
    [
      [2, 'settingsChanged'],
      [3, 'nodeChanged'],
    ],
  );
  t.is(adopted.at(-1)?.epoch, 3, 'and taken over here');
  const history = await sendRequest({ op: 'history', limit: 2 });
  t.deepEqual('changes' in history ? history.changes.map(({ epoch }) => epoch) : history, [3, 2]);
  const map = await sendRequest({ op: 'map' });
  t.is('map' in map ? map.map.settings.maxMoves : map, 9);
  const view = await sendRequest({ op: 'view' });
  t.is('view' in view ? view.view.epoch : view, 3);
});

test('a refused admin command leaves the plan unchanged', async (t) => {
  const map = aMap(12, [n1, n2, n3], { epoch: 0, level: 19, settings: { ...defaultClusterSettings, maxMoves: 1 } });
  const grown = { ...map, nodes: [n1, n2, n3, n4].map((id) => aMapNode(id)) };
  const { clock, sendRequest } = await start(grown);
  await clock.advance(1000);
  const waiting = async (): Promise<unknown> => {
    const response = await sendRequest({ op: 'view' });
    return 'view' in response ? [response.view.moves.length, response.view.waitingMoves] : response;
  };
  t.deepEqual(await waiting(), [1, 8]);
  for (let shard = 0; shard <= 12; shard++) {
    await sendRequest({ op: 'move', shard, from: 'n1', to: 'n9' });
    await sendRequest({ op: 'cancelMove', shard });
  }
  t.deepEqual(await waiting(), [1, 8]);
});

test('join: a new node gets a map that includes it; the name of a running node is BUSY until that node is gone', async (t) => {
  const { sendRequest, watch } = await start();
  const join: ManagerRequest = { op: 'join', node: { id: 'n5', zone: 'z5', weight: 1, level: 19 } };
  for (const time of ['first', 'again, its answer was lost']) {
    const response = await sendRequest(join);
    t.true('map' in response && response.map.nodes.some(({ id }) => id === 'n5'), time);
  }
  const taken: ManagerRequest = { op: 'join', node: { id: 'n2', zone: 'z', weight: 1, level: 19 } };
  for (const state of ['alive', 'suspect'] as const) {
    watch.see(n2, state);
    t.is(codeOf(await sendRequest(taken)), 'BUSY', state);
  }
  for (const state of ['dead', 'left', 'unknown'] as const) {
    watch.see(n2, state);
    t.true('map' in (await sendRequest(taken)), state);
  }
});

test('the first map of a cluster has its identities', async (t) => {
  const { adopted } = await start({ ...still, foundingId: 'a'.repeat(16) });
  t.like(adopted[0], { epoch: 1, lineage: { cluster: 'a'.repeat(16) } });
  t.regex(adopted[0]?.lineage?.buckets[1] ?? '', /^[0-9a-f]{16}$/);
});

test('below the served levels the manager changes nothing but the level', async (t) => {
  const { clock, nodeResponse, sendRequest, system, watch, adopted } = await start({ ...still, level: 14 });
  watch.see(n4, 'dead', 10 * still.settings.downAfterMs);
  await clock.advance(10_000);
  t.is(codeOf(await sendRequest({ op: 'createBucket', name: 'b' })), 'BUSY');
  t.like(await sendRequest({ op: 'view' }), { view: { epoch: 1, level: { current: 14 } } });
  watch.see(n4, 'alive');
  Object.assign(nodeResponse, { level: 19, prepared: 19 });
  await clock.advance(5000);
  t.deepEqual(adopted.map(({ level }) => level).slice(-2), [15, 19]);
  t.like(JSON.parse(system.records.get('history/0000000003') ?? ''), { kind: 'levelRaised', level: 19 });
  t.like(await sendRequest({ op: 'createBucket', name: 'b' }), { done: true });
});

test('a disk that is much slower than the others is reported by name as a cluster problem', async (t) => {
  const disk = { nodeId: n2, writeMs: 740, othersWriteMs: 3, isSlow: true };
  const { sendRequest } = await start(still, undefined, [disk]);
  const response = await sendRequest({ op: 'view' });
  const problems = ['n2: its disk takes 740 ms per write, against 3 ms on the other nodes'];
  t.deepEqual('view' in response ? response.view.problems : response, problems);
});

test('decommission: BUSY while the node holds replicas, done once it is gone, and idempotent', async (t) => {
  const { sendRequest } = await start({ ...still, nodes: [...still.nodes, aMapNode('n5' as never)] });
  t.like(await sendRequest({ op: 'decommission', node: 'n5' }), { done: true });
  t.like(await sendRequest({ op: 'decommission', node: 'n5', force: true }), { done: true });
  t.is(codeOf(await sendRequest({ op: 'decommission', node: 'n2' })), 'BUSY');
  t.is(codeOf(await sendRequest({ op: 'decommission', node: 'n2' })), 'BUSY', 'it is being drained');
});

test('reports settle moves', async (t) => {
  const { clock, sendRequest } = await start();
  t.deepEqual(await sendRequest({ op: 'move', shard: 1, from: 'n1', to: 'n4' }), { done: true, epoch: 2 });
  t.is(codeOf(await sendRequest({ op: 'move', shard: 1, from: 'n2', to: 'n1' })), 'BUSY');
  await sendRequest({
    op: 'report',
    node: 'n4',
    shards: [{ ...aReport(1, { epoch: 2 }), later: 'a field of a later version' }],
  });
  await clock.advance(1000);
  const view = await sendRequest({ op: 'view' });
  t.deepEqual('view' in view ? view.view.moves : view, []);
});

test('BUSY from the system shard is passed on, and the next admin command is accepted', async (t) => {
  const { sendRequest, system } = await start();
  system.fates.push(busy());
  t.is(codeOf(await sendRequest({ op: 'settings', set: { maxMoves: 9 } })), 'BUSY');
  t.like(await sendRequest({ op: 'settings', set: { maxMoves: 9 } }), { done: true });
});

test('a former system shard leader responds NOT_LEADER and then unsubscribes; re-elected, it responds again', async (t) => {
  const { clock, sendRequest, system } = await start();
  system.leaderTerm = 0;
  t.is(codeOf(await sendRequest({ op: 'settings', set: { maxMoves: 9 } })), 'NOT_LEADER');
  t.is(codeOf(await sendRequest({ op: 'map' })), 'NOT_LEADER', 'an old map is not passed off as the map');
  await clock.advance(200);
  t.is(codeOf(await sendRequest({ op: 'view' })), 'none');
  system.leaderTerm = 3;
  await clock.advance(200);
  t.true('map' in (await sendRequest({ op: 'map' })));
});

test('a response that fits no message is TOO_LARGE', async (t) => {
  const { sendRequest } = await start({ ...still, shards: aMap(64, [n1, n2, n3, n4]).shards }, 4096);
  for (const op of ['map', 'view'] as const) {
    const response = await sendRequest({ op });
    t.regex(`${codeOf(response)} ${messageOf(response)}`, op === 'map' ? /TOO_LARGE .*4096/ : /no error/, op);
  }
});

test('there is no bootstrap and no manager before every founding node has its founding replicas', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const system = new FakeSystem();
  const { host } = fakeHost(still, system);
  const nodeWatch = new FakeWatch([]);
  const states = new Map<string, string | undefined>([
    [n2, 'founding'],
    [n3, 'established'],
    [n4, undefined],
  ]);
  for (const id of [n2, n3, n4]) {
    bus.subscribe('client', adminSubject('test', id), ({ replyTo }) => {
      const founding = states.get(id);
      if (replyTo !== undefined && founding !== undefined)
        bus.publish('client', replyTo, Buffer.from(JSON.stringify({ founding })));
    });
  }
  const server = new ManagerServer({
    bus,
    clock,
    random,
    logger: silentLogger,
    host,
    nodeWatch,
    cluster: 'test',
    nodeId: n1,
    ...ownLevels,
    connectClient,
    onFatal: (reason) => t.fail(String(reason)),
  });
  server.start();
  for (const state of [undefined, 'new']) {
    states.set(n4, state);
    await clock.advance(10_000);
    t.deepEqual(system.writes, [], String(state));
  }
  states.set(n4, 'founding');
  await clock.advance(500);
  t.true(system.writes.length > 0);
  server.stop();
});

test('unreadable records stop the node: no later term can repair them', async (t) => {
  const clock = new VirtualClock();
  const system = new FakeSystem();
  system.records.set('cluster', '{');
  const { host } = fakeHost(still, system);
  const fatal: unknown[] = [];
  const bus = new LocalBus(clock);
  const nodeWatch = new FakeWatch([]);
  const onFatal = (reason: unknown): void => void fatal.push(reason);
  const deps = {
    bus,
    clock,
    random,
    logger: silentLogger,
    host,
    nodeWatch,
    cluster: 'test',
    nodeId: n1,
    ...ownLevels,
    connectClient,
    onFatal,
  };
  new ManagerServer(deps).start();
  await clock.advance(500);
  t.regex(String(fatal[0]), /record cluster of the system shard is not valid JSON/);
});

test('bucket commands are answered with the bucket once they are certain', async (t) => {
  const { sendRequest, adopted, system, fatal } = await start();
  const created = (await sendRequest({ op: 'createBucket', name: 'b', ttlMs: 5 })) as {
    bucket: MapBucket;
    epoch: number;
  };
  t.deepEqual(created.bucket, aBucket({ id: bucketId(2), name: 'b', ttlMs: 5 }));
  t.is(adopted.at(-1)?.epoch, created.epoch);
  t.deepEqual(JSON.parse(system.records.get('cluster') ?? '').buckets, [aBucket(), created.bucket]);
  t.is(codeOf(await sendRequest({ op: 'createBucket', name: 'b' })), 'CONFLICT');
  const same = (await sendRequest({ op: 'configureBucket', name: 'b', ttlMs: 5 })) as {
    bucket: MapBucket;
    epoch: number;
  };
  t.deepEqual(same.bucket, created.bucket);
  t.is(same.epoch, created.epoch, 'nothing new is no change');
  system.fates.push(busy());
  t.is(codeOf(await sendRequest({ op: 'removeBucket', name: 'b' })), 'BUSY');
  t.is(adopted.at(-1)?.buckets[1]?.isRemoved, false);
  const removed = (await sendRequest({ op: 'removeBucket', name: 'b' })) as { bucket: MapBucket };
  t.deepEqual(removed.bucket, { ...created.bucket, isRemoved: true });
  t.is(codeOf(await sendRequest({ op: 'removeBucket', name: 'b' })), 'NOT_FOUND');
  t.is(codeOf(await sendRequest({ op: 'configureBucket', name: 'b', ttlMs: 1 })), 'NOT_FOUND');
  t.deepEqual(fatal, []);
});
