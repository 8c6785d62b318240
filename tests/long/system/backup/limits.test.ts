/**
 * Goal: backups work at the limits of bucket ids and message sizes, and respect a rate limit. Method: kvctl on real
 * clusters.
 */
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import t from '#tap';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { readyCluster } from '../../../support/cluster.js';

const cluster = await readyCluster(t, { shards: 5 });

t.test('a bucket with the greatest id is copied like any other', async (t) => {
  const other = await readyCluster(t, {
    nodes: 1,
    shards: 1,
    settings: { buckets: [{ name: 'default', id: 65_535 }] },
  });
  await other.output('put', 'last', 'of all');
  const place = join(other.directory, 'backups');
  await other.output('backup', 'create', place);
  await cluster.output('backup', 'restore', place, 'default', '--as', 'last');
  t.equal(await cluster.output('get', '-b', 'last', 'last'), 'of all');
});

t.test('large leaderless values of several nodes are backed up although together they exceed a message', async (t) => {
  const other = await readyCluster(t, { nodes: 5, shards: 20, settings: { replication: 1 } });
  await other.output('bucket', 'create', 'pictures', '--mode', 'leaderless');
  const client = await other.client();
  const { shards } = (await client.map()).map;
  const nodeOf = (key: string) => shards.find(({ arcEnd }) => ringHash(Buffer.from(key)) < arcEnd)?.replicas[0]?.nodeId;
  const keys = new Map(Array.from({ length: 100 }, (_, at) => [nodeOf(`p${at}`), `p${at}`]));
  for (const key of keys.values()) await client.put('pictures', key, randomBytes(250_000));
  const place = join(other.directory, 'backups');
  t.equal(JSON.parse(await other.output('backup', 'create', place, '-o', 'json')).records, 5);
});

t.test('a rate limit is respected, and one that is too low is refused', async (t) => {
  const client = await cluster.client();
  await cluster.output('bucket', 'create', 'carts', '--mode', 'leaderless', '--merge', 'siblings');
  for (const bucket of ['default', 'carts']) {
    await client.putMany(
      bucket,
      Array.from({ length: 1400 }, (_, at): [string, string] => [`key-${at}`, 'v'.repeat(200)]),
    );
  }
  const slowly = join(cluster.directory, 'slowly');
  const refused = await cluster.kvctl(['backup', 'create', slowly, '--rate', '5']);
  t.match(refused, { code: 2, stderr: /--rate must be at least 64KiB per second, not 5/ });
  const startedMs = performance.now();
  const { id } = JSON.parse(await cluster.output('backup', 'create', slowly, '--rate', '64KiB/s', '-o', 'json'));
  const seconds = (performance.now() - startedMs) / 1000;
  const files = readdirSync(join(slowly, id)).filter((name) => name.startsWith('keys-'));
  const bytes = files.reduce((sum, name) => sum + gunzipSync(readFileSync(join(slowly, id, name))).length, 0);
  t.ok(bytes > 300_000 && bytes / seconds <= 65_536, `${bytes} bytes in ${seconds} s`);
});
