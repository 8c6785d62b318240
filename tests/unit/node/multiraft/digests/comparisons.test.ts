/**
 * Goal: the replicas of every shard that this node leads are compared within the first hour, then once or twice a day,
 * a few shards at a time, and at once on an admin command. Method: single-replica
 * groups whose digests are ready on request, on a virtual clock.
 */
import test from '#ava';
import {
  type NodeId,
  newestFeatureLevel,
  type ReplicaId,
  type ShardId,
  seededRandom,
  shardId,
} from '../../../../../src/base/index.js';
import { type ComparisonsDeps, ReplicaComparisons } from '../../../../../src/node/multiraft/digests/comparisons.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { FailoverStamper } from '../../../../../src/node/multiraft/groups/span-opener.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { adminSubject, decodeCommandBatch } from '../../../../../src/protocol/wire/index.js';
import { MerkleTree, type ShardDigestState } from '../../../../../src/storage/state-machine/index.js';
import { groupsOf } from '../../../../support/builders/groups.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

test.before(initHash);

const level = newestFeatureLevel;
const hourMs = 3_600_000;
const arc = { start: 0, end: 1024 };

/** With `isDamaged`, no digest is ever produced. With `isCrowded`, digests of other leaders are always running. */
function fixture(shards: number, { digestMs = 0, isDamaged = false, isCrowded = false } = {}) {
  const clock = new VirtualClock();
  const digests = new Map<ShardId, ShardDigestState>();
  /** For each shard, the times at which a digest entry was proposed. */
  const times = new Map<ShardId, number[]>();
  let maxConcurrent = 0;
  let atOnce = 0;
  const groups = Array.from({ length: shards }, (_, at) => {
    const id = shardId(at + 1);
    const raft = {
      isLeader: true,
      currentTerm: 1,
      appliedIndex: 0,
      configuration: { voters: [1], outgoing: [], learners: [] },
      propose(data: Buffer) {
        checkLevel(data);
        times.set(id, [...(times.get(id) ?? []), clock.nowMs()]);
        const index = ++raft.appliedIndex;
        if (isDamaged) return { index, term: 1 };
        digests.set(id, { newest: digests.get(id)?.newest, inProgressIndex: index });
        maxConcurrent = Math.max(maxConcurrent, ++atOnce);
        const appliedMs = clock.nowMs();
        clock.after(digestMs, () => {
          atOnce--;
          digests.set(id, {
            newest: { index, appliedMs, tree: new MerkleTree(arc), buckets: new Map() },
            inProgressIndex: 0,
          });
        });
        return { index, term: 1 };
      },
    };
    const spanOpener = new FailoverStamper({ random: seededRandom(1), clock });
    return { shardId: id, replicaId: 1, raft, spanOpener, nodes: new Map([[1, 'n1']]) } as unknown as RaftGroup & {
      raft: typeof raft;
    };
  });
  const checkLevel = (data: Buffer): void => {
    if (decodeCommandBatch(data).featureLevel !== level) throw new Error('the entry names its level');
  };
  const current = { level, shards: [{ leaving: [] as string[] }] };
  const compactionDebt = { bytes: 0, isBehind: false };
  const deps = {
    bus: new LocalBus(clock),
    clock,
    logger: silentLogger,
    store: {
      digests: {
        digestsOf: (id: ShardId) => digests.get(id) ?? { newest: undefined, inProgressIndex: 0 },
        get isBusy() {
          return isCrowded || atOnce > 0;
        },
      },
      damagedShards: { reasonOf: () => undefined },
      compactionDebt,
    },
    localMap: { isFounded: true, featureLevel: level, current, arcOf: () => arc },
    groups: groupsOf(groups),
    options: { cluster: 'test' },
    onOutvoted: () => {},
  } as unknown as ComparisonsDeps;
  const comparisons = new ReplicaComparisons(deps);
  const run = async (ms: number, stepMs: number): Promise<void> => {
    for (const endMs = clock.nowMs() + ms; clock.nowMs() < endMs;) {
      comparisons.onTick(clock.nowMs());
      await clock.advance(stepMs);
    }
  };
  return { clock, bus: deps.bus, comparisons, groups, times, run, current, compactionDebt, most: () => maxConcurrent };
}

test('each shard is compared within the first hour, then every 12 to 24 hours, spread over time', async (t) => {
  const { times, run, comparisons } = fixture(40);
  await run(hourMs, 5000);
  t.is(times.size, 40);
  const firsts = [...times.values()].map(([first = 0]) => Math.floor((6 * first) / hourMs));
  for (let part = 0; part < 6; part++) t.true(firsts.includes(part), `some in part ${part} of the hour`);
  await run(75 * hourMs, 60_000);
  for (const [id, [first = 0, ...more]] of times) {
    let before = first;
    for (const at of more) {
      t.true(
        at - before >= 12 * hourMs && at - before <= 24.1 * hourMs,
        `shard ${id} after ${(at - before) / hourMs} h`,
      );
      before = at;
    }
    t.true(more.length >= 3);
  }
  const { comparisons: found, underWay } = comparisons.scheduleAndReport([]);
  t.is(found.length, 40);
  t.deepEqual(underWay, []);
  t.true(found.every(({ agoMs, difference, missing }) => agoMs < 25 * hourMs && !difference && !missing));
});

test('periodic comparisons that take long run one after another', async (t) => {
  const { times, run, most } = fixture(16, { digestMs: hourMs / 4 });
  await run(5 * hourMs, 10_000);
  t.is(times.size, 16);
  t.is(most(), 1);
});

test("periodic comparisons wait 12 hours at most for other leaders' digests", async (t) => {
  const { times, run, most } = fixture(4, { digestMs: hourMs / 2, isCrowded: true });
  await run(12 * hourMs, 60_000);
  t.is(times.size, 0);
  await run(3 * hourMs, 60_000);
  t.is(times.size, 4);
  t.is(most(), 1);
});

test('periodic comparisons wait while a replica moves, and requested ones do not', async (t) => {
  const { times, run, comparisons, current } = fixture(4);
  current.shards = [{ leaving: ['n2'] }];
  comparisons.scheduleAndReport([shardId(1)]);
  await run(2 * hourMs, 60_000);
  t.deepEqual([...times.keys()], [shardId(1)]);
  current.shards = [{ leaving: [] }];
  await run(hourMs / 4, 60_000);
  t.is(times.size, 4);
});

test('periodic comparisons wait for compactions, and requested ones do not', async (t) => {
  const { times, run, comparisons, compactionDebt } = fixture(4);
  compactionDebt.bytes = 1;
  comparisons.scheduleAndReport([shardId(1)]);
  await run(2 * hourMs, 60_000);
  t.deepEqual([...times.keys()], [shardId(1)]);
  compactionDebt.bytes = 0;
  await run(hourMs / 4, 60_000);
  t.is(times.size, 4);
});

test('requested comparisons run first and at once, four at a time, and are reported until they are done', async (t) => {
  const { times, run, comparisons, most } = fixture(10, { digestMs: 1000 });
  const all = Array.from({ length: 10 }, (_, at) => shardId(at + 1));
  t.deepEqual(comparisons.scheduleAndReport(all).underWay, all);
  await run(1000, 50);
  t.is(times.size, 4);
  t.is(comparisons.scheduleAndReport([]).underWay.length, 10);
  await run(3500, 50);
  t.is(times.size, 10);
  t.is(most(), 4);
  t.deepEqual(comparisons.scheduleAndReport([]).underWay, []);
  t.is(comparisons.scheduleAndReport([]).comparisons.length, 10);
});

test('a former leader reports nothing, and the next leader finds the result in the digests', async (t) => {
  const { groups, run, comparisons, times } = fixture(1);
  comparisons.scheduleAndReport([shardId(1)]);
  await run(1000, 50);
  t.is(comparisons.scheduleAndReport([]).comparisons.length, 1);
  const [group] = groups as [(typeof groups)[0]];
  group.raft.isLeader = false;
  t.deepEqual(comparisons.scheduleAndReport([]).comparisons, []);
  group.raft.isLeader = true;
  group.raft.currentTerm = 3;
  await run(2000, 50);
  t.is(comparisons.scheduleAndReport([]).comparisons.length, 1);
  t.is(times.get(shardId(1))?.length, 1, 'nothing was read again');
});

test('a leader with an unreadable state reports once that it could not be compared', async (t) => {
  const { times, run, comparisons } = fixture(1, { isDamaged: true });
  comparisons.scheduleAndReport([shardId(1)]);
  await run(10_000, 50);
  const { comparisons: found, underWay } = comparisons.scheduleAndReport([]);
  t.like(found, [{ index: 1, missing: ['n1'] }]);
  t.deepEqual(underWay, []);
  t.is(times.get(shardId(1))?.length, 1);
});

test('a malformed response of a replica counts as no response', async (t) => {
  const { bus, comparisons, groups, run } = fixture(1);
  const [group] = groups as [(typeof groups)[number]];
  const peer = 'n2' as NodeId;
  group.raft.configuration.voters.push(2 as ReplicaId);
  Object.assign(group, { nodes: new Map([...group.nodes, [2, peer]]) });
  let requests = 0;
  bus.subscribe('client', adminSubject('test', peer), ({ replyTo = '' }) => {
    requests++;
    for (const text of ['', '7', '{"digest":null}']) bus.publish('client', replyTo, Buffer.from(text));
  });
  comparisons.scheduleAndReport([group.shardId]);
  await run(3000, 100);
  t.true(requests > 1);
  t.is(comparisons.counters.shardsCompared, 0);
});
