/** Goal: the console lists each failure and return of a node once, among the changes of the map, in plain words. */
import test from '#ava';
import { nodeId } from '../../../../src/base/index.js';
import type { MapChange, NodeStatus } from '../../../../src/protocol/wire/index.js';
import { NodeEventLog } from '../../../../src/tools/console/node-events.js';
import { recentChangesOf } from '../../../../src/tools/console/recent-changes.js';
import type { SurveyedNode } from '../../../../src/tools/health/index.js';
import { aBucket, aMapNode } from '../../../support/builders/maps.js';
import { aNode } from '../../../support/builders/statuses.js';

const up = (id: string, fields: Partial<NodeStatus> = {}): SurveyedNode => ({
  id: nodeId(id),
  state: 'up',
  status: aNode(id, [], fields),
});
const absent = (id: string, state: 'down' | 'silent' = 'down'): SurveyedNode => ({
  id: nodeId(id),
  state,
  status: undefined,
});
const hearing = (id: string, heardAgoMs: number | null) => ({
  peers: [{ nodeId: nodeId(id), heardAgoMs, isSilent: true }],
});

/** The polls are a second apart, and the first is at 1000. An undefined one has failed. */
function listAfter(polls: readonly (readonly SurveyedNode[] | undefined)[], changes: readonly MapChange[] = []) {
  const log = new NodeEventLog();
  for (const [index, nodes] of polls.entries()) {
    if (nodes === undefined) log.observeFailedPoll(1000 * (index + 1), 'the cluster');
    else log.observe(nodes, 1000 * (index + 1));
  }
  // Unless a test says otherwise, the nodes have started long before time 0.
  const events = log.events.filter(({ atMs }) => atMs >= 0);
  return recentChangesOf(changes, events).map(({ atMs, text, isFailure }) => `${atMs} ${text}${isFailure ? '!' : ''}`);
}

test('each absence is listed once, although the majority is lost and the map does not change', (t) => {
  const polls = [
    [up('n1'), up('n2'), up('n3')],
    [up('n1'), up('n2'), absent('n3', 'silent')],
    [up('n1'), absent('n2'), absent('n3')],
    [up('n1'), absent('n2'), absent('n3')],
    [up('n1'), up('n2', { incarnation: 2 }), absent('n3')],
    [up('n1'), up('n2', { incarnation: 2 }), up('n3')],
  ];
  t.deepEqual(listAfter(polls), [
    '6000 n3 is back',
    '5000 n2 is back',
    '3000 n2 went down!',
    '2000 n3 stopped responding!',
  ]);
});

test('a node that was shut down has not failed, even if that becomes known a poll later', (t) => {
  const log = new NodeEventLog();
  log.observe([up('n1'), up('n2')], 1000);
  log.observe([absent('n1'), absent('n2')], 2000);
  log.observe([absent('n1'), absent('n2')], 3000, [nodeId('n1')]);
  t.deepEqual(
    log.events.filter(({ atMs }) => atMs >= 2000),
    [
      { atMs: 2000, node: 'n2', text: 'n2 went down', isFailure: true },
      { atMs: 2000, node: 'n1', text: 'n1 was stopped' },
    ],
  );
});

test('a node that its peers still hear is not called down', (t) => {
  t.deepEqual(listAfter([[up('n1')], [{ ...absent('n1'), isHeardByPeers: true }]]), [
    '2000 n1 is running, but out of reach!',
  ]);
});

test('what happened before the first poll or between two polls is dated by the nodes', (t) => {
  const restarted = (incarnation: number) => up('n2', { incarnation, uptimeMs: 100 });
  const polls = [2, 2, 3].map((incarnation) => [up('n1', hearing('n3', 700)), restarted(incarnation), absent('n3')]);
  t.deepEqual(listAfter(polls), ['2900 n2 restarted', '900 n2 started', '300 n3 went down!']);
});

test('a node that joins has not failed, even under the name of one that was removed', (t) => {
  const n1 = up('n1', hearing('n4', null));
  t.deepEqual(
    listAfter([
      [n1, absent('n4')],
      [n1, up('n4')],
    ]),
    [],
  );
  t.deepEqual(listAfter([[n1, up('n4')], [n1, absent('n4')], [n1], [n1, up('n4')]]), ['2000 n4 went down!']);
});

test('failed polls are one outage, and blame no node', (t) => {
  t.deepEqual(listAfter([[up('n1')], undefined, undefined, [up('n1')]]), [
    '4000 the console reaches the cluster again',
    '2000 the console lost contact with the cluster!',
  ]);
});

test('a node that flaps leaves only its latest events', (t) => {
  const list = listAfter(Array.from({ length: 101 }, (_, index) => [index % 2 === 0 ? up('n1') : absent('n1')]));
  t.deepEqual([list.length, list[0]], [12, '101000 n1 is back']);
});

test('a return that the manager has recorded too is listed once', (t) => {
  const nodesIn = (condition: 'up' | 'down', ...ids: string[]) => ids.map((id) => aMapNode(nodeId(id), { condition }));
  const changes: readonly MapChange[] = [
    { epoch: 3, atMs: 2900, kind: 'nodeChanged', summary: 'n1 is back; n2 is back', nodes: nodesIn('up', 'n1', 'n2') },
    {
      epoch: 2,
      atMs: 2500,
      kind: 'nodeChanged',
      summary: 'n1 has been unreachable for 1 s',
      nodes: nodesIn('down', 'n1'),
    },
  ];
  t.deepEqual(listAfter([[up('n1')], [absent('n1')], [up('n1')]], changes), [
    '2900 n1 is back',
    '2900 n2 is back',
    '2500 n1 has been unreachable for 1 s!',
    '2000 n1 went down!',
  ]);
});

test('changes of the map have a verb and no internal terms, and equal steps are listed once', (t) => {
  const buckets = [aBucket({ name: 'locks', id: 8 as never })];
  const packing = {
    kind: 'leadersPacked',
    summary: 'leaders are packed on n3, successor n1 (leaders=auto)',
    leadership: { mode: 'packed', node: nodeId('n3'), successor: nodeId('n1') },
  } as const;
  const drafts = [
    { kind: 'bucketCreated', summary: 'bucket locks (8)', buckets },
    { kind: 'nodeRemoved', summary: 'n4 was decommissioned' },
    { kind: 'bucketRemoved', summary: 'bucket locks (8), with all its keys', buckets },
    { kind: 'moveBegan', summary: 'shard 2: n1 -> n4' },
    packing,
    packing,
    { ...packing, kind: 'leadersSpread', leadership: { mode: 'spread', reason: 'load', operationsPerSecond: 9 } },
    {
      kind: 'settingsChanged',
      summary: 'downAfterMs=90000, rebalance=false, leaderZones=["a","b"]',
      settings: {} as never,
    },
    {
      kind: 'bucketChanged',
      summary: 'bucket locks (8): ttlMs=255600000, maxBytes=1048576, mirror={"from":"nats://a:4222","bucket":"b"}',
      buckets,
    },
  ] as const;
  const changes = drafts.map((draft, index) => ({ ...draft, epoch: index, atMs: index })).reverse();
  t.deepEqual(listAfter([], changes).reverse(), [
    '0 created bucket locks',
    '1 n4 was decommissioned',
    '2 removed bucket locks, with all its keys',
    '3 began to move shard 2: n1 → n4',
    '4 chose n3 to lead all shards, and n1 to take over if it fails',
    '6 spread the leaders over the nodes, because one node could not keep up',
    "7 changed the cluster's settings: downAfter 90s, rebalance off, leaderZones a, b",
    '8 changed bucket locks: ttl 71h, maxBytes 1MiB, mirror from nats://a:4222, bucket b',
  ]);
});
