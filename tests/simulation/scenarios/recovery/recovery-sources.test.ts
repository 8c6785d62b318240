/**
 * Goal: a forced recovery continues each shard from the best surviving log or state.
 * Method: simulated scenarios (`cluster-scenario.ts`) in which machines are lost for good.
 */
import test from '#ava';
import type { NodeId } from '../../../../src/base/index.js';
import type { Host } from '../../../../src/node/multiraft/host.js';
import type { SimNode } from '../../world/sim-node.js';
import { clusterScenario } from '../cluster-scenario.js';
import { rebuild, replicasOf, rollbacksFound, shard1, takeDiskImage } from '../disks/older-disk-scenarios.js';
import {
  expectKeys,
  fillKeys,
  loseNodes,
  nodeIds,
  recover,
  recoveryOf,
  rejoinEmpty,
  seeds,
  trackRecovery,
} from './recovery-steps.js';

test(
  'of two survivors the one with the newer log is chosen',
  clusterScenario({ founders: 5, replication: 5, shards: 1, seeds }, async (t, s) => {
    await s.start();
    s.isolate(['n4']);
    const keys = await fillKeys(s, 'key');
    await s.runFor(200);
    const lost = nodeIds('n1', 'n2', 'n3');
    loseNodes(s, lost);
    const { shards } = await recover(s, lost);
    t.like(shards[1], { outcome: 'forced', voters: ['n5'] });
    await expectKeys(t, s, keys.keys());
    await rejoinEmpty(s, lost);
  }),
);

test(
  'the last node was rolled back and has discarded its replicas: the recovery continues from their state',
  clusterScenario({ shards: 2, seeds }, async (t, s) => {
    await s.start();
    const kept = await fillKeys(s, 'kept');
    await s.untilSettled('all replicas have the keys');
    const survivor = s.node('n1');
    await s.wait(new Promise((resolve) => survivor.store?.syncMarker(resolve)));
    const putBack = takeDiskImage(s, survivor);
    const later = await fillKeys(s, 'later');
    await s.untilSettled('all replicas have the later keys');
    s.node('n3').crash(false);
    putBack();
    survivor.start();
    await s.until(() => rollbacksFound(survivor) > 0, 10_000, 'n2 proves the rollback');
    const lost = nodeIds('n2', 'n3');
    loseNodes(s, lost);
    t.deepEqual(replicasOf(survivor), []);
    const { shards } = await recover(s, lost);
    t.deepEqual(
      shards.map(({ outcome }) => outcome),
      ['forced', 'forced', 'forced'],
    );
    await expectKeys(t, s, kept.keys());
    for (const [key, revision] of await fillKeys(s, 'later')) t.true(revision > (later.get(key) as number));
    survivor.crash(true);
    survivor.start();
    await rejoinEmpty(s, lost);
    await expectKeys(t, s, [...kept.keys(), ...later.keys()]);
  }),
);

test(
  'a state without a log wins against an older log, and survives a power loss during the recovery',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    s.isolate(['n3']);
    const keys = await fillKeys(s, 'key');
    await s.runFor(300);
    const lost = nodeIds('n2');
    s.cluster.kill(s.node('n2'), true);
    rebuild(s, s.node('n1'), shard1);
    s.healPartitions();
    const { shards } = await recover(s, lost, false, () => {
      s.node('n1').crash(true);
      s.world.schedule(200, () => s.node('n1').start());
    });
    t.like(shards[1], { outcome: 'forced', voters: ['n1'] });
    await expectKeys(t, s, keys.keys());
    await rejoinEmpty(s, lost);
  }),
);

test(
  'a key that expires while its replica awaits a rebuild is reclaimed after a recovery from that state',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    await s.wait(s.client.raw.put('default', 'brief', 'value', { ttlMs: 2000 }));
    await s.runFor(300);
    const survivor = s.node('n1');
    await s.wait(new Promise((resolve) => survivor.store?.syncMarker(resolve)));
    const lost = nodeIds('n2', 'n3');
    loseNodes(s, lost);
    rebuild(s, survivor, shard1);
    await s.runFor(5000);
    await recover(s, lost);
    await s.runFor(5000);
    t.is(survivor.host?.status.counters.expiredReclaimed, 1);
    await rejoinEmpty(s, lost);
  }),
);

for (const [when, isCopied] of [
  ['before it has led', false],
  ['after it has served', true],
] as const) {
  test(
    `the other survivor of a forced shard has its keys if the chosen one is lost ${when}`,
    clusterScenario({ founders: 5, replication: 5, shards: 1, seeds }, async (t, s) => {
      await s.start();
      const keys = await fillKeys(s, 'key');
      await s.untilSettled('all replicas have the keys');
      const lost = nodeIds('n1', 'n2', 'n3');
      loseNodes(s, lost);
      const recovery = recoveryOf(s, lost);
      const { shards } = await s.wait(recovery.execute(await s.wait(recovery.plan()), () => trackRecovery(s)));
      const chosen = (shards[1] as { source: { nodeId: NodeId } }).source.nodeId;
      if (isCopied) await s.wait(recovery.waitUntilServing(1, 20_000)).then(() => s.runFor(5000));
      loseNodes(s, [chosen]);
      await s.runFor(2000);
      t.like((await recover(s, [chosen])).shards[1], { outcome: 'forced' });
      await expectKeys(t, s, keys.keys());
      await rejoinEmpty(s, [...lost, chosen]);
    }),
  );
}

test(
  'a chosen state repeats a split whose half the previous replica had agreed to',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    const keys = await fillKeys(s, 'key');
    await s.untilSettled('all replicas have the keys');
    const survivor = s.cluster.founders.find((node) => node !== s.cluster.leaderOf(shard1)) as SimNode;
    const { splitReplicas } = (survivor.host as Host)['components'].replicas;
    const prepare = splitReplicas.prepare.bind(splitReplicas);
    let goOn = (): void => {};
    const delayed = new Promise<void>((resolve) => {
      goOn = resolve;
    });
    splitReplicas.prepare = (...order) => delayed.then(() => prepare(...order));
    s.sendCommand({ op: 'split', shard: 1, at: 2 ** 31 });
    await s.runFor(1000);
    const lost = s.cluster.founders.filter((node) => node !== survivor).map(({ id }) => id);
    loseNodes(s, lost);
    rebuild(s, survivor, shard1);
    goOn();
    await s.runFor(500);
    t.is(splitReplicas.dormantIds.length, 1);
    await recover(s, lost);
    await expectKeys(t, s, keys.keys());
    await rejoinEmpty(s, lost);
  }),
);
