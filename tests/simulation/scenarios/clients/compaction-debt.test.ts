/**
 * Goal: restores and snapshots slow down for an engine that is behind with its compactions, and still finish. A restore
 * chooses the order that causes the least compaction.
 * Method: the same work on a cluster without debt, and with one node whose engine is always behind.
 */
import test from '#ava';
import { gzip } from '../../../../src/tools/backup/data-files/gzip.js';
import { createBackup, findChain, restoreBackup } from '../../../../src/tools/backup/index.js';
import { MemoryStorage } from '../../../../src/tools/backup-targets/index.js';
import { syncGzip } from '../../../support/backup/sync-gzip.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const keyCount = 640;
const value = Buffer.alloc(32 * 1024, 'v');
const debt = { bytes: 600e6, isBehind: true };

async function startFilled(s: ClusterScenario): Promise<void> {
  await s.start();
  for (let at = 0; at < keyCount; at++) await s.wait(s.client.raw.put('default', `key-${at}`, value));
}

async function secondsOf(s: ClusterScenario, work: () => Promise<unknown>): Promise<number> {
  const startMs = s.world.nowMs;
  await work();
  return (s.world.nowMs - startMs) / 1000;
}

async function startBackedUp(s: ClusterScenario) {
  // zlib's threads do not run on the virtual clock.
  Object.assign(gzip, syncGzip);
  await startFilled(s);
  const { raw: client, process } = s.client;
  const store = new MemoryStorage(2 ** 24);
  const { signal } = new AbortController();
  const deps = { client, clock: process.clock, random: s.world.fork(), signal, onFile: () => {} };
  await s.wait(createBackup({ ...deps, store, cluster: s.map.cluster, onProgress: () => {} }));
  const chain = await findChain(store, undefined);
  const restoreAs = (newBucketName: string) => () =>
    s.wait(restoreBackup(deps, chain, { bucket: 'default', newBucketName, prefix: undefined, shouldReplace: false }));
  return { chain, store, restoreAs };
}

for (const founders of [3, 4]) {
  test(
    `a restore into ${founders} nodes ${founders === 3 ? 'writes one shard after another' : 'alternates between shards'}`,
    clusterScenario({ founders, shards: 2, seeds: [1] }, async (t, s) => {
      const { chain, store, restoreAs } = await startBackedUp(s);
      const { files } = chain.newestLayer.manifest;
      const writtenShards = files.map(({ firstShard }) => firstShard);
      const readShards: unknown[] = [];
      const get = store.get.bind(store);
      store.get = (path) => {
        readShards.push(files.find(({ name }) => path.endsWith(name))?.firstShard);
        return get(path);
      };
      await restoreAs('copy')();
      t.notDeepEqual(writtenShards, [1, 1, 2, 2]);
      t.deepEqual(readShards.slice(-files.length), founders === 3 ? [1, 1, 2, 2] : writtenShards);
      t.is(await s.wait(s.client.raw.count('copy', {})), keyCount);
    }),
  );
}

test(
  'a restore of 20 MiB waits for any replica that is behind',
  clusterScenario({ shards: 2, seeds: [1] }, async (t, s) => {
    const { restoreAs } = await startBackedUp(s);
    const { raw: client } = s.client;

    const fastSeconds = await secondsOf(s, restoreAs('fast'));
    s.node('n3').machine.compactionDebt = debt;
    t.like((await s.wait(client.admin.nodeStatus('n3'))).counters, { compactionDebtBytes: 600e6, compactionBehind: 1 });
    const slowSeconds = await secondsOf(s, restoreAs('slow'));
    t.true(slowSeconds > fastSeconds + 2, `${slowSeconds} s beside ${fastSeconds} s`);
    t.is(await s.wait(client.count('slow', {})), keyCount);
  }),
);

test(
  'a replica of 20 MiB moves slowly to a node that is behind',
  clusterScenario({ founders: 2, spares: 1, replication: 2, shards: 1, seeds: [1] }, async (t, s) => {
    await startFilled(s);
    s.node('n3').start();
    await s.untilSettled('n3 is a member', 60_000, () => s.map.nodes.length === 3);
    const replaceReplica = async (targetDebt: typeof debt | undefined): Promise<number> => {
      const holders = s.map.shards[0]?.replicas.map(({ nodeId }) => nodeId as string) ?? [];
      const target = ['n1', 'n2', 'n3'].find((id) => !holders.includes(id)) as string;
      const node = holders[1] as string;
      s.node(target).machine.compactionDebt = targetDebt;
      const seconds = await secondsOf(s, async () => {
        await s.manage({ op: 'drain', node });
        await s.untilSettled(`${node} is drained`, 60_000);
      });
      await s.manage({ op: 'recommission', node });
      await s.untilSettled(`${node} is back`, 60_000);
      return seconds;
    };
    const fastSeconds = await replaceReplica(undefined);
    const slowSeconds = await replaceReplica(debt);
    t.true(slowSeconds > fastSeconds + 5, `${slowSeconds} s beside ${fastSeconds} s`);
    t.is(await s.wait(s.client.raw.count('default', {})), keyCount);
  }),
);
