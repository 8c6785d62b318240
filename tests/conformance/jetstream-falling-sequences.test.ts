/**
 * Goal: consumers of `@nats-io/jetstream` deliver an entry whose revision is not above the previous one, as the entries of
 * a sharded bucket and those after a restore may be.
 * From 3.5 on, its ordered pull consumer drops such a message, and must end with an error instead of missing it.
 * Method: a real cluster, in which nothing fails. Each reader ends with its expected values, with an error, or with its third reset.
 */
import { join } from 'node:path';
import { type ConsumerMessages, type Consumers, jetstream } from '@nats-io/jetstream';
import { jetstream as jetstream34 } from '@nats-io/jetstream-3.4';
import { connect, type NatsConnection } from '@nats-io/transport-node';
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { startRingraft } from '../support/jetstream-comparison/servers.js';
import { until } from '../support/until.js';

const timeout = 60_000;
const maxResets = 3;

const teardowns = new AsyncDisposableStack();
let cluster: Awaited<ReturnType<typeof startRingraft>>['cluster'];
let manager: Awaited<ReturnType<typeof startRingraft>>['manager'];
let store: Awaited<ReturnType<typeof cluster.client>>;
let nats: NatsConnection;
let consumers: Consumers;

test.before(async () => {
  const server = await startRingraft({ teardown: (end) => teardowns.defer(end) });
  ({ cluster, manager } = server);
  store = await cluster.client(timeout);
  nats = await connect({ servers: server.url });
  teardowns.defer(() => nats.close());
  ({ consumers } = jetstream(nats, { timeout }));
});
test.after.always(() => teardowns.disposeAsync());

type OpenReader = (stream: string) => Promise<ConsumerMessages>;

const openOrderedPull: OpenReader = async (stream) => (await consumers.get(stream)).consume();

const workingReaders: Readonly<Record<string, OpenReader>> = {
  'an ordered pull consumer of 3.4': async (stream) =>
    (await (await jetstream34(nats as never, { timeout }).consumers.get(stream)).consume()) as never,
  'an ordered push consumer': async (stream) => (await consumers.getPushConsumer(stream)).consume(),
  'a named pull consumer': async (stream) => {
    await manager.consumers.add(stream, { name: 'named', ack_policy: 'none', inactive_threshold: 600e9 });
    return (await consumers.get(stream, 'named')).consume();
  },
};

async function kvctl(...args: string[]): Promise<void> {
  const { code, stderr } = await cluster.kvctl(args);
  if (code !== 0) throw new Error(stderr);
}

let bucketCount = 0;

/** Creates a bucket, and a reader whose `gets` rejects once it has failed, or recreated its consumer too often. */
async function readNewBucket(open: OpenReader, ...flags: string[]) {
  const bucket = `bucket-${++bucketCount}`;
  await kvctl('bucket', 'create', bucket, ...flags);
  const messages = await open(`KV_${bucket}`);
  const values: string[] = [];
  let resets = 0;
  let failure: unknown;
  void (async () => {
    for await (const { type } of messages.status()) if (type === 'ordered_consumer_recreated') resets++;
  })();
  void (async () => {
    for await (const message of messages) values.push(message.string());
  })().catch((error: unknown) => {
    failure = error;
  });
  const gets = async (value: string): Promise<void> => {
    await until(
      `the reader gets ${value}`,
      () => values.includes(value) || failure !== undefined || resets >= maxResets,
    );
    if (!values.includes(value)) throw failure ?? new Error(`the consumer is recreated instead of delivering ${value}`);
  };
  return { bucket, values, gets, [Symbol.dispose]: () => messages.stop() };
}

const followsShardedBucket = (open: OpenReader) => async (t: ExecutionContext) => {
  using reader = await readNewBucket(open);
  const written: string[] = [];
  for (let previous = 0, hasFallen = false; !hasFallen;) {
    const key = `key-${written.length}`;
    const { revision } = await store.put(reader.bucket, key, key);
    written.push(key);
    hasFallen = revision <= previous;
    previous = revision;
    await reader.gets(key);
  }
  t.deepEqual(reader.values, written);
};

const followsRestore = (open: OpenReader) => async (t: ExecutionContext) => {
  using reader = await readNewBucket(open, '--kind=ordered');
  const { bucket } = reader;
  const directory = join(cluster.directory, bucket);
  await store.put(bucket, 'a', 'saved');
  await kvctl('backup', 'create', directory, '--bucket', bucket);
  await store.put(bucket, 'a', 'lost');
  await reader.gets('lost');
  await kvctl('backup', 'restore', directory, bucket, '--replace');
  await store.put(bucket, 'b', 'later');
  await reader.gets('later');
  t.deepEqual(reader.values, ['saved', 'lost', 'saved', 'later']);
};

for (const [reader, open] of Object.entries(workingReaders)) {
  test.serial(`${reader} follows a sharded bucket`, followsShardedBucket(open));
  test.serial(`${reader} follows an ordered bucket through a restore`, followsRestore(open));
}

const refusal = { code: 400, message: /requires rising sequences.*getPushConsumer/i };

test.serial('an ordered pull consumer is refused where the revisions of a sharded bucket fall', async (t) => {
  await t.throwsAsync(followsShardedBucket(openOrderedPull)(t), refusal);
});

test.serial('an ordered pull consumer is refused after a restore, and works when it is opened again', async (t) => {
  await t.throwsAsync(followsRestore(openOrderedPull)(t), refusal);
  const consumer = await consumers.get(`KV_bucket-${bucketCount}`);
  const messages = await Array.fromAsync(await consumer.fetch({ max_messages: 2, expires: timeout }));
  t.deepEqual(
    messages.map((message) => message.string()),
    ['saved', 'later'],
  );
});

test.serial('a fetch of an ordered pull consumer is refused too, and so is the next one', async (t) => {
  await kvctl('bucket', 'create', 'fetched');
  const { revision } = await store.put('fetched', 'key', 'v');
  const consumer = await consumers.get('KV_fetched', { opt_start_seq: revision + 1 });
  const fetchAll = async () => Array.fromAsync(await consumer.fetch({ max_messages: 1000, expires: timeout }));
  await t.throwsAsync(fetchAll, refusal);
  await until('the consumer is recreated', async () => (await consumer.info(true)).name.endsWith('_2'));
  await t.throwsAsync(fetchAll, refusal);
});
