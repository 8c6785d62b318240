/**
 * Goal: a leader moves its group to the placement in the map, in steps that each leave an up-to-date majority.
 * Method: one step at a time, over configurations and progress that the test sets.
 */
import test from '#ava';
import {
  isRingraftError,
  type NodeId,
  noReplica,
  type ReplicaId,
  replicaId,
  shardId,
} from '../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { LeaderHandOver } from '../../../../../src/node/multiraft/groups/hand-over.js';
import {
  addLearner,
  type MembershipStep,
  shardReportOf,
  stepMembership,
} from '../../../../../src/node/multiraft/replicas/membership.js';
import type { MapShard } from '../../../../../src/protocol/wire/index.js';
import type { Configuration } from '../../../../../src/raft/index.js';
import { aMapShard } from '../../../../support/builders/maps.js';
import { silentLogger } from '../../../../support/silent-logger.js';

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'] as [NodeId, NodeId, NodeId, NodeId];
const [one, two, three, fresh, other] = [1, 2, 3, 70_004, 70_005].map(replicaId) as [
  ReplicaId,
  ReplicaId,
  ReplicaId,
  ReplicaId,
  ReplicaId,
];
const homes = new Map<ReplicaId, NodeId>([
  [one, n1],
  [two, n2],
  [three, n3],
  [fresh, n4],
]);
const lastIndex = 1000;

type Setting = Partial<{
  own: ReplicaId;
  voters: readonly ReplicaId[];
  outgoing: readonly ReplicaId[];
  learners: readonly ReplicaId[];
  nodes: ReadonlyMap<ReplicaId, NodeId>;
  /** The match index of each replica. A replica that is absent is up to date. */
  match: ReadonlyMap<ReplicaId, number>;
  state: 'probe' | 'replicate' | 'snapshot';
  silent: readonly ReplicaId[];
  isLeader: boolean;
  isCommitted: boolean;
  refusal: string;
  /** The epoch of the map entry that the configuration follows. */
  epoch: number;
}>;

type Actions = { readonly proposed: Pick<Configuration, 'voters' | 'learners'>[]; readonly handedTo: ReplicaId[] };

function groupWith(setting: Setting): { readonly group: RaftGroup; readonly actions: Actions } {
  const { own = one, voters = [one, two, three], outgoing = [], learners = [], match, silent = [] } = setting;
  const actions: Actions = { proposed: [], handedTo: [] };
  const raft = {
    isLeader: setting.isLeader ?? true,
    isConfigurationCommitted: setting.isCommitted ?? true,
    configuration: { voters, outgoing, learners, learnersNext: [], epoch: setting.epoch ?? 9 },
    lastIndex,
    currentTerm: 5,
    transferTarget: noReplica,
    progressOf: (id: ReplicaId) => ({
      state: setting.state ?? 'replicate',
      matchIndex: match?.get(id) ?? lastIndex,
      isActive: !silent.includes(id),
    }),
    isResponsive: (id: ReplicaId) => !silent.includes(id),
    proposeConfiguration(target: Pick<Configuration, 'voters' | 'learners'>) {
      if (setting.refusal !== undefined) return setting.refusal;
      actions.proposed.push({ voters: target.voters, learners: target.learners });
      return { index: 1001, term: 5 };
    },
    transferLeadership(to: ReplicaId) {
      actions.handedTo.push(to);
      raft.transferTarget = to;
      return 'started';
    },
  };
  const nodes = setting.nodes ?? homes;
  const group = { shardId: shardId(7), replicaId: own, nodes, raft };
  return { group: { ...group, handOver: new LeaderHandOver(group as never) } as never, actions };
}

const shardOn = (replicas: readonly NodeId[], leaving: readonly NodeId[] = []): MapShard =>
  aMapShard({ id: shardId(7), arcStart: 0, arcEnd: 1 }, replicas, { leaving, epoch: 9 });
const wanted = shardOn([n4, n2, n3], [n1]);

function step(setting: Setting, shard = wanted): { readonly step: MembershipStep } & Actions {
  const { group, actions } = groupWith(setting);
  return { step: stepMembership(group, shard, 0, silentLogger), ...actions };
}
const nothing = { step: undefined, proposed: [], handedTo: [] };

test('a node that should have a replica and has none is invited', (t) => {
  t.deepEqual(step({ own: two }), { ...nothing, step: { invite: n4 } });
  t.deepEqual(step({}, shardOn([n1, n2, n3])), nothing, 'all are where they should be');
});

test('pitfall 40: a new replica replaces an old one in one step, and only once it has nearly caught up', (t) => {
  const learning = { own: two, learners: [fresh] };
  for (const behind of [17, 500]) {
    t.deepEqual(step({ ...learning, match: new Map([[fresh, lastIndex - behind]]) }), nothing, `${behind} behind`);
  }
  for (const state of ['probe', 'snapshot'] as const) t.deepEqual(step({ ...learning, state }), nothing, state);
  const swapped = { step: 'changed', proposed: [{ voters: [fresh, two, three], learners: [] }], handedTo: [] };
  t.deepEqual(step({ ...learning, match: new Map([[fresh, lastIndex - 16]]) }), swapped as never);
});

test('a leaving leader first transfers leadership to the most advanced responsive replica that stays', (t) => {
  const going = { own: one, learners: [fresh] };
  const match = new Map([
    [two, 900],
    [three, 990],
  ]);
  t.deepEqual(step({ ...going, match }), { step: 'changed', proposed: [], handedTo: [three] });
  t.deepEqual(step({ ...going, match, silent: [three] }).handedTo, [two]);
  t.deepEqual(step({ ...going, silent: [two, three] }), nothing, 'nobody is there to lead');
});

test('a leaving leader tries the voters in turn, and promotes the learner once all have declined', (t) => {
  const { group, actions } = groupWith({ own: one, learners: [fresh] });
  const timeOut = () => Object.assign(group.raft, { transferTarget: noReplica });
  for (let round = 0; round < 3; round++) {
    timeOut();
    stepMembership(group, wanted, 0, silentLogger);
    if (round < 2) stepMembership(group, wanted, 0, silentLogger);
  }
  t.deepEqual(actions, { handedTo: [two, three], proposed: [{ voters: [one, two, three, fresh], learners: [] }] });
});

test('a leaving leader promotes the learner when one voter declines and the other is silent', (t) => {
  const { group, actions } = groupWith({ own: one, learners: [fresh], silent: [three] });
  stepMembership(group, wanted, 0, silentLogger);
  Object.assign(group.raft, { transferTarget: noReplica });
  stepMembership(group, wanted, 0, silentLogger);
  t.deepEqual(actions, { handedTo: [two], proposed: [{ voters: [one, two, three, fresh], learners: [] }] });
});

test('while a configuration is joint or not committed, and on a follower, nothing is done', (t) => {
  t.deepEqual(step({ learners: [fresh], isLeader: false }), nothing);
  t.deepEqual(step({ own: two, learners: [fresh], isCommitted: false }), nothing);
  t.deepEqual(step({ own: two, voters: [fresh, two, three], outgoing: [one, two, three] }), nothing);
  t.deepEqual(
    step({ own: two, learners: [fresh], refusal: 'busy' }),
    nothing,
    'the core refuses: the next step tries again',
  );
});

test('a replica that is recreated on its own node replaces the old one there', (t) => {
  const nodes = new Map([...homes, [other, n3]]);
  const repaired = step({ learners: [other], nodes }, shardOn([n1, n2, n3]));
  t.deepEqual(repaired.proposed, [{ voters: [one, two, other], learners: [] }]);
  t.deepEqual(step({ own: three, learners: [other], nodes }, shardOn([n1, n2, n3])), nothing, 'not under the leader');
});

test('pitfall 40: a leader whose map is older than the one its group follows reverts nothing', (t) => {
  for (const setting of [
    { own: two, learners: [fresh] },
    { own: two },
    { own: two, voters: [one, two, three, fresh] },
  ]) {
    t.deepEqual(step({ ...setting, epoch: 10 }), nothing);
    t.not(step({ ...setting, epoch: 9 }).step, undefined);
  }
  t.like(takeIn({ epoch: 10 }), { code: 'BUSY', proposed: [] });
});

test('a move that needed no step is recorded before it is reported to the manager', (t) => {
  const there = { voters: [fresh, two, three], own: two };
  t.deepEqual(step({ ...there, epoch: 8 }).proposed, [{ voters: [fresh, two, three], learners: [] }]);
  t.deepEqual(step({ ...there, epoch: 9 }), nothing);
});

test('an unwanted learner is dropped: its move was cancelled', (t) => {
  const given = step({ learners: [fresh] }, shardOn([n1, n2, n3], [n4]));
  t.deepEqual(given, {
    step: 'changed',
    proposed: [{ voters: [one, two, three], learners: [] }],
    handedTo: [],
  } as never);
});

test('pitfall 40: a surplus voter is removed only when all target replicas are voters', (t) => {
  const four = { own: two, voters: [one, two, three, fresh] };
  t.deepEqual(step(four).proposed, [{ voters: [two, three, fresh], learners: [] }]);
  t.deepEqual(step({ ...four, own: one }).handedTo, [two], 'it is the leader: it hands over');
  const early = step({ own: two, voters: [one, two, three] }, shardOn([n4, n2, n3], [n1]));
  t.deepEqual(early, { ...nothing, step: { invite: n4 } }, 'n1 votes until n4 does');
});

test('a node whose learner never responds is invited again: it may not know of it', (t) => {
  const behind = { own: two, learners: [fresh], match: new Map([[fresh, 0]]) };
  t.deepEqual(step({ ...behind, silent: [fresh] }), { ...nothing, step: { invite: n4 } });
  t.deepEqual(step(behind), nothing);
});

test('when replication grows, the new replica is added', (t) => {
  const larger = shardOn([n1, n2, n3, n4]);
  t.deepEqual(step({ learners: [fresh] }, larger).proposed, [{ voters: [one, two, three, fresh], learners: [] }]);
});

const report = (setting: Setting, shard = wanted) => shardReportOf(groupWith(setting).group, shard);

test('the report has the progress of the move, its map entry, and whether it is settled', (t) => {
  t.is(report({ isLeader: false }), undefined);
  t.like(report({}), { phase: 'waiting', missing: [n4], epoch: 9, term: 5, matchIndex: 0, lastIndex });
  const match = new Map([[fresh, 300]]);
  t.like(report({ learners: [fresh], match }), { phase: 'copying', missing: [n4], matchIndex: 300 });
  const joint = { voters: [fresh, two, three], outgoing: [one, two, three] };
  t.like(report(joint), { phase: 'swapping', missing: [] });
  const there = { voters: [fresh, two, three], own: two };
  t.like(report({ ...there, epoch: 9 }), { phase: 'settled', missing: [] });
  t.not(report({ ...there, epoch: 8 })?.phase, 'settled', 'not on record yet');
  t.is(report({ voters: [fresh, two, three], own: two }, shardOn([n4, n2, n3])), undefined, 'the map knows already');
});

test('pitfall 40: a move is not settled while its last configuration is not committed, or any other replica is left', (t) => {
  const there = { own: two, voters: [fresh, two, three], epoch: 9 };
  t.is(report(there)?.phase, 'settled');
  t.not(report({ ...there, isCommitted: false })?.phase, 'settled');
  t.not(report({ ...there, voters: [one, fresh, two, three] })?.phase, 'settled');
  t.not(report({ ...there, learners: [other] })?.phase, 'settled');
});

function takeIn(setting: Setting, node = n4, newId = fresh, shard: MapShard | null = wanted) {
  const { group, actions } = groupWith(setting);
  try {
    addLearner(group, shard ?? undefined, node, newId);
    return { code: 'taken', ...actions };
  } catch (error) {
    return { code: isRingraftError(error) ? error.code : String(error), ...actions };
  }
}

test('a node is told that its replica is a member once that is committed, and retries until then', (t) => {
  t.like(takeIn({}), { code: 'BUSY', proposed: [{ voters: [one, two, three], learners: [fresh] }] });
  t.like(takeIn({ learners: [fresh], isCommitted: false }), { code: 'BUSY', proposed: [] });
  t.like(takeIn({ learners: [fresh] }), { code: 'taken', proposed: [] });
  t.like(takeIn({ voters: [fresh, two, three] }), { code: 'taken', proposed: [] });
});

test('a learner with a new id replaces the one that the node had before', (t) => {
  const nodes = new Map([...homes, [other, n4]]);
  t.like(takeIn({ learners: [other], nodes }), { proposed: [{ voters: [one, two, three], learners: [fresh] }] });
});

test('a replica is added only by the leader, and only if the map places it there', (t) => {
  t.like(takeIn({}, n4, fresh, shardOn([n1, n2, n3])), { code: 'BUSY', proposed: [] });
  t.like(takeIn({}, n4, fresh, null), { code: 'BUSY', proposed: [] });
  t.like(takeIn({ isLeader: false }), { code: 'NOT_LEADER', proposed: [] });
  t.like(takeIn({ refusal: 'changeInFlight' }), { code: 'BUSY', proposed: [] });
});
