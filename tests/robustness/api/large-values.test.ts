/**
 * Goal: values of 1 MiB survive a nats-server whose `max_payload` is too low for them, and whatever cannot carry them says
 * so. Method: a real cluster whose server is restarted with a lower limit, and two routed servers with different limits.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectNats, type NatsConnection } from 'nats';
import t from '#tap';
import { bytes, connect } from '../../../src/client/sdk/index.js';
import { readyCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { freePort } from '../../support/free-port.js';
import { leafListen, startNatsServer } from '../../support/nats/nats-server.js';
import { digestOf, largeBuckets, largeValue } from '../../support/real-cluster/large-values.js';
import { untilMirror } from '../../support/real-cluster/mirror-status.js';
import { refusalWithoutResend } from '../../support/real-cluster/resent-writes.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const timeoutMs = 60_000;
const value = largeValue();
const names = largeBuckets.map(({ name }) => name);
const needs = /max_payload of \d{7} on/;
const tooLarge = { code: 'TOO_LARGE', happened: 'no', message: needs };

async function digestsIn(items: AsyncIterable<object>, count: number): Promise<readonly string[]> {
  const found: string[] = [];
  for await (const item of items) if ('value' in item && found.push(digestOf(item.value as Buffer)) === count) break;
  return found;
}

/** A consumer of a sharded bucket can meet the value already when it is created. */
async function refusalOfPull(nats: NatsConnection, bucket: string, key: string): Promise<string | undefined> {
  const sendRequest = (verb: string, body: object) =>
    nats.request(`$JS.API.CONSUMER.${verb}.KV_${bucket}.puller`, JSON.stringify(body), { timeout: timeoutMs });
  const config = { name: 'puller', ack_policy: 'none', filter_subject: `$KV.${bucket}.${key}` };
  const created = await sendRequest('CREATE', { stream_name: `KV_${bucket}`, config });
  const { error } = created.json<{ error?: { description: string } }>();
  return error?.description ?? (await sendRequest('MSG.NEXT', { batch: 1 })).headers?.description;
}

t.test('max_payload is lowered, and raised again', async (t) => {
  const natsConfig = (limit: string): string => `max_payload: ${limit}\nleafnodes { ${leafListen} }`;
  const cluster = await readyCluster(t, {
    shards: 1,
    inProcess: true,
    natsConfig: natsConfig('5MB'),
    settings: ({ leafAddress }) => ({
      buckets: largeBuckets,
      jetstreamDefault: true,
      jetstreamLeafServers: [`nats://${leafAddress}`],
    }),
  });
  const count = (id: string, words: string): number => cluster.logOf(id).split(words).length - 1;
  const served = (): number[] => cluster.nodeIds.map((id) => count(id, logLines.consumersServed));
  await until('every node delivers', () => served().every((times) => times > 0));
  const restartNats = async (limit: string) => {
    const before = served();
    await cluster.nats.stop();
    cluster.nats.reload(natsConfig(limit));
    await cluster.nats.start();
    await until('every node is back', () => served().every((times, at) => times > (before[at] as number)));
    await cluster.untilLed();
    return cluster.client();
  };
  const backups = join(cluster.directory, 'backups');
  const writer = await cluster.client();
  for (const name of names) for (const key of ['kept', 'spare']) await writer.put(name, key, value);
  await cluster.output('backup', 'create', backups);
  const exported = await cluster.output('export', '-b', 'leaderless');
  await writer.delete('leaderless', 'kept');
  t.equal((await cluster.kvctl(['import', '-b', 'leaderless', '-'], { input: exported })).code, 0);

  const client = await restartNats('1MB');
  const nats = await connectNats({ servers: cluster.nats.url });
  const store = await connect({ servers: cluster.nats.url, timeout: timeoutMs });
  t.teardown(async () => {
    await store.close();
    await nats.close();
  });
  for (const name of names) {
    await t.rejects(client.put(name, 'new', value), tooLarge, `${name}: put`);
    await t.rejects(client.get(name, 'kept'), tooLarge, `${name}: get`);
    await t.rejects(digestsIn(client.scan(name), 1), tooLarge, `${name}: scan`);
    await t.rejects(digestsIn(store.bucket(name, { codec: bytes }).watch(), 1), tooLarge, `${name}: watch`);
    t.same(await collect(Promise.resolve(store.bucket(name).keys())), ['kept', 'spare']);
    await client.put(name, 'spare', 'small');
    t.equal((await client.get(name, 'spare'))?.value.toString(), 'small');
    if (name === 'leaderless') continue;
    const kv = await nats.jetstream({ timeout: timeoutMs }).views.kv(name, { bindOnly: true });
    // NATS picks a node for each request, and the leader serves its own without a message.
    for (let times = 0; times < 3; times++) {
      await t.rejects(kv.get('kept'), { message: needs }, `${name}: JetStream get`);
      await t.rejects(collect(kv.history()), { message: needs }, `${name}: JetStream history`);
    }
    t.match(await refusalOfPull(nats, name, 'kept'), needs, `${name}: JetStream pull`);
    if (name === 'ordered') await t.rejects(kv.get('kept', { revision: 1 }), { message: needs });
  }
  await t.resolves(cluster.output('backup', 'create', join(cluster.directory, 'more')), 'a backup comes in parts');

  await cluster.signal('n3', 'SIGTERM');
  rmSync(cluster.dataDirectoryOf('n3'), { recursive: true });
  cluster.startNode('n3');
  await until('n3 has a snapshot', () => count('n3', '"msg":"installed a snapshot"') > 0);
  await until('n3 delivers', () => served().every((times) => times > 0));
  for (const id of cluster.nodeIds) t.ok(cluster.nodeOf(id).isRunning, `${id} runs`);

  const reader = await restartNats('5MB');
  for (const name of names) {
    t.equal(digestOf((await reader.get(name, 'kept'))?.value), digestOf(value), name);
    t.same(await digestsIn(reader.scan(name), 1), [digestOf(value)]);
  }
  const later = await connect({ servers: cluster.nats.url, timeout: timeoutMs });
  t.teardown(() => later.close());
  const changes = later.bucket('leaderless', { codec: bytes }).watch({ prefix: 'kept' });
  t.same(await digestsIn(changes, 1), [digestOf(value)]);
  await cluster.output('backup', 'restore', backups, 'leaderless', '--as', 'restored');
  t.equal(digestOf((await reader.get('restored', 'spare'))?.value), digestOf(value));

  const remotes = { source: { servers: [cluster.nats.url] } };
  const small = await readyCluster(t, { nodes: 1, shards: 1, inProcess: true, settings: { remotes } });
  t.match(
    (await small.kvctl(['backup', 'restore', backups])).stderr,
    needs,
    'a restore into a cluster with the default',
  );
  await small.output('mirror', 'create', 'copy', '--from', 'source', '--source', 'sharded');
  await untilMirror(small, 'copy', ({ problem = '' }) => needs.test(problem));
});

t.test('a node at a server with a lower max_payload replicates large values, but serves none', async (t) => {
  const [highPort, lowPort] = [await freePort(), await freePort()];
  const routed = (limit: string, port: number, other: number): string =>
    `max_payload: ${limit}\ncluster { name: "c", listen: "127.0.0.1:${port}", no_advertise: true, routes: ["nats://127.0.0.1:${other}"] }`;
  const low = await startNatsServer(routed('1MB', lowPort, highPort));
  t.teardown(() => low.stop());
  const natsConfig = routed('5MB', highPort, lowPort);
  const cluster = await readyCluster(t, {
    shards: 1,
    inProcess: true,
    natsConfig,
    settings: { buckets: largeBuckets, management: { leaders: 'spread' } },
  });
  const client = await cluster.client();
  // Until then the bootstrap may still need every node.
  await until('the cluster is healthy', async () => (await cluster.kvctl(['cluster', 'status'])).code === 0);
  await client.put('ordered', 'k', 'small');
  // Leadership always returns to the first replica, so that is the node to move.
  const preferred = (await client.map()).map.shards[0]?.replicas[0]?.nodeId as string;
  await cluster.signal(preferred, 'SIGTERM');
  await client.put('ordered', 'k', value);

  cluster.startNode(preferred, ['--nats', low.url]);
  await cluster.untilLed(({ leaders }) => leaders[0] === preferred);
  const put = () =>
    client.put('ordered', 'other', value).then(
      () => undefined,
      (error) => error,
    );
  t.match(await refusalWithoutResend(put), tooLarge);
  await t.rejects(client.get('ordered', 'k'), {
    ...tooLarge,
    message: /^the value has 1048576 bytes.* needs a max_payload/,
  });

  await cluster.signal(preferred, 'SIGTERM');
  t.equal(digestOf((await client.get('ordered', 'k'))?.value), digestOf(value));
  t.equal(await client.get('ordered', 'other'), undefined);
});
