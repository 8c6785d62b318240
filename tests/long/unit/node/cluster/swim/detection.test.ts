/**
 * Goal: all nodes detect a dead member within a bounded number of periods, and an update reaches all in O(log n)
 * periods.
 * Method: 5, 20 and 100 simulated failure detectors, over several seeds and failures. The measurements are logged.
 */
import test from '#ava';
import type { NodeId } from '../../../../../../src/base/index.js';
import { sampled } from '../../../../../support/sampled.js';
import { factsOf, GossipCluster, namesOf } from '../../../../../unit/node/cluster/swim/gossip-cluster.js';

const median = (numbers: readonly number[]): number =>
  [...numbers].sort((a, b) => a - b)[Math.floor(numbers.length / 2)] as number;
const figures = (numbers: readonly number[]): string =>
  `median ${median(numbers).toFixed(1)}, most ${Math.max(...numbers).toFixed(1)} periods of ${numbers.length} times`;
const deathsACluster = sampled(5, 1);

/** Stops one node at a time until all others consider it dead, and restarts it before the next. */
async function periodsToDetect(seed: number, nodes: number, how: 'crash' | 'halt', max: number): Promise<number[]> {
  const cluster = await GossipCluster.started(seed, nodes);
  const took: number[] = [];
  for (let at = 0; at < deathsACluster; at++) {
    const victim = cluster.names[(seed + 7 * at) % nodes] as NodeId;
    const others = cluster.names.filter((name) => name !== victim);
    const start = cluster.period;
    if (how === 'crash') cluster.crash(victim);
    else cluster.at(victim).life.pause();
    took.push(await cluster.periodsUntil(max, () => cluster.allSee(victim, 'dead', others), `${victim} is dead`));
    const falsely = cluster.deathsSince(start).filter(({ nodeId }) => nodeId !== victim);
    if (falsely.length > 0) throw new Error(`seed ${seed}: ${JSON.stringify(falsely[0])}`);
    if (how === 'halt') cluster.crash(victim);
    cluster.start(victim);
    await cluster.periodsUntil(12, () => cluster.allSeeAll('alive'), `${victim} is back`);
    // The next node stops at another point of the period.
    await cluster.periods(5 + at / deathsACluster);
  }
  return took;
}

for (const [nodes, max, seeds] of [
  [5, 8, sampled(10)],
  [20, 12, sampled(4)],
  [100, 15, 1],
] as const) {
  for (const how of ['crash', 'halt'] as const) {
    test(`all of ${nodes} nodes find a node dead within ${max} periods of its ${how}, and no other node`, async (t) => {
      const took: number[] = [];
      for (let seed = 1; seed <= seeds; seed++) took.push(...(await periodsToDetect(seed, nodes, how, max)));
      t.log(figures(took));
      t.is(took.length, seeds * deathsACluster);
    });
  }
}

test('100 nodes that start in one moment all know each other within 12 periods', async (t) => {
  const took: number[] = [];
  for (let seed = 1; seed <= sampled(2, 1); seed++) {
    const cluster = new GossipCluster(seed, namesOf(100));
    for (const name of cluster.names) cluster.start(name);
    took.push(await cluster.periodsUntil(12, () => cluster.allSeeAll('alive'), 'all alive'));
    t.deepEqual(cluster.deathsSince(0), []);
  }
  t.log(figures(took));
});

test('a member that no node has heard from is probed indirectly and declared dead by all, and every message decodes', async (t) => {
  for (let seed = 1; seed <= 5; seed++) {
    const cluster = new GossipCluster(seed, namesOf(5));
    const [absent, ...others] = cluster.names as [NodeId, ...NodeId[]];
    for (const name of others) cluster.start(name);
    await cluster.periodsUntil(12, () => cluster.allSee(absent, 'dead'), `${absent} is dead`);
    t.true(cluster.sum(({ counters }) => counters.probesFailed) > 0);
    t.is(
      cluster.sum(({ counters }) => counters.messagesMalformed),
      0,
    );
  }
});

test('a newcomer whom one node knows is known to 100 nodes within 2 log2 n periods', async (t) => {
  const took: number[] = [];
  const cluster = await GossipCluster.started(1, 100);
  for (let at = 0; at < 10; at++) {
    const newcomer = `newcomer${at}` as NodeId;
    const first = cluster.names[9 * at] as NodeId;
    const others = cluster.names.filter((name) => name !== first);
    // No other node receives its hello or any later message.
    cluster.cutBetween([newcomer], others);
    cluster.start(newcomer, [first]);
    const isKnown = (): boolean => others.every((name) => cluster.at(name).detector.stateOf(newcomer) !== undefined);
    took.push(await cluster.periodsUntil(14, isKnown, 'the newcomer is known'));
    cluster.network.healAllLinks();
  }
  t.log(figures(took));
  t.is(took.length, 10);
});

test('facts and newer map epochs reach all of 20 nodes', async (t) => {
  const cluster = await GossipCluster.started(5, 20, { factsIntervalMs: 1000 });
  const [teller] = cluster.names as [NodeId];
  cluster.at(teller).detector.setMetadata(factsOf({ zone: 'z9', mapEpoch: 7 }));
  const factsAt = (name: NodeId) =>
    cluster
      .at(name)
      .detector.members()
      .find(({ nodeId }) => nodeId === teller)?.metadata;
  await cluster.periodsUntil(14, () => cluster.names.every((name) => factsAt(name)?.zone === 'z9'), 'facts');
  t.deepEqual(factsAt(cluster.names[9] as NodeId), factsOf({ zone: 'z9', mapEpoch: 7 }));
  const told = cluster.mapEpochs.filter(({ epoch }) => epoch === 7);
  t.true(told.length > 0);
  t.true(told.every(({ observer }) => observer !== teller));
});

test('a newer map epoch reaches all of 5 nodes by gossip within 4 periods', async (t) => {
  for (let seed = 1; seed <= sampled(20); seed++) {
    const cluster = await GossipCluster.started(seed, 5);
    for (const { detector } of cluster.nodes.values()) {
      detector.onMapEpoch((epoch) => detector.setMetadata(factsOf({ mapEpoch: epoch })));
    }
    const [teller] = cluster.names as [NodeId];
    cluster.at(teller).detector.setMetadata(factsOf({ mapEpoch: 2 }));
    const knowing = () => new Set(cluster.mapEpochs.filter(({ epoch }) => epoch === 2).map(({ observer }) => observer));
    await cluster.periodsUntil(4, () => knowing().size === 4, 'epoch 2');
    t.is(knowing().size, 4);
  }
});

test('every member was heard of within 12 periods, at 5 and at 100 nodes', async (t) => {
  for (const nodes of [5, 100]) {
    const cluster = await GossipCluster.started(6, nodes);
    await cluster.periods(20);
    const ages: number[] = [];
    for (const { detector, life } of cluster.nodes.values()) {
      for (const { lastSeenMs } of detector.members()) ages.push((life.clock.nowMs() - lastSeenMs) / 500);
    }
    t.log(
      `${nodes} nodes: last heard ${median(ages).toFixed(1)} periods ago in the median, ${Math.max(...ages).toFixed(1)} at most`,
    );
    t.true(Math.max(...ages) <= 12);
  }
});
