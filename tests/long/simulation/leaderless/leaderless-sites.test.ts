/**
 * Goal: the tombstones of a bucket that two sites write stay until every node has them and the keeper allows their
 * removal, and are then removed.
 * Method: simulated nodes, one of which is away for a while. Their stores are inspected.
 */
import test from '#ava';
import { OperationKind } from '../../../../src/protocol/wire/index.js';
import { benchBucket, LeaderlessBench } from '../../../simulation/scenarios/leaderless/leaderless-bench.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';

const key = Buffer.from('gone');

/** Treats everything as settled from now on, and then tells all nodes to forget their tombstones. */
function forget(bench: LeaderlessBench): () => boolean {
  const node = bench.nodes[0] as SimNode;
  const atMs = bench.nodes[0]?.process?.clock.nowMs() ?? 0;
  let isSettled = false;
  const { siteTombstones } = node.host ?? {};
  node.process?.run(() => {
    void siteTombstones?.waitUntilStable(new AbortController().signal).then((events) => {
      isSettled = events !== undefined;
      if (isSettled) node.process?.run(() => siteTombstones.dropTombstones(benchBucket, atMs));
    });
  });
  return () => isSettled;
}

for (const merge of ['siblings', 'newest'] as const) {
  test(`a tombstone in a bucket of kind ${merge} stays until all nodes have had it`, async (t) => {
    const bench = await LeaderlessBench.start({ merge, isShared: true });
    const away = bench.nodes[2] as SimNode;
    await bench.put(bench.nodes[0] as SimNode, 'gone', 'value');
    await bench.execute(bench.nodes[1] as SimNode, [{ kind: OperationKind.Delete, key, value: Buffer.alloc(0) }]);
    await bench.runFor(40_000);
    t.is(bench.holderCount('gone'), 3, 'the other site may have it');
    away.crash(false);
    await bench.runFor(2000);
    const isSettled = forget(bench);
    await bench.runFor(400_000);
    t.false(isSettled(), 'a node is away');
    t.is(bench.holderCount('gone'), 2);
    away.start();
    await bench.runFor(400_000);
    t.true(isSettled());
    t.is(bench.holderCount('gone'), 1, 'a node that began anew has found it lying there');
    forget(bench);
    await bench.runFor(300_000);
    t.is(bench.holderCount('gone'), 0, 'nobody says anything of it');
    t.is(await bench.get(away, 'gone'), undefined);
  });
}
