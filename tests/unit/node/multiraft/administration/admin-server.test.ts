/** Goal: no admin request stops a node. Method: requests over a bus, to a server with stub dependencies. */
import test from '#ava';
import { lowestServedLevel, type NodeId, newestFeatureLevel, RingraftError } from '../../../../../src/base/index.js';
import { AdminServer, type AdminServerDeps } from '../../../../../src/node/multiraft/administration/admin-server.js';
import { LocalMap } from '../../../../../src/node/multiraft/map/local-map.js';
import {
  type DirectoryLevel,
  fixedDirectoryLevel,
} from '../../../../../src/node/multiraft/replicas/directory-level.js';
import { type AdminResponse, adminSubject } from '../../../../../src/protocol/wire/index.js';
import { aClusterMap } from '../../../../support/builders/maps.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { fc } from '../../../../support/fast-check.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const n1 = 'n1' as NodeId;

function start(directoryLevel: DirectoryLevel = fixedDirectoryLevel, group?: unknown) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const accepted: unknown[] = [];
  const replicas = {
    acceptInvitation: (invitation: { readonly members: readonly number[] }) => accepted.push(invitation.members.length),
    rebuild: () => {
      throw new RingraftError('WRONG_SHARD', 'none here');
    },
  };
  const deps = {
    bus,
    clock,
    replicas,
    options: { cluster: 'test', nodeId: n1 },
    localMap: new LocalMap(aClusterMap([n1], []), '0123456789ab'),
    directoryLevel,
    systemShard: { hasRecords: false },
    groups: { get: () => group, markForTurn: () => {} },
    slowDisks: () => [],
    comparisons: { scheduleAndReport: () => ({ comparisons: [], underWay: [] }) },
    compareLeaderless: () => ({ comparisons: [], underWay: [] }),
    status: () => ({ shards: [] }),
  };
  new AdminServer(deps as unknown as AdminServerDeps).start();
  const sendRequest = async (payload: string): Promise<AdminResponse> => {
    const response = await clock.until(bus.request(adminSubject('test', n1), Buffer.from(payload)), 1000);
    return JSON.parse(response.payload.toString()) as AdminResponse;
  };
  const codeOf = async (payload: unknown): Promise<string> => {
    const response = await sendRequest(typeof payload === 'string' ? payload : JSON.stringify(payload));
    return 'error' in response ? response.error.code : JSON.stringify(response);
  };
  return { sendRequest, codeOf, accepted };
}

test('a malformed request, or a field of the wrong type, is BAD_REQUEST', async (t) => {
  const { codeOf, accepted } = start();
  for (const text of ['', '{', 'null', '7', '[]', '{}', '{"op":"toString"}'])
    t.is(await codeOf(text), 'BAD_REQUEST', text);
  const host = { op: 'hostReplica', shardId: 1, term: 1, configurationIndex: 1, members: [1] };
  for (const wrong of [
    { op: 'status', shardId: 'x' },
    { op: 'transferLeader', shardId: 1 },
    { op: 'transferLeader', shardId: null, to: 'n2' },
    { op: 'rebuildReplica' },
    { op: 'replaceReplica', shardId: 1, nodeId: 'n2', newReplicaId: 0 },
    ...['shardId', 'term', 'configurationIndex', 'members'].map((name) => ({ ...host, [name]: undefined })),
    { ...host, members: 'all' },
    { ...host, members: [0] },
    { op: 'digest', shardId: 1, index: 0 },
    { op: 'outvoted', shardId: 1, replicaId: 1, index: 1 },
    { op: 'comparisons', order: [70_000] },
    { op: 'comparisons', leaderlessOrder: 3 },
  ]) {
    t.is(await codeOf(wrong), 'BAD_REQUEST', JSON.stringify(wrong));
  }
  t.deepEqual(accepted, []);
  t.is(await codeOf({ ...host, since: 'a later version' }), '{"done":true}');
});

test('any JSON request gets a response', async (t) => {
  const { codeOf } = start();
  const ops = [
    'status',
    'metrics',
    'transferLeader',
    'replaceReplica',
    'hostReplica',
    'rebuildReplica',
    'digest',
    'outvoted',
    'comparisons',
    'map',
    'founding',
    'featureLevel',
  ];
  const names = fc.constantFrom(
    'shardId',
    'to',
    'nodeId',
    'newReplicaId',
    'term',
    'configurationIndex',
    'members',
    'prepare',
    'index',
    'order',
    'leaderlessOrder',
  );
  const request = fc.tuple(
    fc.constantFrom(...ops.filter((op) => op !== 'metrics')),
    fc.dictionary(names, fc.jsonValue()),
  );
  await fc.assert(
    fc.property(request, async ([op, fields]) => {
      t.is(typeof (await codeOf({ ...fields, op })), 'string');
    }),
    { numRuns: 300 },
  );
  t.pass();
});

function markable(failure?: Error): DirectoryLevel {
  const directory = {
    ...fixedDirectoryLevel,
    raise: async (level: number) => {
      if (failure !== undefined) throw failure;
      directory.current = Math.max(directory.current, level);
    },
  };
  return directory;
}

test('the directory is marked before the response says so, and never for an unsupported level', async (t) => {
  const { codeOf } = start(markable());
  const level = newestFeatureLevel;
  t.is(await codeOf({ op: 'featureLevel' }), `{"level":${level},"prepared":${lowestServedLevel}}`);
  t.is(await codeOf({ op: 'featureLevel', prepare: level + 1 }), `{"level":${level},"prepared":${lowestServedLevel}}`);
  t.is(await codeOf({ op: 'featureLevel', prepare: level }), `{"level":${level},"prepared":${level}}`);
  t.is(await codeOf({ op: 'featureLevel', prepare: lowestServedLevel }), `{"level":${level},"prepared":${level}}`);
  t.is(await codeOf({ op: 'featureLevel', prepare: 0 }), 'BAD_REQUEST');
  const full = start(markable(new Error('ENOSPC')));
  t.is(await full.codeOf({ op: 'featureLevel', prepare: level }), 'BUSY');
});

test("a leader admits no replica of a node that does not support the level of the leader's directory", async (t) => {
  const directory = markable();
  const raft = {
    isLeader: true,
    isConfigurationCommitted: true,
    configuration: { voters: [1, 70_000], outgoing: [], learners: [], learnersNext: [] },
  };
  const { sendRequest, codeOf } = start(directory, { shardId: 1, leaderNode: n1, raft });
  const request = { op: 'replaceReplica', shardId: 1, nodeId: 'n2', newReplicaId: 70_000, level: lowestServedLevel };
  t.deepEqual(await sendRequest(JSON.stringify(request)), { member: 70_000, level: lowestServedLevel });
  await directory.raise(newestFeatureLevel);
  t.is(await codeOf(request), 'CONFIG');
  t.deepEqual(await sendRequest(JSON.stringify({ ...request, level: newestFeatureLevel })), {
    member: 70_000,
    level: newestFeatureLevel,
  });
});
