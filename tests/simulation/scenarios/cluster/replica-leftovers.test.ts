/**
 * Goal: a node keeps no data of a shard that has moved away. Method: scripted scenarios in which the removal is skipped
 * or interrupted.
 */
import test from '#ava';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import type { MapShard } from '../../../../src/protocol/wire/index.js';
import { leaderlessTag } from '../../../../src/storage/state-machine/leaderless-namespace.js';
import { dataKey, SystemKind, systemKey } from '../../../../src/storage/state-machine/records/keys.js';
import { logLines } from '../../../support/wordings.js';
import type { SimNode } from '../../world/sim-node.js';
import { clusterScenario } from '../cluster-scenario.js';
import { benchBucket, LeaderlessBench } from '../leaderless/leaderless-bench.js';

type Move = { readonly shard: MapShard['id']; readonly from: string; readonly to: string };
type Scenario = Parameters<Parameters<typeof clusterScenario>[1]>[1];

/**
 * Fills a cluster of one shard, lets the scenario move a replica to the free node, and checks that no data is left
 * behind or lost.
 */
const movedAway = (story: (s: Scenario, move: Move) => Promise<void>) =>
  clusterScenario({ founders: 4, shards: 1, management: { downAfterMs: 600_000 }, seeds: [1] }, async (t, s) => {
    await s.start();
    await s.fill();
    await s.runFor(500);
    const { id: shard, replicas } = s.map.shards[0] as MapShard;
    const homes: readonly string[] = replicas.map(({ nodeId }) => nodeId);
    const to = s.map.nodes.find(({ id }) => !homes.includes(id))?.id as string;
    s.cluster.wasShardMoved = true;
    await story(s, { shard, from: homes.at(-1) as string, to });
    await s.untilSettled('the shard has moved');
    await s.runFor(1000);
    t.notThrows(() => s.cluster.compareStates());
    await s.expectFilled(t);
  });

test(
  'a replica that waits to be rebuilt leaves no data when its shard moves away',
  movedAway(async (s, { shard, from, to }) => {
    s.cluster.network.intercept = (delivery) =>
      delivery.from !== from || !delivery.message.payload.includes('replaceReplica');
    // The node misses that the shard has left, and next sees it moving back.
    s.isolate([from]);
    await s.manage({ op: 'move', shard, from, to });
    await s.until(() => s.movingShards().length === 0, 20_000, 'the shard has left');
    await s.manage({ op: 'move', shard, from: to, to: from });
    await s.runFor(500);
    s.healPartitions();
    await s.until(() => s.logCount(logLines.staleReplicaFound) > 0, 20_000, 'the node gives its old replica up');
    await s.manage({ op: 'cancelMove', shard });
  }),
);

test(
  'a node that dies while it removes a replica finishes that at its next start',
  movedAway(async (s, move) => {
    const node = s.node(move.from);
    const position = systemKey(move.shard, SystemKind.Position);
    s.sendCommand({ op: 'move', ...move });
    // The applied position is removed before the data.
    await s.world.runUntil(
      s.world.nowMs + 20_000,
      () => !node.machine.engine.dump().some(([key]) => key.equals(position)),
    );
    node.crash(false);
    node.start();
  }),
);

const hasData = (node: SimNode): boolean => node.machine.engine.dump().some(([key]) => key.includes('data-'));

/** Restarts a node that has data to delete, on a slow engine. It must serve before that data is gone. */
async function restartWithLeftovers(s: Scenario, node: SimNode): Promise<void> {
  node.crash(false);
  node.machine.faults.engineWriteMs = 300;
  node.start();
  await s.until(() => node.isServing && hasData(node), 10_000, 'the node serves before it has deleted the data');
}

for (const sequel of ['dies again', 'gets the shard back', 'gets a half of the shard'] as const) {
  test(
    `a node serves while it finishes an interrupted removal, and ${sequel} meanwhile`,
    movedAway(async (s, { shard, from, to }) => {
      const node = s.node(from);
      const position = systemKey(shard, SystemKind.Position);
      s.sendCommand({ op: 'move', shard, from, to });
      await s.until(() => !node.machine.engine.dump().some(([key]) => key.equals(position)), 20_000, 'the removal');
      await restartWithLeftovers(s, node);
      if (sequel === 'dies again') await restartWithLeftovers(s, node);
      else if (sequel === 'gets the shard back') await s.manage({ op: 'move', shard, from: to, to: from });
      else {
        node.machine.faults.engineWriteMs = 2000;
        await s.manage({ op: 'split', shard, at: 2 ** 31 });
        await s.until(() => s.map.shards.every(({ isSplitting }) => !isSplitting), 20_000, 'the split');
        s.sendCommand({ op: 'move', shard: shard + 1, from: to, to: from });
      }
      await s.runFor(1000);
      node.machine.faults.engineWriteMs = 0;
    }),
  );
}

test(
  'a node serves while it deletes a snapshot that it was receiving when it died',
  clusterScenario(
    { founders: 3, spares: 1, shards: 1, limits: { retainedLogBytes: 0, trimEveryBytes: 1000 }, seeds: [1] },
    async (t, s) => {
      await s.start();
      await s.fill(60, 30_000);
      await s.runFor(3000);
      const node = s.node('n4');
      node.start();
      await s.untilSettled('n4 has joined', 20_000, () => s.map.nodes.length === 4);
      s.cluster.wasShardMoved = true;
      s.sendCommand({ op: 'move', shard: 1, from: 'n1', to: 'n4' });
      await s.until(() => hasData(node), 20_000, 'a part of the snapshot is stored');
      s.cluster.network.intercept = ({ lane }) => lane !== 'snapshot';
      await restartWithLeftovers(s, node);
      node.machine.faults.engineWriteMs = 0;
      await s.until(() => !hasData(node), 10_000, 'the part is deleted');
      s.cluster.network.intercept = () => true;
      await s.untilSettled('the shard has moved');
      t.true(hasData(node));
    },
  ),
);

test('a fallback node that dies while it removes its leaderless replica finishes that after its next start', async (t) => {
  const bench = await LeaderlessBench.start({ nodes: 4 });
  const shard = bench.map.shards.find((each) => bench.isKeyInShard(each, 'k')) as MapShard;
  const guest = bench.nodes.find(({ id }) => shard.replicas.every(({ nodeId }) => nodeId !== id)) as SimNode;
  const has = (start: Buffer): boolean =>
    guest.machine.engine.dump().some(([key]) => key[0] === leaderlessTag && key.indexOf(start, 1) === 1);
  const position = systemKey(shard.id, SystemKind.Position);
  const data = dataKey(benchBucket, ringHash(Buffer.from('k')), Buffer.from('k'));
  bench.isolate(guest);
  await bench.put(guest, 'k', 'v');
  await bench.until(() => has(position), 10_000);
  for (const from of bench.nodes) for (const to of bench.nodes) bench.network.healLink(from.id, to.id);
  guest.machine.faults.engineWriteMs = 300;
  await bench.until(() => !has(position), 20_000);
  guest.crash(false);
  t.true(has(data), 'the position goes before the data');
  guest.start();
  await bench.until(() => guest.isServing, 10_000);
  t.true(has(data), 'it serves first');
  guest.machine.faults.engineWriteMs = 0;
  await bench.runFor(5000);
  t.deepEqual([has(data), has(systemKey(shard.id, SystemKind.Installing))], [false, false]);
  t.is(await bench.get(guest, 'k'), 'v');
});
