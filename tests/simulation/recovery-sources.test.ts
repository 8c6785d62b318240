import test from '#ava';
import type { NodeId } from '../../src/base/index.js';
import type { Replicas } from '../../src/node/multiraft/replicas/replicas.js';
import { clusterScenario } from './cluster-scenario.js';
import { copyOf, rebuild, replicasOf, rollbacksFound, shard1 } from './older-disk-stories.js';
import {
  expectAll,
  fill,
  followRecovery,
  ids,
  lose,
  recover,
  recoveryOf,
  returnEmpty,
  seeds,
} from './recovery-steps.js';
import type { SimNode } from './sim-node.js';

test(
  'of two survivors the one with the newer log is chosen',
  clusterScenario({ founders: 5, replication: 5, shards: 1, seeds }, async (t, s) => {
    await s.begin();
    s.isolate(['n4']);
    const keys = await fill(s, 'key');
    await s.run(200);
    const lost = ids('n1', 'n2', 'n3');
    lose(s, lost);
    const { shards } = await recover(s, lost);
    t.like(shards[1], { outcome: 'forced', voters: ['n5'] });
    await expectAll(t, s, keys.keys());
    await returnEmpty(s, lost);
  }),
);

test(
  'the last node was rolled back and has discarded its replicas: the recovery continues from their state',
  clusterScenario({ shards: 2, seeds }, async (t, s) => {
    await s.begin();
    const kept = await fill(s, 'kept');
    await s.rest('all replicas have the keys');
    const survivor = s.node('n1');
    await s.wait(new Promise((resolve) => survivor.store?.syncMarker(resolve)));
    const putBack = copyOf(s, survivor);
    const later = await fill(s, 'later');
    await s.rest('all replicas have the later keys');
    s.node('n3').crash(false);
    putBack();
    survivor.start();
    await s.until(() => rollbacksFound(survivor) > 0, 10_000, 'n2 proves the rollback');
    const lost = ids('n2', 'n3');
    lose(s, lost);
    t.deepEqual(replicasOf(survivor), []);
    const { shards } = await recover(s, lost);
    t.deepEqual(
      shards.map(({ outcome }) => outcome),
      ['forced', 'forced', 'forced'],
    );
    await expectAll(t, s, kept.keys());
    for (const [key, revision] of await fill(s, 'later')) t.true(revision > (later.get(key) as number));
    survivor.crash(true);
    survivor.start();
    await returnEmpty(s, lost);
    await expectAll(t, s, [...kept.keys(), ...later.keys()]);
  }),
);

test(
  'a state without a log wins against an older log, and survives a power loss during the recovery',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.begin();
    s.isolate(['n3']);
    const keys = await fill(s, 'key');
    await s.run(300);
    const lost = ids('n2');
    s.cluster.kill(s.node('n2'), true);
    rebuild(s, s.node('n1'), shard1);
    s.mend();
    const { shards } = await recover(s, lost, false, () => {
      s.node('n1').crash(true);
      s.world.at(200, () => s.node('n1').start());
    });
    t.like(shards[1], { outcome: 'forced', voters: ['n1'] });
    await expectAll(t, s, keys.keys());
    await returnEmpty(s, lost);
  }),
);

for (const [when, isCopied] of [
  ['before it has led', false],
  ['after it has served', true],
] as const) {
  test(
    `the other survivor of a forced shard has its keys if the chosen one is lost ${when}`,
    clusterScenario({ founders: 5, replication: 5, shards: 1, seeds }, async (t, s) => {
      await s.begin();
      const keys = await fill(s, 'key');
      await s.rest('all replicas have the keys');
      const lost = ids('n1', 'n2', 'n3');
      lose(s, lost);
      const recovery = recoveryOf(s, lost);
      const { shards } = await s.wait(recovery.carryOut(await s.wait(recovery.plan()), () => followRecovery(s)));
      const chosen = (shards[1] as { source: { nodeId: NodeId } }).source.nodeId;
      if (isCopied) await s.wait(recovery.untilServing(1, 20_000)).then(() => s.run(5000));
      lose(s, [chosen]);
      await s.run(2000);
      t.like((await recover(s, [chosen])).shards[1], { outcome: 'forced' });
      await expectAll(t, s, keys.keys());
      await returnEmpty(s, [...lost, chosen]);
    }),
  );
}

test(
  'a chosen state repeats a split whose half the previous replica had agreed to',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.begin();
    const keys = await fill(s, 'key');
    await s.rest('all replicas have the keys');
    const survivor = s.cluster.founders.find((node) => node !== s.cluster.leaderOf(shard1)) as SimNode;
    const { halves } = (Reflect.get(survivor.host as object, 'components') as { replicas: Replicas }).replicas;
    const prepare = halves.prepare.bind(halves);
    let goOn = (): void => {};
    const delayed = new Promise<void>((resolve) => {
      goOn = resolve;
    });
    halves.prepare = (...order) => delayed.then(() => prepare(...order));
    s.order({ op: 'split', shard: 1, at: 2 ** 31 });
    await s.run(1000);
    const lost = s.cluster.founders.filter((node) => node !== survivor).map(({ id }) => id);
    lose(s, lost);
    rebuild(s, survivor, shard1);
    goOn();
    await s.run(500);
    t.is(halves.dormantIds.length, 1);
    await recover(s, lost);
    await expectAll(t, s, keys.keys());
    await returnEmpty(s, lost);
  }),
);
