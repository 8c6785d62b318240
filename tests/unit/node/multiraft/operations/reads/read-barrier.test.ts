/**
 * Goal: a read passes the barrier only once a read index that was confirmed after its arrival is applied, and is
 * otherwise refused once. A follower asks its leader with one message per node and turn. Method: two nodes over an
 * in-memory bus, with fake groups. Rounds and term checks are scripted here;
 * tests/simulation/scenarios/raft/follower-reads.test.ts covers real ones.
 */
import test from '#ava';
import { type NodeId, nodeId, shardId } from '../../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../../src/node/multiraft/groups/group.js';
import {
  ReadBarrier,
  type ReadPolicyName,
} from '../../../../../../src/node/multiraft/operations/reads/read-barrier.js';
import { ReadIndexes } from '../../../../../../src/node/multiraft/operations/reads/read-indexes.js';
import type { OnChecked } from '../../../../../../src/node/multiraft/operations/reads/term-checks.js';
import { groupsOf } from '../../../../../support/builders/groups.js';
import { fakeHostContext } from '../../../../../support/fakes/contexts.js';
import { LocalBus } from '../../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../../support/virtual-clock.js';

const [here, there] = [nodeId('n1'), nodeId('n2')];

/** The outcomes of one read: its read index, or undefined for a refusal. */
type Outcomes = (number | undefined)[];

function fixture({ hasTermChecks = false } = {}) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  /** The heartbeat rounds, term checks and lock resolutions that were begun, which the test completes. */
  const rounds: { readonly shard: number; readonly confirm: (index: number | undefined) => void }[] = [];
  const termChecks: OnChecked[] = [];
  const lockResolutions: ((areOutcomesKnown: boolean) => void)[] = [];
  const transactions = { hasLocks: false, locks: [{ bucketId: 1, lock: { thenPlan: {} } }] };

  function aNode(node: NodeId) {
    const groups = groupsOf([], clock);
    const context = fakeHostContext({
      bus,
      clock,
      options: { cluster: 'test', nodeId: node },
      groups,
      store: { transactionsIn: () => transactions as never },
      localMap: { bucket: () => undefined },
    });
    const readIndexes = new ReadIndexes({
      ...context,
      confirm: (group, done) => barrier.confirm(group, 'wholeShard', done),
    });
    const barrier: ReadBarrier = new ReadBarrier({
      ...context,
      readIndexes,
      lockResolver: { resolveOutcomes: (_group, _locks, done) => void lockResolutions.push(done) },
      termChecks: { beginTermCheck: (_, onChecked) => hasTermChecks && termChecks.push(onChecked) > 0 },
    });
    groups.onTurn = () => {
      for (const group of groups.takeMarkedGroups()) {
        group.isMarkedForTurn = false;
        barrier.requestReadIndex(group, clock.nowMs());
      }
    };
    readIndexes.start();

    function aReplica(shard: number, leaderNode: NodeId | undefined) {
      const raft = {
        isLeader: leaderNode === node,
        appliedIndex: 0,
        lastIndex: 100,
        hasLease: false,
        leaseReadIndex: 3,
        tryUseLeaseForRead: () => raft.hasLease,
        commitForRead: (index: number) => index <= raft.lastIndex,
        takePendingReads: () => [],
        readIndex(context: unknown) {
          if (!raft.isLeader) return 'notLeader';
          const confirm = (index: number | undefined): void =>
            barrier.onReadStates(
              group,
              index === undefined ? [] : [{ context, index }],
              index === undefined ? [context] : [],
            );
          rounds.push({ shard, confirm });
          return 'queued';
        },
      };
      const group = { shardId: shardId(shard), raft, leaderNode, isReadable: true } as unknown as RaftGroup;
      groups.add(group);
      return {
        group,
        raft,
        read(policy: ReadPolicyName = 'scan'): Outcomes {
          const outcomes: Outcomes = [];
          barrier.confirm(group, policy, (index) => outcomes.push(index));
          return outcomes;
        },
        apply(index: number): void {
          raft.appliedIndex = index;
          barrier.onApplied(group);
        },
        remove(): void {
          group.isRemoved = true;
          barrier.onRemoved(group);
        },
      };
    }

    function tick(nowMs: number): void {
      readIndexes.onTick(nowMs);
      barrier.onTick(nowMs);
    }
    return { barrier, aReplica, tick };
  }

  /** Starts the other node, which leads these shards and has applied all their entries. */
  function startLeaderOf(...shards: number[]): void {
    const node = aNode(there);
    for (const shard of shards) node.aReplica(shard, there).apply(100);
  }
  return { clock, bus, rounds, termChecks, lockResolutions, transactions, startLeaderOf, ...aNode(here) };
}

test('the requests to a node in one turn are one message; each is served once its index is applied', async (t) => {
  const { clock, bus, rounds, aReplica, startLeaderOf, tick } = fixture();
  const [one, two] = [aReplica(1, there), aReplica(2, there)];
  startLeaderOf(1, 2, 3);
  const reads = [one.read(), two.read(), one.read()];
  await clock.advance(5);
  t.is(bus.published.length, 1);
  t.deepEqual(
    rounds.map(({ shard }) => shard),
    [1, 2],
  );
  rounds[1]?.confirm(20);
  rounds[0]?.confirm(10);
  await clock.advance(5);
  one.apply(9);
  two.apply(19);
  t.deepEqual(reads, [[], [], []]);
  one.apply(10);
  two.apply(20);
  t.deepEqual(reads, [[10], [20], [10]]);
  tick(clock.nowMs() + 10_000);
  t.deepEqual(reads, [[10], [20], [10]]);
});

test('a shard that this node leads contacts no other node', async (t) => {
  const { clock, bus, rounds, aReplica } = fixture();
  const leader = aReplica(1, here);
  leader.apply(7);
  const read = leader.read();
  await clock.advance(5);
  t.is(bus.published.length, 0);
  rounds[0]?.confirm(7);
  t.deepEqual(read, [7]);
});

test('a read that arrives after a confirmation has begun needs its own, and indexes may arrive out of order', async (t) => {
  const { clock, termChecks, aReplica } = fixture({ hasTermChecks: true });
  const leader = aReplica(1, here);
  const reads = [leader.read('leaderGet'), leader.read('leaderGet')];
  await clock.advance(1);
  reads.push(leader.read('leaderGet'));
  await clock.advance(1);
  t.is(termChecks.length, 2);
  termChecks[0]?.(8, 0);
  termChecks[1]?.(6, 0);
  leader.apply(7);
  t.deepEqual(reads, [[], [], [6]]);
  leader.apply(8);
  t.deepEqual(reads, [[8], [8], [6]]);
});

test('a lease read needs no message while the lease is valid; otherwise a round serves all reads of the turn', async (t) => {
  const { clock, rounds, termChecks, aReplica } = fixture({ hasTermChecks: true });
  const leader = aReplica(1, here);
  leader.raft.hasLease = true;
  const read = leader.read('leaseGet');
  await clock.advance(1);
  t.deepEqual(read, []);
  leader.apply(3);
  t.deepEqual([read, rounds.length], [[3], 0]);
  leader.raft.hasLease = false;
  leader.read('leaderGet');
  leader.read('leaseGet');
  await clock.advance(1);
  t.deepEqual([rounds.length, termChecks.length], [2, 0]);
});

test('a read is refused for an unknown, unreachable or former leader, and for a replica that was given up', async (t) => {
  const { clock, rounds, aReplica, startLeaderOf } = fixture();
  const replicas = [aReplica(1, undefined), aReplica(2, nodeId('n9')), aReplica(3, there), aReplica(4, there)];
  startLeaderOf(3, 4);
  const reads = replicas.map((replica) => replica.read());
  await clock.advance(5);
  t.deepEqual(reads, [[undefined], [undefined], [], []]);
  replicas[3]?.remove();
  rounds[0]?.confirm(undefined);
  rounds[1]?.confirm(5);
  await clock.advance(5);
  t.deepEqual(reads, [[undefined], [undefined], [undefined], [undefined]]);
});

test('a read is refused if the replica is removed, stuck or replaced while it waits', async (t) => {
  const { clock, rounds, barrier, aReplica, startLeaderOf } = fixture();
  const [removed, stuck, replaced] = [aReplica(1, there), aReplica(2, there), aReplica(3, there)];
  startLeaderOf(1, 2, 3);
  const reads = [removed.read(), stuck.read(), replaced.read()];
  await clock.advance(5);
  for (const { confirm } of rounds) confirm(5);
  await clock.advance(5);
  reads.push(removed.read());
  removed.remove();
  barrier.onApplyStuck(stuck.group);
  Object.assign(replaced.group, { isReadable: false });
  for (const replica of [removed, stuck, replaced]) replica.apply(5);
  t.deepEqual(reads, [[undefined], [undefined], [undefined], [undefined]]);
});

test('a lost request or response, a round without a majority and a lagging replica each refuse once, after a timeout', async (t) => {
  const { clock, bus, rounds, aReplica, startLeaderOf, tick } = fixture();
  const replicas = [1, 2, 3, 4].map((shard) => aReplica(shard, there));
  startLeaderOf(1, 2, 3, 4);
  const reads: Outcomes[] = [];
  for (const replica of replicas) {
    // Each request goes in its own message.
    bus.filter = ({ subject }) => replica.group.shardId !== 1 || !subject.includes('readindex');
    reads.push(replica.read());
    await clock.advance(5);
  }
  t.deepEqual(
    rounds.map(({ shard }) => shard),
    [2, 3, 4],
  );
  bus.filter = () => false;
  rounds[0]?.confirm(5);
  bus.filter = () => true;
  rounds[2]?.confirm(5);
  await clock.advance(400);
  tick(clock.nowMs());
  t.deepEqual(reads, [[], [], [], []]);
  await clock.advance(100);
  tick(clock.nowMs());
  t.deepEqual(reads, [[undefined], [undefined], [undefined], [undefined]]);
  // This confirmation comes too late.
  rounds[1]?.confirm(5);
  await clock.advance(5);
  for (const replica of replicas) replica.apply(5);
  t.deepEqual(reads, [[undefined], [undefined], [undefined], [undefined]]);
});

test('malformed requests and responses do no harm', async (t) => {
  const { clock, bus, aReplica } = fixture();
  bus.publish('client', '_kv.test.readindex.n1', Buffer.from([0xff, 0xff]), { replyTo: 'nobody' });
  bus.subscribe('client', '_kv.test.readindex.n2', ({ replyTo }) => {
    bus.publish('client', replyTo as string, Buffer.from([0x0a, 0xff]));
  });
  const read = aReplica(1, there).read();
  await clock.advance(5);
  t.deepEqual(read, [undefined]);
});

test('after a term check a follower gives up if it applies slowly, but the leader waits, as the last resort', async (t) => {
  const { clock, termChecks, aReplica, tick } = fixture({ hasTermChecks: true });
  const replicas = [aReplica(1, there), aReplica(2, here)];
  const reads = replicas.map((replica) => replica.read());
  await clock.runDeferred();
  for (const onChecked of termChecks) onChecked(10, 0);
  tick(clock.nowMs() + 2000);
  for (const replica of replicas) replica.apply(10);
  t.deepEqual(reads, [[undefined], [10]]);
});

test('on a follower that lacks the entry, a get is refused and a scan asks the leader for a round', async (t) => {
  const { clock, rounds, termChecks, aReplica, startLeaderOf } = fixture({ hasTermChecks: true });
  const follower = aReplica(1, there);
  follower.raft.lastIndex = 9;
  startLeaderOf(1);
  const reads = [follower.read('followerGet'), follower.read('scan')];
  await clock.advance(1);
  for (const onChecked of termChecks) onChecked(10, 0);
  await clock.advance(5);
  t.deepEqual([reads, rounds.length], [[[undefined], []], 1]);
  rounds[0]?.confirm(10);
  await clock.advance(5);
  follower.apply(10);
  t.deepEqual(reads, [[undefined], [10]]);
});

for (const leaderNode of [here, there]) {
  test(`a scan of locked keys passes only after their outcomes and another round, led by ${leaderNode}`, async (t) => {
    const { clock, rounds, termChecks, lockResolutions, transactions, aReplica, startLeaderOf } = fixture({
      hasTermChecks: true,
    });
    transactions.hasLocks = true;
    if (leaderNode === there) startLeaderOf(1);
    const replica = aReplica(1, leaderNode);
    replica.apply(20);
    const read = replica.read();
    await clock.advance(1);
    termChecks[0]?.(10, 0);
    await clock.advance(5);
    if (leaderNode === there) rounds.shift()?.confirm(11);
    t.deepEqual([read, rounds.length, lockResolutions.length], [[], 0, 1]);
    lockResolutions[0]?.(true);
    t.deepEqual(read, []);
    rounds[0]?.confirm(12);
    await clock.advance(5);
    t.deepEqual(read, [12]);
  });
}
