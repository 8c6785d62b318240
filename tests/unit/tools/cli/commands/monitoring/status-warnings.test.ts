/**
 * Goal: `kvctl status` warns of expiry and of an old backup, marks drained nodes, and exits as it would without them.
 * Method: nodes whose status a test sets.
 */
import test from '#ava';
import { nodeId, replicaId } from '../../../../../../src/base/index.js';
import type { NodeCondition, NodeStatus } from '../../../../../../src/protocol/wire/index.js';
import { aLeader, aNode, aShard, clusterReporting } from '../../../../../support/builders/statuses.js';
import { kvctl } from '../../../../../support/fakes/fake-client.js';

const dayMs = 86_400_000;

async function statusAt(isTTY: boolean, fields: readonly Partial<NodeStatus>[], ...more: string[]) {
  const nodes = [aLeader(), aShard({ replicaId: replicaId(2) }), aShard({ replicaId: replicaId(3) })].map((shard, at) =>
    aNode(`n${at + 1}`, [shard], fields[at] ?? {}),
  );
  const target = ['--cluster', 'test', '--server', 'nats://a:1', '--state-dir', '/nonexistent'];
  const { code, out } = await kvctl(['status', ...target, ...more], {
    client: clusterReporting(...nodes),
    isTTY,
    env: { NO_COLOR: '1' },
  });
  return { code, text: out.toString() };
}

const status = (fields: readonly Partial<NodeStatus>[], ...more: string[]) => statusAt(false, fields, ...more);

test('a pipe gets the details that scripts may look for, and a terminal gets them on request', async (t) => {
  const details = /^Healthy: .*\ncluster test, 1 of 1 shards have a leader\nNODE .*\nleaders: .*\nreceivers: /s;
  t.regex((await status([])).text, details);
  t.notRegex((await statusAt(true, [])).text, /receivers/);
  t.regex((await statusAt(true, [], '--verbose')).text, /receivers/);
});

const expiringIn = (leftMs: number): Partial<NodeStatus> => ({
  credentials: {
    expiries: [{ kind: 'server', source: 'tls://a:1', subject: 'CN=a', expiresAtMs: Date.UTC(2030, 0), leftMs }],
    unreadable: [],
  },
});

test('a certificate is a warning from 30 days before it expires, once for all nodes', async (t) => {
  t.notRegex((await status([expiringIn(30 * dayMs + 1)])).text, /warning/);
  const near = [expiringIn(30 * dayMs), {}, expiringIn(30 * dayMs)];
  const message =
    'the certificate "CN=a" of the NATS server tls://a:1 expires at 2030-01-01T00:00:00Z, in 30 d (used by n1, n3)';
  const { code, text } = await status(near);
  t.is(code, 0);
  t.deepEqual(text.match(/^warning: .*/gm)?.slice(), [`warning: ${message}`]);
  t.like(JSON.parse((await status(near, '-o', 'json')).text), {
    healthy: true,
    expiryWarnings: [{ kind: 'server', users: ['n1', 'n3'], message }],
  });
  t.regex((await status([expiringIn(-1)])).text, /expired at 2030-01-01T00:00:00Z, so new connections fail/);
});

test('the newest backup that a node knows is shown, as a warning after 26 hours', async (t) => {
  const aged = (hours: number): Partial<NodeStatus> => {
    const ageMs = hours * 3_600_000;
    return { lastBackup: { kind: 'backup', location: '/b/', ageMs, takenAtMs: 100 * dayMs - ageMs } };
  };
  const lineOf = async (...fields: Partial<NodeStatus>[]) => {
    const { code, text } = await status(fields, '--verbose');
    t.is(code, 0);
    return /^.*backup.*$/m.exec(text)?.[0];
  };
  t.is(await lineOf(), undefined);
  t.is(await lineOf({}, { lastBackup: null }), 'last good backup: none recorded');
  t.is(await lineOf({ lastBackup: null }, aged(40), aged(26)), 'last good backup: 1 d 2 h ago, in "/b/"');
  t.is(await lineOf(aged(27)), 'warning: last good backup: 1 d 3 h ago, in "/b/"');
});

test('at a terminal, only what needs attention follows the verdict and the table', async (t) => {
  const linesBelowTable = async (fields: Partial<NodeStatus>) => {
    const [verdict = '', heading = '', ...lines] = (await statusAt(true, [fields])).text.trimEnd().split('\n');
    t.regex(`${verdict}\n${heading}`, /^Healthy: .*\nNODE /);
    return lines.slice(3).join('\n');
  };
  t.is(await linesBelowTable({ lastBackup: null, counters: { compactionDebtBytes: 1e6 } }), '');
  t.is(await linesBelowTable({ reception: { role: 'receiver', obstacle: 'noLeafLink' } }), '');
  t.regex(
    await linesBelowTable({ reception: { role: 'receiver', obstacle: 'subscriptionLimit' } }),
    /max_subscriptions/,
  );
  const notBehind = { role: 'receiver', obstacle: 'leafNotBehind', leafProblem: 'the reason' } as const;
  t.is(await linesBelowTable({ reception: notBehind }), '', 'gateways, or a link that is being made');
  t.regex(await linesBelowTable({ reception: { ...notBehind, isLeafDown: true } }), /n1 cannot stand by: the reason/);
  t.regex(await linesBelowTable({ reception: { role: 'withdrawn' } }), /cut off: n1/);
  t.regex(
    await linesBelowTable({ reception: { role: 'receiver', outvoted: [nodeId('n2')] } }),
    /unresponsive connections: n2/,
  );
  t.regex(await linesBelowTable({ counters: { compactionDebtBytes: 1e9, compactionBehind: 1 } }), /slows bulk writes/);
  const lastBackup = { kind: 'backup', location: '/b/', ageMs: 2 * dayMs, takenAtMs: 0 } as const;
  t.regex(await linesBelowTable({ lastBackup }), /^warning: last good backup/);
});

test('compaction debt is shown for the nodes that have some, and is no problem', async (t) => {
  const owing = (compactionDebtBytes: number, compactionBehind = 0) => ({
    counters: { compactionDebtBytes, compactionBehind },
  });
  t.notRegex((await status([owing(0)], '--verbose')).text, /compaction/);
  const nodes = [owing(60e6), owing(700e6, 1)];
  const { code, text } = await status(nodes, '--check', '--verbose');
  t.is(code, 0);
  t.is(/^compaction.*/m.exec(text)?.[0], 'compaction debt: n1 60.0 MB, n2 700.0 MB (slows bulk writes)');
  const report = JSON.parse((await status(nodes, '-o', 'json')).text) as { nodes: { compactionDebt?: object }[] };
  t.deepEqual(
    report.nodes.map(({ compactionDebt }) => compactionDebt),
    [{ bytes: 60e6, isBehind: false }, { bytes: 700e6, isBehind: true }, undefined],
  );
});

test('the memory of the largest node is explained, and with --memory that of every node', async (t) => {
  const deps = {
    programBytes: 50e6,
    heapBytes: 40e6,
    valueCacheBytes: 30e6,
    logEntryBytes: 2e6,
    bufferBytes: 9e6,
    otherBytes: 7e6,
  };
  const rocks = { ...deps, writeBufferBytes: 16e6, blockCacheBytes: 8e6, tableIndexBytes: 60e6 };
  const nodes = [
    { memory: { residentBytes: 138e6, heapBytes: 1, parts: deps } },
    { memory: { residentBytes: 222e6, heapBytes: 1, parts: rocks } },
  ];
  t.regex(
    (await status(nodes, '--verbose')).text,
    /^memory of n2: program 50.* MB, .*, indexes and filters 60.* MB, other 7.* MB$/m,
  );
  const { text } = await status(nodes, '--memory');
  t.regex(text, /^NODE +PROGRAM +HEAP +VALUE CACHE .* INDEXES AND FILTERS +OTHER$/m);
  t.regex(text, /^n1 +50.* MB( +-){3} +7.* MB\nn2 +50.* 60.* MB +7.* MB\nn3( +-){9}$/m);
  t.deepEqual(JSON.parse((await status(nodes, '-o', 'json')).text).nodes[1].memoryParts, rocks);
  t.notRegex((await status([], '--verbose')).text, /memory of/);
});

test('a draining or drained node is marked in the table; the JSON fields and the exit code stay', async (t) => {
  const run = async (condition: NodeCondition, isRunning: boolean, ...more: string[]) => {
    const follower = (id: number) => aNode(`n${id}`, [aShard({ replicaId: replicaId(id) })]);
    const client = clusterReporting(aNode('n1', [aLeader()]), follower(2), isRunning ? follower(3) : 'down');
    const { map, leaders } = await client.map();
    const nodes = map.nodes.map((node) => (node.id === 'n3' ? { ...node, condition } : node));
    client.clusterMap = { map: { ...map, nodes }, leaders };
    const { code, out } = await kvctl(['status', '--state-dir', '/nonexistent', ...more], { client });
    return { code, text: out.toString() };
  };
  for (const [condition, isRunning, state] of [
    ['up', true, 'up'],
    ['down', false, 'down'],
    ['draining', true, 'up, draining'],
    ['draining', false, 'down, draining'],
    ['drained', true, 'up, drained'],
    ['drained', false, 'down, drained'],
  ] as const) {
    const { code, text } = await run(condition, isRunning);
    const rows = (text.match(/^n\d .*/gm) ?? []).map((line) => line.replace(/ [kM]?B\b/g, 'B').split(/ +/));
    const other = state.includes(',') ? 'up, -' : 'up';
    t.deepEqual(
      rows.map((cells) => [cells[1], ...cells.slice(8)].join(', ')),
      [other, other, state],
    );
    t.is(code, isRunning ? 0 : 1);
    const nodesIn = async (given: NodeCondition) => JSON.parse((await run(given, isRunning, '-o', 'json')).text).nodes;
    t.deepEqual(await nodesIn(condition), await nodesIn('up'));
  }
});

test('a stuck move degrades the cluster, and a node without its share is a warning', async (t) => {
  const stuck = await status([{ placement: { problems: ['a move is stuck'], warnings: [] } }]);
  t.regex(stuck.text, /^Degraded: .*\nproblem: a move is stuck\n/s);
  const short = await status([{ placement: { problems: [], warnings: ['n4 lacks space'] } }]);
  t.regex(short.text, /^Healthy: .*\nwarning: n4 lacks space\n/s);
});
