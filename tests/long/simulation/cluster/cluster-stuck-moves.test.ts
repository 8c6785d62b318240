/**
 * Goal: the manager tells a stuck move from a slow one, and withdraws it. Method: scripted
 * scenarios with one slot for moves, in which every new replica needs a snapshot.
 */
import test from '#ava';
import { holdsNoReplicas } from '../../../../src/node/cluster/placement/planning.js';
import type { ClusterView } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import { assertLines } from '../../../support/assert-lines.js';

const options = {
  spares: 2,
  shards: 2,
  seeds: [1],
  management: { maxMoves: 1 },
  limits: { retainedLogBytes: 0, trimEveryBytes: 1000 },
};

const viewOf = async (s: ClusterScenario) => ((await s.manage({ op: 'view' })) as { view: ClusterView }).view;
const isEmpty = (s: ClusterScenario, id: string): boolean => holdsNoReplicas(s.map, s.node(id).id);

test(
  'a requested move to a full node is warned of, shown as stuck, and withdrawn by the next manager',
  clusterScenario({ ...options, management: { rebalance: false, downAfterMs: 60_000 } }, async (t, s) => {
    await s.start();
    await s.fill();
    s.cluster.wasShardMoved = true;
    s.node('n4').machine.hasOnlyReserve = true;
    s.node('n4').start();
    await s.runFor(4000);
    t.like(await s.manage({ op: 'move', shard: 1, from: 'n2', to: 'n4' }), {
      warning: 'the disk of n4 is full. The move is cancelled if it gets stuck',
    });
    await s.runFor(12_000);
    assertLines(t, (await viewOf(s)).problems, [/shard 1 is stuck: .* n4 is full$/]);
    const { manager } = s.cluster;
    manager.crash(false);
    manager.start();
    await s.until(() => isEmpty(s, 'n4'), 60_000, 'the move is withdrawn');
    t.is(s.changesOf('moveBegan').at(-1)?.summary, 'shard 1: n4 -> n2, because the disk of n4 is full');
  }),
);

test(
  'a snapshot that takes long is not stuck',
  clusterScenario({ ...options, shards: 1, management: { snapshotBytesPerSecond: 8192 } }, async (t, s) => {
    await s.start();
    await s.fill(20, 20_000);
    s.cluster.wasShardMoved = true;
    s.node('n4').start();
    await s.runFor(4000);
    await s.manage({ op: 'move', shard: 1, from: 'n2', to: 'n4' });
    await s.runFor(36_000);
    t.like((await viewOf(s)).moves[0], { phase: 'copying', progress: { matchIndex: 0 }, stuck: undefined });
  }),
);
