/** Goal: `cluster status`, `history`, `settings` and `set` show what the manager reports, and send what was typed. */

import test from '#ava';
import { type NodeId, nodeId, RingraftError, shardId } from '../../../../../src/base/index.js';
import type {
  ClusterSettings,
  ClusterView,
  LevelView,
  ManagerRequest,
  MapChange,
} from '../../../../../src/protocol/wire/index.js';
import { assertLines } from '../../../../support/assert-lines.js';
import { aClusterMap, aMapShard, defaultClusterSettings } from '../../../../support/builders/maps.js';
import { aNode, aShard } from '../../../../support/builders/statuses.js';
import { aMove, aNodeView, aView, fakeManager, threeNodes } from '../../../../support/builders/views.js';
import { FakeClient, type FakeRunOptions, fastForwardClock, kvctl } from '../../../../support/fakes/fake-client.js';

const ids = ['n1', 'n2', 'n3'].map(nodeId);

/** Shards 7 and 8 on three nodes. */
function clusterWith(view: ClusterView, leaders: readonly (string | null)[] = ['n1', 'n2']): FakeClient {
  const client = new FakeClient();
  const shards = [7, 8].map((id, at) =>
    aMapShard({ id: shardId(id), arcStart: at * 2 ** 31, arcEnd: (at + 1) * 2 ** 31 }, ids),
  );
  client.clusterMap = {
    map: aClusterMap(ids, shards),
    leaders: leaders.map((id) => (id === null ? null : nodeId(id))),
  };
  const leaderOf = new Map([0, 7, 8].map((id, at) => [shardId(id), ['n1', ...leaders][at]]));
  client.statusOf = (id) =>
    aNode(
      id,
      [...leaderOf].map(([shard, leader]) => aShard({ shardId: shard, role: leader === id ? 'leader' : 'follower' })),
    );
  client.onManage = fakeManager([view]);
  return client;
}

const cluster = (argv: readonly string[], client: FakeClient, options: FakeRunOptions = {}) =>
  kvctl(['cluster', ...argv], { client, ...options });

const requestsOf = (client: FakeClient): readonly object[] =>
  client.calls.filter(({ method, bucket }) => method === 'manage' && bucket !== 'view').map(({ options }) => options);

test('status of a healthy cluster: a few lines, and exit code 0', async (t) => {
  const { code, out, err } = await cluster(['status'], clusterWith(aView(threeNodes())));
  t.is(code, 0, err);
  assertLines(t, out.toString().split('\n'), [
    'cluster test, managed by n1: healthy',
    'nodes     3: 3 alive',
    'shards    2, each with a leader',
    /^moves +nothing /,
    'settings  downAfter=1m maxMoves=4 snapshotBytesPerSecond=32MiB leaderZones= rebalance=on',
    'level     19',
    'epoch     42 (version of the cluster map)',
    '',
  ]);
});

test('a dead node is said to be replaced only while a replica moves off it', async (t) => {
  const nodes = [aNodeView('n1', { condition: 'down', liveness: 'dead' }), aNodeView('n2'), aNodeView('n3')];
  const printed = async (moves: ClusterView['moves']) =>
    String((await cluster(['status'], clusterWith(aView(nodes, { moves })))).out);
  t.regex(await printed([aMove()]), /n1 is unreachable and being replaced/);
  t.notRegex(await printed([]), /replaced/);
});

test('status with problems describes them, and exits with code 1', async (t) => {
  const nodes = [
    aNodeView('n1'),
    aNodeView('n2', { condition: 'draining', replicas: 1, leaving: 2 }),
    aNodeView('n3', { condition: 'down', liveness: 'dead', lastHeardAgoMs: 90_000 }),
  ];
  const view = aView(nodes, { moves: [aMove()], waitingMoves: 3, problems: ['shard 8 has nowhere to go'] });
  const { code, out } = await cluster(['status'], clusterWith(view));
  t.is(code, 1);
  assertLines(t, out.toString().split('\n'), [
    'cluster test, managed by n1: 2 problems',
    'nodes     3: 2 alive, 1 dead; 1 draining, 1 down',
    /^shards +2, each /,
    'moves     1 replica moving, 3 queued',
    'settings  downAfter=1m maxMoves=4 snapshotBytesPerSecond=32MiB leaderZones= rebalance=on',
    'level     19',
    /^epoch +42 /,
    '',
    'NODE  STATE  CONDITION  ZONE  REPLICAS  LEAVING     HEARD',
    'n2    alive  draining   z2           1        2     40 ms',
    'n3    dead   down       z3           1        0  1 m 30 s',
    '',
    'SHARD  FROM  TO  PHASE                  ENTRIES    AGE',
    '    7  n1    n4  copying data  25 % (50 of 200)  1.5 s',
    '',
    'problem: n3 is unreachable (last seen 1 m 30 s ago)',
    'problem: shard 8 has nowhere to go',
    /^warning: n3 responds .* cannot reach/,
    '',
  ]);
});

test('a stopped, a suspect and a never-seen node are problems, but a drained node may be down', async (t) => {
  const problemsOf = async (fields: Parameters<typeof aNodeView>[1]): Promise<string[]> => {
    const client = clusterWith(aView([aNodeView('n1'), aNodeView('n2', fields)]));
    return JSON.parse((await cluster(['status', '-o', 'json'], client)).out.toString()).problems;
  };
  t.deepEqual(await problemsOf({ liveness: 'left', lastHeardAgoMs: 2000 }), ['n2 is stopped (last seen 2.0 s ago)']);
  t.deepEqual(await problemsOf({ liveness: 'suspect' }), ['n2 is missing heartbeats (last seen 40 ms ago)']);
  t.deepEqual(await problemsOf({ liveness: 'unknown', lastHeardAgoMs: null }), [
    'n2 is unknown to the manager (never seen)',
  ]);
  t.deepEqual(await problemsOf({ condition: 'down' }), [
    'n2 responds again, but is still marked down in the cluster map',
  ]);
  t.deepEqual(await problemsOf({ condition: 'drained', liveness: 'left' }), []);
});

test('a shard without a leader is a problem, even if the manager reports none', async (t) => {
  const client = clusterWith(aView(threeNodes()), ['n1', null]);
  const { code, out } = await cluster(['status', '-o', 'json'], client);
  t.is(code, 1);
  t.like(JSON.parse(out.toString()), {
    cluster: 'test',
    healthy: false,
    manager: 'n1',
    leaderless: [8],
    problems: ['1 shard has no leader: 8'],
    liveness: { alive: 3 },
    conditions: { up: 3 },
    settings: defaultClusterSettings,
  });
});

test('without a manager status is exit code 5, and --watch waits for it to come back', async (t) => {
  const client = clusterWith(aView(threeNodes()));
  const gone = new RingraftError('NO_LEADER', 'no manager');
  client.onManage = fakeManager([gone]);
  const { code, err } = await cluster(['status'], client);
  t.is(code, 5);
  t.is(err, 'kvctl: NO_LEADER: no manager\n');
  for (const output of ['table', 'json']) {
    const interrupt = new AbortController();
    let polls = 0;
    const respond = fakeManager([gone, aView(threeNodes())]);
    client.onManage = (request) => {
      if (++polls === 2) interrupt.abort();
      return respond(request);
    };
    const options = { clock: fastForwardClock(), signal: interrupt.signal };
    const watched = await cluster(['status', '--watch', '-o', output], client, options);
    t.is(watched.code, 0);
    const text = watched.out.toString();
    if (output === 'json') {
      const [first, second] = text.trimEnd().split('\n');
      t.like(JSON.parse(first ?? ''), { error: { code: 'NO_LEADER' } });
      t.like(JSON.parse(second ?? ''), { healthy: true });
    } else {
      t.regex(text, /^\d\d:\d\d:\d\d {2}NO_LEADER: no manager\n\n\d\d:\d\d:\d\d {2}cluster test/);
    }
  }
});

const change = (epoch: number, fields: Partial<MapChange> = {}): MapChange => ({
  epoch,
  atMs: 1_700_000_000_000 + epoch,
  kind: 'moveDone',
  summary: `change ${epoch}`,
  ...fields,
});

test('history lists the newest entry last, says how to see older ones, and is complete as JSON', async (t) => {
  const client = new FakeClient();
  const changes = [change(9, { kind: 'nodeJoined', nodes: [], summary: 'n4 joined' }), change(8), change(7)];
  client.onManage = () => ({ changes });
  const { code, out, err } = await cluster(['history', '--limit', '3', '--before', '10'], client);
  t.is(code, 0, err);
  t.deepEqual(requestsOf(client), [{ op: 'history', limit: 3, before: 10 }]);
  const lines = out.toString().trimEnd().split('\n');
  t.regex(lines[0] ?? '', /^EPOCH {2}TIME +KIND +SUMMARY$/);
  t.regex(lines[1] ?? '', /^ {4}7 {2}2023-11-1\d \d\d:\d\d:\d\d {2}moveDone +change 7$/);
  t.regex(lines[3] ?? '', /^ {4}9 {2}.* {2}nodeJoined {2}n4 joined$/);
  t.is(err, 'to list older changes, use --before 7\n');
  const json = JSON.parse((await cluster(['history', '-o', 'json'], client)).out.toString());
  t.deepEqual(json.changes, JSON.parse(JSON.stringify([...changes].reverse())));
  t.deepEqual(requestsOf(client).at(-1), { op: 'history', limit: 20 });
  client.onManage = () => ({ changes: [change(1, { kind: 'founded' })] });
  t.is((await cluster(['history', '--limit', '1'], client)).err, '', 'nothing is older than the first');
});

test('settings are shown as `set` takes them', async (t) => {
  const settings = { ...defaultClusterSettings, downAfterMs: 90_000, leaderZones: ['z1', 'z2'], rebalance: false };
  const client = clusterWith(aView(threeNodes(), { settings }));
  const { code, out } = await cluster(['settings'], client);
  t.is(code, 0);
  const values = out
    .toString()
    .trimEnd()
    .split('\n')
    .slice(1, -2)
    .map((line) => line.split(/ {2,}/).slice(0, 2).join('='));
  t.deepEqual(values, [
    'downAfter=90s',
    'maxMoves=4',
    'snapshotBytesPerSecond=32MiB',
    'leaderZones=z1,z2',
    'rebalance=off',
    ...['autoSplit=off', 'replication=3', 'leaders=spread', 'receivers=auto', 'leadersByLoad=on', 'level=newest'],
  ]);
  const defaults = {
    autoSplit: false,
    replication: 3,
    leaders: 'spread',
    receivers: 'auto',
    leadersByLoad: true,
    level: 0,
  };
  t.is((await cluster(['set', ...values], client)).code, 0);
  t.deepEqual(
    requestsOf(client),
    [{ op: 'settings', set: { ...settings, ...defaults } }],
    'given back they mean the same',
  );
  const json = JSON.parse((await cluster(['settings', '-o', 'json'], client)).out.toString());
  t.deepEqual(json, { cluster: json.cluster, epoch: 42, settings, replication: 3, level: aView([]).level });
});

const atLevel = (fields: Partial<LevelView>, more: Partial<ClusterView> = {}): ClusterView =>
  aView(threeNodes(), { level: { current: 18, highest: 19, heldAt: null, behind: [], ...fields }, ...more });

test('the feature level and the reason why it does not rise are shown as information, not as a problem', async (t) => {
  const [n2, n3] = ids.slice(1) as [NodeId, NodeId];
  const behind = [
    { node: n2, level: 18 },
    { node: n3, level: null },
  ];
  for (const [fields, said] of [
    [{ current: 19 }, '19'],
    [{ current: 19, heldAt: 19 }, '19'],
    [{ heldAt: 18, behind }, '18, held by the setting level=18'],
    [{ behind }, '18; 19 waits for n2 (supports 18), n3 (does not respond)'],
    [{}, '18, about to rise to 19'],
    [{ highest: 21, heldAt: 20, behind: [{ node: n2, level: 20 }] }, '18, about to rise to 20'],
  ] as const) {
    const client = clusterWith(atLevel(fields));
    const status = await cluster(['status'], client);
    t.is(status.code, 0);
    t.is(status.out.toString().split('\n')[5], `level     ${said}`);
    t.true((await cluster(['settings'], client)).out.toString().endsWith(`\nfeature level ${said}\n`));
  }
  const json = JSON.parse((await cluster(['status', '-o', 'json'], clusterWith(atLevel({ behind })))).out.toString());
  t.deepEqual(json.level, { current: 18, highest: 19, heldAt: null, behind });
});

test('set level pins the feature level or lets it rise; `settings` shows what `set` takes', async (t) => {
  const client = clusterWith(atLevel({}));
  for (const given of ['level=18', 'level=newest']) t.is((await cluster(['set', given], client)).code, 0);
  t.deepEqual(requestsOf(client), [
    { op: 'settings', set: { level: 18 } },
    { op: 'settings', set: { level: 0 } },
  ]);
  const shown = async (settings: ClusterSettings): Promise<string> =>
    (await cluster(['settings'], clusterWith(atLevel({}, { settings })))).out.toString();
  t.regex(await shown(defaultClusterSettings), /^level +newest /m);
  t.regex(await shown({ ...defaultClusterSettings, level: 18 }), /^level +18 /m);
});

test('set refuses a level below 18, and sends nothing', async (t) => {
  const client = clusterWith(atLevel({}));
  const { code, err } = await cluster(['set', 'level=17'], client);
  t.is(code, 2);
  t.regex(err, /level must be .* at least 18/);
  t.deepEqual(requestsOf(client), []);
});

test('both status commands name a level below 18 and the way on, and read no status of a node', async (t) => {
  for (const fields of [{ level: 1 }, { level: 17 }]) {
    for (const argv of [['status'], ['cluster', 'status']]) {
      const client = clusterWith(aView(threeNodes()));
      client.clusterMap = { map: aClusterMap(ids, [], fields), leaders: [] };
      client.statusOf = () => t.fail('a node was asked');
      const { code, err } = await kvctl(argv, { client });
      t.is(code, 2);
      t.regex(
        err,
        /is at feature level 17?, .* at least 18\. Stop all nodes, then start all .*`kvctl down`, then `kvctl up`/,
      );
    }
  }
});

test('set takes either spelling of a name, durations, sizes, lists and switches', async (t) => {
  const sent = async (...given: string[]): Promise<unknown> => {
    const client = clusterWith(aView(threeNodes()));
    const { code, err } = await cluster(['set', ...given], client);
    if (code !== 0) throw new Error(err);
    return (requestsOf(client)[0] as { set: object }).set;
  };
  t.deepEqual(await sent('maxMoves=8', 'downAfter=30s', 'snapshotBytesPerSecond=64MiB'), {
    maxMoves: 8,
    downAfterMs: 30_000,
    snapshotBytesPerSecond: 67_108_864,
  });
  t.deepEqual(await sent('max-moves=1', 'down-after=2m', 'leader-zones=z1,z2', 'rebalance=off'), {
    maxMoves: 1,
    downAfterMs: 120_000,
    leaderZones: ['z1', 'z2'],
    rebalance: false,
  });
  t.deepEqual(await sent('downAfterMs=5000', 'snapshot-bytes-per-second=100000', 'leaderZones=', 'rebalance=on'), {
    downAfterMs: 5000,
    snapshotBytesPerSecond: 100_000,
    leaderZones: [],
    rebalance: true,
  });
});

test('set confirms the change, and its JSON has the epoch and the current settings', async (t) => {
  const client = clusterWith(aView(threeNodes(), { settings: { ...defaultClusterSettings, maxMoves: 8 } }));
  t.is((await cluster(['set', 'maxMoves=8'], client)).out.toString(), 'set maxMoves=8\n');
  const json = JSON.parse((await cluster(['set', 'maxMoves=8', '-o', 'json'], client)).out.toString());
  t.like(json, { epoch: 43, set: { maxMoves: 8 }, settings: { maxMoves: 8 } });
  client.onManage = fakeManager([new RingraftError('NO_LEADER', 'gone')]);
  const after = await cluster(['set', 'maxMoves=8'], client);
  t.is(after.code, 0, 'the order stands, though nobody tells what holds now');
  t.is(after.out.toString(), 'set maxMoves=8\n');
});

test('an invalid setting is reported with the valid form, and nothing is sent', async (t) => {
  for (const [given, said] of [
    ['maxMove=8', /did you mean maxMoves\?.*valid settings: downAfter, maxMoves, .*rebalance/],
    ['nonsense=1', /unknown setting nonsense \(valid settings: downAfter/],
    ['maxMoves', /name=value, not maxMoves/],
    ['=8', /name=value/],
    ['maxMoves=many', /whole number/],
    ['maxMoves=257', /maxMoves must be at most 256, not 257/],
    ['downAfter=soon', /invalid duration/],
    ['downAfter=500ms', /downAfter must be at least 1s, not 500ms/],
    ['downAfter=2d', /downAfter must be at most 1d, not 2d/],
    ['snapshotBytesPerSecond=64 parsecs', /invalid size/],
    ['snapshotBytesPerSecond=1KiB', /at least 64KiB, not 1KiB/],
    ['leaderZones=Zone 1', /not a valid zone name/],
    ['rebalance=sometimes', /rebalance .* sometimes/],
  ] as const) {
    const client = clusterWith(aView(threeNodes()));
    const { code, err } = await cluster(['set', given], client);
    t.is(code, 2, given);
    t.regex(err, said);
    t.deepEqual(client.calls, []);
  }
  const twice = await cluster(['set', 'maxMoves=1', 'max-moves=2'], clusterWith(aView(threeNodes())));
  t.regex(twice.err, /maxMoves is given more than once/);
  const last = await cluster(['set', 'maxMoves=1', '-o', 'table', '-o', 'json'], clusterWith(aView(threeNodes())));
  t.is(JSON.parse(last.out.toString()).epoch, 43, 'of any other option the last counts');
});

test('a refusal by the manager gives its exit code', async (t) => {
  for (const [code, exit] of [
    ['BAD_REQUEST', 2],
    ['NO_LEADER', 5],
    ['TIMEOUT', 6],
    ['DENIED', 7],
  ] as const) {
    const client = clusterWith(aView(threeNodes()));
    client.onManage = () => {
      throw new RingraftError(code, 'the reason');
    };
    for (const argv of [['status'], ['history'], ['settings'], ['set', 'maxMoves=2']]) {
      const ran = await cluster(argv, client);
      t.is(ran.code, exit, argv.join(' '));
      t.is(ran.err, `kvctl: ${code}: the reason\n`);
    }
  }
});

test('a response of the wrong kind is an error, not a crash', async (t) => {
  const client = clusterWith(aView(threeNodes()));
  client.onManage = (request: ManagerRequest) =>
    request.op === 'settings' ? { changes: [] } : { done: true, epoch: 1 };
  for (const argv of [['status'], ['history'], ['set', 'maxMoves=2']]) {
    const { code, err } = await cluster(argv, client);
    t.is(code, 2);
    t.regex(err, /unexpected response/);
  }
});

test('every command of the group has help with examples', async (t) => {
  for (const name of ['status', 'history', 'settings', 'set', 'rolling-restart']) {
    const { code, out } = await kvctl(['cluster', name, '--help']);
    t.is(code, 0);
    t.regex(out.toString(), new RegExp(`kvctl cluster ${name}\\b.*Examples:.*kvctl cluster `, 's'), name);
  }
});
