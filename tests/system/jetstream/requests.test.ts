/**
 * Goal: raw JetStream requests get nats-server's defaults, fields and errors. Method: the same expectations hold for three
 * nodes and, if the installed nats-server is 2.15 or newer, for its own JetStream.
 */

import { connect, createInbox, headers as makeHeaders, type NatsConnection } from 'nats';
import t from '#tap';
import { startJetStream, startRingraft } from '../../support/jetstream-comparison/servers.js';
import { succeeded } from '../../support/nats/succeeded.js';
import { until } from '../../support/until.js';

type Headers = Record<string, string>;
type Json = ReturnType<typeof JSON.parse>;

const timeout = 60_000;

function doorOf(connection: NatsConnection, serverLog = (): string => '') {
  const optionsOf = (given: Headers) => {
    const headers = makeHeaders();
    for (const [name, value] of Object.entries(given)) headers.set(name, value);
    return { timeout, ...(Object.keys(given).length > 0 && { headers }) };
  };
  const send = (subject: string, body: string, headers: Headers) =>
    connection.request(subject, body, optionsOf(headers));
  const sendRequest = async (subject: string, body: object = {}, headers: Headers = {}): Promise<Json> =>
    (await send(`$JS.API.${subject}`, JSON.stringify(body), headers)).json();
  /** The sequence or the status of each response to a direct get, and after a slash the number of pending messages. */
  async function get(rest: string, query: object, mayRetry = true): Promise<string> {
    const reply = createInbox();
    const subscription = connection.subscribe(reply, { timeout });
    connection.publish(`$JS.API.DIRECT.GET.KV_${rest}`, JSON.stringify(query), { reply });
    const seen: string[] = [];
    for await (const { headers } of subscription) {
      // A JetStream request cannot name a timeout, and a busy machine can exceed the 4 s of a search, or cause an election.
      if (/^(TIMEOUT|NO_LEADER):/.test(headers?.description ?? '')) {
        t.comment(`${rest} ${JSON.stringify(query)}: ${headers?.description}\n${serverLog()}`);
        if (mayRetry) return get(rest, query, false);
      }
      const pending = headers?.get('Nats-Num-Pending');
      seen.push(`${headers?.code ? `(${headers.code})` : headers?.get('Nats-Sequence')}${pending && `/${pending}`}`);
      if (headers?.code || !pending) break;
    }
    return seen.join(' ');
  }
  return {
    connection,
    sendRequest,
    put: async (target: string, value: string, headers: Headers = {}): Promise<Json> =>
      (await succeeded(send(`$KV.${target}`, value, headers))).json(),
    tryPut: async (target: string, value: string, headers: Headers): Promise<Json> =>
      (await send(`$KV.${target}`, value, headers)).json(),
    create: (bucket: string, config: object = {}) =>
      sendRequest(`STREAM.CREATE.KV_${bucket}`, {
        name: `KV_${bucket}`,
        subjects: [`$KV.${bucket}.>`],
        max_msgs_per_subject: 5,
        allow_direct: true,
        allow_rollup_hdrs: true,
        allow_msg_ttl: true,
        ...config,
      }),
    consume: (bucket: string, name: string, config: object) =>
      sendRequest(`CONSUMER.CREATE.KV_${bucket}.${name}`, { stream_name: `KV_${bucket}`, config }),
    last: async (bucket: string, key: string) =>
      (await send(`$JS.API.DIRECT.GET.KV_${bucket}.$KV.${bucket}.${key}`, '', {})).headers,
    get,
  };
}

async function open({ url }: { readonly url: string }): Promise<NatsConnection> {
  const connection = await connect({ servers: url });
  t.teardown(() => connection.close());
  return connection;
}

const ringraft = await startRingraft(t);
const connection = await open(ringraft);
const { cluster } = ringraft;
const client = await cluster.client();
const ours = doorOf(connection, () => cluster.nodeIds.map((id) => cluster.logOf(id).slice(-2000)).join('\n'));
const isRecent = Number(connection.info?.version.split('.')[1]) >= 15;
const apis = { Ringraft: ours, ...(isRecent && { JetStream: doorOf(await open(await startJetStream(t))) }) };

const fieldsOf = (object: object): string => Object.keys(object).sort().join(' ');

for (const [server, { connection, sendRequest, put, tryPut, create, consume, last, get }] of Object.entries(apis)) {
  t.test(`${server}: a stream has the fields that strict clients know`, async (t) => {
    t.equal(fieldsOf(await create('b')), 'config created did_create state ts type');
    for (const key of ['a.1', 'a.2', 'b.1', 'a.1', 'c', 'a.2']) await put(`b.${key}`, 'v');
    const { cluster: _, ...info } = await sendRequest('STREAM.INFO.KV_b');
    t.equal(fieldsOf(info), 'config created limit offset state total ts type');
    const { compression, consumer_limits, metadata, duplicate_window } = info.config;
    const isOld = connection.info?.version.startsWith('2.9.');
    t.strictSame(
      [duplicate_window, compression, consumer_limits, metadata?.['_nats.req.level']],
      isOld ? [120e9, 'none', undefined, undefined] : [120e9, 'none', {}, '1'],
    );
    t.equal(fieldsOf(await sendRequest('STREAM.INFO.KV_missing')), 'error limit offset total type');
    t.equal(
      (await sendRequest('STREAM.CREATE.KV_b', info.config)).error,
      undefined,
      'its own configuration is no other',
    );
    t.has(await create('b', { storage: 'memory' }), { error: { code: 400, err_code: 10058 } });
    t.has(await sendRequest('STREAM.UPDATE.KV_b', { ...info.config, storage: 'memory' }), {
      error: { err_code: 10052 },
    });
    t.has(await create('odd', { storage: 'tape' }), { error: { err_code: 10025 } });
    const requiring = (level: string) => sendRequest('STREAM.INFO.KV_b', {}, { 'Nats-Required-Api-Level': level });
    t.strictSame([(await requiring('1')).error, (await requiring('99')).error.err_code], [undefined, 10185]);
  });

  t.test(`${server}: gets take wildcards, times and batches`, async (t) => {
    const time = (await last('b', 'c'))?.get('Nats-Time-Stamp');
    const sameTime = await get('b', { start_time: time });
    t.equal((await sendRequest('STREAM.MSG.GET.KV_b', { seq: Number(sameTime) })).message.time, time);
    for (const [query, expected] of [
      [{ last_by_subj: '$KV.b.*.1' }, '4'],
      [{ last_by_subj: '$KV.b.z.>' }, '(404)'],
      [{ next_by_subj: '$KV.b.*.1', seq: 2 }, '3'],
      [{ seq: 99 }, '(404)'],
      [{ start_time: '2001-01-01T01:00:00+01:00' }, '1'],
      [{ start_time: '2201-01-01T00:00:00Z' }, '(404)'],
      [{ batch: 2, next_by_subj: '$KV.b.a.>' }, '1/3 2/2 (204)/2'],
      [{ batch: 9, seq: 5 }, '5/1 6/0 (204)/0'],
      [{ batch: 9, seq: 1, max_bytes: 1 }, '1/5 (204)/5'],
      [{ multi_last: ['$KV.b.a.*', '$KV.b.c'] }, '4/2 5/1 6/0 (204)/0'],
      [{ multi_last: ['$KV.b.a.*'], up_to_seq: 3 }, '1/1 2/0 (204)/0'],
      [{ multi_last: ['$KV.b.>'], seq: 4, batch: 1 }, '4/2 (204)/2'],
      [{ multi_last: ['$KV.b.>'], up_to_time: '2001-01-01T00:00:00Z' }, '(404)'],
      [{}, '(408)'],
      [{ last_by_subj: '$KV.b.c', seq: 1 }, '(408)'],
    ] as const)
      t.equal(await get('b', query), expected, JSON.stringify(query));
    t.equal(await get('b.$KV.b.c', { seq: 1 }), '(408)', 'a body cannot get past the subject');
  });

  t.test(`${server}: a consumer has the defaults, every start, and 1,000 filters`, async (t) => {
    const info = await consume('b', 'plain', { description: '', filter_subjects: null, max_batch: -1 });
    const { metadata, ...config } = info.config;
    if (server === 'Ringraft') t.equal(metadata, undefined, 'nats.js could not send it back through nats-server 2.9');
    t.strictSame(config, {
      name: 'plain',
      deliver_policy: 'all',
      ack_policy: 'none',
      replay_policy: 'instant',
      max_deliver: -1,
      max_waiting: 512,
      inactive_threshold: 5e9,
      num_replicas: 0,
    });
    const counts = 'num_ack_pending num_pending num_redelivered num_waiting';
    t.equal(fieldsOf(info), `ack_floor config created delivered name ${counts} stream_name ts type`);
    const many = Array.from({ length: 1000 }, (_, at) => `$KV.b.${at % 2 === 0 ? 'a' : '*'}.${at}`);
    const starts = [
      [{ deliver_policy: 'last', filter_subject: '$KV.b.*.1' }, 1],
      [{ deliver_policy: 'last', filter_subject: '$KV.b.none' }, 0],
      [{ deliver_policy: 'by_start_time', opt_start_time: '2001-01-01T00:00:00Z' }, 6],
      [{ deliver_policy: 'by_start_time', opt_start_time: '2201-01-01T00:00:00Z' }, 0],
      [{ deliver_policy: 'last_per_subject', filter_subjects: many }, 3],
    ] as const;
    const names = starts.map((_, at) => `user:${at}`);
    for (const [at, [config, pending]] of starts.entries())
      t.has(await consume('b', `user:${at}`, { ...config, inactive_threshold: 600e9 }), { num_pending: pending });
    t.has(await consume('b', 'odd', { opt_start_seq: 4 }), { error: { err_code: 10094 } });
    await sendRequest('CONSUMER.DELETE.KV_b.plain');
    t.strictSame((await sendRequest('CONSUMER.NAMES.KV_b')).consumers, names);
    t.has(await sendRequest('CONSUMER.INFO.KV_missing.plain'), { error: { err_code: 10059 } });
  });

  t.test(`${server}: a push consumer repeats a message until it is acknowledged`, async (t) => {
    const subject = createInbox();
    const messages = connection.subscribe(subject, { timeout })[Symbol.asyncIterator]();
    const config = { deliver_subject: subject, filter_subject: '$KV.b.a.*', ack_policy: 'explicit' };
    await consume('b', 'acked', { ...config, ack_wait: 600e9, max_ack_pending: 1 });
    const seen: string[] = [];
    for (const response of ['-NAK', '+ACK', '+TERM', '']) {
      const { reply } = (await messages.next()).value;
      seen.push(reply.split('.').slice(-5, -2).join(' '));
      await connection.request(reply, response, { timeout });
    }
    t.strictSame(seen, ['1 1 1', '2 1 2', '1 2 3', '1 4 4'], 'the deliveries, the revision and the consumer sequence');
    await messages.next();
    t.has(await sendRequest('CONSUMER.INFO.KV_b.acked'), { num_ack_pending: 1, num_pending: 0 });
  });

  t.test(`${server}: the headers of a write have their effect`, async (t) => {
    const error = { code: 400, err_code: 10071, description: 'wrong last sequence: 5' };
    const expecting = { 'Nats-Expected-Last-Subject-Sequence': '18446744073709551615' };
    t.strictSame(await tryPut('b.c', 'v', expecting), { error, stream: 'KV_b', seq: 0 });
    t.has(await tryPut('b.c', 'v', { 'Nats-Rollup': 'some' }), { error: { err_code: 10111 } });
    t.has(await put('b.c', 'v', { 'Nats-Rollup': 'sub', 'Nats-Required-Api-Level': '1' }), { seq: 7 });
    t.equal(await get('b', { next_by_subj: '$KV.b.c' }), '7');
    await put('b.c', 'v', { 'Nats-TTL': '1h0m30s' });
    t.equal((await last('b', 'c'))?.get('Nats-TTL'), '1h0m30s');

    await create('short', { max_age: 1e9, max_msgs_per_subject: 1, subject_delete_marker_ttl: 600e9 });
    await put('short.kept', 'v', { 'Nats-TTL': 'never' });
    await put('short.usual', 'v');
    await until('the value expires', async () => (await last('short', 'usual'))?.has('Nats-Marker-Reason'));
    const ttls = ['kept', 'usual'].map(async (key) => (await last('short', key))?.get('Nats-TTL'));
    t.strictSame(await Promise.all(ttls), ['never', '10m0s']);
  });

  t.test(`${server}: creates, purges and expiries are delivered with their headers`, async (t) => {
    await create('marks', { max_msgs_per_subject: 1, subject_delete_marker_ttl: 600e9 });
    const subject = createInbox();
    const messages = connection.subscribe(subject, { timeout })[Symbol.asyncIterator]();
    await consume('marks', 'acked', { deliver_subject: subject, ack_policy: 'explicit', ack_wait: 600e9 });
    const next = async (): Promise<Headers> => {
      const { headers } = (await messages.next()).value;
      return Object.fromEntries(headers.keys().map((name: string) => [name, headers.get(name)]));
    };
    const creating = { 'Nats-Expected-Last-Subject-Sequence': '0', 'Nats-TTL': '1s' };
    const purging = { 'KV-Operation': 'PURGE', 'Nats-Rollup': 'sub', 'Nats-TTL': '1s' };
    await put('marks.purged', '', purging);
    await put('marks.created', 'v', creating);
    const expired = { 'Nats-Marker-Reason': 'MaxAge', 'Nats-Rollup': 'sub', 'Nats-TTL': '10m0s' };
    t.strictSame([await next(), await next(), await next()], [purging, creating, expired]);
    await until('the purge marker goes', async () => (await last('marks', 'purged'))?.code === 404);
    t.equal((await last('marks', 'created'))?.get('KV-Operation'), server === 'Ringraft' ? 'PURGE' : '');

    await create('floor', { subject_delete_marker_ttl: 600e9 });
    await put('floor.k', '', purging);
    t.match(
      (await last('floor', 'k'))?.get('Nats-TTL'),
      /^(600|10m0s)$/,
      'with a history, the marker TTL is the minimum',
    );
  });
}

t.test('a write cannot name other keys than that of its subject', async (t) => {
  t.has(await ours.tryPut('b.c', 'v', { 'Nats-Rollup': 'all' }), { error: { err_code: 10111 } });
  const expecting = { 'Nats-Expected-Last-Subject-Sequence': '3' };
  const other = { ...expecting, 'Nats-Expected-Last-Subject-Sequence-Subject': '$KV.b.b.1' };
  t.has(await ours.tryPut('b.c', 'v', other), { error: { err_code: 10003 } });
});

t.test('the subject of a get matches no more keys than a permission for it would', async (t) => {
  t.equal(await ours.get('b.$KV.b.*.2', {}), '6');
  // NATS lets a user with a permission for `*` publish to `>`.
  for (const subject of ['>', '$KV.>', '$KV.b.>', '$KV.b.>.2']) t.equal(await ours.get(`b.${subject}`, {}), '(400)');
  t.equal(await ours.get('b', { last_by_subj: '$KV.b.a.>' }), '6');
});

t.test('a get with wildcards omits a key with a line break', async (t) => {
  await ours.create('broken');
  for (const key of ['a', 'line\nbreak', 'b', 'last\nline']) await client.put('broken', key, 'v');
  t.equal(await ours.get('broken', { batch: 9, seq: 1 }), '1/1 3/0 (204)/0');
  t.equal(await ours.get('broken', { last_by_subj: '>' }), '3');
});

t.test('a batch ends at 4 MiB, and multi_last at 1,024 keys', async (t) => {
  await ours.create('large');
  // Unlike a JetStream write, the client's can wait for as long as a busy machine needs.
  for (const key of 'abcdefghij') await client.put('large', key, 'x'.repeat(500_000));
  t.match(await ours.get('large', { batch: 99, seq: 1 }), /^1\/9 .* 9\/1 \(204\)\/1$/);
  // The versions that fill the memory first are all superseded.
  for (const key of 'abcdefghi') await client.put('large', key, 'small');
  t.equal(await ours.get('large', { multi_last: ['>'], up_to_seq: 19, batch: 2 }), '10/9 11/8 (204)/8');
  await Promise.all(Array.from({ length: 1025 }, (_, at) => client.put('large', `many.${at}`, '')));
  t.equal(await ours.get('large', { multi_last: ['$KV.large.many.*'] }), '(413)');
  t.equal(await ours.get('large', { last_by_subj: '$KV.large.*' }), '19');
});

t.test('the bucket default is sharded, has true counts, and cannot be created with other settings', async (t) => {
  t.has(await ours.create('default'), { error: { err_code: 10058 } });
  for (const key of ['one', 'two', 'two', 'gone']) await ours.put(`default.${key}`, 'value');
  await ours.put('default.gone', '', { 'KV-Operation': 'DEL' });
  const counts = { messages: 2, num_subjects: 2, bytes: 16 };
  await until(
    'the keys are counted',
    async () => (await ours.sendRequest('STREAM.INFO.KV_default')).state.messages === 2,
  );
  t.has(await ours.create('default', { max_msgs_per_subject: 1 }), { state: counts });
  t.equal(await ours.get('default', { multi_last: ['>'] }), '(500)');
});
