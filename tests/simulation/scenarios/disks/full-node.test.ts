/**
 * Goal: repairs end although a disk is full, and the manager says what stands in their way. Method: scripted
 * scenarios with one slot for moves, in which every new replica needs a snapshot.
 */
import test from '#ava';
import { holdsNoReplicas } from '../../../../src/node/cluster/placement/planning.js';
import type { ClusterView } from '../../../../src/protocol/wire/index.js';
import { assertLines } from '../../../support/assert-lines.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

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
  'a full node receives no replica, a dead node is replaced without it, and it gets its share once it has space',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await s.fill();
    s.node('n4').machine.hasOnlyReserve = true;
    s.node('n4').start();
    await s.runFor(4000);
    assertLines(t, (await viewOf(s)).placement?.warnings, [/^n4 .* share .*: .* n4 is full$/]);
    s.cluster.kill(s.node('n1'), true);
    await s.until(() => s.map.nodes[0]?.condition === 'down', 30_000, 'n1 is down');
    await s.runFor(1000);
    assertLines(t, (await viewOf(s)).problems, ['n1 is down', /^no node .* 3 shards: .* n4 is full\./]);
    t.is(s.cluster.manager.host?.status.placement?.problems.length, 1, 'for `kvctl status`');
    s.node('n5').start();
    await s.until(() => isEmpty(s, 'n1'), 20_000, 'n1 is replaced');
    t.false(s.changesOf('moveBegan').some(({ summary }) => summary.includes('n4')));
    s.node('n4').machine.hasOnlyReserve = false;
    await s.untilSettled('n4 has its share');
    t.false(isEmpty(s, 'n4'));
  }),
);
