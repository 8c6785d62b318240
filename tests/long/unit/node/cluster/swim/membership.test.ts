/**
 * Goal: members join, leave, return and are removed, and no node confuses these states.
 * Method: simulated failure detectors. Every state that any node ever saw counts.
 */
import test from '#ava';
import type { NodeId } from '../../../../../../src/base/index.js';
import { gossipSubject } from '../../../../../../src/protocol/wire/index.js';
import { sampled } from '../../../../../support/sampled.js';
import {
  cluster as clusterName,
  factsOf,
  GossipCluster,
  namesOf,
} from '../../../../../unit/node/cluster/swim/gossip-cluster.js';

type Names3 = [NodeId, NodeId, NodeId, ...NodeId[]];

test('a restarted dead node is alive everywhere, and stale gossip about its previous incarnation does not kill it', async (t) => {
  for (const seed of [1, 2, 3, 4, 5]) {
    const cluster = await GossipCluster.started(seed, 5);
    const [back, witness, ...others] = cluster.names as Names3;
    cluster.crash(back);
    await cluster.periodsUntil(10, () => cluster.allSee(back, 'dead'), 'dead');
    // A node that missed the restart still reports it as dead.
    cluster.cutBetween([witness], [back, ...others]);
    cluster.start(back);
    await cluster.periods(3);
    t.is(cluster.at(witness).detector.stateOf(back), 'dead');
    const returned = cluster.period;
    cluster.network.healAllLinks();
    await cluster.periodsUntil(14, () => cluster.allSeeAll('alive'), 'all are alive');
    const killed = cluster.deathsSince(returned).filter(({ nodeId }) => nodeId === back);
    t.deepEqual(killed, []);
    t.is(
      cluster
        .at(witness)
        .detector.members()
        .find(({ nodeId }) => nodeId === back)?.incarnation,
      2,
    );
  }
});

test('a new incarnation is reported even if no node noticed the end of the old one', async (t) => {
  const cluster = await GossipCluster.started(1, 5);
  const [back, other] = cluster.names as Names3;
  cluster.crash(back);
  cluster.start(back);
  await cluster.periods(2);
  const seen = cluster.sightings.filter(
    ({ observer, nodeId, life }) => observer === other && nodeId === back && life === 2,
  );
  t.deepEqual(
    seen.map(({ before, state }) => [before, state]),
    [['alive', 'alive']],
  );
});

test('each side of a 2|3 partition declares the other dead, and it heals without restarts or further deaths', async (t) => {
  for (const noticed of [false, true]) {
    for (const seed of [1, 2, 3, 4, 5]) {
      const cluster = await GossipCluster.started(seed, 5);
      const few = cluster.names.slice(0, 2);
      const many = cluster.names.slice(2);
      cluster.cutBetween(few, many, noticed);
      const isSplit = (): boolean =>
        few.every((name) => cluster.allSee(name, 'dead', many) && cluster.allSee(name, 'alive', few)) &&
        many.every((name) => cluster.allSee(name, 'dead', few) && cluster.allSee(name, 'alive', many));
      await cluster.periodsUntil(16, isSplit, 'each side alone');
      await cluster.periods(100);
      t.true(isSplit());
      const healed = cluster.period;
      cluster.network.healAllLinks();
      await cluster.periodsUntil(20, () => cluster.allSeeAll('alive'), 'one cluster');
      await cluster.periods(20);
      t.deepEqual(cluster.deathsSince(healed), [], `seed ${seed}`);
    }
  }
});

test('a 50|50 partition heals within 30 periods without further deaths', async (t) => {
  for (let seed = 1; seed <= sampled(2, 1); seed++) {
    const cluster = await GossipCluster.started(seed, 100);
    const [one, other] = [cluster.names.slice(0, 50), cluster.names.slice(50)];
    cluster.cutBetween(one, other, true);
    await cluster.periods(60);
    t.true(cluster.names.slice(0, 50).every((name) => cluster.allSee(name, 'dead', other)));
    const healed = cluster.period;
    cluster.network.healAllLinks();
    const took = await cluster.periodsUntil(30, () => cluster.allSeeAll('alive'), 'one cluster');
    t.log(`${took.toFixed(1)} periods`);
    t.deepEqual(cluster.deathsSince(healed), []);
  }
});

// The periodic exchange has one partner and comes about every 60 periods, so it cannot meet these bounds alone.
for (const [nodeCount, cutOffCount, maxPeriods] of [
  [20, 10, 16],
  [48, 3, 50],
] as const) {
  test(`facts that changed while ${cutOffCount} of ${nodeCount} nodes were cut off are known to all within ${maxPeriods} periods of the healing`, async (t) => {
    for (const seed of [1, 2, 3]) {
      const cluster = await GossipCluster.started(seed, nodeCount);
      cluster.cutBetween(cluster.names.slice(0, cutOffCount), cluster.names.slice(cutOffCount));
      await cluster.periods(20);
      for (const { detector } of cluster.nodes.values()) detector.setMetadata(factsOf({ zone: 'moved' }));
      await cluster.periods(80);
      cluster.network.healAllLinks();
      const isKnown = (): boolean =>
        [...cluster.nodes.values()].every(({ detector }) =>
          detector.members().every(({ metadata }) => metadata?.zone === 'moved'),
        );
      t.false(isKnown());
      const took = await cluster.periodsUntil(maxPeriods, isKnown, 'facts of the other side');
      t.log(`${took.toFixed(1)} periods`);
    }
  });
}

test('a node that leaves has the state left, not dead, everywhere, and keeps it', async (t) => {
  for (const seed of [1, 2, 3]) {
    const cluster = await GossipCluster.started(seed, 5);
    const [leaver, missedIt] = cluster.names as Names3;
    cluster.cutBetween([leaver], [missedIt]);
    const { detector } = cluster.at(leaver);
    detector.announceLeave();
    await cluster.periods(0.1);
    detector.stop();
    cluster.crash(leaver);
    await cluster.periodsUntil(6, () => cluster.allSee(leaver, 'left'), 'left');
    await cluster.periods(100);
    t.true(cluster.allSee(leaver, 'left'));
    t.deepEqual(cluster.deathsSince(0), []);
    cluster.network.healAllLinks();
    cluster.start(leaver);
    await cluster.periodsUntil(8, () => cluster.allSeeAll('alive'), 'it is back');
  }
});

test('a node that is expected and never comes is unknown, then suspect, then dead, and alive once it comes', async (t) => {
  const cluster = new GossipCluster(1, namesOf(5));
  const [late, ...others] = cluster.names as Names3;
  for (const name of others) cluster.start(name);
  const [first] = others as [NodeId, ...NodeId[]];
  t.is(cluster.at(first).detector.stateOf(late), 'unknown');
  await cluster.periodsUntil(12, () => cluster.allSee(late, 'dead'), 'dead');
  const seen = cluster.sightings.filter(({ observer, nodeId }) => observer === first && nodeId === late);
  t.deepEqual(
    seen.map(({ before, state }) => [before, state]),
    [
      ['unknown', 'suspect'],
      ['suspect', 'dead'],
    ],
  );
  const never = cluster
    .at(first)
    .detector.members()
    .find(({ nodeId }) => nodeId === late);
  t.is(never?.lastSeenMs, Number.NEGATIVE_INFINITY);
  t.true(cluster.sum(({ counters }) => counters.probesIndirect) > 0, 'others were asked for it');
  t.is(
    cluster.sum(({ counters }) => counters.messagesMalformed),
    0,
    'and understood',
  );
  cluster.start(late);
  await cluster.periodsUntil(8, () => cluster.allSeeAll('alive'), 'alive');
});

test('every node understands gossip about a node that was never heard from', async (t) => {
  const cluster = new GossipCluster(1, namesOf(5));
  const [late, ...others] = cluster.names as Names3;
  for (const name of others) cluster.start(name);
  await cluster.periodsUntil(12, () => cluster.allSee(late, 'dead'), 'dead');
  for (const name of others) t.is(cluster.at(name).detector.counters.messagesMalformed, 0, name);
});

test('a forgotten node is ignored until it has a higher incarnation', async (t) => {
  const cluster = await GossipCluster.started(1, 5);
  const [removed, stillKnows, ...others] = cluster.names as Names3;
  for (const name of others) cluster.at(name).detector.removeMember(removed);
  await cluster.periods(100);
  t.is(cluster.at(stillKnows).detector.stateOf(removed), 'alive');
  for (const name of others) t.is(cluster.at(name).detector.stateOf(removed), undefined);
  t.true(cluster.sum(({ counters }) => counters.messagesFromPastLives) > 0);
  cluster.crash(removed);
  cluster.start(removed);
  await cluster.periodsUntil(12, () => cluster.allSeeAll('alive'), 'it is back');
});

test('a process of an earlier incarnation that still sends is ignored', async (t) => {
  const cluster = await GossipCluster.started(1, 5);
  const [twice, other] = cluster.names as Names3;
  const old = cluster.at(twice);
  cluster.start(twice);
  await cluster.periods(50);
  t.true(cluster.at(other).detector.counters.messagesFromPastLives > 0);
  t.is(
    cluster
      .at(other)
      .detector.members()
      .find(({ nodeId }) => nodeId === twice)?.incarnation,
    2,
  );
  t.true(old.detector.counters.messagesSent > 50);
  t.deepEqual(
    cluster.deathsSince(0).filter(({ observer }) => observer !== twice),
    [],
  );
});

test('members are listed in order, with advancing heartbeats', async (t) => {
  const cluster = await GossipCluster.started(1, 5);
  const [one] = cluster.names as Names3;
  const beatsNow = () =>
    cluster
      .at(one)
      .detector.members()
      .map(({ heartbeat }) => heartbeat);
  const before = beatsNow();
  await cluster.periods(20);
  t.true(beatsNow().every((beat, at) => beat >= (before[at] ?? 0) + 15));
  t.deepEqual(
    cluster
      .at(one)
      .detector.members()
      .map(({ nodeId }) => nodeId),
    [...cluster.names],
  );
  t.true(gossipSubject(clusterName, one).endsWith(one));
});
