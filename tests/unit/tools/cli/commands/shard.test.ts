/**
 * Goal: `shard ls`, `info` and `transfer-leader` show what the nodes report, and describe any problem. Method: canned
 * node statuses.
 */
import test from '#ava';
import { nodeId, RingraftError, replicaId, systemShardId } from '../../../../../src/base/index.js';
import type { NodeStatus, ShardStatus } from '../../../../../src/protocol/wire/index.js';
import {
  aDetail,
  aFollower,
  aLeader,
  aNode,
  aShard,
  clusterReporting,
  followerOnNode,
  type ReportedStatus,
} from '../../../../support/builders/statuses.js';
import { type FakeClient, kvctl } from '../../../../support/fakes/fake-client.js';

const well = (): FakeClient =>
  clusterReporting(aNode('n1', [aLeader()]), aNode('n2', [followerOnNode(2)]), aNode('n3', [followerOnNode(3)]));

const jsonOf = async (argv: readonly string[], client: FakeClient) =>
  JSON.parse((await kvctl([...argv, '-o', 'json'], { client })).out.toString());

const warningsOf = async (...told: readonly ReportedStatus[]): Promise<string[]> =>
  (await jsonOf(['shard', 'info', '7'], clusterReporting(...told))).warnings;

test('shard ls marks leader, learner, damaged and unresponsive replicas', async (t) => {
  const client = clusterReporting(
    aNode('n1', [aLeader({ lagEntries: 12, isQuiet: true })]),
    aNode('n2', [followerOnNode(70_000, { role: 'learner' })]),
    'down',
  );
  const { code, out } = await kvctl(['shard', 'ls'], { client });
  t.is(code, 0);
  t.is(
    out.toString(),
    [
      'SHARD  ARC                LEADER  TERM  COMMIT  APPLIED  LAG  STATE  REPLICAS',
      '    7  00000000-ffffffff  n1         4      10       10   12  quiet  n1* n2+ n3?',
      '* leader   + learner, does not vote yet   ? node does not respond, or has no replica yet',
      '',
    ].join('\n'),
  );
  const damaged = followerOnNode(3, { role: 'damaged', damage: 'torn', term: 0 });
  const other = clusterReporting(aNode('n1', [aLeader()]), aNode('n2', [followerOnNode(2)]), aNode('n3', [damaged]));
  t.regex((await kvctl(['shard', 'ls'], { client: other })).out.toString(), /active {2}n1\* n2 n3!\n.*! damaged/);
});

test('shard ls as JSON; the leader is the one of the latest term, without one the furthest replica counts', async (t) => {
  const stale = aLeader({ term: 3, commitIndex: 99 });
  const told = clusterReporting(
    aNode('n1', [stale]),
    aNode('n2', [aLeader({ term: 4 })]),
    aNode('n3', [followerOnNode(3)]),
  );
  t.like((await jsonOf(['shard', 'ls'], told)).shards[0], { shard: 7, leader: 'n2', term: 4, commitIndex: 10 });
  const lost = clusterReporting(
    aNode('n1', [followerOnNode(1)]),
    aNode('n2', [followerOnNode(2, { commitIndex: 8 })]),
    'silent',
  );
  t.like((await jsonOf(['shard', 'ls'], lost)).shards[0], { leader: null, commitIndex: 10, lagEntries: null });
  t.regex((await kvctl(['shard', 'ls'], { client: lost })).out.toString(), /no leader {2}n1 n2 n3\?/);
});

test('shard ls --node leaves out what is elsewhere, and an unknown node is exit code 2', async (t) => {
  t.is((await jsonOf(['shard', 'ls', '--node', 'n2'], well())).shards.length, 1);
  const { code, err } = await kvctl(['shard', 'ls', '--node', 'n9'], { client: well() });
  t.is(code, 2);
  t.regex(err, /has no node n9; it has n1, n2, n3/);
});

test('shard info shows the replicas side by side, and has no remarks on a healthy shard', async (t) => {
  const { code, out } = await kvctl(['shard', 'info', '7'], { client: well() });
  t.is(code, 0);
  t.is(
    out.toString(),
    `shard 7 (00000000-ffffffff), preferred leader n1

                  n1        n2        n3
node              up        up        up
role          leader  follower  follower
replica            1         2         3
leader known      n1        n1        n1
term               4         4         4
vote              n1        n1        n1
first index        1         1         1
last index        10        10        10
persisted         10        10        10
commit            10        10        10
applied           10        10        10
quiet             no        no        no

configuration: voters n1 (1), n2 (2), n3 (3)

followers of leader n1:
FOLLOWER  REPLICA  STATE      MATCH  NEXT  LACKS  ACTIVE
n2              2  replicate     10    11      0  yes
n3              3  replicate     10    11      0  yes
`,
  );
  t.deepEqual(
    await warningsOf(aNode('n1', [aLeader()]), aNode('n2', [followerOnNode(2)]), aNode('n3', [followerOnNode(3)])),
    [],
  );
});

test('shard info requests one shard, and copes with nodes that do not understand that request', async (t) => {
  const older = (shard: ShardStatus): ShardStatus => {
    const { isQuiet: _quiet, detail: _detail, ...rest } = shard;
    return rest;
  };
  const others = [aShard({ shardId: 8 as never }), aShard({ shardId: 6 as never })];
  const asked: unknown[] = [];
  const client = clusterReporting(
    aNode('n1', [older(aLeader()), ...others]),
    aNode('n2', [older(followerOnNode(2))]),
    aNode('n3', [older(followerOnNode(3))]),
  );
  const statusOf = client.statusOf as (id: string) => NodeStatus;
  client.statusOf = (id, shard) => {
    asked.push(shard);
    return statusOf(id);
  };
  const { code, out } = await kvctl(['shard', 'info', '7'], { client });
  t.is(code, 0);
  t.deepEqual(asked, [7, 7, 7]);
  t.regex(out.toString(), /^vote +- +- +-$/m);
  t.regex(out.toString(), /^quiet +- +- +-$/m);
  t.notRegex(out.toString(), /warning/);
});

test('without a leader: exit code 5, and whether the remaining voters could elect one', async (t) => {
  const alone = followerOnNode(1, { role: 'preCandidate', leaderNode: null });
  const client = clusterReporting(aNode('n1', [alone]), 'silent', 'down');
  t.is((await kvctl(['shard', 'info', '7'], { client })).code, 5);
  t.deepEqual(await warningsOf(aNode('n1', [alone]), 'silent', 'down'), [
    'the shard has no leader',
    'no majority: 1 of 3 voters available. Start the missing nodes',
    'n2 does not respond',
    'n3 is down',
  ]);
  t.deepEqual(await warningsOf(aNode('n1', [alone]), aNode('n2', [followerOnNode(2)]), 'down'), [
    'the shard has no leader',
    'n3 is down',
  ]);
});

test('two leaders in different terms mean that one is stale, and two in one term are a violation', async (t) => {
  const follower = aNode('n3', [followerOnNode(3)]);
  const [first, second] = [aLeader({ term: 3 }), aLeader({ term: 4 })];
  t.deepEqual(await warningsOf(aNode('n1', [first]), aNode('n2', [second]), follower), [
    '2 leaders: n1 in term 3 and n2 in term 4; only the leader of the latest term can commit, and the other steps down once it learns of that term',
  ]);
  t.regex(
    (await warningsOf(aNode('n1', [second]), aNode('n2', [second]), follower))[0] ?? '',
    /two leaders in one term: .* This is a bug/,
  );
});

test('a joint configuration, a learner and a transfer in progress are reported', async (t) => {
  const nodes = { ...aDetail().nodes, 70000: nodeId('n2') };
  const fresh = replicaId(70_000);
  const joint = { voters: [1, 70_000, 3].map(replicaId), outgoing: [1, 2, 3].map(replicaId), nodes };
  const rest = [aNode('n2', [followerOnNode(70_000, { role: 'learner' })]), aNode('n3', [followerOnNode(3)])] as const;
  t.deepEqual(await warningsOf(aNode('n1', [aLeader({}, joint)]), ...rest), [
    'the voters are changing (adding 70000 on n2, removing 2 on n2); meanwhile, writes need a majority of both the old and the new voters',
  ]);
  const learning = { learners: [fresh], nodes, transferringTo: replicaId(3) };
  t.deepEqual(await warningsOf(aNode('n1', [aLeader({}, learning)]), ...rest), [
    'replica 70000 on n2 is a learner: it is catching up and does not vote yet',
    'leadership is being transferred to n3',
  ]);
});

test('a replica that lags, hears nothing, is damaged or is missing is reported once', async (t) => {
  const followers = [
    aFollower(2, { matchIndex: 100, isActive: false }),
    aFollower(3, { matchIndex: 0, state: 'snapshot' }),
  ];
  const leader = aLeader({ lastIndex: 5000, commitIndex: 5000, appliedIndex: 3000 }, { followers });
  t.deepEqual(await warningsOf(aNode('n1', [leader]), aNode('n2', [followerOnNode(2, { term: 6 })]), aNode('n3', [])), [
    'n1 has 2,000 committed entries still to apply',
    'n2 is in term 6, its leader in term 4: an election is in progress',
    'n3 has no replica of this shard yet',
    'n2 does not respond to the leader, and is 4,900 log entries behind',
    'n3 is far behind, and is catching up from a Raft snapshot',
  ]);
  const damaged = followerOnNode(3, { role: 'damaged', damage: 'segment 3 does not read' });
  const deaf = aLeader({}, { followers: [aFollower(2, { isActive: false })] });
  t.deepEqual(await warningsOf(aNode('n1', [deaf]), 'down', aNode('n3', [damaged])), [
    'n2 is down',
    'the replica on n3 is damaged and waiting to be replaced: segment 3 does not read',
  ]);
  const quiet = aLeader({ isQuiet: true }, { followers: [aFollower(2, { isActive: false })] });
  t.deepEqual(
    await warningsOf(aNode('n1', [quiet]), aNode('n2', [followerOnNode(2)]), aNode('n3', [followerOnNode(3)])),
    [],
  );
});

test('an unknown shard gives exit code 1 for info and transfer-leader, before any request to it', async (t) => {
  for (const argv of [
    ['shard', 'info', '99'],
    ['shard', 'transfer-leader', '99', '--to', 'n2'],
  ]) {
    const client = well();
    const { code, err } = await kvctl(argv, { client });
    t.is(code, 1);
    t.regex(err, /^kvctl: WRONG_SHARD: cluster test has no shard 99; /);
    t.deepEqual(client.calls, []);
  }
});

test('shard transfer-leader reports the new leader, the time taken, and that the change is temporary', async (t) => {
  for (const argv of [
    ['shard', 'transfer-leader', '7', '--to', 'n2'],
    ['shard', 'transfer-leader', '7', 'n2'],
  ]) {
    const client = well();
    const { code, out, err } = await kvctl(argv, { client });
    t.is(code, 0, err);
    t.deepEqual(client.calls, [{ method: 'transferLeader', bucket: '7', options: { toNode: 'n2' } }]);
    t.regex(out.toString(), /^shard 7: n2 became the leader in \d+ ms \(was n1\)\n$/);
    t.is(err, 'this is temporary: n1 is the preferred leader of shard 7, and takes over again when it is healthy\n');
  }
  const again = await kvctl(['shard', 'transfer-leader', '7', '--to', 'n1'], { client: well() });
  t.is(again.out.toString(), 'shard 7: n1 is already the leader\n');
  t.like(await jsonOf(['shard', 'transfer-leader', '7', '--to', 'n2'], well()), { shard: 7, leader: 'n2', from: 'n1' });
});

test('a failed transfer gives its exit code', async (t) => {
  for (const [name, exit] of [
    ['BUSY', 1],
    ['BAD_REQUEST', 2],
    ['NO_LEADER', 5],
    ['TIMEOUT', 6],
  ] as const) {
    const client = well();
    client.failure = new RingraftError(name, 'the reason');
    const { code, err, out } = await kvctl(['shard', 'transfer-leader', '7', '--to', 'n2'], { client });
    t.is(code, exit);
    t.is(err, `kvctl: ${name}: the reason\n`);
    t.is(out.length, 0);
  }
  const nowhere = await kvctl(['shard', 'transfer-leader', '7', '--to', 'n9'], { client: well() });
  t.is(nowhere.code, 2);
  t.regex(nowhere.err, /has no node n9/);
});

test('shard transfer-leader 0 moves the system shard, whose leader manages the cluster', async (t) => {
  const system = { shardId: systemShardId };
  const client = clusterReporting(
    aNode('n1', [aLeader(), aLeader(system)]),
    aNode('n2', [followerOnNode(2), followerOnNode(2, system)]),
    aNode('n3', [followerOnNode(3), followerOnNode(3, system)]),
  );
  const { code, out, err } = await kvctl(['shard', 'transfer-leader', '0', '--to', 'n2'], { client });
  t.is(code, 0, err);
  t.deepEqual(client.calls, [{ method: 'transferLeader', bucket: '0', options: { toNode: 'n2' } }]);
  t.regex(out.toString(), /^shard 0: n2 .* \d+ ms \(was n1\)\n$/);
});

test('help has examples', async (t) => {
  for (const command of ['ls', 'info', 'transfer-leader']) {
    const { code, out } = await kvctl(['shard', command, '--help']);
    t.is(code, 0);
    t.regex(out.toString(), new RegExp(`Examples:\\n +kvctl shard ${command}`));
  }
});

/** Like `clusterReporting`, with n3 leaving shard 7. */
function leavingCluster(...told: readonly ReportedStatus[]): FakeClient {
  const client = clusterReporting(...told);
  const { map, leaders } = client.clusterMap as NonNullable<typeof client.clusterMap>;
  const shards = map.shards.map((shard) => ({
    ...shard,
    replicas: shard.replicas.slice(0, 2),
    leaving: [nodeId('n3')],
  }));
  client.clusterMap = { map: { ...map, shards }, leaders };
  return client;
}

test('shard ls marks a leaving replica as long as its node may hold it', async (t) => {
  const [n1, n2] = [aNode('n1', [aLeader()]), aNode('n2', [followerOnNode(2)])];
  const textOf = async (...told: readonly ReportedStatus[]): Promise<string> =>
    (await kvctl(['shard', 'ls'], { client: leavingCluster(...told) })).out.toString();
  t.regex(await textOf(n1, n2, aNode('n3', [followerOnNode(3)])), / n1\* n2 n3-\n\* leader {3}- being moved away\n$/);
  t.regex(await textOf(n1, n2, 'down'), / n1\* n2 n3\?-\n/);
  t.regex(await textOf(n1, n2, aNode('n3', [])), / n1\* n2\n\* leader\n$/);
  const { out } = await kvctl(['shard', 'info', '7'], {
    client: leavingCluster(n1, n2, aNode('n3', [followerOnNode(3)])),
  });
  t.regex(out.toString(), /^a replica is being moved off n3$/m);
});

test('shard ls and info include the system shard if nodes report it', async (t) => {
  const system = { shardId: systemShardId };
  const client = clusterReporting(
    aNode('n1', [aLeader(), aLeader(system)]),
    aNode('n2', [followerOnNode(2), followerOnNode(2, system)]),
    aNode('n3', [followerOnNode(3), followerOnNode(3, system)]),
  );
  const text = (await kvctl(['shard', 'ls'], { client })).out.toString();
  t.regex(text, /^SHARD .*\n {4}0 {2}system +n1 .*\n {4}7 {2}00000000-ffffffff +n1 /);
  const json = JSON.parse((await kvctl(['shard', 'ls', '-o', 'json'], { client })).out.toString());
  t.is(json.shards.length, 1);
  t.like(json.system, { shard: 0, arc: 'system', leader: 'n1' });
  const info = await kvctl(['shard', 'info', '0'], { client });
  t.is(info.code, 0, info.err);
  t.regex(info.out.toString(), /^shard 0 \(system\), preferred leader n1\n/);
  const older = clusterReporting(
    aNode('n1', [aLeader()]),
    aNode('n2', [followerOnNode(2)]),
    aNode('n3', [followerOnNode(3)]),
  );
  t.is(JSON.parse((await kvctl(['shard', 'ls', '-o', 'json'], { client: older })).out.toString()).system, null);
});
