/** Goal: a move does not wait for the periodic step. Method: a group whose Raft state the test sets. */
import test from '#ava';
import { type NodeId, shardId } from '../../../../../src/base/index.js';
import {
  PlacementReconciler,
  type PlacementReconcilerDeps,
} from '../../../../../src/node/multiraft/replicas/placement-reconciler.js';
import { aClusterMap, aMapShard } from '../../../../support/builders/maps.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'] as [NodeId, NodeId, NodeId, NodeId];

test('the leader of a moving shard takes a step at the first tick after the move has advanced, and only then', (t) => {
  const progress = { state: 'snapshot' };
  const raft = {
    isLeader: false,
    isConfigurationCommitted: true,
    configurationIndex: 7,
    configuration: { learners: [9] },
    progressOf: () => progress,
  };
  let steps = 0;
  const placement = new PlacementReconciler({
    clock: new VirtualClock(),
    leaderTransfers: { balance: () => 0 },
    groups: Object.assign([], { get: () => ({ raft }) }),
    replicas: { reconcile: () => void steps++, buildShardReports: () => [] },
  } as unknown as PlacementReconcilerDeps);
  let nowMs = 0;
  const stepsAfter = (change: () => unknown): number => {
    steps = 0;
    change();
    for (const endMs = nowMs + 30; nowMs < endMs; nowMs += 10) placement.onTick(nowMs + 10);
    return steps;
  };
  const shard = aMapShard({ id: shardId(1), arcStart: 0, arcEnd: 2 ** 32 }, [n4, n2, n3], { leaving: [n1] });
  placement.start();
  const changes = [
    () => placement.onMap(aClusterMap([n1, n2, n3, n4], [shard])),
    () => Object.assign(raft, { isLeader: true }),
    () => Object.assign(progress, { state: 'replicate' }),
    () => Object.assign(raft, { configurationIndex: 8 }),
    () => {},
  ];
  t.deepEqual(changes.map(stepsAfter), [1, 1, 1, 1, 0]);
});
