/**
 * Goal: another cluster with the same name and node names changes nothing, and no member is locked out by the id.
 * Method: simulated scenarios.
 */
import test from '#ava';
import { adminSubject, clusterIdOf, managerSubject } from '../../../../src/protocol/wire/index.js';
import type { SimCluster } from '../../world/sim-cluster.js';
import { SimProcess } from '../../world/sim-process.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const small = { shards: 1, seeds: [1] };

/** Starts a cluster, gives its map a high epoch, and partitions it away. */
async function lostCluster(s: ClusterScenario): Promise<SimCluster> {
  const old = s.addCluster('old-');
  for (const node of old.nodes) node.start();
  await s.until(() => old.unsettledReason() === undefined, 20_000, 'the old cluster runs');
  const client = s.newClient(2);
  await s.wait(client.connect());
  for (let maxMoves = 11; maxMoves < 20; maxMoves++)
    await s.wait(client.raw.admin.manage({ op: 'settings', set: { maxMoves } }));
  s.isolate(
    old.nodes.map(({ name }) => name),
    0,
  );
  return old;
}

test(
  'a cluster that returns during the bootstrap exchanges no Raft message, gossip or map with the new one',
  clusterScenario(small, async (t, s) => {
    const old = await lostCluster(s);
    const oldId = clusterIdOf(old.map);
    const crossed = new Set<string>();
    s.cluster.network.intercept = ({ from, to, lane, message }) => {
      // The detection of strays listens to their gossip. A response would show that it was processed.
      const isOverheard = from.startsWith('old-') && message.subject.startsWith('_kv.sim.gossip');
      if (lane !== 'client' && !isOverheard && from.startsWith('old-') !== to.startsWith('old-'))
        crossed.add(message.subject);
      return true;
    };
    for (const node of s.cluster.nodes) node.start();
    await s.until(() => s.cluster.nodes.every(({ lastMap }) => lastMap !== undefined), 5000, 'the founders agree');
    t.is(s.map.epoch, 0);
    s.healPartitions();
    await s.untilSettled('the new cluster is founded');
    await s.runFor(2000);
    t.deepEqual([...crossed], []);
    t.not(s.map.lineage?.cluster, oldId);
    for (const { directory } of s.cluster.nodes) t.is(directory?.clusterId, s.map.lineage?.cluster);
    for (const { directory } of old.nodes) t.is(directory?.clusterId, oldId);
    old.destroy();
  }),
);

test(
  'the subjects without the id deny requests between nodes, and still serve programs',
  clusterScenario(small, async (t, s) => {
    await s.start();
    const bus = s.cluster.network.connect('stray', new SimProcess('stray', s.world, { rate: 1, wallOffsetMs: 0 }));
    const codeOf = (subject: string, request: object) =>
      s.wait(
        new Promise((resolve) => {
          const replyTo = bus.newInbox();
          bus.subscribe('client', replyTo, ({ payload }) => resolve(JSON.parse(payload.toString()).error?.code));
          bus.publish('client', subject, Buffer.from(JSON.stringify(request)), { replyTo });
        }),
      );
    const [admin, manager] = [adminSubject('sim', s.node('n1').id), managerSubject('sim')];
    for (const [subject, request] of [
      [admin, { op: 'replaceReplica', shardId: 1, nodeId: 'n2', newReplicaId: 70_000, level: 18 }],
      [admin, { op: 'hostReplica', shardId: 1, term: 70, configurationIndex: 900, members: [7, 8] }],
      [admin, { op: 'outvoted', shardId: 1, replicaId: 1, index: 9, mayGo: true }],
      [admin, { op: 'featureLevel', prepare: 18 }],
      [manager, { op: 'report', node: 'n1', shards: [] }],
      [manager, { op: 'load', node: 'n1', periodMs: 4000, operations: 1, processorMs: 1, shards: [], sizes: [] }],
    ] as const)
      t.is(await codeOf(subject, request), 'DENIED', request.op);
    for (const subject of [admin, manager]) t.is(await codeOf(subject, { op: 'map' }), undefined);
    const announced: string[] = [];
    bus.subscribe('client', '_kv.sim.mapchange', ({ payload }) => announced.push(JSON.parse(payload.toString()).kind));
    await s.manage({ op: 'settings', set: { maxMoves: 7 } });
    await s.runFor(10);
    t.deepEqual(announced, ['settingsChanged']);
  }),
);
