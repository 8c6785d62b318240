/** Goal: a cluster's health problems are reported as data: kind, location and severity. Method: pure functions. */

import test from '#ava';
import { nodeId, shardId } from '../../../../src/base/index.js';
import { parseNodeMetadata } from '../../../../src/node/cluster/swim/message.js';
import { ClusterHealth } from '../../../../src/protocol/health/index.js';
import { findingText } from '../../../../src/tools/cli/diagnostics/findings.js';
import {
  checkLostMajorities,
  checkManagerView,
  checkNodeHealth,
  checkShardHealth,
} from '../../../../src/tools/health/index.js';
import { aClusterMap, aMapShard } from '../../../support/builders/maps.js';
import { aDetail, aFollower, aLeader, aNode, aShard, followerOnNode } from '../../../support/builders/statuses.js';
import { aNodeView, aView } from '../../../support/builders/views.js';

/** The facts that a node reports about itself, in every version. */
const aFacts = {
  version: '1',
  zone: 'z',
  weight: 1,
  groups: 3,
  leaders: 1,
  diskFreeBytes: null,
  diskUsedBytes: null,
  mapEpoch: 1,
  startedAtMs: 1,
};
const [n1, n2, n3] = [nodeId('n1'), nodeId('n2'), nodeId('n3')];

test('a healthy cluster has no findings, and an unhealthy one names node and shard', (t) => {
  const nodes = ['n1', 'n2'].map((id) => aNodeView(id));
  t.deepEqual(checkManagerView(aView(nodes), []), []);
  const gone = aNodeView('n3', { liveness: 'dead', condition: 'down', lastHeardAgoMs: 60_000 });
  t.deepEqual(checkManagerView(aView([...nodes, gone], { problems: ['told'] }), [shardId(8)]), [
    { type: 'nodeUnwell', severity: 'problem', node: n3, condition: 'down', liveness: 'dead', lastHeardAgoMs: 60_000 },
    { type: 'noLeader', severity: 'problem', shards: [shardId(8)] },
    { type: 'reported', severity: 'problem', text: 'told' },
  ]);
});

test('a full disk is a problem, and a nearly full one a warning', (t) => {
  const found = (['roomy', 'nearlyFull', 'full'] as const).map((state) => {
    const status = aNode('n1', [], { disk: { state, freeBytes: 5, reserveBytes: 10 } });
    return checkNodeHealth([{ id: n1, state: 'up', status }], undefined);
  });
  t.deepEqual(found, [
    [],
    [{ type: 'diskNearlyFull', severity: 'warning', node: n1, freeBytes: 5 }],
    [{ type: 'diskFull', severity: 'problem', node: n1, freeBytes: 5 }],
  ]);
});

test('pending leaderless replicas are a warning after ten minutes without progress', (t) => {
  const told = (counters: Record<string, number>) =>
    checkNodeHealth([{ id: n1, state: 'up', status: aNode('n1', [], { counters }) }], undefined);
  const [soon, late] = [600_000, 600_001];
  t.deepEqual(told({}), []);
  t.deepEqual(told({ leaderlessIncomplete: 2, leaderlessIncompleteWaitMs: soon }), []);
  t.deepEqual(told({ leaderlessIncomplete: 2, leaderlessIncompleteWaitMs: late }), [
    { type: 'copiesIncomplete', severity: 'warning', node: n1, copies: 2, forMs: late },
  ]);
  t.deepEqual(told({ leaderlessGuests: 3, leaderlessGuestsWaitMs: soon }), []);
  t.deepEqual(told({ leaderlessGuests: 3, leaderlessGuestsWaitMs: late }), [
    { type: 'guestsWaiting', severity: 'warning', node: n1, copies: 3, forMs: late },
  ]);
});

test('leaderless replicas that differ are a problem, as long as they do', (t) => {
  const told = (leaderlessDiffering: number) =>
    checkNodeHealth(
      [{ id: n1, state: 'up', status: aNode('n1', [], { counters: { leaderlessDiffering } }) }],
      undefined,
    );
  t.deepEqual(told(0), []);
  t.deepEqual(told(2), [{ type: 'copiesDiffer', severity: 'problem', node: n1, shards: 2 }]);
});

test('replicas that differ are a problem of their shard, and of the cluster if their leaders report it', (t) => {
  const sides = [[n1], [n2, n3]];
  const replica = aLeader({ difference: { sides, isDecided: true } });
  t.deepEqual(checkShardHealth([{ nodeId: n1, state: 'up', replica }]), [
    { type: 'replicasDiffer', severity: 'problem', sides, isDecided: true },
  ]);
  const metadata = parseNodeMetadata({ ...aFacts, differingShards: 2 });
  t.is(metadata?.differingShards, 2);
  const told = aNodeView('n1', metadata === undefined ? {} : { facts: metadata });
  t.deepEqual(checkManagerView(aView([told, aNodeView('n2')]), []), [
    { type: 'shardsDiffer', severity: 'problem', node: n1, count: 2 },
  ]);
});

test('a condition that resolves itself is a notice', (t) => {
  const detail = aDetail({ followers: [aFollower(2, { state: 'snapshot' })] });
  const seen = [
    { nodeId: n1, state: 'up' as const, replica: aLeader({ detail }) },
    { nodeId: n2, state: 'up' as const, replica: followerOnNode(2, { term: 5 }) },
  ];
  t.deepEqual(checkShardHealth(seen), [
    { type: 'election', severity: 'notice', node: n2, term: 5, leaderTerm: 4 },
    { type: 'sentSnapshot', severity: 'notice', member: { replicaId: detail.followers[0]?.replicaId, node: n2 } },
  ]);
});

test('a node that found its own clock wrong is named', (t) => {
  const told = (clockErrorMs: number) =>
    checkNodeHealth([{ id: n1, state: 'up', status: aNode('n1', [], { counters: { clockErrorMs } }) }], undefined);
  t.deepEqual(told(0), []);
  t.deepEqual(told(-5000), [{ type: 'clockWrong', severity: 'warning', node: n1, errorMs: -5000 }]);
});

test('an overloaded node is named', (t) => {
  const told = (apiOverloaded: number) =>
    checkNodeHealth([{ id: n1, state: 'up', status: aNode('n1', [], { counters: { apiOverloaded } }) }], undefined);
  t.deepEqual([told(0), told(1)], [[], [{ type: 'overloaded', severity: 'warning', node: n1 }]]);
});

test('a majority is lost where half of the voters are silent, even if a quiescent replica still claims to lead', (t) => {
  const n4 = nodeId('n4');
  const homes = [
    [n1, n2, n3],
    [n1, n2, n4],
    [n2, n3, n4],
  ];
  const shards = homes.map((nodes, at) => aMapShard({ id: shardId(at + 1), arcStart: at, arcEnd: at + 1 }, nodes));
  const withoutReplicas = nodeId('n5');
  const map = aClusterMap([n1, n2, n3, n4, withoutReplicas], shards);
  const without = (silent: readonly (typeof n1)[]) => {
    const nodes = map.nodes.map(({ id }) => {
      if (silent.includes(id)) return { id, state: 'down', status: undefined } as const;
      const held = [map.system, ...shards].filter(({ replicas }) => replicas.some((each) => each.nodeId === id));
      const replicas = held.map((shard) => aShard({ shardId: shard.id, role: id === n4 ? 'leader' : 'follower' }));
      return { id, state: 'up', status: aNode(id, replicas) } as const;
    });
    return checkLostMajorities(new ClusterHealth(map, nodes), silent);
  };
  t.deepEqual(without([n2]), []);
  const advice = without([n2, n3, withoutReplicas]).map(findingText).join();
  t.regex(advice, /no majority without n2, n3\. Start .* --lost n2,n3,n5`$/);
  const lost = { type: 'majorityLost', severity: 'problem', shards: [0, 1, 3].map(shardId) };
  t.deepEqual(without([n2, n3]), [{ ...lost, silent: [n2, n3], needed: [n2, n3] }]);
});
