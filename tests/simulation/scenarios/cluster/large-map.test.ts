/** Goal: a cluster whose map is larger than a message admits nodes, brings them up to date, and can be recovered by force. */
import test from '#ava';
import { fetchMap } from '../../../../src/router/admin-tasks/index.js';
import { paddingBuckets } from '../../world/faults/large-map.js';
import { clusterScenario } from '../cluster-scenario.js';
import { expectKeys, fillKeys, loseNodes, nodeIds, recover, rejoinEmpty } from '../recovery/recovery-steps.js';

test(
  'a map that is larger than a message reaches a node that missed changes, a recovery, and nodes that begin empty',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    const { maxPayloadBytes } = s.cluster.network;
    await s.start();
    const kept = await fillKeys(s, 'kept');
    s.isolate(['n3']);
    for (const command of paddingBuckets(maxPayloadBytes)) await s.manage(command);
    s.healPartitions();
    await s.until(() => s.node('n3').lastMap?.epoch === s.map.epoch, 20_000, 'n3 has the map');
    t.true(JSON.stringify(await s.wait(fetchMap(s.client.raw, 5000))).length > maxPayloadBytes);
    await s.untilSettled('all replicas have the keys');

    const lost = nodeIds('n2', 'n3');
    loseNodes(s, lost);
    await recover(s, lost);
    for (const id of lost) s.cluster.revive(s.node(id));
    await s.until(() => lost.every((id) => s.node(id).isRetired), 5000, 'the lost nodes learn of the recovery');
    await rejoinEmpty(s, lost);
    await expectKeys(t, s, kept.keys());
  }),
);
