/** Goal: a node's status stays small, details one shard on request, and never outgrows a message. */
import test from '#ava';
import { nodeId, replicaId, type ShardId, shardId } from '../../../../../src/base/index.js';
import { AdminServer } from '../../../../../src/node/multiraft/administration/admin-server.js';
import { nodeStatus, type StatusDeps, withoutVoters } from '../../../../../src/node/multiraft/administration/status.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import type { AdminRequest, AdminResponse, NodeStatus } from '../../../../../src/protocol/wire/index.js';
import type { RaftStatus } from '../../../../../src/raft/index.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const [one, two, three, fresh] = [1, 2, 3, 70_000].map(replicaId) as [never, never, never, never];

function leading(id: ShardId, isQuiescent: boolean): RaftGroup {
  const progress = (replica: never, matchIndex: number) => ({
    replicaId: replica,
    matchIndex,
    nextIndex: matchIndex + 1,
    state: 'replicate' as const,
    recentlyActive: replica !== three,
  });
  const status: RaftStatus = {
    replicaId: one,
    role: 'leader',
    leader: one,
    currentTerm: 4,
    votedFor: one,
    commitIndex: 9,
    appliedIndex: 8,
    firstIndex: 2,
    lastIndex: 10,
    persistedIndex: 9,
    configuration: { voters: [one, two, three], outgoing: [], learners: [fresh], learnersNext: [] },
    transferringTo: two,
    progress: [progress(one, 10), progress(two, 9), progress(three, 3), progress(fresh, 1)],
  };
  const nodes = new Map([one, two, three, fresh].map((replica, at) => [replica, nodeId(`n${(at % 3) + 1}`)]));
  const raft = { status, isQuiescent, isLeader: true, configuration: status.configuration, lagOf: () => 0 };
  return {
    shardId: id,
    replicaId: one,
    leaderNode: nodeId('n1'),
    nodes,
    snapshotProgress: new Map([[fresh, { progressedMs: 400, failure: 'no space' }]]),
    raft,
  } as never;
}

const parts = (count: number): StatusDeps =>
  ({
    options: { nodeId: nodeId('n1'), version: '0', incarnation: 1, cluster: 'test' },
    localMap: { shard: () => ({ replicas: [{ nodeId: 'n1' }], leaving: [] }) },
    groups: Array.from({ length: count }, (_, at) => leading(shardId(at + 1), at % 2 === 0)),
    damagedReplicas: [{ shardId: shardId(count + 1), replicaId: one, at: count, reason: 'torn' }],
    wal: { statistics: {}, isFull: false },
    startedAtMs: 5,
    nowMs: 1000,
    uptimeMs: 1234,
    peers: [{ nodeId: nodeId('n2'), heardAgoMs: 7, isSilent: false }],
    processStats: { pid: 7, memory: { residentBytes: 2 ** 28, heapBytes: 2 ** 26 } },
    indexes: [],
    counters: {},
  }) as never;

test('the status of all shards has no detail, and shows which are quiet', (t) => {
  const status = nodeStatus(parts(2));
  t.deepEqual(
    status.shards.map(({ shardId: id, isQuiet, detail }) => [Number(id), isQuiet, detail]),
    [
      [1, true, undefined],
      [2, false, undefined],
      [3, undefined, undefined],
    ],
  );
  t.is(status.uptimeMs, 1234);
  t.deepEqual(status.peers, [{ nodeId: nodeId('n2'), heardAgoMs: 7, isSilent: false }]);
});

test('the status of one shard is in detail: vote, configuration with its nodes, every follower but itself', (t) => {
  const { shards } = nodeStatus(parts(3), shardId(2));
  t.is(shards.length, 1);
  t.deepEqual(shards[0]?.detail, {
    votedFor: one,
    persistedIndex: 9,
    voters: [one, two, three],
    outgoing: [],
    learners: [fresh],
    nodes: { 1: nodeId('n1'), 2: nodeId('n2'), 3: nodeId('n3'), 70000: nodeId('n1') },
    transferringTo: two,
    followers: [
      { replicaId: two, state: 'replicate', matchIndex: 9, nextIndex: 10, isActive: true },
      { replicaId: three, state: 'replicate', matchIndex: 3, nextIndex: 4, isActive: false },
      {
        replicaId: fresh,
        state: 'replicate',
        matchIndex: 1,
        nextIndex: 2,
        isActive: true,
        snapshotProgressAgoMs: 600,
        snapshotFailure: 'no space',
      },
    ],
  });
  t.is(nodeStatus(parts(3), shardId(4)).shards[0]?.damage, 'torn');
  t.deepEqual(nodeStatus(parts(3), shardId(9)).shards, []);
});

test('a node with a replica of each of 4096 shards still fits its status into a message', (t) => {
  const bytes = Buffer.byteLength(JSON.stringify({ status: withoutVoters(nodeStatus(parts(4096))) }));
  t.true(bytes < 1024 * 1024, `${bytes} bytes`);
});

test('a status that fits no message is TOO_LARGE to a client that knows no parts, and a single shard can still be requested', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { maxPayloadBytes: 2000 });
  const server = new AdminServer({
    bus,
    clock,
    options: { nodeId: nodeId('n1'), cluster: 'test' },
    status: (only?: ShardId): NodeStatus => nodeStatus(parts(50), only),
  } as never);
  server.start();
  const responses: AdminResponse[] = [];
  bus.subscribe('client', 'answer', ({ payload }) => responses.push(JSON.parse(payload.toString()) as AdminResponse));
  const sendRequest = async (request: AdminRequest): Promise<AdminResponse | undefined> => {
    const subject = '_kv.test.admin.n1';
    bus.publish('client', subject, Buffer.from(JSON.stringify(request)), { replyTo: 'answer' });
    await clock.advance(10);
    return responses.pop();
  };
  t.like(await sendRequest({ op: 'status' }), { error: { code: 'TOO_LARGE' } });
  t.like(await sendRequest({ op: 'status', shardId: 7 }), { status: { shards: [{ shardId: 7, voters: undefined }] } });
  t.like(await sendRequest({ op: 'status', shardId: 7, withVoters: true }), {
    status: { shards: [{ voters: [{ node: 'n1' }, { node: 'n2' }, { node: 'n3' }] }] },
  });
});
