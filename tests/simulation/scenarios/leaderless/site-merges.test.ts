/**
 * Goal: a key of the other site counts as merged only once it would survive the loss of its coordinator. The follower
 * then stores its token, and never receives that key again.
 * Method: simulated nodes get the operation that a follower sends. Their stores are inspected.
 */
import test from '#ava';
import { encodeObject } from '../../../../src/node/leaderless/crdt/crdt-object.js';
import { blankEntry, EntryKind } from '../../../../src/node/leaderless/crdt/entry.js';
import { codeNumber, OperationKind } from '../../../../src/protocol/wire/index.js';
import { leaderlessReplicasOf } from '../../workloads/leaderless-buckets.js';
import type { SimNode } from '../../world/sim-node.js';
import { LeaderlessBench } from './leaderless-bench.js';

const entry = { ...blankEntry, kind: EntryKind.Value, actor: 77, number: 1, value: Buffer.from('theirs') };
const value = encodeObject({ entries: [entry], context: new Map([[77, 1]]) });

async function merge(bench: LeaderlessBench, node: SimNode): Promise<number | undefined> {
  const [result] = await bench.execute(node, [{ kind: OperationKind.TakeOver, key: Buffer.from('key'), value }]);
  return result?.code;
}

test('a merge that only its coordinator has is refused, and its resend is replicated', async (t) => {
  const bench = await LeaderlessBench.start({ isShared: true });
  const [coordinator, survivor] = bench.nodes as [SimNode, SimNode];
  bench.isolate(coordinator);
  t.is(await merge(bench, coordinator), codeNumber('NO_QUORUM'));
  t.is(bench.holderCount('key'), 1);

  bench.network.healAllLinks();
  let code = await merge(bench, coordinator);
  for (let attempt = 0; attempt < 100 && code !== 0; attempt++) {
    await bench.runFor(20);
    code = await merge(bench, coordinator);
  }
  t.is(code, 0);
  coordinator.crash(false);
  t.is(await bench.get(survivor, 'key'), 'theirs');
});

test('merges go on while a replica is down, and a repeated one makes no new version', async (t) => {
  const bench = await LeaderlessBench.start({ isShared: true });
  const [coordinator, , down] = bench.nodes as [SimNode, SimNode, SimNode];
  down.crash(false);
  t.is(await merge(bench, coordinator), 0);
  t.is(bench.holderCount('key'), 2);
  const dotsOf = () => [...leaderlessReplicasOf(coordinator.host).values()].map(({ state }) => [...state.clock.base]);
  const dots = dotsOf();
  t.is(await merge(bench, coordinator), 0);
  t.deepEqual(dotsOf(), dots);
});
