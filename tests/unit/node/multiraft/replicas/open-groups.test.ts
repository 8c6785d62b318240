/**
 * Goal: after any crash a replica reconciles log and state without inventing or forgetting anything. Method: a real log
 * on a simulated disk; the state is only its applied index.
 */
import test from '#ava';
import {
  IdRanges,
  type NodeId,
  noReplica,
  replicaId,
  seededRandom,
  systemClock,
  systemShardId,
} from '../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { LocalMap } from '../../../../../src/node/multiraft/map/local-map.js';
import { openGroups } from '../../../../../src/node/multiraft/replicas/open-groups.js';
import type { FirstStartStage, ShardPosition, StateMachine } from '../../../../../src/storage/state-machine/index.js';
import { aClusterMap, aMapShard } from '../../../../support/builders/maps.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { MemoryDisk } from '../../../../support/storage/memory-disk.js';
import {
  commitLog,
  configuration,
  entriesOf,
  openLog,
  shard,
  snapshotAt,
  textsOf,
} from '../../../../support/storage/wal-calls.js';

const theShard = shard(1);
const nodes = ['n1', 'n2', 'n3'] as NodeId[];

const hostOptions = () => ({
  nodeId: 'n1' as NodeId,
  version: 'test',
  incarnation: 1,
  cluster: 'test',
  canBootstrap: true,
  raft: {
    electionTimeoutMs: 1000,
    heartbeatIntervalMs: 50,
    voteHoldMs: 200,
    leaseMs: 150,
    maxAppendBytes: 1000,
    maxInflightAppends: 4,
    maxUncommittedBytes: 100_000,
  },
  limits: {
    maxKeyBytes: 1024,
    maxValueBytes: 1024,
    maxInflightOperations: 10,
    maxPendingWriteBytes: 1000,
    retainedLogBytes: 1000,
    trailingLogBytes: 1000,
    restoringLogBytes: 1000,
    trimEveryBytes: 1000,
    packEveryBytes: 1000,
    diskStallMs: 1000,
  },
});

/** Starts the node over this disk, with its state machine at `appliedIndex`. */
async function open(disk: MemoryDisk, appliedIndex: number, appliedTerm = 1, founders = nodes, startedBefore = false) {
  const position: ShardPosition = {
    shardId: theShard,
    appliedIndex,
    appliedTerm,
    configuration,
    needsSnapshot: false,
    droppedBuckets: new IdRanges(),
  };
  const store = {
    openShard: async () => position,
    createShard: () => {},
    stateReplacer: { hasUnfinishedPreload: async () => false },
    hasStateOf: async () => false,
    hasUnfinishedReplacement: async () => false,
  } as unknown as StateMachine;
  const reached: FirstStartStage = startedBefore ? 'done' : 'none';
  const nodeMetadata = { firstStartStage: async () => reached, saveFirstStartStage: async () => {} };
  const shards = [aMapShard({ id: theShard, arcStart: 0, arcEnd: 2 ** 32 }, nodes)];
  const system = aMapShard({ id: systemShardId, arcStart: 0, arcEnd: 0 }, []);
  const localMap = new LocalMap(aClusterMap(founders, shards, { system }));
  const deps = {
    clock: systemClock,
    random: seededRandom(1),
    logger: silentLogger,
    wal: await openLog(disk),
    store,
    nodeMetadata,
    localMap,
    claims: { isCoveredByAncestor: () => false, isCoveredByOpenState: () => false },
    cleanups: { removeLater: () => {}, openLater: () => {} },
  };
  return openGroups(deps, hostOptions());
}

async function start(disk: MemoryDisk, appliedIndex: number, appliedTerm = 1, founders = nodes): Promise<RaftGroup> {
  const { openedGroups } = await open(disk, appliedIndex, appliedTerm, founders);
  const [first] = openedGroups;
  if (first === undefined) throw new Error('the node has a replica');
  return first;
}

async function diskWith(...texts: readonly string[]): Promise<MemoryDisk> {
  const disk = new MemoryDisk();
  const wal = await openLog(disk);
  wal.appendGroup(theShard, replicaId(1), snapshotAt(0, 0));
  wal.appendHardState(theShard, { currentTerm: 4, votedFor: replicaId(3), commitIndex: 1 });
  wal.appendEntries(theShard, entriesOf(1, texts));
  await commitLog(wal);
  disk.crash();
  return disk;
}

test('a new replica begins with the configuration of the map', async (t) => {
  const { status } = (await start(new MemoryDisk(), 0)).raft;
  t.deepEqual([status.currentTerm, status.votedFor, status.lastIndex], [0, noReplica, 0]);
  t.deepEqual(status.configuration.voters, configuration.voters);
});

test('a state behind the end of the log resumes from its position, and what it has applied counts as committed', async (t) => {
  const { raft } = await start(await diskWith('a', 'b', 'c'), 2);
  const { currentTerm, votedFor, commitIndex, appliedIndex, lastIndex } = raft.status;
  t.deepEqual([currentTerm, votedFor, commitIndex, appliedIndex, lastIndex], [4, replicaId(3), 2, 2, 3]);
});

test('pitfall 30: if a crash after a snapshot install leaves the state ahead of the log, the log restarts at the state', async (t) => {
  const disk = await diskWith('a', 'b', 'c');
  const { status } = (await start(disk, 9, 3)).raft;
  t.deepEqual([status.firstIndex, status.lastIndex, status.commitIndex, status.appliedIndex], [10, 9, 9, 9]);
  t.deepEqual([status.currentTerm, status.votedFor], [4, replicaId(3)], 'term and vote stay');
  disk.crash();
  const recovered = (await openLog(disk)).recoveredGroups.get(theShard);
  t.is(recovered?.snapshot.index, 9, 'and the log says so itself after the next start');
  t.deepEqual(textsOf(recovered), []);
});

test('pitfall 30: an entry of another term at the applied index is not what was applied', async (t) => {
  const { status } = (await start(await diskWith('a', 'b', 'c'), 2, 3)).raft;
  t.deepEqual([status.firstIndex, status.lastIndex, status.commitIndex], [3, 2, 2], 'what followed it was never ours');
});

test('pitfall 23: the log, not the cluster map, determines which replica a node hosts', async (t) => {
  const group = await start(await diskWith('a'), 1, 1, [...nodes].reverse());
  t.is(group.replicaId, replicaId(1));
});

test('state without a log does not take part: it is to be replaced', async (t) => {
  const { openedGroups, damagedReplicas } = await open(new MemoryDisk(), 3);
  t.deepEqual(openedGroups, []);
  t.deepEqual(
    damagedReplicas.map(({ shardId, replicaId: id }) => [shardId, id]),
    [[theShard, noReplica]],
  );
});

test('pitfall 22: an abandoned replica does not bootstrap again when its state is lost too', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk);
  wal.appendGroup(shard(2), replicaId(1), snapshotAt(0, 0));
  await commitLog(wal);
  disk.crash();
  const { openedGroups, damagedReplicas } = await open(disk, 0, 0);
  t.deepEqual([openedGroups.length, damagedReplicas.length], [0, 1], 'the log shows that the node has lived before');
});

test('pitfall 22: an abandoned replica does not bootstrap again with the initial configuration', async (t) => {
  const { openedGroups, damagedReplicas } = await open(new MemoryDisk(), 0, 0, nodes, true);
  t.deepEqual([openedGroups.length, damagedReplicas.length], [0, 1]);
});
