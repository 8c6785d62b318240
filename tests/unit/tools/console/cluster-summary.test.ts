/** Goal: the console's summary sentence describes the cluster's health, and rates come from the last two polls. */
import test from '#ava';
import { nodeId, shardId } from '../../../../src/base/index.js';
import { type ClusterObservation, summarizeCluster } from '../../../../src/tools/console/cluster-summary.js';
import { addHistograms, quantileMs, ratesBetween, requestRate } from '../../../../src/tools/console/rates.js';
import type { SurveyedNode } from '../../../../src/tools/health/index.js';
import { aClusterMap, aMapNode, aMapShard } from '../../../support/builders/maps.js';
import { aLeader, aNode, aShard } from '../../../support/builders/statuses.js';
import { aMove, aNodeView, aView, threeNodes } from '../../../support/builders/views.js';

const ids = ['n1', 'n2', 'n3'].map(nodeId);
const shard = aMapShard({ id: shardId(7), arcStart: 0, arcEnd: 2 ** 32 }, ids);

const up = (id: string, counters: Record<string, number> = {}, incarnation = 1): SurveyedNode => ({
  id: nodeId(id),
  state: 'up',
  status: aNode(
    id,
    [7, 0].map((shard) => (id === 'n1' ? aLeader : aShard)({ shardId: shardId(shard) })),
    { counters, incarnation },
  ),
});
const down = (id: string): SurveyedNode => ({ id: nodeId(id), state: 'down', status: undefined });

const seen = (fields: Partial<ClusterObservation> = {}): ClusterObservation => ({
  map: aClusterMap(ids, [shard]),
  leaders: [null],
  nodes: ['n1', 'n2', 'n3'].map((id) => up(id)),
  view: aView(threeNodes()),
  rates: new Map(),
  changes: [],
  nodeEvents: [],
  hotKeys: { keys: [], advice: [] },
  wallMs: 1000,
  ...fields,
});

const news = (fields: Partial<ClusterObservation> = {}) => summarizeCluster(seen(fields), ({ type }) => type);

test('a healthy cluster is reported as such; the leader is the node that claims to lead', (t) => {
  const { health, sentence, shards, manager } = news();
  t.is(health, 'healthy');
  t.is(sentence, 'Healthy: 3 nodes are up, and the shard has a leader. The cluster survives 1 node failure.');
  t.like(shards[0], { id: 7, start: 0, end: 1, leader: 'n1', replicas: ['n1', 'n2', 'n3'] });
  t.is(manager, 'n1');
});

test('the leaders count as packed only while the chosen node leads every shard', (t) => {
  const map = aClusterMap(ids, [shard], { leadership: { mode: 'packed', node: nodeId('n1') } });
  t.is(news({ map }).packedOn, 'n1');
  t.is(news({ map, nodes: [down('n1'), up('n2'), down('n3')] }).packedOn, null);
  t.is(news({ nodes: [down('n1'), up('n2'), down('n3')] }).packedOn, null);
});

test('a drain counts the replicas that move and those that wait for their move', (t) => {
  const moving = { ...aMapShard({ id: shardId(8), arcStart: 0, arcEnd: 1 }, ids.slice(0, 2)), leaving: ids.slice(2) };
  const nodes = ids.map((id) => aMapNode(id, { condition: id === 'n3' ? 'draining' : 'up' }));
  t.deepEqual(
    news({ map: aClusterMap(ids, [shard, moving], { nodes }) }).nodes.map(({ leaving }) => leaving),
    [0, 0, 3],
    'the shard that moves, the one that waits, and the system shard',
  );
});

test('the shard counts of nodes match the ring: the system shard is not counted', (t) => {
  const manager = { ...up('n1'), status: aNode('n1', [aLeader({ shardId: shardId(0) }), aLeader()]) };
  t.like(news({ nodes: [manager, up('n2'), up('n3')] }).nodes[0], { leaders: 1, replicas: 1 });
});

test('the summary has the verdict and the findings; a dead node leads nothing', (t) => {
  const view = aView([...threeNodes().slice(0, 2), aNodeView('n3', { liveness: 'dead' })]);
  t.like(news({ view, nodes: [up('n1'), up('n2'), down('n3')] }), {
    health: 'degraded',
    findings: [{ text: 'nodeUnwell' }],
  });
  const unled = news({ view, leaders: [nodeId('n1')], nodes: [down('n1'), up('n2'), down('n3')] });
  t.regex(unled.sentence, /^Down: n1 and n3 are down\. 1 of 1 shard \(7\) has no majority/);
  t.is(unled.findings[0]?.text, 'majorityLost');
  t.deepEqual(unled.shards[0]?.leader, null);
});

test('a node that does not respond has no disk figure, although the manager remembers its last one', (t) => {
  const facts = { diskFreeBytes: 7 } as never;
  const view = aView(['n1', 'n2', 'n3'].map((id) => aNodeView(id, { facts })));
  const { nodes } = news({ view, nodes: [up('n1'), up('n2'), down('n3')] });
  t.deepEqual(
    nodes.map(({ diskFreeBytes }) => diskFreeBytes),
    [7, 7, null],
  );
});

test('a manager that describes an absence is believed, whatever its text', (t) => {
  const isShown = (willMove: boolean): boolean => {
    const absent = aNodeView('n3', { liveness: 'dead', absence: { problem: 'any text', willMove } });
    const view = { ...aView([...threeNodes().slice(0, 2), absent]), problems: ['any text'] };
    return news({ view, nodes: [up('n1'), up('n2'), down('n3')] }).findings.some(({ text }) => text === 'reported');
  };
  t.deepEqual([false, true].map(isShown), [false, true]);
});

test('there is a summary even without a manager', (t) => {
  const { sentence, manager, findings } = news({ view: undefined, nodes: [up('n1'), up('n2'), down('n3')] });
  t.regex(sentence, /^Degraded: n3 is down\./);
  t.is(manager, null);
  t.deepEqual(
    findings.map(({ text }) => text),
    ['the cluster has no manager at the moment'],
  );
});

test('busy keys are named as in the list of keys', (t) => {
  const key = { key: Buffer.of(255), bucket: 'default', readsPerSecond: 10.4, writesPerSecond: 0 };
  const { busy } = news({ hotKeys: { keys: [key, { ...key, readsPerSecond: 0.5 }], advice: ['spread it'] } });
  t.deepEqual(busy.keys, [{ id: '_w', name: '0xff', bucket: 'default', reads: 10, writes: 0 }]);
  t.deepEqual(busy.advice, ['spread it']);
});

test('a move whose snapshot is being sent shows its bytes, not its log position', (t) => {
  const view = aView(threeNodes(), { moves: [aMove({ progress: { matchIndex: 0, lastIndex: 200 } })] });
  const moveAt = (fields: { part?: number }) => {
    const sendingSnapshots = [{ shardId: shardId(7), to: nodeId('n4'), bytes: 93e6, ...fields }];
    const sender = { ...up('n1'), status: aNode('n1', [aLeader()], { sendingSnapshots }) };
    return news({ view, nodes: [sender, up('n2'), down('n3')] }).moves[0];
  };
  t.like(moveAt({ part: 0.25 }), { part: 0.25, snapshot: { bytes: 93e6, totalBytes: 372e6 } });
  t.like(moveAt({}), { part: null, snapshot: { bytes: 93e6, totalBytes: null } });
  t.like(news({ view }).moves[0], { part: 0, snapshot: null });
});

test('moves show their progress', (t) => {
  const view = aView(threeNodes(), { moves: [aMove(), aMove({ progress: null })], waitingMoves: 3 });
  const { moves, waitingMoves, health } = news({ view });
  t.deepEqual([health, waitingMoves, moves[0]?.isBlocked], ['healthy', 3, false]);
  t.true(news({ view, nodes: [down('n1'), up('n2'), down('n3')] }).moves[0]?.isBlocked);
  t.deepEqual(
    moves.map(({ part }) => part),
    [0.25, null],
  );
});

test('rates come from nodes whose counters were not reset', (t) => {
  const serving = (id: string, reads: number, writes: number, incarnation = 1): SurveyedNode => {
    const operations = [
      { bucketKind: 'raft', level: 'linearizable', counts: [reads], sumMs: 0 },
      { bucketKind: 'raft', counts: [writes], sumMs: 0 },
    ] as const;
    const status = aNode(id, [], { incarnation });
    return { id: nodeId(id), state: 'up', status: { ...status, latencies: { ...status.latencies, operations } } };
  };
  const before = { atMs: 0, nodes: [serving('n1', 100, 10), serving('n2', 9, 0), down('n3')] };
  const after = { atMs: 2000, nodes: [serving('n1', 300, 16), serving('n2', 1, 0, 2), serving('n3', 5, 0)] };
  const rates = ratesBetween(before, after);
  t.deepEqual([...rates.keys()], [nodeId('n1')]);
  t.like(rates.get('n1'), { reads: 100, writes: 3, scans: 0, other: 0, failed: 0, refused: 0 });
  t.is(ratesBetween(after, after).size, 0);
});

test('scans and errors are summed over the nodes, and a node of release 0.6 adds those that it counts', (t) => {
  const n1 = (count: number) =>
    up('n1', { rangeReads: count, apiOtherRequests: 2 * count, apiFailures: 3 * count, refused: 4 * count });
  const nodes = [n1(6), up('n2', { apiFailures: 2 })];
  const rates = ratesBetween({ atMs: 0, nodes: [n1(4), up('n2', { apiFailures: 1 })] }, { atMs: 2000, nodes });
  t.deepEqual(
    (['scans', 'other', 'failed', 'refused'] as const).map((kind) => requestRate(rates, kind)),
    [1, 2, 3.5, 4],
  );
  t.like(news({ nodes: [...nodes, down('n3')], rates }), { uncountedNodes: ['n3'], partlyCountedNodes: ['n2'] });
  t.is(requestRate(new Map(), 'failed'), null);
});

test('a restart or a return gives no negative rate and no spike, and a late survey no dip', (t) => {
  const running = (id: string, uptimeMs: number, apiFailures: number, incarnation = 1): SurveyedNode => ({
    ...up(id),
    status: aNode(id, [], { uptimeMs, incarnation, counters: { apiFailures } }),
  });
  const before = [running('n1', 9000, 10), running('n2', 9000, 500), down('n3'), running('n4', 9000, 500)];
  // n4 has lost its disk, so its incarnation is the same.
  const after = [
    running('n1', 11_000, 16),
    running('n2', 900, 1, 2),
    running('n3', 60_000, 800),
    running('n4', 900, 1),
  ];
  const rates = ratesBetween({ atMs: 0, nodes: before }, { atMs: 3500, nodes: after });
  t.deepEqual([[...rates.keys()], requestRate(rates, 'failed')], [['n1'], 3]);
});

test('nodes that report latencies count the operations of every bucket', (t) => {
  const counts = (...first: number[]): readonly number[] => [...first, ...new Array(18 - first.length).fill(0)];
  const telling = (reads: readonly number[], writes: readonly number[]): SurveyedNode => {
    const none = { counts: counts(), sumMs: 0 };
    const operations = [
      { bucketKind: 'raft', level: 'linearizable', counts: reads, sumMs: 0 },
      { bucketKind: 'leaderless', level: 'quorum', counts: reads, sumMs: 0 },
      { bucketKind: 'leaderless', counts: writes, sumMs: 0 },
    ] as const;
    const latencies = { operations, logSyncs: none, eventLoop: none };
    return { id: nodeId('n1'), state: 'up', status: aNode('n1', [], { latencies }) };
  };
  const before = { atMs: 0, nodes: [telling(counts(1), counts(5))] };
  const after = { atMs: 1000, nodes: [telling(counts(1, 10), counts(5, 0, 0, 4))] };
  const rate = ratesBetween(before, after).get('n1');
  t.like(rate, { reads: 20, writes: 4, readTimes: counts(0, 20), writeTimes: counts(0, 0, 0, 4) });
  // Between a quarter and half a millisecond, between one and two.
  t.is(quantileMs(rate?.readTimes ?? [], 0.5), 0.375);
  t.is(quantileMs(rate?.writeTimes ?? [], 1), 2);
  t.is(quantileMs(counts(), 0.99), null);
  t.deepEqual(addHistograms([[], [1, 2], [3, 4]]), [4, 6]);
});

test('what a forced recovery has left to do is shown', (t) => {
  const recovery = { generation: 1, locksHeldUntilMs: 2000 } as never;
  const map = { ...aClusterMap(ids.slice(0, 2), [{ ...shard, isLost: true }]), replication: 3, recovery };
  const shown = (wallMs: number) => news({ map, nodes: [up('n1'), up('n2')], wallMs }).findings.map(({ text }) => text);
  t.deepEqual(shown(1999), ['rangesLost', 'tooFewNodes', 'locksHeld', 'noLeader']);
  t.deepEqual(shown(2000), ['rangesLost', 'tooFewNodes', 'noLeader']);
});
