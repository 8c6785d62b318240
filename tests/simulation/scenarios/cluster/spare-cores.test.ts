/**
 * Goal: a node's snapshots and backups wait for a spare core, and finish on a machine that never has one.
 * Method: both beside a client, with a record of the waits.
 */
import test from '#ava';
import { CoreGate } from '../../../../src/base/index.js';
import { isMoving } from '../../../../src/protocol/wire/index.js';
import { createBackup } from '../../../../src/tools/backup/index.js';
import { MemoryStorage } from '../../../../src/tools/backup-targets/index.js';
import { useSyncGzip } from '../../../support/backup/sync-gzip.js';
import { clusterScenario } from '../cluster-scenario.js';

const keyCount = 3000;
const options = { founders: 2, spares: 1, replication: 2, shards: 1, cpu: { isContended: true }, seeds: [1] };

test.serial(
  'a backup and a move wait for a core, and finish without one',
  clusterScenario(options, async (t, s) => {
    useSyncGzip(t);
    const { pass } = CoreGate.prototype;
    t.teardown(() => void Object.assign(CoreGate.prototype, { pass }));
    let waitedMs = 0;
    CoreGate.prototype.pass = async function (...times) {
      const startMs = s.world.nowMs;
      await pass.apply(this, times);
      waitedMs += s.world.nowMs - startMs;
    };
    await s.start();
    const { raw: client, process } = s.client;
    const pairs = Array.from({ length: keyCount }, (_, at) => [`key-${at}`, 'v'.repeat(300)] as const);
    await s.wait(client.putMany('default', pairs));
    for (const id of ['n1', 'n2']) s.node(id).machine.engineLookupMs = 2;
    let isWriting = true;
    const writes = (async () => {
      while (isWriting) await client.put('default', 'key-0', 'again');
    })();

    const deps = { client, clock: process.clock, random: s.world.fork(), signal: new AbortController().signal };
    const store = new MemoryStorage(2 ** 24);
    const { files } = await s.wait(createBackup({ ...deps, store, cluster: s.map.cluster, onProgress: () => {} }));
    t.is(files[0]?.records, keyCount);
    t.true(waitedMs > 0, 'the backup has waited');

    waitedMs = 0;
    s.node('n3').start();
    await s.until(() => s.map.nodes.length === 3, 60_000, 'n3 is a member');
    await s.manage({ op: 'drain', node: 'n2' });
    await s.until(
      () => s.map.shards.every((shard) => !isMoving(shard) && shard.replicas.some(({ nodeId }) => nodeId === 'n3')),
      60_000,
      'n3 has a replica',
    );
    isWriting = false;
    await s.wait(writes);
    await s.untilSettled('n2 is drained', 60_000);
    t.true(waitedMs > 0, 'the move has waited');
    t.is(await s.wait(client.count('default', {})), keyCount);
  }),
);
