/** Goal: a forced recovery plans correctly from a survey, in situations that a simulation seldom reaches. */
import test from '#ava';
import { foundingMap } from '../../../../src/node/cluster/index.js';
import { canEnterGeneration } from '../../../../src/node/cluster/recovery/generations.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { isSupersededByRecovery, removedBucketsOf } from '../../../../src/protocol/wire/index.js';
import { planAsText } from '../../../../src/tools/cli/commands/cluster/recovery-plan.js';
import { RecoveryPlanner } from '../../../../src/tools/recovery/plan.js';
import { RecoveryMapBuilder } from '../../../../src/tools/recovery/recovery-map.js';
import { defaultClusterSettings, defaultRaftTimings } from '../../../support/builders/maps.js';

await initHash();
const names = ['n1', 'n2', 'n3', 'n4'];
const map = {
  ...foundingMap({
    cluster: 'test',
    shards: 1,
    replication: 3,
    management: defaultClusterSettings,
    raft: defaultRaftTimings,
    nodes: names.map((id) => ({ id, zone: 'z', weight: 1 })),
    buckets: [{ name: 'default', id: 1 }],
  } as never),
  epoch: 7,
  level: 15,
};

/** Node `nX` has replica X of shard 1. */
function planOf(replicas: Readonly<Record<string, object>>, surveyedMap: object = map) {
  const survivors = Object.entries(replicas).map(([nodeId, metadata]) => {
    const { voters = [1, 2, 3], outgoing = [], ...rest } = metadata as { voters?: number[]; outgoing?: number[] };
    const nodes = Object.fromEntries(names.map((name, at) => [at + 1, name]));
    const replica = {
      shardId: 1,
      replicaId: names.indexOf(nodeId) + 1,
      term: 2,
      lastIndex: 10,
      lastTerm: 2,
      lastWriteMs: 0,
      revision: 5,
      arcEnd: 2 ** 32,
      isDamaged: false,
      splitsInto: 0,
      lastBucketId: 1,
      droppedBuckets: [],
      prepared: [],
      preparedCount: 0,
      configuration: { voters, outgoing, learners: [], learnersNext: [], nodes },
    };
    return { nodeId, incarnation: 1, replicas: [{ ...replica, ...rest }] };
  });
  return new RecoveryPlanner({ map: surveyedMap, survivors } as never, false).plan(
    names.filter((name) => !(name in replicas)) as never,
  );
}

const nextMap = (plan: ReturnType<typeof planOf>, wallMs = 1000) =>
  new RecoveryMapBuilder(plan, { nextU32: () => 1 } as never).build(wallMs);

test('a joint configuration needs a majority in both halves', (t) => {
  const joint = { voters: [1, 2, 4], outgoing: [1, 2, 3] };
  t.is(planOf({ n1: joint, n2: joint }).shards[1]?.outcome, 'majority');
  t.is(planOf({ n1: joint, n4: joint }).shards[1]?.outcome, 'forced');
});

test('a removed leader with the newest log is no vote for the others', (t) => {
  const joint = { voters: [4, 2, 3], outgoing: [1, 2, 3] };
  const plan = planOf({ n1: { voters: [4, 2, 3], lastIndex: 11 }, n2: joint, n4: joint });
  t.like(plan.shards[1], { outcome: 'forced', voters: ['n1'] });
});

test('a later term wins against a longer log', (t) => {
  const five = { voters: [1, 2, 3, 4, 5] };
  const plan = planOf({ n1: { ...five, lastIndex: 20 }, n2: { ...five, lastTerm: 3 } });
  t.like(plan.shards[1], { outcome: 'forced', voters: ['n2'] });
});

test('a learner that has dropped the half of a split yields to a replica that still has its keys', (t) => {
  const at = 2 ** 31;
  const [whole] = map.shards;
  const shards = [
    { ...whole, arcEnd: at },
    { ...whole, id: 2, arcStart: at, split: { from: 1 } },
  ];
  const outcomes = (replicas: Record<string, object>) =>
    planOf(replicas, { ...map, shards })
      .shards.slice(1)
      .map((plan) => `${plan.outcome} ${'source' in plan ? plan.source.nodeId : ''}`);
  const voter = { voters: [2, 3] };
  for (const lastIndex of [10, 11]) {
    const learner = { ...voter, arcEnd: at, lastIndex };
    t.deepEqual(outcomes({ n1: learner, n2: voter }), ['forced n2', 'forced n2']);
    t.deepEqual(outcomes({ n1: learner, n2: voter, n3: voter }), ['majority n2', 'majority n2']);
    t.deepEqual(outcomes({ n1: learner, n2: voter, n3: { ...voter, shardId: 2 } }), ['forced n1', 'forced n3']);
  }
});

test('keys of a bucket that no map knows are announced, and its id is never given', (t) => {
  t.is(planOf({ n1: {} }).unknownBucketId, 0);
  const plan = planOf({ n1: { lastBucketId: 900 } });
  t.is(plan.unknownBucketId, 900);
  t.true(removedBucketsOf(nextMap(plan)).has(900 as never));
});

test('a bucket that a shard has dropped stays removed', (t) => {
  t.deepEqual(nextMap(planOf({ n1: { droppedBuckets: [[1, 1]] } })).buckets, []);
});

test('of two recoveries from one map, the one that removed more nodes wins, whatever the clocks say', (t) => {
  const first = nextMap(planOf({ n1: {}, n4: {} }), 2000);
  const second = nextMap(planOf({ n4: {} }), 1000);
  t.true(isSupersededByRecovery(first, second));
  t.false(isSupersededByRecovery(second, first));
  t.false(canEnterGeneration('n1' as never, first, second));
});

test('a survivor whose map advanced after it thawed still enters the generation', (t) => {
  const next = nextMap(planOf({ n1: {}, n4: {} }));
  t.true(canEnterGeneration('n4' as never, { ...map, epoch: 9 }, next));
  t.false(canEnterGeneration('n2' as never, map, next));
});

test("locks are held for a day after the last write, although the operator's clock is behind", (t) => {
  const next = nextMap(planOf({ n1: { lastWriteMs: 5e8 } }), 1000);
  t.is(next.recovery?.locksHeldUntilMs, 5e8 + 86_400_000);
});

test('a state without a log is no vote, and is chosen only if it is newer than every log', (t) => {
  const state = { replicaId: 0 };
  t.like(planOf({ n1: state, n2: {} }).shards[1], { outcome: 'forced', voters: ['n2'] });
  t.like(planOf({ n1: state, n2: {}, n3: {} }).shards[1], { outcome: 'majority', voters: ['n2', 'n3'] });
  const newer = planOf({ n1: { ...state, lastIndex: 11 }, n2: {}, n3: {} });
  t.like(nextMap(newer).shards[0], { forced: { nodeId: 'n1', isFromState: true }, adding: 2 });
  t.regex(planAsText(newer, 0, String), /^shard 1 .*recovered from the replica on n1 \(it was waiting for a rebuild/m);
});

test('the plan says that a drain ends', (t) => {
  const plan = planOf({ n1: {}, n4: {} });
  const nodes = map.nodes.map((node) => ({ ...node, condition: 'draining' as const }));
  const text = planAsText({ ...plan, survey: { ...plan.survey, map: { ...map, nodes } } }, 0, String);
  t.deepEqual(text.match(/the drain of \w+ is cancelled/g), [
    'the drain of n1 is cancelled',
    'the drain of n4 is cancelled',
  ]);
});
