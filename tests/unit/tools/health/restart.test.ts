/**
 * Goal: a node is stopped only when no shard needs it, and counts as back only when all its replicas follow. Method:
 * pure functions.
 */

import test from '#ava';
import { nodeId, replicaId, shardId, systemShardId } from '../../../../src/base/index.js';
import { ClusterHealth, type SurveyedNode, stopBlockerText } from '../../../../src/protocol/health/index.js';
import type { ClusterMap, ClusterView, ShardStatus } from '../../../../src/protocol/wire/index.js';
import { notRejoinedText } from '../../../../src/tools/cli/commands/node/restart-steps.js';
import { notRejoinedReason } from '../../../../src/tools/health/index.js';
import { aBucket, aClusterMap, aMapShard, withoutSystem } from '../../../support/builders/maps.js';
import { aNode, aShard } from '../../../support/builders/statuses.js';
import { aNodeView, aView } from '../../../support/builders/views.js';

type Situation = { readonly map: ClusterMap; readonly view: ClusterView; readonly nodes: readonly SurveyedNode[] };

/** What the node still lacks, as the text that users see. */
function missingOf(id: string, found: Situation): string | undefined {
  const reason = notRejoinedReason(id, new ClusterHealth(found.map, found.nodes), found.view);
  return reason && notRejoinedText(reason);
}

function reasonToKeep(id: string, found: Situation): string | undefined {
  const reason = new ClusterHealth(found.map, found.nodes).stopBlockerOf(id);
  return reason && stopBlockerText(reason);
}

/** What n1, n2, ... report about shard 7; undefined means that the node is down. n1 leads by default. */
function situation(
  told: readonly (Partial<ShardStatus> | 'nothing' | undefined)[],
  fields: Partial<Situation> = {},
  id = shardId(7),
): Situation {
  const ids = told.map((_, at) => nodeId(`n${at + 1}`));
  const nodes = told.map((shard, at) => {
    const node = ids[at] as (typeof ids)[number];
    if (shard === undefined) return { id: node, state: 'down' as const, status: undefined };
    const role = at === 0 ? ('leader' as const) : ('follower' as const);
    const shards =
      shard === 'nothing' ? [] : [aShard({ shardId: id, role, commitIndex: 5000, appliedIndex: 5000, ...shard })];
    return { id: node, state: 'up' as const, status: aNode(node, shards) };
  });
  const shards = id === systemShardId ? [] : [aMapShard({ id, arcStart: 0, arcEnd: 2 ** 32 }, ids)];
  const map = aClusterMap(ids, shards);
  return {
    map: id === systemShardId ? map : withoutSystem(map),
    view: aView(ids.map((each) => aNodeView(each))),
    nodes,
    ...fields,
  };
}

test('in a healthy shard any one node may stop, and all count as back', (t) => {
  const well = situation([{}, {}, {}]);
  for (const id of ['n1', 'n2', 'n3']) {
    t.is(reasonToKeep(id, well), undefined);
    t.is(missingOf(id, well), undefined);
  }
});

test('if one of three is down, behind, without a leader or damaged, only that one may stop', (t) => {
  for (const [third, said] of [
    [undefined, /n3: it does not respond/],
    ['nothing', /n3: it has no replica of shard 7/],
    [{ appliedIndex: 3999 }, /n3: it is 1,001 entries behind the log of shard 7/],
    [{ leaderNode: null }, /n3: it knows of no leader of shard 7/],
    [{ role: 'candidate' }, /n3: it knows of no leader of shard 7/],
    [{ role: 'learner' }, /n3: its replica of shard 7 does not vote yet/],
    [{ role: 'damaged' }, /n3: its replica of shard 7 is damaged/],
  ] as const) {
    const hurt = situation([{}, {}, third]);
    t.regex(reasonToKeep('n1', hurt) ?? '', /without it shard 7 would have no majority/);
    t.regex(reasonToKeep('n2', hurt) ?? '', said);
    t.is(reasonToKeep('n3', hurt), undefined);
    t.regex(missingOf('n3', hurt) ?? '', third === undefined ? /does not respond/ : /shard 7/);
  }
  t.is(reasonToKeep('n2', situation([{}, {}, { appliedIndex: 4000 }])), undefined, 'a little behind is usual');
});

test('of five replicas two may be down, not three; of two neither may stop; a single replica always may', (t) => {
  t.is(reasonToKeep('n2', situation([{}, {}, {}, {}, undefined])), undefined);
  t.truthy(reasonToKeep('n2', situation([{}, {}, {}, undefined, undefined])));
  t.truthy(reasonToKeep('n2', situation([{}, {}])));
  t.is(reasonToKeep('n1', situation([{}])), undefined);
});

test('a shard without a leader needs every replica', (t) => {
  const lost = situation([{ role: 'follower' }, {}, {}]);
  t.regex(reasonToKeep('n2', lost) ?? '', /shard 7 has no leader/);
  t.regex(missingOf('n2', lost) ?? '', /shard 7 has no leader/);
});

test('the system shard counts like any other', (t) => {
  const behind = situation([{}, {}, { appliedIndex: 0 }], {}, systemShardId);
  t.regex(reasonToKeep('n2', behind) ?? '', /system shard .* no majority/);
  t.regex(missingOf('n3', behind) ?? '', /5,000 entries behind .* system shard/);
  t.regex(
    missingOf('n3', situation(['nothing', 'nothing', 'nothing'], {}, systemShardId)) ?? '',
    /no replica .* system shard$/,
  );
});

const leaderlessBucket = (writeQuorum: number, isRemoved = false) =>
  aBucket({
    mode: 'leaderless',
    merging: { kind: 'siblings', writeQuorum, readQuorum: 1, isStrict: false },
    isRemoved,
  });

/**
 * A cluster that is healthy except for leaderless replicas that are being filled. `incomplete` is their number on each
 * node, or undefined if the node does not report it.
 */
function filling(incomplete: readonly (number | undefined)[], bucket = leaderlessBucket(2)): Situation {
  const well = situation(incomplete.map(() => ({})));
  const nodes = well.nodes.map((node, at) => {
    const copies = incomplete[at];
    const counters = copies === undefined ? {} : { leaderlessIncomplete: copies };
    return { ...node, status: node.status && { ...node.status, counters } };
  });
  return { ...well, map: { ...well.map, buckets: [...well.map.buckets, bucket] }, nodes };
}

test('while leaderless replicas are being filled their node is not back, and the other nodes must stay', (t) => {
  const third = filling([0, 0, 2]);
  t.is(missingOf('n1', third), undefined);
  t.is(missingOf('n3', third), '2 of its leaderless replicas are still being filled');
  t.is(
    reasonToKeep('n1', third),
    'without it leaderless buckets would miss their quorum in shard 7 (n3: 2 of its leaderless replicas are still being filled)',
  );
  t.is(reasonToKeep('n3', third), undefined, 'nobody needs it');
  t.is(missingOf('n3', filling([0, 0, 1])), 'one of its leaderless replicas is still being filled');
  t.is(reasonToKeep('n1', filling([0, 0, 0])), undefined);
});

test('the write quorum sets how many complete replicas are needed, up to the number of other replicas', (t) => {
  t.is(reasonToKeep('n1', filling([0, 0, 2], leaderlessBucket(1))), undefined);
  t.truthy(reasonToKeep('n1', filling([0, 2, 2], leaderlessBucket(1))));
  t.is(reasonToKeep('n1', filling([0, 0, 0], leaderlessBucket(3))), undefined);
  t.is(reasonToKeep('n1', filling([0, 0, 0, 0, 2], leaderlessBucket(3))), undefined);
  t.truthy(reasonToKeep('n1', filling([0, 0, 0, 0, 2], leaderlessBucket(4))));
});

test('leaderless replicas are not checked without leaderless buckets, or on nodes that do not report them', (t) => {
  for (const found of [
    filling([0, 0, 2], aBucket()),
    filling([0, 0, 2], leaderlessBucket(2, true)),
    filling([0, 0, undefined]),
  ]) {
    t.is(missingOf('n3', found), undefined);
    t.is(reasonToKeep('n1', found), undefined);
  }
});

test('a node is not back before the manager hears it and the map has it', (t) => {
  const nodes = ['n1', 'n2'].map((id) => aNodeView(id));
  const unheard = { view: aView([...nodes, aNodeView('n3', { liveness: 'suspect' })]) };
  t.is(
    missingOf('n3', situation([{}, {}, {}], unheard)),
    'it responds, but the manager does not receive its heartbeats. If this persists, check its log and the network',
  );
  t.is(missingOf('n3', situation([{}, {}, {}], { view: aView(nodes) })), 'it is not a member of the cluster');
});

test('a node that responds while the manager has it as stopped is suspected of running twice', (t) => {
  const view = aView([aNodeView('n1'), aNodeView('n2'), aNodeView('n3', { liveness: 'left' })]);
  t.is(
    missingOf('n3', situation([{}, {}, {}], { view })),
    'it responds, but the manager has recorded it as stopped. If this persists, check for a second process with its name, and restart it',
  );
});

test('a replica that is still being moved in does not block the other nodes', (t) => {
  const { map } = situation([{}, {}, {}, {}]);
  const moved = aMapShard({ id: shardId(7), arcStart: 0, arcEnd: 2 ** 32 }, ['n1', 'n2', 'n3'].map(nodeId), {
    leaving: [nodeId('n4')],
  });
  const moving = situation([{}, {}, { role: 'learner' }, {}], { map: { ...map, shards: [moved] } });
  t.is(missingOf('n3', moving), undefined);
  t.is(reasonToKeep('n2', moving), undefined);
  const voters = ['n1', 'n2', 'n4'].map((id) => ({ node: nodeId(id), replicaId: aShard({}).replicaId }));
  const rebuilt = { role: 'learner', replicaId: replicaId(70_000) } as const;
  const both = situation([{ voters }, rebuilt, { role: 'learner' }, {}], { map: moving.map });
  t.regex(missingOf('n2', both) ?? '', /shard 7 .* vote/);
  t.is(missingOf('n3', both), undefined);
});
