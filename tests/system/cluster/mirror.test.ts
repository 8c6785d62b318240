/**
 * Goal: a mirror follows a bucket of another cluster across the death of the following node, and is promoted without
 * losing data. Method: two real clusters, each with its own NATS, and a concurrent writer.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import type { RingraftClient } from '../../../src/client/core/index.js';
import { readyCluster } from '../../support/cluster.js';
import { isFollowing, untilMirror } from '../../support/real-cluster/mirror-status.js';
import { until } from '../../support/until.js';

const keys = 300;
const writerPauseMs = 10;

async function contentOf(client: RingraftClient, bucket: string) {
  const found: Record<string, string> = {};
  for await (const { key, value } of client.scan(bucket)) found[key.toString()] = value.toString();
  return found;
}

t.test('a mirror follows, survives its node, and is complete when promoted', async (t) => {
  const paris = await readyCluster(t, { inProcess: true, nodes: 1, shards: 2 });
  const oslo = await readyCluster(t, {
    inProcess: true,
    shards: 3,
    settings: { remotes: { paris: { servers: [paris.nats.url] } } },
  });
  const [source, target] = [await paris.client(), await oslo.client()];
  await source.putMany(
    'default',
    Array.from({ length: keys }, (_, at): [string, string] => [`old/${at}`, `${at}`]),
  );

  const made = await oslo.kvctl(['mirror', 'create', 'orders', '--from', 'paris', '--source', 'default']);
  t.equal(made.code, 0, made.stderr);
  await untilMirror(oslo, 'orders', isFollowing);
  t.same(await contentOf(target, 'orders'), await contentOf(source, 'default'));

  const refused = await target.put('orders', 'mine', '1').catch((error) => error);
  t.match(refused, { code: 'BAD_REQUEST', happened: 'no' });
  t.match(refused.message, /read-only mirror of bucket default of paris/);
  const work = { do: [{ op: 'put', key: 'mine', value: '1' }] } as const;
  t.match(await target.transact('orders', work).catch((error) => error), { code: 'BAD_REQUEST' });

  let isOver = false;
  let written = 0;
  const writer = (async () => {
    for (; !isOver; written++) {
      const key = `old/${written % keys}`;
      if (written % 5 === 0) await source.delete('default', key);
      else await source.put('default', key, `new ${written}`, written % 7 === 0 ? { ttlMs: 600_000 } : {});
      await sleep(writerPauseMs);
    }
  })();
  t.teardown(() => {
    isOver = true;
  });
  const { node } = await untilMirror(oslo, 'orders', (mirror) => isFollowing(mirror) && mirror.changes > keys);
  await oslo.signal(node, 'SIGKILL');
  await untilMirror(oslo, 'orders', (mirror) => isFollowing(mirror) && mirror.node !== node);
  const writtenBefore = written;
  await until('more is written', () => written > writtenBefore + 20);
  isOver = true;
  await writer;

  const promoted = await oslo.kvctl(['mirror', 'promote', 'orders']);
  t.equal(promoted.code, 0, promoted.stderr);
  t.match(promoted.stdout.toString(), 'it has all that its source had');
  t.same(await contentOf(target, 'orders'), await contentOf(source, 'default'), `after ${written} writes`);
  await target.put('orders', 'mine', '1');
  await source.put('default', 'theirs', '1');
  // Nothing signals a change that never arrives. A follower would have applied it by then.
  await sleep(1500);
  t.equal(await target.get('orders', 'theirs'), undefined, 'it follows no more');
});
