/**
 * Goal: a self-managed cluster also replaces a replica with damaged state while it still votes: its successor joins the
 * shard before it leaves.
 * Method: simulated scenarios (`cluster-scenario.ts`).
 */
import test from '#ava';
import { type BucketId, systemShardId } from '../../../../src/base/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { dataKey } from '../../../../src/storage/state-machine/records/keys.js';
import { gzip } from '../../../../src/tools/backup/data-files/gzip.js';
import { createBackup } from '../../../../src/tools/backup/index.js';
import { MemoryStorage } from '../../../../src/tools/backup-targets/index.js';
import { logLines } from '../../../support/wordings.js';
import type { SimNode } from '../../world/sim-node.js';
import { clusterScenario } from '../cluster-scenario.js';

/** Restarts the node with empty caches and with every value on its disk corrupt. */
function damage(node: SimNode): void {
  node.crash(false);
  if (!node.machine.damageValues(1)) throw new Error(`nothing is on the disk of ${node.id}`);
  node.start();
}

const hasLearner = ({ host }: SimNode): boolean =>
  [...(host?.replicas() ?? [])].some(({ raft }) => raft.isLeader && raft.configuration.learners.length > 0);

test(
  'a replica with unreadable state is replaced on its node',
  clusterScenario({ founders: 3, shards: 1 }, async (t, s) => {
    await s.start();
    await s.fill(10);
    await s.runFor(1000);
    damage(s.node('n1'));
    await s.until(() => s.logCount(logLines.replicaStarted) > 0, 30_000, 'another replica takes its place');
    t.is(s.logCount('fatal'), 0);
    await s.expectFilled(t, 10);
  }),
);

for (const isFoundAgain of [true, false]) {
  const what = isFoundAgain ? 'and finds the damage again' : 'and does not come across the damage again';
  test(
    `a node that dies between requesting a successor and yielding to it, ${what}, still yields`,
    clusterScenario({ founders: 3, shards: 1 }, async (t, s) => {
      await s.start();
      await s.fill(10);
      await s.runFor(1000);
      const node = s.node('n1');
      if (isFoundAgain) damage(node);
      else node.process?.run(() => node.store?.damagedShards.markDamaged(systemShardId, 'it was found'));
      await s.until(() => s.cluster.nodes.some(hasLearner), 30_000, 'its successor has a place');
      t.is(s.logCount(logLines.replicaStarted), 0);
      node.crash(false);
      node.start();
      await s.until(() => s.logCount(logLines.replicaStarted) > 0, 30_000, 'another replica takes its place');
      await s.expectFilled(t, 10);
    }),
  );
}

test(
  'a backup that finds its replica damaged copies another one',
  clusterScenario({ founders: 3, shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    await s.fill(10);
    await s.runFor(1000);
    // The backup copies the first follower, and is the first to read its disk.
    const follower = s.node(s.map.shards[0]?.replicas[1]?.nodeId as string);
    follower.process?.run(() => follower.store?.syncMarker(() => {}));
    await s.runFor(500);
    const key = Buffer.from('data-3');
    t.true(follower.machine.engine.flipBit(dataKey(1 as BucketId, ringHash(key), key), 100));
    // zlib's threads do not run on the virtual clock, and the test reads only the manifest.
    const { begin } = gzip;
    gzip.begin = () => ({ write: async () => {}, end: async () => Buffer.alloc(1) });
    t.teardown(() => void Object.assign(gzip, { begin }));
    const { raw: client, process } = s.client;
    const store = new MemoryStorage(Number.POSITIVE_INFINITY);
    const deps = { client, clock: process.clock, random: s.world.fork(), signal: new AbortController().signal };
    const cuts = { taken: [] as string[], released: new Set<string>() };
    const sendRequest = client.admin.askForBackup.bind(client.admin);
    client.admin.askForBackup = (node, request, ...rest) => {
      if (request.op === 'letGo') cuts.released.add(request.cut);
      return sendRequest(node, request, ...rest);
    };
    const onCut = ({ name }: { name: string }): void => void cuts.taken.push(name);
    const options = { store, cluster: s.map.cluster, onProgress: () => {}, onCut };
    const { files } = await s.wait(createBackup({ ...deps, ...options }));
    t.true(cuts.taken.length > 1);
    t.deepEqual(
      cuts.taken.filter((name) => !cuts.released.has(name)),
      [],
      'no node keeps an abandoned copy',
    );
    t.deepEqual(
      files.map(({ records }) => records),
      [10],
    );
    await s.until(() => s.logCount(logLines.replicaStarted) > 0, 30_000, 'another replica takes its place');
  }),
);
