/**
 * Goal: a real node that starts from an older copy of its data directory is rebuilt, says so, and loses no acknowledged write.
 * Method: the copy is put back while the node is down. Afterwards another node is killed, so that every read needs what was rebuilt.
 */
import { cpSync, rmSync } from 'node:fs';
import t from '#tap';
import { readyCluster } from '../../support/cluster.js';
import { missingKeys } from '../../support/real-cluster/missing-keys.js';
import {
  areRebuilt,
  loadKeys,
  replicaIds,
  shards,
  untilStatus,
  type WrittenValues,
} from '../../support/real-cluster/repair-fixture.js';
import { logLines } from '../../support/wordings.js';

t.test('a node from an older copy of its data directory is rebuilt, and says so', async (t) => {
  const cluster = await readyCluster(t, {
    shards,
    inProcess: ['n1', 'n2'],
    settings: { management: { leaders: 'spread' } },
  });
  const client = await cluster.client();
  const written: WrittenValues = new Map();
  const data = cluster.dataDirectoryOf('n3');
  await loadKeys(client, written, 'before/', 100);
  await cluster.signal('n3', 'SIGTERM');
  cpSync(data, `${data}.image`, { recursive: true });
  cluster.startNode('n3');
  const old = replicaIds(await untilStatus(cluster, client, 'n3', areRebuilt(new Set())));
  // The other nodes can commit the next writes alone. They have proof of the rollback only if this node has taken part
  // since the copy.
  await untilStatus(cluster, client, 'n3', ({ shards }) => shards.some(({ role }) => role === 'leader'));
  await loadKeys(client, written, 'after/', 100);
  await cluster.signal('n3', 'SIGKILL');
  rmSync(data, { recursive: true });
  cpSync(`${data}.image`, data, { recursive: true });

  cluster.startNode('n3');
  const rebuilt = await untilStatus(cluster, client, 'n3', areRebuilt(old));
  t.match(cluster.logOf('n3'), logLines.olderDisk);
  t.notMatch(cluster.logOf('n3'), logLines.fatalError);
  t.match(await client.admin.metrics('n3'), /^ringraft_rollbacks_found_total\{.*\} 1$/m);
  const { stdout } = await cluster.kvctl(['status']);
  t.match(String(stdout), 'warning: n3 was started from an older copy of its disk: no replicas remain to be rebuilt');

  await cluster.signal('n3', 'SIGKILL');
  cluster.startNode('n3');
  const again = await untilStatus(cluster, client, 'n3', areRebuilt(old));
  t.same([replicaIds(again), again.counters.rollbacksFound], [replicaIds(rebuilt), 0], 'the next start finds nothing');
  await cluster.signal('n1', 'SIGKILL');
  t.same(await missingKeys(client, written), [], 'n2 and the rebuilt n3 have every acknowledged write');
});
