/**
 * Goal: group membership changes one step at a time and the group can always have a leader, whichever node crashes
 * meanwhile.
 * Method: simulated scenarios (`scenario.ts`) that request changes directly from the leader's Raft core.
 */
import test from '#ava';
import type { ReplicaId } from '../../../../src/base/index.js';
import type { Configuration, MembershipTarget } from '../../../../src/raft/index.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';

const configurationOf = (s: Scenario): Configuration => s.group(s.leader(), s.shard).raft.configuration;

const replicaOn = (s: Scenario, node: SimNode): ReplicaId => s.group(node, s.shard).replicaId;

function change(s: Scenario, target: MembershipTarget): void {
  const leader = s.leader();
  const group = s.group(leader, s.shard);
  leader.process?.run(() => {
    const proposed = group.raft.proposeConfiguration(target);
    if (typeof proposed === 'string') throw new Error(proposed);
    leader.host?.markGroupForTurn(group);
  });
}

/** Makes the replica on this node a learner. */
async function demote(s: Scenario, node: SimNode): Promise<void> {
  const id = replicaOn(s, node);
  change(s, { voters: configurationOf(s).voters.filter((other) => other !== id), learners: [id] });
  await s.until(() => s.leaderOf(s.shard) !== undefined && isSettledAs(s, [id]), 3000, 'it is a learner');
}

const isSettledAs = (s: Scenario, learners: readonly ReplicaId[]): boolean => {
  const leader = s.leaderOf(s.shard);
  if (leader === undefined) return false;
  const { raft } = s.group(leader, s.shard);
  const { outgoing, learners: found } = raft.configuration;
  return raft.isConfigurationCommitted && outgoing.length === 0 && found.join() === learners.join();
};

test(
  'a learner promoted under load votes from then on, and clients notice nothing',
  scenario({}, async (t, s) => {
    const work = s.startWorkload({ thinkMs: 5 });
    // A leader reconciles its membership once a second and would undo this change, so start just after that.
    await s.runFor(1050 - (s.world.nowMs % 1000));
    const node = s.follower();
    await demote(s, node);
    t.is(configurationOf(s).voters.length, 2);
    t.is(node.host?.status.shards[0]?.role, 'learner');
    const elections = s.checks.electionCount;
    await s.runFor(500);
    change(s, { voters: [...configurationOf(s).voters, replicaOn(s, node)], learners: [] });
    await s.until(() => isSettledAs(s, []), 1000, 'it votes');
    t.is(configurationOf(s).voters.length, 3);
    t.is(s.checks.electionCount, elections);
    // Its vote is needed now: the other follower dies, and writes go on.
    s.followers()
      .find((other) => other !== node)
      ?.crash(true);
    t.true((await s.put('a', '1')) < 200);
    t.is(work.counts.failed + work.counts.unknown, 0);
  }),
);

test(
  'a learner does not vote and is not waited for: 2 voters and a learner, the learner dead, writes go on',
  scenario({}, async (t, s) => {
    const node = s.follower();
    await demote(s, node);
    node.crash(true);
    t.true((await s.put('a', '1')) < 50);
    // Both voters are needed for a majority. The learner's acknowledgement does not count.
    node.start();
    s.leader().crash(true);
    await s.runFor(5000);
    t.is(s.leaderOf(s.shard), undefined);
  }),
);

test(
  'a leader that is removed from the voters transfers leadership first, and a write waits less than 100 ms',
  scenario({ seeds: [1, 2, 3, 4, 5, 6] }, async (t, s) => {
    await s.put('a', '1');
    const old = s.leader();
    const id = replicaOn(s, old);
    change(s, { voters: configurationOf(s).voters.filter((other) => other !== id), learners: [id] });
    let longestMs = 0;
    for (let n = 0; n < 20; n++) longestMs = Math.max(longestMs, await s.put('a', `${n}`));
    t.true(longestMs < 100, `${longestMs} ms`);
    t.not(s.leader(), old);
    t.true(isSettledAs(s, [id]));
  }),
);

test(
  'the leader of two voters restarts with its own removal uncommitted: it is elected again, and hands over',
  scenario({}, async (t, s) => {
    await s.runFor(1050 - (s.world.nowMs % 1000));
    const [learner, heir] = s.followers() as readonly [SimNode, SimNode];
    await demote(s, learner);
    const old = s.leader();
    const { raft, replicaId } = s.group(old, s.shard);
    change(s, { voters: [replicaOn(s, heir)], learners: [replicaId, replicaOn(s, learner)] });
    const jointIndex = raft.lastIndex;
    const { intercept } = s.network;
    s.network.intercept = () => raft.lastIndex === jointIndex;
    await s.runFor(100);
    t.deepEqual([raft.commitIndex, s.group(heir, s.shard).raft.lastIndex], [jointIndex, jointIndex]);
    old.crash(true);
    s.network.intercept = intercept;
    old.start();
    await s.until(() => s.leaderOf(s.shard) === heir, 5000, 'the remaining voter leads');
    await s.put('a', '1');
  }),
);

for (const ms of [0.1, 0.5, 1, 1.5, 2, 3, 5]) {
  test(
    `the leader dies ${ms} ms into a change of the voters of 5: the joint state is entered whole or not at all, and left`,
    scenario({ nodes: 5 }, async (t, s) => {
      await s.put('a', '1');
      const old = s.leader();
      const [one, other] = s.followers() as readonly [SimNode, SimNode];
      const ids = [replicaOn(s, one), replicaOn(s, other)];
      const before = configurationOf(s).voters;
      change(s, { voters: before.filter((id) => !ids.includes(id)), learners: ids });
      await s.runFor(ms);
      old.crash(s.world.chance(0.5));
      await s.until(() => ![undefined, old].includes(s.leaderOf(s.shard)), 5000, 'another leader');
      await s.until(() => isSettledAs(s, ids) || isSettledAs(s, []), 3000, 'the joint state is left');
      await s.put('a', '2');
      t.true([3, 5].includes(configurationOf(s).voters.length));
    }),
  );
}

test(
  'the leader dies during joint consensus: the next leader leaves the joint configuration by itself',
  scenario({ nodes: 5 }, async (t, s) => {
    await s.put('a', '1');
    const old = s.leader();
    const ids = s
      .followers()
      .slice(0, 2)
      .map((node) => replicaOn(s, node));
    const inJoint = (): readonly SimNode[] =>
      s.nodes.filter((node) => (s.groupOf(node, s.shard)?.raft.configuration.outgoing.length ?? 0) > 0);
    change(s, { voters: configurationOf(s).voters.filter((id) => !ids.includes(id)), learners: ids });
    // The entry that ends the joint configuration never reaches the followers.
    await s.until(() => inJoint().length >= 3, 100, 'a majority is in the joint state');
    s.isolate([old.id]);
    await s.runFor(1.5);
    const joint = inJoint();
    t.true(joint.length >= 3, `${joint.length} replicas are in the joint state`);
    old.crash(true);
    s.healPartitions();
    await s.until(() => ![undefined, old].includes(s.leaderOf(s.shard)), 5000, 'another leader');
    await s.until(() => isSettledAs(s, ids), 3000, 'the joint state is left, forwards');
    t.is(configurationOf(s).voters.length, 3);
  }),
);

test(
  'in a 2-3 partition during joint consensus, the old leader with one follower commits nothing more',
  scenario({ nodes: 5 }, async (t, s) => {
    await s.put('a', '1');
    const old = s.leader();
    const [one, two] = s.followers() as readonly [SimNode, SimNode];
    const ids = [replicaOn(s, one), replicaOn(s, two)];
    s.isolate([old.id, one.id]);
    change(s, { voters: configurationOf(s).voters.filter((id) => !ids.includes(id)), learners: ids });
    const committed = s.group(old, s.shard).raft.commitIndex;
    await s.put('a', '2');
    t.is(s.group(old, s.shard).raft.commitIndex, committed);
    t.not(s.leader(), old);
    s.healPartitions();
    await s.until(() => isSettledAs(s, []), 5000, 'the change is undone');
  }),
);
