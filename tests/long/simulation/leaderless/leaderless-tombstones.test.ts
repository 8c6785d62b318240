/**
 * Goal: under last write wins, a tombstone stays while an older write can still arrive, and is collected afterwards.
 * Method: simulated nodes, whose stores are inspected.
 */
import test from '#ava';
import { OperationKind } from '../../../../src/protocol/wire/index.js';
import { LeaderlessBench } from '../../../simulation/scenarios/leaderless/leaderless-bench.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';

const key = Buffer.from('gone');

async function deleted(): Promise<LeaderlessBench> {
  const bench = await LeaderlessBench.start({ merge: 'newest' });
  await bench.put(bench.nodes[0] as SimNode, 'gone', 'value');
  await bench.execute(bench.nodes[1] as SimNode, [{ kind: OperationKind.Delete, key, value: Buffer.alloc(0) }]);
  await bench.runFor(2000);
  return bench;
}

test('a tombstone is collected automatically', async (t) => {
  const bench = await deleted();
  t.is(bench.holderCount('gone'), 3, 'it keeps older writes away');
  await bench.runFor(300_000);
  t.is(bench.holderCount('gone'), 0);
  t.is(await bench.get(bench.nodes[2] as SimNode, 'gone'), undefined);
});

test('a tombstone stays while a node is away', async (t) => {
  const bench = await deleted();
  const away = bench.nodes[2] as SimNode;
  away.crash(false);
  await bench.runFor(300_000);
  t.is(bench.holderCount('gone'), 2);
  away.start();
  await bench.runFor(400_000);
  t.is(bench.holderCount('gone'), 0);
});
