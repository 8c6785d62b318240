/**
 * Goal: a node with a damaged log starts, and its replicas are rebuilt from their leaders under new ids, with no acknowledged write lost.
 * Method: a real node is killed and a bit of its log flipped. Afterwards other nodes are killed, so that every read needs what was rebuilt.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { readyCluster } from '../../support/cluster.js';
import { missingKeys } from '../../support/real-cluster/missing-keys.js';
import {
  areRebuilt,
  keepWriting,
  loadKeys,
  logDirectoryOf,
  replicaIds,
  settings,
  shards,
  untilStatus,
  type WrittenValues,
} from '../../support/real-cluster/repair-fixture.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const minSegments = 4;

const segmentsWithBatches = (directory: string) =>
  readdirSync(directory)
    .filter((name) => name.endsWith('.log'))
    .sort()
    .map((name) => ({ name, bytes: readFileSync(join(directory, name)) }))
    .filter(({ bytes }) => bytes.includes('BTCH'));

/** Flips one bit in a batch in the middle of the log. Returns the name of its segment. */
function damageTheMiddle(directory: string): string {
  const segments = segmentsWithBatches(directory);
  const middle = segments[Math.floor(segments.length / 2)];
  if (middle === undefined || segments.length < minSegments) {
    throw new Error(`only ${segments.length} segments with batches`);
  }
  const last = middle.bytes.lastIndexOf('BTCH');
  const at = middle.bytes.indexOf('BTCH') + Math.floor(last / 2);
  middle.bytes[at] = (middle.bytes[at] as number) ^ 0x10;
  writeFileSync(join(directory, middle.name), middle.bytes);
  return middle.name;
}

t.test('a node with a bit flipped in the middle of its log is rebuilt while writes go on', async (t) => {
  const cluster = await readyCluster(t, { inProcess: ['n1', 'n2'], shards, settings });
  const client = await cluster.client();
  const written: WrittenValues = new Map();
  await loadKeys(client, written, 'before/', 1800);
  // A slow follower gets many entries in one batch, and a batch is never split over segments.
  for (let round = 0; segmentsWithBatches(logDirectoryOf(cluster, 'n3')).length <= minSegments; round++) {
    await loadKeys(client, written, `before/${round}/`, 200);
  }
  const old = replicaIds(await client.admin.nodeStatus('n3'));
  await cluster.signal('n3', 'SIGKILL');
  const segment = damageTheMiddle(logDirectoryOf(cluster, 'n3'));

  const stopWriting = keepWriting(client, written, 'meanwhile/');
  cluster.startNode('n3');
  const status = await untilStatus(cluster, client, 'n3', areRebuilt(old));
  const acknowledged = await stopWriting();
  t.ok(acknowledged > 0, `writes went on meanwhile: ${acknowledged}`);
  t.match(cluster.logOf('n3'), logLines.replicaUnusable);
  t.match(cluster.logOf('n3'), `${segment} is unreadable`, 'the log names the file');
  t.equal(status.counters.replicasRebuilt, shards + 1, 'that of the system shard as well');
  t.match((await cluster.kvctl(['status'])).stdout.toString(), 'warning: n3 has rebuilt damaged data');
  const kept = readdirSync(logDirectoryOf(cluster, 'n3'));
  t.ok(kept.includes(segment) || kept.includes(`${segment}.damaged`), 'the damaged file is kept for people');
  t.same(await missingKeys(client, written), [], 'nothing acknowledged is lost');

  // A new replica votes as soon as the configuration is joint, and the outgoing half has no majority without n1.
  for (const node of ['n2', 'n3']) {
    for (const { shardId, replicaId } of status.shards) {
      await until(`${node} has only the new configuration of shard ${shardId}`, async () => {
        const { detail } = (await client.admin.nodeStatus(node, 2000, shardId)).shards[0] ?? {};
        return detail?.outgoing.length === 0 && detail.voters.includes(replicaId);
      });
    }
  }
  await cluster.signal('n1', 'SIGKILL');
  await loadKeys(client, written, 'without n1/', 100);
  t.same(await missingKeys(client, written), [], 'n2 and the rebuilt n3 are a majority');
  cluster.startNode('n1');

  await cluster.signal('n3', 'SIGKILL');
  cluster.startNode('n3');
  const again = await untilStatus(cluster, client, 'n3', areRebuilt(new Set()));
  t.same(replicaIds(again), replicaIds(status), 'the next start finds the new replicas, undamaged');
  await untilStatus(cluster, client, 'n1', areRebuilt(new Set()));
  await cluster.signal('n2', 'SIGKILL');
  await loadKeys(client, written, 'without n2/', 100);
  t.same(await missingKeys(client, written), [], 'n1 and n3, started once more, are a majority');
});
