/**
 * Goal: strict reads and removals cover every acknowledged write while their shard moves, and keep working meanwhile.
 * Method: simulated nodes, some of which get no sync, no write or no new map for a while.
 */
import test from '#ava';
import type { NodeId } from '../../../../src/base/index.js';
import { holdsNoReplicas } from '../../../../src/node/cluster/placement/planning.js';
import { PeerRequest } from '../../../../src/node/leaderless/nodes/peers.js';
import { decodeMergeMetadata, errorCodeOf, type MapShard, OperationKind } from '../../../../src/protocol/wire/index.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import { leaderlessReplicasOf } from '../../workloads/leaderless-buckets.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { LeaderlessSplitScenario, lowerShard, splitScenarioOptions } from './leaderless-split-scenario.js';

const options = { ...splitScenarioOptions, spares: 3 };
const syncRequests: readonly number[] = [PeerRequest.MissingDots, PeerRequest.FullSyncRange];

/** One shard with a strict bucket on n1, n2 and n3. The nodes n4, n5 and n6 hold nothing. */
class MoveScenario extends LeaderlessSplitScenario {
  /** While this is set, no replica fetches what it lacks. */
  isSyncStopped = false;
  /** The nodes that get no request from a leaderless peer, and those that get no newer map. */
  deafNodes: readonly string[] = [];
  staleNodes: readonly string[] = [];

  static async start(s: ClusterScenario): Promise<MoveScenario> {
    const scenario = new MoveScenario(s);
    await s.start();
    for (const node of s.cluster.spares) node.start();
    await s.until(() => s.map.nodes.length === 6, 20_000, 'the nodes join');
    await s.manage({ op: 'createBucket', name: 'carts', mode: 'leaderless', merge: 'siblings', strict: true });
    await scenario.put(['old']);
    await scenario.untilSettled();
    s.cluster.wasShardMoved = true;
    s.network.intercept = ({ to, message: { subject, payload } }) => {
      if (!subject.includes('.copies.'))
        return !(scenario.staleNodes.includes(to) && /\.(mapchange|gossip)/.test(subject));
      return (
        !scenario.deafNodes.includes(to) && !(scenario.isSyncStopped && syncRequests.includes(payload[0] as number))
      );
    };
    return scenario;
  }

  get shard(): MapShard {
    return this.s.map.shards[0] as MapShard;
  }

  /** Waits for the Raft group only. */
  async move(from: string, to: string): Promise<void> {
    await this.s.manage({ op: 'move', shard: lowerShard, from, to });
    await this.s.until(() => this.s.movingShards().length === 0, 20_000, 'the Raft group has moved');
  }

  async outcomeAt(node: string, kind: OperationKind, key: string) {
    const { code, found, merged } = await this.s.wait(this.startAt(node, kind, key));
    const error = errorCodeOf(code);
    return (
      error ?? (kind === OperationKind.Get ? { found, overlap: decodeMergeMetadata(merged)?.isOverlapping } : 'ok')
    );
  }
}

const [present, absent] = [true, false].map((found) => ({ found, overlap: true }));
const { Get, Put, Delete } = OperationKind;

const replacesAllReplicas = clusterScenario(options, async (t, s) => {
  const scenario = await MoveScenario.start(s);
  await scenario.put(['doomed']);
  scenario.isSyncStopped = true;
  for (const index of [1, 2, 3]) await scenario.move(`n${index}`, `n${index + 3}`);
  await s.runFor(5000);
  t.deepEqual(scenario.shard.formerReplicas?.toSorted(), ['n1', 'n2', 'n3'] as NodeId[]);
  t.is(await scenario.outcomeAt('n4', Put, 'new'), 'ok');
  t.is(await scenario.outcomeAt('n5', Delete, 'doomed'), 'ok');
  const expectAllNodesToAgree = async (): Promise<void> => {
    for (const { id } of s.cluster.members) {
      const outcomes = [];
      for (const key of ['old', 'new', 'doomed']) outcomes.push(await scenario.outcomeAt(id, Get, key));
      t.deepEqual(outcomes, [present, present, absent], `the reads at ${id}`);
    }
  };
  await expectAllNodesToAgree();
  scenario.isSyncStopped = false;
  // No request fails at the end of the handoff either.
  const endMs = s.world.nowMs + 30_000;
  while (leaderlessReplicasOf(s.node('n1').host).size > 0 && s.world.nowMs < endMs) {
    await expectAllNodesToAgree();
    await s.runFor(50);
  }
  await scenario.untilSettled();
  t.deepEqual(await scenario.scan('n6'), ['new', 'old']);
});

test(
  'reads and removals cover earlier writes while all replicas are replaced, and the new ones have nothing yet',
  replacesAllReplicas,
);

test.serial(
  'with the mutant quorums-not-joint, a strict read misses a write or a removal',
  findsMutant('quorums-not-joint', /^the reads at n\d .*- found/, replacesAllReplicas),
);

test(
  "new replicas that have only each other's data are not complete, and list no keys",
  clusterScenario(options, async (t, s) => {
    const scenario = await MoveScenario.start(s);
    scenario.deafNodes = ['n1', 'n2', 'n3'];
    for (const index of [1, 2, 3]) await scenario.move(`n${index}`, `n${index + 3}`);
    await s.runFor(5000);
    t.false(leaderlessReplicasOf(s.node('n4').host).get(lowerShard)?.isComplete);
    t.is(await scenario.outcomeAt('n4', Get, 'old'), 'NO_QUORUM');
  }),
);

const writesAtRemovedReplica = clusterScenario(options, async (t, s) => {
  const scenario = await MoveScenario.start(s);
  const [stale, behind, current] = ['n1', 'n2', 'n3']
    .filter((id) => id !== s.cluster.manager.id)
    .concat(s.cluster.manager.id) as [string, string, string];
  await s.runFor(1000);
  scenario.staleNodes = [stale];
  scenario.deafNodes = [stale];
  const { epoch } = s.map;
  await scenario.move(stale, 'n4');
  await s.runFor(5000);
  scenario.isSyncStopped = true;
  scenario.deafNodes = [stale, current];
  t.is(s.node(stale).host?.localMap.current.epoch, epoch, 'it does not know');
  // The nodes `current` and n4 would lack this write.
  t.is(await scenario.outcomeAt(stale, Put, 'late'), 'NO_QUORUM', 'the late write');
  t.is(await scenario.outcomeAt(stale, Get, 'old'), 'NO_QUORUM');
  scenario.deafNodes = [stale];
  t.deepEqual(await scenario.outcomeAt(behind, Get, 'old'), present);
});

test(
  'a replica that has not heard of its removal makes no quorum with one that missed a write',
  writesAtRemovedReplica,
);

test.serial(
  'with the mutant fenced-write-counted, it acknowledges the write',
  findsMutant('fenced-write-counted', /^the late write - 'ok'/, writesAtRemovedReplica),
);

test(
  'a dead replica is replaced without failing a request, and its quorums end without it',
  clusterScenario({ ...options, management: { rebalance: false, downAfterMs: 3000 } }, async (t, s) => {
    const scenario = await MoveScenario.start(s);
    s.cluster.kill(s.node('n3'), true);
    const isHandedOff = (): boolean => scenario.shard.movedEpoch !== undefined && !scenario.shard.formerReplicas;
    for (let round = 0; !isHandedOff() && round < 300; round++) {
      t.is(await scenario.outcomeAt('n1', Put, `key-${round}`), 'ok');
      t.deepEqual(await scenario.outcomeAt('n2', Get, `key-${round}`), present);
      await s.runFor(100);
    }
    t.true(isHandedOff());
  }),
);

test(
  'the loss of most former replicas stops strict reads, and is reported, until they are decommissioned',
  clusterScenario({ ...options, management: { rebalance: false, downAfterMs: 3000 } }, async (t, s) => {
    const scenario = await MoveScenario.start(s);
    scenario.isSyncStopped = true;
    for (const index of [1, 2]) {
      await scenario.move(`n${index}`, `n${index + 3}`);
      await s.manage({ op: 'move', shard: 0, from: `n${index}`, to: `n${index + 3}` });
      await s.until(() => s.movingShards().length === 0, 20_000, 'the system shard has moved');
    }
    for (const id of ['n1', 'n2']) s.cluster.kill(s.node(id), true);
    scenario.isSyncStopped = false;
    await s.runFor(20_000);
    t.is(await scenario.outcomeAt('n3', Get, 'old'), 'NO_QUORUM');
    t.deepEqual(s.cluster.manager.host?.status.placement?.problems, [
      'the leaderless quorums of 1 shard wait for data on n1, n2. Start these nodes, or decommission those that are lost for good with --force',
    ]);
    await t.throwsAsync(s.manage({ op: 'decommission', node: 'n1' }), { code: 'BUSY' });
    for (const node of ['n1', 'n2']) await s.manage({ op: 'decommission', node, force: true });
    await scenario.untilSettled();
    t.deepEqual(await scenario.outcomeAt('n4', Get, 'old'), present);
  }),
);

test(
  'a running node is not removed before it has handed off its data, even by force',
  clusterScenario(options, async (t, s) => {
    const scenario = await MoveScenario.start(s);
    scenario.isSyncStopped = true;
    const decommission = () => s.manage({ op: 'decommission', node: 'n1', force: true });
    await t.throwsAsync(decommission(), { code: 'BUSY' });
    await s.until(() => holdsNoReplicas(s.map, s.node('n1').id), 20_000, 'the Raft groups have left');
    await t.throwsAsync(decommission(), { code: 'BUSY' });
    scenario.isSyncStopped = false;
    await scenario.untilSettled();
    await t.notThrowsAsync(decommission());
  }),
);

test(
  'a write to all replicas does not wait for a dead one that is being drained',
  clusterScenario(options, async (t, s) => {
    const scenario = await MoveScenario.start(s);
    await s.manage({ op: 'configureBucket', name: 'carts', writeQuorum: 3 });
    scenario.isSyncStopped = true;
    s.cluster.kill(s.node('n3'), true);
    await s.manage({ op: 'drain', node: 'n3' });
    await s.until(() => holdsNoReplicas(s.map, s.node('n3').id), 30_000, 'the Raft groups have left');
    t.truthy(scenario.shard.formerReplicas);
    t.is(await scenario.outcomeAt('n1', Put, 'new'), 'ok');
  }),
);
