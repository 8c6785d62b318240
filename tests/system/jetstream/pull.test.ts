/**
 * Goal: pull consumers answer as those of JetStream do, serve ordered and sharded buckets, and go on after a node or the
 * nats-server is gone.
 * Method: one script of bare pull requests against both kinds of server, and the ordered consumers of both release lines of
 * the JavaScript client against a real cluster.
 */

import { jetstream } from '@nats-io/jetstream';
import { jetstream as jetstream34 } from '@nats-io/jetstream-3.4';
import { Kvm } from '@nats-io/kv';
import { connect as connectNew } from '@nats-io/transport-node';
import { type Consumer, connect, createInbox, type Msg, type NatsConnection } from 'nats';
import t from '#tap';
import { collect } from '../../support/collect.js';
import { type ComparedServer, startJetStream, startRingraft } from '../../support/jetstream-comparison/servers.js';
import { succeeded } from '../../support/nats/succeeded.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

// An ordered consumer of nats 2 can leave its heartbeat interval running after it was stopped and its connection was
// closed. This process would then never exit.
const { setInterval: startInterval } = globalThis;
globalThis.setInterval = ((run: () => void, everyMs: number) =>
  startInterval(run, everyMs).unref()) as typeof setInterval;
t.teardown(() => {
  globalThis.setInterval = startInterval;
});

const [real, ours] = await Promise.all([startJetStream(t), startRingraft(t)]);
const { cluster } = ours;
const timeout = 60_000;
const ms = 1_000_000;
const reconnecting = { servers: ours.url, maxReconnectAttempts: -1, reconnectTimeWait: 100 };
const [old, current, toReal] = [
  await connect(reconnecting),
  await connectNew(reconnecting),
  await connect({ servers: real.url }),
];
t.teardown(async () => {
  await Promise.all([old, current, toReal].map((connection) => connection.close()));
});
const store = await cluster.client(timeout);
await store.admin.manage({ op: 'createBucket', name: 'sharded' });
await new Kvm(ours.manager.jetstream()).create('ordered', { history: 64 });
const buckets = ['ordered', 'sharded'];

/** A message or a status, without its time. */
function lineOf({ subject, reply = '', headers, data }: Msg): string {
  const lines = (headers?.keys() ?? []).sort().map((name) => `${name}=${headers?.get(name)}`);
  if (headers?.code) return [headers.code, headers.description, ...lines].join(' ');
  return [subject, reply.replace(/\.\d{19}\./, '.time.'), Buffer.from(data).toString(), ...lines].join(' ');
}

/** Bare requests for the consumers of one bucket. */
function consumersOf(nats: NatsConnection, bucket: string) {
  const sendRequest = async (verb: string, name: string, body?: object) => {
    const response = await nats.request(`$JS.API.CONSUMER.${verb}.KV_${bucket}.${name}`, body && JSON.stringify(body), {
      timeout,
    });
    return response.json<{ num_pending: number; num_waiting: number; error?: { err_code: number } }>();
  };
  const create = (name: string, more: object = {}) => {
    const config = { name, ack_policy: 'none', inactive_threshold: 600_000 * ms, ...more };
    return sendRequest('CREATE', name, { stream_name: `KV_${bucket}`, config });
  };
  /** Resolves with the first `count` responses, or without a count with all up to a status that ends the request. */
  const pull = async (
    name: string,
    body: object | string,
    count = Infinity,
    inbox = createInbox(),
  ): Promise<string[]> => {
    const subscription = nats.subscribe(inbox);
    const text = typeof body === 'string' ? body : JSON.stringify(body);
    nats.publish(`$JS.API.CONSUMER.MSG.NEXT.KV_${bucket}.${name}`, text, { reply: inbox.replace('*', 'one') });
    const lines: string[] = [];
    for await (const message of subscription) {
      if (lines.push(lineOf(message)) === count || (message.headers?.code ?? 0) > 100) break;
    }
    return lines;
  };
  const untilWaiting = (name: string, count: number) =>
    until(`${count} requests wait`, async () => (await sendRequest('INFO', name)).num_waiting === count);
  return { sendRequest, create, pull, untilWaiting };
}

async function transcriptOf({ manager }: ComparedServer, nats: NatsConnection): Promise<Record<string, unknown>> {
  const kv = await new Kvm(manager.jetstream()).create('script', { history: 5 });
  const { sendRequest, create, pull, untilWaiting } = consumersOf(nats, 'script');
  const seen: Record<string, unknown> = {};
  for (let at = 1; at <= 8; at++) await kv.put(`k${at % 3}`, `v${at}`);
  await kv.delete('k0');
  seen.pending = (await create('c', { max_waiting: 2 })).num_pending;
  seen.emptyBody = await pull('c', '', 1);
  seen.number = await pull('c', '2', 2);
  seen.wildcardInbox = await pull('c', { batch: 1 }, 1, `${createInbox()}.*`);
  seen.tooFewBytes = await pull('c', { batch: 5, max_bytes: 10 });
  seen.bytesOfTwo = await pull('c', { batch: 5, max_bytes: 150 });
  seen.rest = await pull('c', { batch: 10, no_wait: true });
  seen.nothing = await pull('c', { batch: 10, no_wait: true });
  seen.expired = await pull('c', { batch: 3, max_bytes: 500, expires: 100 * ms });
  seen.expiredWithoutWait = await pull('c', { batch: 3, no_wait: true, expires: 100 * ms });
  await kv.put('k1', 'acknowledged');
  seen.acknowledged = await pull('c', { batch: 3, no_wait: true });
  seen.heartbeat = await pull('c', { batch: 1, expires: timeout * ms, idle_heartbeat: 100 * ms }, 1);
  await until('the abandoned request is gone', async () => {
    await pull('c', { batch: 1, expires: ms });
    return (await sendRequest('INFO', 'c')).num_waiting === 0;
  });

  const first = pull('c', { batch: 2 }, 2);
  await untilWaiting('c', 1);
  const second = pull('c', { batch: 3 });
  await untilWaiting('c', 2);
  seen.third = await pull('c', { batch: 1 });
  for (const value of ['a', 'b', 'c']) await kv.put('k2', value);
  // Before 2.10, a request is filled before the next one gets anything.
  seen.shared = (await first).length;
  await until('the last one is delivered', async () =>
    JSON.stringify(await sendRequest('INFO', 'c')).includes('"consumer_seq":13'),
  );
  await sendRequest('DELETE', 'c');
  seen.deleted = (await second).at(-1);

  await create('limited', {
    max_batch: 2,
    max_bytes: 1000,
    max_expires: 500 * ms,
    headers_only: true,
    filter_subject: '$KV.script.k2',
  });
  seen.limits = [
    await pull('limited', { batch: 3 }),
    await pull('limited', { batch: 1, max_bytes: 1001 }),
    await pull('limited', { batch: 1, expires: timeout * ms }),
  ];
  seen.headersOnly = await pull('limited', { batch: 1 }, 1);
  seen.rareHeartbeat = await pull('limited', { batch: 1, expires: 200 * ms, idle_heartbeat: 150 * ms });
  await create('push', { deliver_subject: '_INBOX.nobody' });
  seen.push = await pull('push', { batch: 1 });
  seen.pushSettings = [
    (await create('x', { idle_heartbeat: 1000 * ms })).error,
    (await create('x', { flow_control: true })).error,
  ];
  await create('brief', { inactive_threshold: 100 * ms });
  seen.inactive = await until('it expires', async () => (await sendRequest('INFO', 'brief')).error?.err_code);
  return seen;
}

/** The requests with which basis-company/nats (PHP) and gnat (Elixir) create, list and watch a bucket. */
async function transcriptOfPhpAndElixir(nats: NatsConnection): Promise<Record<string, unknown>> {
  type Response = { name: string; num_ack_pending: number; config?: object; error?: object };
  const call = async (subject: string, body: object, reply = createInbox()) =>
    (await nats.request(`$JS.API.${subject}`, JSON.stringify(body), { timeout, noMux: true, reply })).json<Response>();
  const create = (subject: string, config: object, reply?: string) =>
    call(`CONSUMER.${subject}`, { stream_name: 'KV_users', config: { deliver_policy: 'all', ...config } }, reply);
  const { pull } = consumersOf(nats, 'users');
  const acknowledge = (line = '', text = '+ACK') =>
    nats.request(line.split(' ')[1]?.replace('time', '1') ?? '', text, { timeout });
  const seen: Record<string, unknown> = {};
  const stream = { name: 'KV_users', subjects: ['$KV.users.*'], max_msgs_per_subject: 1, discard: 'new' };
  seen.created = [
    (await call('STREAM.CREATE.KV_users', stream)).error,
    (await call('STREAM.CREATE.KV_users', stream)).error,
  ];
  for (const key of ['a', 'b', 'c']) await succeeded(nats.request(`$KV.users.${key}`, key, { timeout }));

  await create(
    'CREATE.KV_users.php',
    { name: 'php', ack_policy: 'explicit', inactive_threshold: timeout * ms },
    '_REQS.client.1',
  );
  const pullAsPhp = async (body: object) => (await pull('php', { batch: 1, ...body }, 1, 'handler.client'))[0];
  const listed = [await pullAsPhp({}), await pullAsPhp({}), await pullAsPhp({})];
  for (const line of [listed[0], listed[2]]) await acknowledge(line);
  seen.php = [...listed, await pullAsPhp({ expires: 100 * ms })];
  seen.unacknowledged = (await call('CONSUMER.INFO.KV_users.php', {})).num_ack_pending;
  await acknowledge(listed[1], '-NAK');
  // The number of pending messages of a redelivery differs between versions of nats-server.
  seen.redelivered = (await pullAsPhp({}))?.split('.time.')[0];

  const pager = { name: 'pager', ack_policy: 'all', max_ack_pending: 2, inactive_threshold: timeout * ms };
  await create('CREATE.KV_users.pager', pager);
  const page = await pull('pager', { batch: 2, no_wait: true }, 2);
  await acknowledge(page[1]);
  seen.elixir = [
    page,
    await pull('pager', { batch: 2, no_wait: true }),
    await pull('pager', { batch: 2, no_wait: true }),
  ];

  const watcher = nats.subscribe(createInbox(), { max: 4 });
  const durable = {
    durable_name: 'watcher',
    deliver_subject: watcher.getSubject(),
    ack_policy: 'none',
    max_deliver: 1,
  };
  seen.watcher = (await create('DURABLE.CREATE.KV_users.watcher', { ...durable, max_ack_pending: -1 })).name;
  await succeeded(nats.request('$KV.users.d', 'd', { timeout }));
  seen.watched = (await collect(watcher)).map(({ subject }) => subject);
  seen.unwatched = (await call('CONSUMER.DELETE.KV_users.watcher', {})).error;
  return seen;
}

t.test('the requests of the PHP and Elixir clients get the answers of JetStream', async (t) => {
  const [expected, actual] = await Promise.all([transcriptOfPhpAndElixir(toReal), transcriptOfPhpAndElixir(old)]);
  t.match(expected, { php: [/ a$/, / b$/, / c$/, /^408/], unacknowledged: 1, watcher: 'watcher' });
  for (const step in expected) t.strictSame(actual[step], expected[step], step);
});

t.test(
  'only the watch of the Elixir client may be durable, and only the PHP client may pull to its inbox',
  async (t) => {
    const errorOf = async (rest: string, config: object) => {
      const body = JSON.stringify({ config: { durable_name: 'd', deliver_subject: createInbox(), ...config } });
      const response = await old.request(`$JS.API.CONSUMER.DURABLE.CREATE.KV_ordered${rest}`, body, { timeout });
      return response.json<{ error?: { err_code: number } }>().error?.err_code;
    };
    t.equal(await errorOf('.d', { ack_policy: 'explicit' }), 10012);
    t.equal(await errorOf('.d', { deliver_subject: undefined }), 10012);
    t.equal(await errorOf('.d', { durable_name: undefined }), 10003);
    t.equal(await errorOf('.d', { filter_subject: '$KV.sharded.>' }), 10003);
    for (const rest of ['', '.other', '.d.more']) t.equal(await errorOf(rest, {}), 10003, rest);
    const { create, pull } = consumersOf(old, 'ordered');
    await create('private');
    t.match(await pull('private', { batch: 1 }, 1, 'handler.client'), [/^400 /]);
  },
);

t.test('bare pull requests get the messages and statuses that JetStream sends', async (t) => {
  const [expected, actual] = await Promise.all([transcriptOf(real, toReal), transcriptOf(ours, old)]);
  t.match(expected.bytesOfTwo, [/ v5$/, / v6$/, /^409 Message Size Exceeds MaxBytes/]);
  for (const step in expected) t.strictSame(actual[step], expected[step], step);
});

const orderedConsumers = {
  'nats 2': (bucket: string, filter: string, options = { timeout }) =>
    old.jetstream(options).consumers.get(`KV_${bucket}`, { filterSubjects: `$KV.${bucket}.${filter}` }),
  '@nats-io/jetstream 3.4': async (bucket: string, filter: string, options = { timeout }) =>
    (await jetstream34(current as never, options).consumers.get(`KV_${bucket}`, {
      filter_subjects: `$KV.${bucket}.${filter}`,
    })) as unknown as Consumer,
  '@nats-io/jetstream': async (bucket: string, filter: string, options = { timeout }) =>
    (await jetstream(current, options).consumers.get(`KV_${bucket}`, {
      filter_subjects: `$KV.${bucket}.${filter}`,
    })) as unknown as Consumer,
};

for (const bucket of buckets) {
  t.test(`${bucket} bucket: a request that does not wait sees every acknowledged write`, async (t) => {
    const { create, pull } = consumersOf(old, bucket);
    await create('now', { deliver_policy: 'new', filter_subject: `$KV.${bucket}.now.*` });
    for (let at = 0; at < 10; at++) {
      await store.put(bucket, 'unwatched', 'x');
      t.same(await pull('now', { batch: 2, no_wait: true }), ['404 No Messages']);
      await store.put(bucket, `now.${at}`, 'x');
      t.match(await pull('now', { batch: 2, no_wait: true }), [`.now.${at} `, /^408 .*Messages=1$/]);
    }
  });

  t.test(`${bucket} bucket: ordered consumers fetch and consume many pages`, async (t) => {
    const keys = Array.from({ length: 300 }, (_, at) => `many.${at}`);
    await store.putMany(
      bucket,
      keys.map((key) => [key, key.padEnd(3000)] as const),
    );
    for (const [client, open] of Object.entries(orderedConsumers)) {
      const fetching = await open(bucket, 'many.*');
      const fetched = [await fetching.next(), ...(await collect(fetching.fetch({ max_messages: keys.length - 1 })))];
      t.same(fetched.map((message) => message?.string().trim()).sort(), keys.toSorted(), client);
      t.ok(fetched.every((message, at) => message?.info.pending === keys.length - 1 - at));
      const consumed: string[] = [];
      for await (const { subject } of await (await open(bucket, 'many.*')).consume({ max_bytes: 50_000 })) {
        if (consumed.push(subject) === keys.length) break;
      }
      t.same(
        consumed,
        fetched.map((message) => message?.subject),
        `${client}, by bytes`,
      );
    }
  });
}

t.test('ordered bucket: a push consumer waits for a stopped reader, which then misses nothing', async (t) => {
  const received: Msg[] = [];
  const deliverSubject = createInbox();
  const subscription = old.subscribe(deliverSubject, { callback: (_, message) => void received.push(message) });
  const push = { deliver_subject: deliverSubject, flow_control: true, idle_heartbeat: 200 * ms };
  const { create } = consumersOf(old, 'ordered');
  const { num_pending: count } = await create('stopped', { ...push, filter_subject: '$KV.ordered.many.*' });
  const entries = (): Msg[] => received.filter(({ subject }) => subject.startsWith('$KV.'));
  await until('the consumer asks again', () => received.length - entries().length >= 3);
  t.ok(entries().length * 3000 <= 512 * 1024, `${entries().length} of ${count} values`);
  for (const value of ['first', 'second']) await store.put('ordered', 'many.late', value);
  await until('all is delivered', () => {
    received.findLast(({ reply }) => reply?.startsWith('$JS.FC.'))?.respond();
    return entries().length === count + 2;
  });
  t.same(
    entries()
      .slice(count)
      .map((message) => message.string()),
    ['first', 'second'],
  );
  subscription.unsubscribe();
});

t.test('a consumer that is created again replaces the first, on whichever node', async (t) => {
  const { create, pull } = consumersOf(old, 'ordered');
  for (let times = 0; times < 9; times++) {
    await create('again', { filter_subject: '$KV.ordered.now.0' });
    t.match(await pull('again', { batch: 5, no_wait: true }), ['.now.0 ', /^408 .*Messages=4$/]);
  }
});

/**
 * `consume` of nats 2 begins a further reset while one waits for a killed node. The first then ends last, with its old start
 * sequence, and the client repeats messages. It does so with JetStream too.
 */
function withoutOverlappingResets(consumer: Consumer): Consumer {
  const reset = Reflect.get(consumer, 'reset') as (...given: unknown[]) => Promise<void>;
  let running: Promise<void> | undefined;
  const resetOnce = (...given: unknown[]): Promise<void> =>
    (running ??= reset.apply(consumer, given).finally(() => {
      running = undefined;
    }));
  return Object.assign(consumer, { reset: resetOnce });
}

t.test('ordered consumers miss nothing while nodes and the nats-server go', async (t) => {
  const briefly = { expires: 1000 };
  const readers: { readonly title: string; readonly bucket: string; readonly values: string[] }[] = [];
  const stops: (() => unknown)[] = [];
  for (const bucket of buckets) {
    for (const [client, open] of Object.entries(orderedConsumers)) {
      // This client requires rising revisions. That open fault is in tests/conformance/jetstream-falling-sequences.test.ts.
      if (bucket === 'sharded' && client === '@nats-io/jetstream') continue;
      const [consumed, fetched]: [string[], string[]] = [[], []];
      readers.push(
        { title: `${client} consumes`, bucket, values: consumed },
        { title: `${client} fetches`, bucket, values: fetched },
      );
      // A client waits for its whole timeout if a killed node had its request.
      const openReader = (filter: string) =>
        until('the consumer is open', () => open(bucket, filter, { timeout: 5000 }));
      const consuming = await openReader('step.*');
      const messages = await (client === 'nats 2' ? withoutOverlappingResets(consuming) : consuming).consume({
        ...briefly,
        callback: (message) => void consumed.push(message.string()),
      });
      const fetching = await openReader('step.>');
      let isFetching = true;
      // After a failure, this client creates a consumer for every call, and that of a sharded bucket starts over. So a
      // call must have space for all keys, as docs/internals/jetstream.md says.
      const needsBatch = bucket === 'sharded' && client.startsWith('@nats-io');
      const take = async () =>
        needsBatch ? collect(fetching.fetch({ ...briefly, max_messages: 100 })) : [await fetching.next({ ...briefly })];
      const loop = (async () => {
        // As with JetStream, the fetch during a failure may throw.
        while (isFetching) {
          const startedMs = performance.now();
          for (const message of await take().catch(() => [])) if (message?.data.length) fetched.push(message.string());
          // A client abandons a request 50 ms after its expiry, and drops a message that is on its way. As with
          // JetStream, it notices the gap only by the next message.
          if (performance.now() - startedMs > briefly.expires + 45)
            await until('another message is stored', () => store.put(bucket, 'step.after.timeout', ''));
        }
      })();
      stops.push(() => {
        isFetching = false;
        messages.stop();
        return loop;
      });
    }
  }
  t.teardown(async () => void (await Promise.all(stops.map((stop) => stop()))));
  const written: string[] = [];
  const write = async (value: string): Promise<void> => {
    for (const bucket of buckets) await store.put(bucket, `step.${written.length}`, value);
    written.push(value);
    for (const { title, bucket, values } of readers)
      await until(`${title} ${value} in the ${bucket} bucket`, () => written.every((each) => values.includes(each)));
  };
  await write('the start');
  for (const id of cluster.nodeIds) {
    await cluster.signal(id, id === 'n1' ? 'SIGTERM' : 'SIGKILL');
    await write(`the end of ${id}`);
    cluster.startNode(id);
    await cluster.untilLogged(id, logLines.consumersServed);
    await cluster.untilLed();
  }
  await cluster.nats.stop();
  await cluster.nats.start();
  await write('a restart of nats-server');
  for (const { title, bucket, values } of readers)
    if (bucket === 'ordered') t.same(values, written, `${title} each change once`);
});
