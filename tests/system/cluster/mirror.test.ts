/**
 * Goal: a mirror follows a bucket of another cluster across the death of the following node, and is promoted without
 * losing data. Method: two real clusters, each with its own NATS, and a concurrent writer.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectNats } from '@nats-io/transport-node';
import t from '#tap';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { connect } from '../../../src/client/sdk/index.js';
import { readyCluster, type TestCluster } from '../../support/cluster.js';
import { isFollowing, untilMirror } from '../../support/real-cluster/mirror-status.js';
import { until } from '../../support/until.js';

const keys = 300;
const writerPauseMs = 10;

async function contentOf(client: DirectClient, bucket: string) {
  const found: Record<string, string> = {};
  for await (const { key, value } of client.scan(bucket)) found[key.toString()] = value.toString();
  return found;
}

/** What each kind of read of `orders` says about itself, through both clients, the NATS API and kvctl. */
async function staleFlagsOf(cluster: TestCluster): Promise<Record<string, unknown>> {
  const flags: Record<string, unknown> = {};
  const [servers, key] = [[cluster.nats.url], 'same'];
  for (const [name, login] of Object.entries({ direct: { config: cluster.configPath }, application: {} })) {
    await using store = await connect({ ...login, servers, timeout: '60s' });
    const orders = store.bucket('orders');
    for (const consistency of [undefined, 'linearizable', 'lease', 'quorum'] as const)
      flags[`${name} get ${consistency}`] = (await orders.get(key, { consistency }))?.maybeStale;
    flags[`${name} getMany`] = (await orders.getMany([key, 'none']))[0]?.maybeStale;
    flags[`${name} getTogether`] = (await orders.getTogether([key, 'none', 'other']))[0]?.maybeStale;
    flags[`${name} transaction`] = (await orders.transaction().get(key).run()).results[0]?.maybeStale === true;
  }
  const nats = await connectNats({ servers });
  const request = async (operation: string, body: object) =>
    (await nats.request(`kv.${operation}.orders`, JSON.stringify(body), { timeout: 60_000 })).json<ApiResponse>();
  for (const operation of ['get', 'exists', 'ttl', 'history'])
    flags[operation] = (await request(operation, { key })).stale;
  for (const operation of ['scan', 'count']) flags[operation] = (await request(operation, {})).stale;
  flags.find = (await request('find', { where: { seat: 1 } })).stale;
  flags.absent = (await request('exists', { key: 'none' })).stale;
  flags.txn = (await request('txn', JSON.parse(`{"then":[{"op":"get","key":"${key}"}]}`))).results?.[0]?.stale === true;
  flags.header =
    (await nats.request(`kv.get.orders.${key}`, '', { timeout: 60_000 })).headers?.get('Kv-Stale') === 'true';
  await nats.close();
  flags.kvctl = JSON.parse(await cluster.output('-b', 'orders', 'get', key, '-o', 'json')).maybeStale;
  return flags;
}

type ApiResponse = { readonly stale?: boolean; readonly results?: readonly ApiResponse[] };

const namesWithout = (expected: boolean, flags: object): readonly string[] =>
  Object.entries(flags).flatMap(([name, flag]) => (flag === expected ? [] : name));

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
  await source.put('default', 'same', '{"seat":1}');

  const made = await oslo.kvctl(['mirror', 'create', 'orders', '--from', 'paris', '--source', 'default']);
  t.equal(made.code, 0, made.stderr);
  await untilMirror(oslo, 'orders', isFollowing);
  t.same(await contentOf(target, 'orders'), await contentOf(source, 'default'));
  await oslo.output('bucket', 'index', 'orders', 'seat', '$.seat');
  t.same(namesWithout(true, await staleFlagsOf(oslo)), [], 'every read of a mirror may be stale');
  await t.rejects(target.get('orders', 'same', { consistency: 'one', maxStalenessMs: 60_000 }), {
    code: 'BAD_REQUEST',
  });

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
  await until('its reads are no longer stale', async () => namesWithout(false, await staleFlagsOf(oslo)).length === 0);
  await target.put('orders', 'mine', '1');
  await source.put('default', 'theirs', '1');
  // Nothing signals a change that never arrives. A follower would have applied it by then.
  await sleep(1500);
  t.equal(await target.get('orders', 'theirs'), undefined, 'it follows no more');
});
