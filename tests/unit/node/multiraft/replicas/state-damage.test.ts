/** Goal: a node with a damaged engine requests a new one once, and not before every shard can do without this node. */
import test, { type ExecutionContext } from '#ava';
import type { NodeId, ReplicaId, ShardId } from '../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { LeaderHandOver } from '../../../../../src/node/multiraft/groups/hand-over.js';
import {
  StateDamageHandler,
  type StateDamageHandlerDeps,
} from '../../../../../src/node/multiraft/replicas/state-damage.js';
import { splitIntoParts } from '../../../../../src/protocol/wire/index.js';
import { DamagedShards } from '../../../../../src/storage/state-machine/shards/damaged-shards.js';
import { groupsOf } from '../../../../support/builders/groups.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const nodes = new Map([1, 2, 3].map((id) => [id as ReplicaId, `n${id}` as NodeId]));

/** This node has replica 1, and replica 2 leads. */
function fixture(t: ExecutionContext, shards: readonly { readonly id: number; readonly replicas: number }[]) {
  const damagedShards = new DamagedShards(() => {});
  const groups = shards.map(({ id, replicas }) => {
    const voters = [1, 2, 3].slice(0, replicas) as ReplicaId[];
    const raft = {
      isLeader: replicas === 1,
      leader: replicas === 1 ? 1 : 2,
      currentTerm: 1,
      transferTarget: 0,
      isConfigurationCommitted: true,
      configurationIndex: 0,
      configuration: { voters, outgoing: [], learners: [] as ReplicaId[] },
      isResponsive: () => true,
    };
    const group = {
      shardId: id,
      replicaId: 1,
      raft,
      nodes,
      handOver: new LeaderHandOver({ raft, replicaId: 1, nodes } as never),
      leaderNode: 'n2',
    };
    return group as unknown as RaftGroup & { raft: typeof raft };
  });
  const silent = new Set<string>();
  const renewed: string[] = [];
  const rebuilt: ShardId[] = [];
  const others = { matchIndex: 0 };
  /** The messages that the leader sends for a response. */
  const leader = { encode: (response: Buffer): readonly Buffer[] => [response] };
  let receive: (message: { subject: string; payload: Buffer }) => void = () => {};
  /** A stub of the leader. */
  const respond = (payload: Buffer, replyTo: string): void => {
    const { op, shardId, newReplicaId } = JSON.parse(payload.toString());
    const raft = groups.find((group) => group.shardId === shardId)?.raft;
    if (raft === undefined) return;
    if (op === 'replaceReplica') {
      raft.configuration.learners.push(newReplicaId);
      raft.configurationIndex = 7;
      return;
    }
    const followers = [{ replicaId: 3, matchIndex: others.matchIndex }];
    const detail = { voters: [1, 2, 3], learners: [], nodes: {}, followers };
    const status = { shards: [{ shardId, role: 'leader', replicaId: 2, detail }], counters: {} };
    for (const message of leader.encode(Buffer.from(JSON.stringify({ status }))))
      receive({ subject: replyTo, payload: message });
  };
  const deps = {
    logger: silentLogger,
    clock: new VirtualClock(),
    localMap: {
      shard: (id: number) => ({ replicas: Array(shards.find((shard) => shard.id === id)?.replicas ?? 0).fill({}) }),
    },
    store: { damagedShards, isApplyHalted: () => false },
    groups: groupsOf(groups),
    replicas: {
      isReplacing: false,
      replaceWithSuccessor: (group: RaftGroup, _: string, successor: ReplicaId) => {
        t.deepEqual(group.raft.configuration.learners, [successor]);
        rebuilt.push(group.shardId);
      },
    },
    bus: {
      newInbox: () => 'inbox',
      subscribe: (_lane: string, _subject: string, handler: typeof receive) => {
        receive = handler;
        return { unsubscribe: () => {} };
      },
      publish: (_lane: string, _subject: string, payload: Buffer, { replyTo }: { replyTo: string }) =>
        respond(payload, replyTo),
    },
    random: { nextU32: () => 5 },
    peers: {
      lastContactMs: (node: NodeId) => (silent.has(node) ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY),
    },
    renewState: (reason: string) => renewed.push(reason),
    options: { nodeId: 'n1', cluster: 'c', raft: { electionTimeoutMs: 1000 } },
  } as unknown as StateDamageHandlerDeps;
  return { damage: damagedShards, groups, silent, renewed, rebuilt, others, leader, deps };
}

test('the engine is rebuilt once, when all other replicas of all shards are up and no membership changes', (t) => {
  const { damage, groups, silent, renewed, others, deps } = fixture(t, [
    { id: 1, replicas: 3 },
    { id: 2, replicas: 3 },
  ]);
  const watch = new StateDamageHandler(deps);
  watch.start();
  watch.onTick(0);
  t.deepEqual(renewed, []);
  damage.markDamaged(1 as ShardId, 'a block does not read');
  silent.add('n3');
  watch.onTick(1000);
  t.deepEqual(renewed, []);
  silent.clear();
  others.matchIndex = 7;
  groups[1]?.raft.configuration.learners.push(9 as ReplicaId);
  watch.onTick(2000);
  t.deepEqual(renewed, []);
  groups[1]?.raft.configuration.learners.pop();
  for (const nowMs of [2500, 3000, 4000, 5000, 6000, 7000]) watch.onTick(nowMs);
  t.deepEqual(renewed, ['shard 1: a block does not read']);
  t.true(groups[0]?.hasHealthyReplacement);
});

test('a damaged index costs no shard its state, and the engine is rebuilt for it', (t) => {
  const { damage, groups, renewed, deps } = fixture(t, [{ id: 1, replicas: 3 }]);
  const watch = new StateDamageHandler(deps);
  watch.start();
  damage.markIndexDamaged('a key is not there under its name');
  watch.onTick(1000);
  t.deepEqual(renewed, ['the ordered index: a key is not there under its name']);
  t.is(groups[0]?.damage, undefined);
});

test('damaged data without another replica stay; a readable single-replica shard delays nothing', (t) => {
  const lost = fixture(t, [
    { id: 1, replicas: 1 },
    { id: 2, replicas: 3 },
  ]);
  lost.damage.markDamaged(1 as ShardId, 'lost');
  const watch = new StateDamageHandler(lost.deps);
  watch.start();
  watch.onTick(1000);
  t.deepEqual(lost.renewed, []);
  t.is(lost.groups[0]?.hasHealthyReplacement, false);
  const other = fixture(t, [
    { id: 1, replicas: 1 },
    { id: 2, replicas: 3 },
  ]);
  other.damage.markDamaged(2 as ShardId, 'found before the node served');
  const second = new StateDamageHandler(other.deps);
  second.start();
  other.others.matchIndex = 7;
  for (const nowMs of [1000, 2000, 3000, 4000]) second.onTick(nowMs);
  t.deepEqual(other.renewed, ['shard 2: found before the node served']);
});

test('without an engine rebuild the replica is recreated, once every other voter knows of its successor', (t) => {
  const { damage, rebuilt, others, deps } = fixture(t, [{ id: 1, replicas: 3 }]);
  const { renewState: _, ...withoutRenewal } = deps;
  const watch = new StateDamageHandler(withoutRenewal);
  watch.start();
  damage.markDamaged(1 as ShardId, 'damaged');
  // The third voter may have been given up just now: it does not accept the entry.
  others.matchIndex = 6;
  for (const nowMs of [1000, 2000, 3000, 4000, 5000]) watch.onTick(nowMs);
  t.deepEqual(rebuilt, []);
  others.matchIndex = 7;
  for (const nowMs of [6000, 7000]) watch.onTick(nowMs);
  t.deepEqual(rebuilt, [1 as ShardId]);
});

test('a malformed status of the leader is ignored, and one in parts confirms the successor', (t) => {
  const { damage, rebuilt, others, leader, deps } = fixture(t, [{ id: 1, replicas: 3 }]);
  const watch = new StateDamageHandler({ ...deps, renewState: undefined } as unknown as StateDamageHandlerDeps);
  watch.start();
  damage.markDamaged(1 as ShardId, 'a block does not read');
  others.matchIndex = 7;
  leader.encode = () => ['', '7', '{"status":{}}'].map((text) => Buffer.from(text));
  for (const nowMs of [1000, 2000, 3000]) watch.onTick(nowMs);
  t.deepEqual(rebuilt, []);
  leader.encode = (response) => splitIntoParts(response, response.length - 1, {});
  for (const nowMs of [4000, 5000]) watch.onTick(nowMs);
  t.deepEqual(rebuilt, [1]);
});

test('a busy shard, whose log is compacted all the time, does not delay a successor', (t) => {
  const { damage, groups, rebuilt, others, deps } = fixture(t, [{ id: 1, replicas: 3 }]);
  const { renewState: _, ...withoutRenewal } = deps;
  const watch = new StateDamageHandler(withoutRenewal);
  watch.start();
  damage.markDamaged(1 as ShardId, 'damaged');
  const raft = groups[0]?.raft as RaftGroup['raft'] & { configurationIndex: number };
  for (let nowMs = 1000; nowMs < 6000 && rebuilt.length === 0; nowMs += 1000) {
    others.matchIndex += 10;
    watch.onTick(nowMs);
    raft.configurationIndex += 10;
  }
  t.deepEqual(rebuilt, [1 as ShardId]);
});

test('a successor that an earlier incarnation requested takes over, and the engine is left as it is', (t) => {
  const { groups, renewed, rebuilt, others, deps } = fixture(t, [{ id: 1, replicas: 3 }]);
  const [group] = groups;
  Object.assign(group as object, { nodes: new Map([...nodes, [9, 'n1']]) });
  group?.raft.configuration.learners.push(9 as ReplicaId);
  others.matchIndex = 7;
  const watch = new StateDamageHandler(deps);
  watch.start();
  for (let nowMs = 0; nowMs <= 5000 && rebuilt.length === 0; nowMs += 500) watch.onTick(nowMs);
  t.deepEqual([rebuilt, renewed], [[1], []]);
});

test('a damaged replica keeps its stand-in during an election', (t) => {
  const { damage, groups, deps } = fixture(t, [{ id: 1, replicas: 3 }]);
  const watch = new StateDamageHandler(deps);
  const [group] = groups;
  const raft = group?.raft as { leader: number };
  watch.start();
  raft.leader = 0;
  damage.markDamaged(1 as ShardId, 'a block does not read');
  t.true(group?.hasHealthyReplacement);
  watch.onTick(1000);
  t.true(group?.hasHealthyReplacement);
  watch.onTick(2900);
  t.true(group?.hasHealthyReplacement);
  watch.onTick(3100);
  t.false(group?.hasHealthyReplacement, 'nobody was elected in the time of two elections');
  raft.leader = 2;
  watch.onTick(3110);
  t.true(group?.hasHealthyReplacement);
});

test('a read that fails at the limit on open files ends the node, and marks nothing as damaged', (t) => {
  const failures: Error[] = [];
  const damage = new DamagedShards((error) => failures.push(error));
  const reason = 'IO error: While open a file for random read: 000005.sst: Too many open files';
  damage.markDamaged(1 as ShardId, reason);
  damage.markIndexDamaged(reason);
  t.deepEqual([failures.length, damage.damageCount, [...damage.entries()], damage.indexDamage], [2, 0, [], undefined]);
});
