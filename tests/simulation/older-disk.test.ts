/**
 * Goal: a node that starts from an older copy of its disk is rebuilt from the others, says so, and loses no acknowledged write.
 * Method: stories in the simulated world (`older-disk-stories.ts`).
 */
import type { ExecutionContext } from 'ava';
import test from '#ava';
import type { ShardId } from '../../src/base/index.js';
import { RollbackWatch } from '../../src/host/replicas/rollback-watch.js';
import { type ClusterScenario, type ClusterScenarioOptions, clusterScenario } from './cluster-scenario.js';
import {
  copyOf,
  drawnRollback,
  halve,
  rebuild,
  replicasOf,
  restart,
  rollbackBesideLaggingReplica,
  rollbacksFound,
  startAndRebuild,
} from './older-disk-stories.js';
import type { SimNode } from './sim-node.js';

const story = (options: ClusterScenarioOptions, body: Parameters<typeof clusterScenario>[1]) =>
  clusterScenario({ shards: 2, seeds: [1], management: { downAfterMs: 600_000 }, ...options }, async (t, s) => {
    await s.begin();
    await s.put('early', 'before the copy');
    await body(t, s);
  });

const threeOf = (s: ClusterScenario) => s.cluster.founders as readonly [SimNode, SimNode, SimNode];
const shard1 = 1 as ShardId;
const keys = 8;
const damagedOf = ({ host }: SimNode) => host?.status.shards.filter(({ role }) => role === 'damaged') ?? [];

function ignoreLogMarks(t: ExecutionContext): void {
  const { onMarks } = RollbackWatch.prototype;
  RollbackWatch.prototype.onMarks = () => {};
  t.teardown(() => void Object.assign(RollbackWatch.prototype, { onMarks }));
}

for (const part of ['disk', 'log'] as const) {
  for (const pauseMs of [0, 8000]) {
    test(
      `a leader's ${part} is rolled back in ${pauseMs === 0 ? 'busy' : 'quiet'} groups: all its replicas are rebuilt, once`,
      story({}, async (t, s) => {
        const node = s.cluster.leaderOf(shard1) as SimNode;
        const old = replicasOf(node);
        const putBack = copyOf(s, node, part);
        await s.fill(keys);
        await s.run(pauseMs);
        putBack();
        await startAndRebuild(s, node, old);
        t.is(s.logged('this node runs on an older copy of its disk: its replicas are rebuilt'), 1);
        const rebuilt = replicasOf(node).toSorted();
        await restart(s, node);
        t.deepEqual([rollbacksFound(node), replicasOf(node).toSorted()], [0, rebuilt]);
        await s.expectFilled(t, keys);
      }),
    );
  }
}

test(
  'an engine that is rolled back alone is brought up from the log, which has forgotten nothing',
  story({}, async (t, s) => {
    const [, , node] = threeOf(s);
    const old = replicasOf(node);
    const putBack = copyOf(s, node, 'engine');
    await s.fill(keys);
    putBack();
    await restart(s, node);
    t.deepEqual([rollbacksFound(node), replicasOf(node)], [0, old]);
  }),
);

test(
  'it is found although every leader has changed, and again when the same copy comes back',
  story({}, async (t, s) => {
    const [n1, , node] = threeOf(s);
    const old = replicasOf(node);
    const putBack = copyOf(s, node);
    for (const round of [1, 2]) {
      await s.fill(round * keys);
      putBack();
      n1.crash(false);
      n1.start();
      await s.run(3000);
      await startAndRebuild(s, node, old);
    }
    await s.expectFilled(t, 2 * keys);
  }),
);

test.serial(
  'without log marks, as below feature level 15, a heartbeat of one shard condemns the replicas of all',
  story({}, async (t, s) => {
    ignoreLogMarks(t);
    const node = threeOf(s).find((each) => s.map.shards.every(({ id }) => s.cluster.leaderOf(id) !== each)) as SimNode;
    const old = replicasOf(node);
    const putBack = copyOf(s, node);
    await s.put('one key', 'in one shard');
    await s.run(200);
    putBack();
    await startAndRebuild(s, node, old);
    t.is(s.logged('and its log ends at'), 1);
  }),
);

test(
  'its vote does not elect a replica that lacks committed writes: the shard waits for the node that has them',
  story({ shards: 1 }, (_, s) => rollbackBesideLaggingReplica(s)),
);

test.serial('without log marks that vote elects such a replica, and the judge finds it', async (t) => {
  ignoreLogMarks(t);
  const told = story({ shards: 1 }, (_, s) => rollbackBesideLaggingReplica(s));
  await t.throwsAsync(told(t), { message: /^leader completeness/ });
});

test('two of three nodes from older copies elect no leader and keep running, also after a restart', async (t) => {
  const over = new Error('the shards wait for a forced recovery');
  const told = story({}, async (_, s) => {
    const [n1, ...two] = threeOf(s);
    const copies = two.map((node) => copyOf(s, node));
    await s.fill(keys);
    for (const putBack of copies) putBack();
    // The proof comes later than the two could have elected each other.
    s.cluster.network.distanceMs = (from) => (from === n1.id ? 600 : 0);
    for (const found of [1, 0]) {
      for (const node of two) node.start();
      await s.run(4000);
      t.deepEqual(two.map(rollbacksFound), [found, found]);
      t.deepEqual(two.flatMap(replicasOf), []);
      t.is(s.cluster.leaderOf(shard1), undefined);
      for (const node of two) node.crash(true);
    }
    t.is(replicasOf(n1).length, 3);
    throw over;
  });
  await t.throwsAsync(told(t), { is: over });
});

test('a replica with writes that the others lost unseen keeps them and takes no part, until the operator rebuilds it', async (t) => {
  const over = new Error('the writes are lost, as the manual says');
  const told = story({ shards: 1 }, async (_, s) => {
    const [n1, ...two] = threeOf(s);
    const copies = two.map((node) => copyOf(s, node));
    await s.fill(keys);
    await s.run(500);
    n1.crash(false);
    // The checks of the logs would end the story here.
    Object.assign(s.cluster.checks, { observe: () => {}, onApply: () => {} });
    for (const putBack of copies) putBack();
    for (const node of two) node.start();
    await s.put('later', 'of the other history');
    n1.start();
    await s.until(() => damagedOf(n1).some(({ shardId }) => shardId === shard1), 5000, 'n1 finds the contradiction');
    await s.run(3000);
    t.regex(damagedOf(n1).at(-1)?.damage ?? '', /writes that the other replicas lost.*shard rebuild 1 --node n1/);
    t.is(await s.get('data-0'), null);
    rebuild(s, n1, shard1);
    const isRebuilt = (): boolean => n1.host?.status.shards.at(-1)?.role === 'follower';
    await s.until(isRebuilt, 10_000, 'the replica is rebuilt');
    throw over;
  });
  await t.throwsAsync(told(t), { is: over });
});

test(
  'a node whose clock went back with its disk takes a life number above those that the others know',
  story({}, async (t, s) => {
    const [, , node] = threeOf(s);
    const old = replicasOf(node);
    const putBack = copyOf(s, node);
    await s.run(5000);
    await restart(s, node);
    await s.fill(keys);
    const known = node.host?.status.incarnation as number;
    putBack();
    node.clockFault.wallOffsetMs = -60_000;
    await startAndRebuild(s, node, old);
    t.is(node.host?.status.incarnation, known + 1);
  }),
);

test(
  'replicas that were split, moved away and moved here since the copy end up where the map has them',
  story({ founders: 4 }, async (t, s) => {
    const { replicas } = s.cluster.shardOf(shard1);
    const node = s.node(replicas[2]?.nodeId as string);
    const spare = s.cluster.founders.find(({ id }) => replicas.every(({ nodeId }) => nodeId !== id)) as SimNode;
    const copies = [node, spare].map((each) => [each, replicasOf(each), copyOf(s, each)] as const);
    s.cluster.wasShardMoved = true;
    await s.fill(keys);
    await s.ask({ op: 'move', shard: shard1, from: node.id, to: spare.id });
    await s.rest('the replica has moved');
    await s.ask(halve(s.cluster.shardOf(2 as ShardId)));
    await s.rest('the shard is split');
    for (const [each, old, putBack] of copies) {
      putBack();
      await startAndRebuild(s, each, old);
    }
    await s.expectFilled(t, keys);
  }),
);

test(
  'after a stop of all nodes, a copy with the predecessors of the present replicas gets new ones',
  story({}, async (t, s) => {
    const nodes = threeOf(s);
    const [, , node] = nodes;
    const putBack = copyOf(s, node);
    await s.fill(keys);
    rebuild(s, node, shard1);
    await s.rest('the replica is rebuilt');
    for (const each of nodes) each.crash(false);
    putBack();
    await s.run(2000);
    for (const each of nodes) each.start();
    await s.rest('the node has caught up');
    t.is(s.logged('a replica from before it was moved away'), 1);
    await s.expectFilled(t, keys);
  }),
);

test(
  'the only replica of a shard goes on from the older copy, and the node says so',
  story({ replication: 1, shards: 3 }, async (t, s) => {
    const node = s.cluster.founders.find((each) => each !== s.cluster.manager) as SimNode;
    const old = replicasOf(node);
    const putBack = copyOf(s, node);
    const forget = s.cluster.checks.image();
    await restart(s, node);
    await s.run(2000);
    putBack();
    forget();
    await restart(s, node);
    t.deepEqual([rollbacksFound(node), replicasOf(node)], [1, old]);
    t.is(s.logged('they go on from the older copy'), 1);
  }),
);

test(
  'leaderless copies get back what they lost, and bring no deleted key back',
  story({}, async (t, s) => {
    const [, , node] = threeOf(s);
    const { raw } = s.client;
    await s.ask({ op: 'createBucket', name: 'merging', mode: 'leaderless', merge: 'newest' });
    await s.rest('the bucket is there');
    await s.wait(raw.put('merging', 'deleted', 'old'));
    await s.run(2000);
    const old = replicasOf(node);
    const putBack = copyOf(s, node);
    await s.wait(raw.delete('merging', 'deleted'));
    await s.wait(raw.put('merging', 'written', 'new'));
    await s.run(3000);
    putBack();
    await startAndRebuild(s, node, old);
    await s.until(() => node.host?.status.counters.leaderlessIncomplete === 0, 10_000, 'the copies are whole');
    await s.run(2000);
    for (const other of threeOf(s)) if (other !== node) other.crash(false);
    const read = (key: string) => s.wait(raw.get('merging', key, { consistency: 'one' }));
    t.is(String((await read('written'))?.value), 'new');
    t.is(await read('deleted'), undefined);
  }),
);

test(
  'a disk is rolled back at a drawn moment among splits, moves and restarts, while clients work',
  story({ founders: 4, seeds: [1, 2] }, (_, s) => drawnRollback(s)),
);
