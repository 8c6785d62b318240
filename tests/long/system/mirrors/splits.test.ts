/**
 * Goal: mirrors lose and repeat no change when the shards of their cluster are split, even if the node crashes meanwhile.
 * Method: two real clusters. The source is written throughout, and at the end both have the same keys and versions.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import { readyCluster } from '../../../support/cluster.js';
import { isFollowing, untilMirror } from '../../../support/real-cluster/mirror-status.js';
import { until } from '../../../support/until.js';

const buckets = ['plain', 'ordered'];

/** Only the mirror of an ordered bucket has the revisions of its source. */
async function contentOf(client: DirectClient, bucket: string): Promise<string[]> {
  const found: string[] = [];
  for await (const { key, value, revision } of client.scan(bucket))
    found.push(`${key}=${value}${bucket === 'ordered' ? `@${revision}` : ''}`);
  return found.sort();
}

t.test('mirrors follow a busy source across splits and a crash, and are promoted', async (t) => {
  const paris = await readyCluster(t, { nodes: 1, shards: 1 });
  const oslo = await readyCluster(t, { nodes: 1, shards: 1 });
  const [source, target] = [await paris.client(), await oslo.client()];
  await paris.output('bucket', 'create', 'plain');
  await paris.output('bucket', 'create', 'ordered', '--kind', 'ordered');
  for (const bucket of buckets) await oslo.output('mirror', 'create', bucket, '--from', paris.nats.url);

  // Most keys are written once, so that no later write makes up for a lost one.
  let rounds = 0;
  let isWriting = true;
  const write = async (bucket: string): Promise<void> => {
    await source.put(bucket, `k${rounds}`, `${rounds}`);
    await source.put(bucket, `hot${rounds % 7}`, `${rounds}`);
    if (rounds % 3 === 2) await source.delete(bucket, `k${rounds - 2}`);
  };
  const writing = (async () => {
    for (; isWriting; rounds++) await Promise.all([...buckets.map(write), sleep(20)]);
  })();
  t.teardown(() => {
    isWriting = false;
  });
  const untilCopied = async (): Promise<void> => {
    const key = `k${3 * Math.ceil(rounds / 3) + 10}`;
    for (const bucket of buckets) await until(`${bucket} has ${key}`, () => target.get(bucket, key));
  };

  await untilCopied();
  await oslo.output('cluster', 'grow-shards', '3');
  await untilCopied();
  await target.admin.manage({ op: 'settings', set: { minShards: 8 } });
  await until('further splits have begun', async () => (await target.map()).map.shards.length > 3);
  await oslo.signal('n1', 'SIGKILL');
  oslo.startNode('n1');
  await oslo.untilLed(({ map, leaders }) => map.shards.length === 8 && !leaders.includes(null));
  await untilCopied();
  isWriting = false;
  await writing;

  for (const bucket of buckets) {
    await untilMirror(oslo, bucket, isFollowing);
    t.match(await oslo.output('mirror', 'promote', bucket), /it has all/);
    t.strictSame(await contentOf(target, bucket), await contentOf(source, bucket), bucket);
  }
  const fence = (await source.put('plain', 'last', '')).revision;
  for (let at = 0; at < 32; at++) t.ok((await target.put('plain', `k${at}`, '')).revision > fence);
  t.equal((await target.put('ordered', 'last', '')).revision, (await source.put('ordered', 'last', '')).revision);
});
