/** Goal: `node ls` shows which nodes respond, what they hold, and where their views of each other disagree. */

import test from '#ava';
import { RingraftError } from '../../../../../../src/base/index.js';
import type { NodeStatus, NodeView } from '../../../../../../src/protocol/wire/index.js';
import {
  aLeader,
  aNode,
  aPeer,
  clusterReporting,
  followerOnNode,
  type ReportedStatus,
} from '../../../../../support/builders/statuses.js';
import { aNodeView, aView, fakeManager } from '../../../../../support/builders/views.js';
import { FakeClient, fakeServerEnv, fastForwardClock, kvctl } from '../../../../../support/fakes/fake-client.js';
import { setGetter } from '../../../../../support/patching.js';

const first = (fields: Partial<NodeStatus> = {}): NodeStatus =>
  aNode('n1', [aLeader()], { peers: [aPeer('n2', 20), aPeer('n3', 900)], ...fields });
const second = (fields: Partial<NodeStatus> = {}): NodeStatus =>
  aNode('n2', [followerOnNode(2, { isQuiet: true })], { peers: [aPeer('n1', 30), aPeer('n3', 905)], ...fields });

const listed = async (client: FakeClient) =>
  JSON.parse((await kvctl(['node', 'ls', '-o', 'json'], { client })).out.toString());

const warningsOf = async (...told: readonly ReportedStatus[]): Promise<string[]> =>
  (await listed(clusterReporting(...told))).warnings;

test('node ls distinguishes up, silent and down, and shows when each node was last heard', async (t) => {
  const { code, out } = await kvctl(['node', 'ls'], { client: clusterReporting(first(), second(), 'down') });
  t.is(code, 0);
  t.is(
    out.toString(),
    [
      'cluster test, 2 of 3 nodes up',
      'NODE  STATE  ZONE  WEIGHT  REPLICAS  LEADERS  QUIET   MEMORY      LOG  VERSION   UPTIME   HEARD',
      'n1    up     z1         1         1        1      0  96.0 MB  16.8 MB  1.2.3    1 h 2 m   30 ms',
      'n2    up     z2         1         1        0      1  96.0 MB  16.8 MB  1.2.3    1 h 2 m   20 ms',
      'n3    down   z3         1         -        -      -        -        -  -              -  900 ms',
      '',
    ].join('\n'),
  );
  t.like(await listed(clusterReporting('silent', second(), 'down')), {
    nodes: [
      { id: 'n1', state: 'silent', replicas: null, heardBy: [{ by: 'n2', heardAgoMs: 30 }] },
      { id: 'n2', state: 'up', quiet: 1, uptimeMs: 3_700_000 },
      { id: 'n3', state: 'down' },
    ],
  });
});

test('damaged replicas have a column when there are any, and a full disk a warning', async (t) => {
  const damaged = followerOnNode(2, { role: 'damaged', damage: 'torn' });
  const wal = { ...first().wal, isFull: true };
  const client = clusterReporting(first({ wal }), aNode('n2', [damaged]), 'down');
  const text = (await kvctl(['node', 'ls'], { client })).out.toString();
  t.regex(text, /QUIET {2}DAMAGED/);
  t.regex(text, /^warning: n1 cannot write its log because the disk is full\. Free disk space or enlarge the disk$/m);
});

test('a disk that is much slower than the others is named, with both times', async (t) => {
  const diskSpeed = { writeMs: 740, othersWriteMs: 3, isSlow: true };
  const client = clusterReporting(first(), second({ diskSpeed }), 'down');
  const text = (await kvctl(['node', 'ls'], { client })).out.toString();
  t.regex(text, /^warning: n2: .* 740 ms .* 3 ms /m);
});

test('two nodes that disagree about a third indicate a one-way link', async (t) => {
  const third = aNode('n3', [followerOnNode(3)], { peers: [aPeer('n1', 10), aPeer('n2', 10)] });
  const deaf = first({ peers: [aPeer('n2', 20), aPeer('n3', 12_000, true)] });
  t.deepEqual(await warningsOf(deaf, second(), third), [
    'messages from n3 reach n2, but not n1 (last contact 12.0 s ago). Check the network and the NATS routes between them',
  ]);
  const never = first({ peers: [aPeer('n2', 20), aPeer('n3', null, true)] });
  t.regex((await warningsOf(never, second(), third))[0] ?? '', /but not n1 \(no contact yet\)/);
});

test('a node that just died is not a disagreement; a node that only kvctl reaches is reported', async (t) => {
  const noticed = first({ peers: [aPeer('n2', 20), aPeer('n3', 1010, true)] });
  t.deepEqual(await warningsOf(noticed, second({ peers: [aPeer('n1', 5), aPeer('n3', 995)] }), 'down'), []);
  const both = second({ peers: [aPeer('n1', 5), aPeer('n3', 9000, true)] });
  const cut = aNode('n3', [followerOnNode(3)], { peers: [] });
  const deaf = first({ peers: [aPeer('n2', 20), aPeer('n3', 9000, true)] });
  t.deepEqual(await warningsOf(deaf, both, cut), [
    'n3 responds to kvctl, but its messages reach no other node. Check the network and the NATS routes',
  ]);
  t.deepEqual(await warningsOf(deaf, both, 'down'), [], 'what is down is heard by nobody');
});

for (const isTTY of [true, false]) {
  test(`--watch goes on until Ctrl-C, ${isTTY ? 'in place on a terminal' : 'line below line elsewhere'}`, async (t) => {
    const interrupt = new AbortController();
    const client = clusterReporting(first(), second(), 'down');
    const statusOf = client.statusOf as (id: string) => NodeStatus;
    let polls = 0;
    client.statusOf = (id) => {
      if (id === 'n1' && ++polls === 2) interrupt.abort();
      return statusOf(id);
    };
    const { code, out } = await kvctl(['node', 'ls', '--watch'], { client, isTTY, signal: interrupt.signal });
    t.is(code, 0);
    t.is(polls, 2);
    const text = out.toString();
    t.is(text.match(/2 of 3 nodes up/g)?.length, 2);
    t.is(text.includes('\x1b[H'), isTTY);
    t.is(client.closeCount, 1);
  });
}

test('--watch -o json is a line of JSON each time', async (t) => {
  const interrupt = new AbortController();
  const client = clusterReporting(first(), second(), 'down');
  const onOutput = (): void => interrupt.abort();
  const { out } = await kvctl(['node', 'ls', '--watch', '-o', 'json'], { client, signal: interrupt.signal, onOutput });
  const lines = out.toString().trimEnd().split('\n');
  t.is(lines.length, 1);
  t.is(JSON.parse(lines[0] ?? '').cluster, 'test');
});

test('no cluster at all is exit code 1, and help has examples', async (t) => {
  t.is((await kvctl(['node', 'ls'], { client: new FakeClient() })).code, 1);
  t.regex((await kvctl(['node', 'ls', '--help'])).out.toString(), /kvctl node ls --watch/);
});

const facts = (diskUsedBytes: number | null): Pick<NodeView, 'facts'> => ({
  facts: {
    version: '1.2.3',
    zone: 'z1',
    weight: 1,
    groups: 2,
    leaders: 1,
    diskFreeBytes: 20_000_000_000,
    diskUsedBytes,
    mapEpoch: 42,
    startedAtMs: 0,
  },
});

const managed = (): FakeClient => {
  const client = clusterReporting(first(), second(), 'down');
  const nodes = [
    aNodeView('n1', { ...facts(123_456_789), lastHeardAgoMs: 0 }),
    aNodeView('n2', { ...facts(null), condition: 'draining', replicas: 1, leaving: 2, weight: 2, zone: 'b' }),
    aNodeView('n3', { condition: 'down', liveness: 'dead', lastHeardAgoMs: 90_000, replicas: 3 }),
  ];
  client.onManage = fakeManager([aView(nodes)]);
  return client;
};

test('with a manager: condition, disk and when it last heard each node, in a hundred columns', async (t) => {
  const { code, out } = await kvctl(['node', 'ls'], { client: managed() });
  t.is(code, 0);
  t.is(
    out.toString(),
    [
      'cluster test, 2 of 3 nodes up, managed by n1',
      'NODE  STATE  CONDITION   ZONE  WEIGHT  REPLICAS  LEADERS  DISK FREE  VERSION     HEARD',
      'n1    up     -           z1         1         1        1    20.0 GB  1.2.3        0 ms',
      'n2    up     draining 3  b          2         1        0    20.0 GB  1.2.3       40 ms',
      'n3    down   down        z3         1         3        -          -  -        1 m 30 s',
      '',
    ].join('\n'),
  );
  const { nodes, manager } = await listed(managed());
  t.is(manager, 'n1');
  t.like(nodes[0], { state: 'up', condition: 'up', liveness: 'alive', placed: 1, diskUsedBytes: 123_456_789 });
  t.like(nodes[1], { condition: 'draining', leaving: 2, diskUsedBytes: null, memoryBytes: 96_000_000 });
  t.like(nodes[2], { state: 'down', condition: 'down', liveness: 'dead', lastHeardAgoMs: 90_000, replicas: null });
});

test('--wide has every column, with and without a manager', async (t) => {
  const names = /^NODE .*REPLICAS .*QUIET .*MEMORY .*LOG .*USED .*FREE .*UPTIME .*HEARD$/m;
  t.regex((await kvctl(['node', 'ls', '--wide'], { client: managed() })).out.toString(), names);
  const alone = clusterReporting(first(), second(), 'down');
  t.regex((await kvctl(['node', 'ls', '--wide'], { client: alone })).out.toString(), names);
});

test('a warning appears when the manager and kvctl disagree about a node', async (t) => {
  const warningsWith = async (fields: Partial<NodeView>, ...told: readonly ReportedStatus[]): Promise<string[]> => {
    const client = clusterReporting(...told);
    client.onManage = fakeManager([aView([aNodeView('n1', fields)])]);
    return (await listed(client)).warnings;
  };
  t.deepEqual(await warningsWith({}, 'silent', second(), 'down'), [
    'n1 does not respond to kvctl, although the manager reports it alive. If this persists, check its load and the NATS routes',
  ]);
  t.deepEqual(await warningsWith({ liveness: 'dead' }, first(), second(), 'down'), [
    'n1 responds to kvctl, but the manager cannot reach it. If this persists, check the network and the NATS routes',
  ]);
  t.deepEqual(await warningsWith({ liveness: 'dead' }, 'down', second(), 'down'), []);
});

test('denied access to the manager is an error, not a cluster without a manager', async (t) => {
  const client = clusterReporting(first(), second(), 'down');
  client.onManage = fakeManager([new RingraftError('DENIED', 'not permitted')]);
  t.is((await kvctl(['node', 'ls'], { client })).code, 7);
});

test('--watch shows nodes that join', async (t) => {
  const interrupt = new AbortController();
  const client = clusterReporting(first(), second(), 'down');
  const whole = client.clusterMap as NonNullable<typeof client.clusterMap>;
  const fewer = { ...whole, map: { ...whole.map, nodes: whole.map.nodes.slice(0, 2) } };
  let polls = 0;
  setGetter(client, 'clusterMap', () => {
    if (++polls > 2) interrupt.abort();
    return polls < 3 ? fewer : whole;
  });
  const options = { client, signal: interrupt.signal, clock: fastForwardClock() };
  const text = (await kvctl(['node', 'ls', '--watch'], options)).out.toString();
  t.regex(text, /2 of 2 nodes up.*2 of 3 nodes up/s);
});

test('a terminal gets the columns that fit into its width', async (t) => {
  const shown = async (client: FakeClient, ...options: string[]): Promise<string> => {
    const env = { ...fakeServerEnv, NO_COLOR: '1' };
    return (await kvctl(['node', 'ls', ...options], { client, isTTY: true, env })).out.toString();
  };
  t.deepEqual((await shown(managed())).split('\n').slice(1, -1), [
    'NODE  STATE  CONDITION   ZONE  REPLICAS  LEADERS  DISK FREE  VERSION     HEARD',
    'n1    up     -           z1           1        1    20.0 GB  1.2.3        0 ms',
    'n2    up     draining 3  b            1        0    20.0 GB  1.2.3       40 ms',
    'n3    down   down        z3           3        -          -  -        1 m 30 s',
  ]);
  t.notRegex(await shown(clusterReporting(first(), second(), 'down')), /.{81}/);
  t.regex(await shown(managed(), '--wide'), /WEIGHT +REPLICAS .* DISK USED +DISK FREE /);
});
