/** Goal: a shard's margin follows its Raft configuration and the lag of its voters. Method: reports about one shard. */
import test from '#ava';
import { nodeId, replicaId, shardId } from '../../../../src/base/index.js';
import { ClusterHealth, maxLagBytes, type SurveyedNode } from '../../../../src/protocol/health/index.js';
import type { MapShard, NodeStatus, ShardStatus, VoterStatus } from '../../../../src/protocol/wire/index.js';
import { aBucket, aClusterMap, aMapShard, withoutSystem } from '../../../support/builders/maps.js';
import { aNode, followerOnNode } from '../../../support/builders/statuses.js';

/** `123` stands for n1, n2 and n3. */
const idsOf = (digits: string) => [...digits].map((digit) => nodeId(`n${digit}`));

const votersOf = (digits: string, ofThird: Partial<VoterStatus> = {}): VoterStatus[] =>
  idsOf(digits).map((node) => ({
    node,
    replicaId: replicaId(Number(node[1])),
    lagBytes: 0,
    ...(node === 'n3' && ofThird),
  }));

type Report = Partial<ShardStatus> | 'down' | 'silent';

/** n1 leads. The replication factor is the number of placed replicas. */
function judge(reports: readonly Report[], placed = '123', fields: Partial<MapShard> = {}): ClusterHealth {
  const nodes = reports.map((report, at): SurveyedNode => {
    const id = nodeId(`n${at + 1}`);
    if (typeof report === 'string') return { id, state: report, status: undefined };
    return {
      id,
      state: 'up',
      status: aNode(id, [followerOnNode(at + 1, { role: at === 0 ? 'leader' : 'follower', ...report })]),
    };
  });
  const shard = aMapShard({ id: shardId(7), arcStart: 0, arcEnd: 2 ** 32 }, idsOf(placed), fields);
  const ids = nodes.map(({ id }) => id);
  return new ClusterHealth(withoutSystem(aClusterMap(ids, [shard], { replication: placed.length })), nodes);
}

function summary(health: ClusterHealth): string {
  const where = (holds: (id: string) => boolean): string =>
    health.nodes.flatMap(({ id }) => (holds(id) ? id[1] : [])).join('') || '-';
  const ready = where((id) => health.reasonNotReady(id) === undefined);
  const stoppable = where((id) => health.isUp(id) && health.stopBlockerOf(id) === undefined);
  return `margin ${health.margin}, ready ${health.isReady ? 'all' : ready}, may stop ${stoppable}`;
}

const whole = 'margin 1, ready all, may stop 123';
const withoutThird = 'margin 0, ready 12, may stop 3';
const at = (index: number) => ({ lastIndex: index, commitIndex: index, appliedIndex: index });

test('a voter counts unless it needs a snapshot, lacks too many bytes, or finds itself behind', (t) => {
  const withThird = (voter: Partial<VoterStatus>, own = {}) =>
    summary(judge([{ voters: votersOf('123', voter) }, {}, own]));
  t.is(withThird({ lagBytes: maxLagBytes }), whole);
  t.is(withThird({ lagBytes: maxLagBytes + 1 }), withoutThird);
  t.is(withThird({ needsSnapshot: true }), withoutThird);
  t.is(withThird({}, { overdueEntries: 3 }), withoutThird);
  t.is(withThird({}, { term: 3 }), withoutThird);
  t.is(withThird({}, { replicaId: replicaId(9), role: 'learner' }), withoutThird);
});

test('writes between two reports are not lag', (t) => {
  const leader = { ...at(90_000), firstIndex: 80_000, lagEntries: 200 };
  t.is(summary(judge([{ ...leader, voters: votersOf('123') }, {}, {}])), whole);
  t.is(summary(judge([leader, {}, {}])), whole, 'a leader of release 0.3');
});

test('under a leader that reports no lag, the start of its log shows that a snapshot is needed', (t) => {
  const leader = { ...at(110), lagEntries: 100 };
  t.is(summary(judge([{ ...leader, firstIndex: 11 }, at(110), at(10)])), whole);
  t.is(summary(judge([{ ...leader, firstIndex: 12 }, at(110), at(10)])), withoutThird);
});

test('a shard whose majority needs a snapshot has stopped, and its leader stays ready', (t) => {
  const health = judge([{ voters: votersOf('123', { needsSnapshot: true }) }, 'down', {}]);
  t.is(health.shards[0]?.state, 'catchingUp');
  t.is(summary(health), 'margin -1, ready 1, may stop -');
});

test('followers stay ready while their leader is slow to report, but not while it is down', (t) => {
  t.is(summary(judge(['silent', {}, {}])), 'margin -1, ready 23, may stop -');
  t.is(summary(judge(['down', {}, {}])), 'margin -1, ready -, may stop -');
});

test('a move is judged by the voters before, during and after it', (t) => {
  const moving = (...reports: Report[]) => summary(judge(reports, '124', { leaving: idsOf('3') }));
  const learner = { role: 'learner' } as const;
  const before = { voters: votersOf('123') };
  t.is(moving(before, {}, {}, learner), 'margin 1, ready all, may stop 1234');
  t.is(moving(before, {}, 'down', learner), 'margin 0, ready 124, may stop 4');
  t.is(moving(before, 'down', {}, learner), 'margin 0, ready 134, may stop -');
  t.is(moving(before, { ...learner, replicaId: replicaId(9) }, {}, learner), 'margin 0, ready 134, may stop 2');
  const joint = { voters: votersOf('124'), outgoingVoters: votersOf('123') };
  t.is(moving(joint, {}, learner, learner), 'margin 1, ready all, may stop 1234');
  t.is(moving(joint, {}, 'down', learner), 'margin 0, ready 124, may stop 4');
  t.is(moving({ voters: votersOf('124') }, {}, { leaderNode: null }, {}), 'margin 1, ready all, may stop 1234');
});

test('the cluster is ready with as many voters as configured', (t) => {
  t.is(summary(judge([{ voters: votersOf('1') }], '1')), 'margin 0, ready all, may stop 1');
  t.is(summary(judge([{ voters: votersOf('12345') }, {}, {}, {}, {}], '12345')), 'margin 2, ready all, may stop 12345');
  const growing = judge([{ voters: votersOf('1') }, { role: 'learner' }, { role: 'learner' }], '123', { adding: 2 });
  t.is(summary(growing), 'margin 0, ready 123, may stop 23');
});

test('a damaged leader counts only if no other voter can replace it', (t) => {
  const damage = 'a bad checksum';
  t.is(summary(judge([{ damage, voters: votersOf('123') }, {}, {}])), 'margin 0, ready 23, may stop 1');
  t.is(summary(judge([{ damage, voters: votersOf('1') }], '1')), 'margin 0, ready all, may stop 1');
});

const withStatus = ({ nodes }: ClusterHealth, digits: string, fields: Partial<NodeStatus>): readonly SurveyedNode[] =>
  nodes.map((node) =>
    idsOf(digits).includes(node.id) ? { ...node, status: node.status && { ...node.status, ...fields } } : node,
  );

test('the last voter with free disk space must stay', (t) => {
  const well = judge([{ voters: votersOf('123') }, {}, {}]);
  const disk = { state: 'full', freeBytes: 0, reserveBytes: 1 } as const;
  t.is(summary(new ClusterHealth(well.map, withStatus(well, '3', { disk }))), whole);
  t.is(summary(new ClusterHealth(well.map, withStatus(well, '23', { disk }))), 'margin 0, ready 123, may stop 23');
  t.false(new ClusterHealth(well.map, withStatus(well, '123', { disk })).isReady);
});

test('a leaderless replica that is being refilled gives a strict quorum no margin', (t) => {
  const well = judge([{ voters: votersOf('123') }, {}, {}]);
  const merging = { kind: 'set', writeQuorum: 2, readQuorum: 2, isStrict: true } as const;
  const map = { ...well.map, buckets: [aBucket({ mode: 'leaderless', merging })] };
  t.is(summary(new ClusterHealth(map, withStatus(well, '3', { counters: { leaderlessIncomplete: 1 } }))), withoutThird);
});

test('a node may not stop while the quorums of the former replicas need it', (t) => {
  const merging = { kind: 'set', writeQuorum: 2, readQuorum: 2, isStrict: true } as const;
  const mayStop = (formerReplicas: string) => {
    const { map, nodes } = judge([{ voters: votersOf('123') }, {}, {}], '123', {
      formerReplicas: idsOf(formerReplicas),
    });
    const health = new ClusterHealth({ ...map, buckets: [aBucket({ mode: 'leaderless', merging })] }, nodes);
    return idsOf('123').filter((id) => health.stopBlockerOf(id) === undefined);
  };
  t.deepEqual(mayStop('123'), idsOf('123'));
  // Node n4 has been removed.
  t.deepEqual(mayStop('124'), idsOf('3'));
});

test('an overdue follower holds up writes only if it also lacks entries of the log', (t) => {
  const stateWith = (lagBytes: number) =>
    judge([{ voters: votersOf('123', { lagBytes }) }, 'down', { overdueEntries: 9 }]).shards[0]?.state;
  t.deepEqual([stateWith(0), stateWith(5000)], ['works', 'catchingUp']);
});
