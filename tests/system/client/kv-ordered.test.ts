/**
 * Goal: an ordered bucket of `ringraft/kv` has JetStream's revisions, markers, history and watches.
 * Method: one program runs with `@nats-io/kv` over real JetStream and with `ringraft/kv` over a real node, and all that it
 * sees is compared. The rest checks what JetStream has no counterpart for.
 */
import { jetstream } from '@nats-io/jetstream';
import { Kvm as NatsKvm } from '@nats-io/kv';
import { connect, headers } from '@nats-io/transport-node';
import t from '#tap';
import { type KV, type KvEntry, Kvm, type KvWatchOptions } from '../../../src/client/nats-kv/index.js';
import { connect as connectStore } from '../../../src/client/sdk/index.js';
import { readyCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { startJetStream } from '../../support/jetstream-comparison/servers.js';
import { until } from '../../support/until.js';

const [real, cluster] = await Promise.all([
  startJetStream(t),
  readyCluster(t, { inProcess: true, nodes: 1, shards: 2 }),
]);
const [theirs, nats] = await Promise.all([connect({ servers: real.url }), connect({ servers: cluster.nats.url })]);
t.teardown(() => Promise.all([theirs.close(), nats.close()]));
const kvm = new Kvm(nats);
const timeout = 60_000;

const brief = (entry: KvEntry | null): string =>
  entry === null ? 'none' : `${entry.revision} ${entry.operation} ${entry.key} ${entry.value.length}`;
const historyOf = async (kv: KV): Promise<readonly string[]> => (await collect(kv.history())).map(brief);

/** Starts a watch. The result reads its entries up to a revision. */
async function watch(kv: KV, options: KvWatchOptions): Promise<(last: number) => Promise<readonly KvEntry[]>> {
  const entries = await kv.watch(options);
  return async (last) => {
    const seen: KvEntry[] = [];
    for await (const entry of entries) {
      seen.push(entry);
      if (entry.revision >= last) break;
    }
    return seen;
  };
}

async function program(kv: KV): Promise<Readonly<Record<string, unknown>>> {
  const failure = (call: Promise<unknown>) => call.catch(({ code, message }) => `${code} ${message}`);
  const writes: unknown[] = [];
  for (const value of ['1', '22', '333', '4444']) writes.push(await kv.put('x.a', value));
  writes.push(await kv.put('x.b', '1'), await kv.delete('x.b'), await kv.put('y.c', '1'), await kv.purge('y.c'));
  writes.push(await kv.delete('y.never'), await failure(kv.put('x.b', '', { previousSeq: 0 })));
  writes.push(await failure(kv.create('x.a', '')), await failure(kv.delete('x.b', { previousSeq: 5 })));
  writes.push(await kv.put('y.d', '1'), await kv.delete('y.d'));
  const gets: string[] = [];
  for (const key of ['x.a', 'x.b', 'y.c', 'y.never', 'absent']) {
    for (const revision of [0, 1, 3, 5, 6, 7, 8, 99]) gets.push(brief(await kv.get(key, { revision })));
  }
  const histories = [];
  for (const key of ['>', 'x.*', '*.c', 'x.b', 'absent'])
    histories.push((await collect(kv.history({ key }))).map((entry) => `${brief(entry)}, ${entry.delta} follow`));
  const keys = (await collect(kv.keys())).sort();
  const counts = [(await kv.status()).values];
  counts.push((await kv.purgeDeletes()).purged, (await kv.status()).values);
  const trimmed = await historyOf(kv);

  const options: KvWatchOptions[] = [
    ...([{}, { include: 'history' }, { include: 'updates' }, { ignoreDeletes: true }, { key: 'x.*' }] as const),
    ...[1, 4, 7, 12].map((resumeFromRevision) => ({ resumeFromRevision })),
    { resumeFromRevision: 3, key: 'x.a' },
  ];
  const watches = [];
  for (const option of options) watches.push(await watch(kv, option));
  writes.push(await kv.update('x.b', 'back', 6), await kv.delete('y.e'), await kv.create('y.e', 'new'));
  writes.push(await kv.purge('y.e'), await kv.put('x.a', 'last'));
  const watched = [];
  // Revisions 13 and 14 are gone after the purge, so whether a watcher sees them depends on its speed.
  for (const upTo of watches)
    watched.push((await upTo(16)).filter(({ revision }) => revision < 13 || revision > 14).map(brief));
  const { created } = (await kv.get('y.e')) as KvEntry;
  // `@nats-io/kv` keeps a marker of the current millisecond.
  await until('a millisecond has passed', () => Date.now() > created.getTime() + 2);
  counts.push((await kv.purgeDeletes(0)).purged, (await kv.status()).values);
  return { writes, gets, histories, keys, counts, trimmed, watched };
}

t.test('a program sees the same as with JetStream', async (t) => {
  const kv = await kvm.create('same', { history: 3, kind: 'ordered', timeout });
  const startedMs = Date.now();
  const seen = await program(kv);
  const { counts, ...expected } = await program(
    (await new NatsKvm(jetstream(theirs)).create('same', { history: 3, timeout })) as never,
  );
  // `purgeDeletes` of `@nats-io/kv` also removes x.b, which was written again after its deletion.
  t.same(counts, [9, 2, 7, 6, 3]);
  t.same(seen, { ...expected, counts: [9, 2, 7, 4, 5] });
  t.same(await historyOf(kv), ['3 PUT x.a 3', '4 PUT x.a 4', '6 DEL x.b 0', '12 PUT x.b 4', '16 PUT x.a 4']);
  const times = [
    await kv.get('x.b', { revision: 6 }),
    (await collect(kv.history({ key: 'x.b' })))[0],
    (await (await watch(kv, { resumeFromRevision: 6 }))(6))[0],
  ].map((entry) => Number(entry?.created));
  t.equal(new Set(times).size, 1);
  t.ok(
    (times[0] as number) >= startedMs - 2000 && (times[0] as number) <= Date.now(),
    'entries have the time of their write',
  );
});

t.test('a watch that resumes beyond the newest revision begins with the next, as with nats-server 2.9', async (t) => {
  const kv = await kvm.create('beyond', { history: 3, kind: 'ordered', timeout });
  await kv.put('a', '1');
  const upTo = await watch(kv, { resumeFromRevision: 99 });
  await kv.put('a', '22');
  t.same((await upTo(2)).map(brief), ['2 PUT a 2']);
});

t.test('settings and labels are kept, and a bucket is sharded on request', async (t) => {
  const labels = { description: 'for the shop', metadata: { team: 'a' } };
  const sharded = await kvm.create('sharded', { ...labels, kind: 'sharded', timeout });
  t.match(await sharded.status(), { ...labels, ordered: false, values: 0, max_bytes: -1 });
  await t.rejects(kvm.create('sharded', { kind: 'ordered' }), { code: 10003, message: /exists and is not ordered/ });
  await t.rejects(sharded.watch({ resumeFromRevision: 1 }), { code: 10003, message: /is not ordered/ });
  const kv = await kvm.create('kept', { ...labels, kind: 'ordered', markerTTL: 90_000, max_bytes: 100_000, timeout });
  await kv.put('key', 'value');
  const { streamInfo: _, ...status } = await kv.status();
  t.same(status, {
    ...labels,
    bucket: 'kept',
    ordered: true,
    values: 1,
    size: 8,
    markerTTL: 90_000,
    max_bytes: 100_000,
    history: 1,
    ttl: 0,
    replicas: 1,
    maxValueSize: -1,
    storage: 'file',
    compression: false,
    placement: { cluster: '', tags: [] },
    republish: { src: '', dest: '' },
    backingStore: 'file',
    maxBucketSize: 100_000,
    placementCluster: '',
  });

  await kv.destroy();
  await kvm.create('kept', { kind: 'sharded', timeout });
  await kv.put('key', 'value');
  await kv.delete('key');
  t.equal(await kv.get('key'), null, 'an open bucket follows a successor of the other kind');
  t.same(await kv.purgeDeletes(0), { success: true, purged: 0 });
});

t.test('an expiry is a purge, except in a bucket with a TTL and no markerTTL', async (t) => {
  const marked = await kvm.create('marked', { kind: 'ordered', ttl: 3_600_000, markerTTL: 3_600_000, timeout });
  const silent = await kvm.create('silent', { kind: 'ordered', ttl: 3_600_000, timeout });
  const upTo = await watch(silent, {});
  const store = await cluster.client();
  for (const kv of [marked, silent]) await kv.create('brief', '1', '1ms');
  await until('the expiry is marked', async () => brief(await marked.get('brief')) === '2 PURGE brief 0');
  const asked = headers();
  asked.set('Ringraft-Versions', 'all');
  await until('the hidden marker is written', async () =>
    (await nats.request('kv.watch.silent.>', '', { headers: asked, timeout })).string().includes('hidden'),
  );
  t.equal((await store.put('silent', 'next', '1')).revision, 3);
  t.equal(await silent.get('brief'), null);
  t.same(await historyOf(silent), ['3 PUT next 1']);
  t.same(
    (await upTo(3)).map(brief).filter((line) => line !== '1 PUT brief 1'),
    ['3 PUT next 1'],
  );

  const short = await kvm.create('short', { kind: 'ordered', markerTTL: 3_600_000, timeout });
  await short.purge('stays');
  await short.purge('goes', { ttl: '1ms' });
  await until('a marker with a TTL goes', async () => (await historyOf(short)).join() === '1 PURGE stays 0');
});

t.test('a history and a watch span pages, with values that exceed one', async (t) => {
  const kv = await kvm.create('large', { kind: 'ordered', history: 2, timeout });
  // In JSON each of these bytes takes six, so the third value fits into no response of a watch.
  const bytes = [100_000, 100_001, 400_000, 1];
  for (const [at, length] of bytes.entries()) await kv.put(`k${Math.max(at, 1)}`, Buffer.alloc(length, 1));
  const expected = ['1 PUT k1 100000', '2 PUT k1 100001', '3 PUT k2 400000', '4 PUT k3 1'];
  const history = await collect(kv.history());
  t.same(history.map(brief), expected);
  t.same(
    history.map(({ delta }) => delta === 0),
    [false, false, false, true],
  );
  t.same((await (await watch(kv, { resumeFromRevision: 2 }))(4)).map(brief), expected.slice(1));
});

t.test('the headers for markers are honoured or refused by name', async (t) => {
  const markers = { 'Ringraft-Markers': 'true' };
  const drop = { ...markers, 'Ringraft-Drop-Below': '99' };
  await (await kvm.open('default')).put('x.a', 'stays');
  for (const [subject, given, message] of [
    ['del.default', drop, /and default is not ordered/],
    ['del.same', { 'Ringraft-Drop-Below': '99' }, /Drop-Below must be a revision, and requires del with/],
    ['del.same', { ...drop, 'Ringraft-Drop-Below': 'all' }, /Drop-Below must be a revision/],
    [
      'del.same',
      { ...drop, 'Kv-Expected-Revision': '1' },
      /Kv-Expected-Revision cannot be combined with header Ringraft-Drop-Below/,
    ],
    ['del.same', { 'Ringraft-Markers': 'transient' }, /must be true, or transient for a purge/],
    ['del.same', { 'Ringraft-Marker-Ttl': '5' }, /must be true, or transient for a purge/],
    ['del.same', { ...markers, 'Ringraft-Marker-Ttl': '5' }, /requires Ringraft-Markers: transient/],
    ['get.same', { ...markers, 'Kv-Consistency': 'one' }, /Kv-Consistency cannot be combined with/],
    ['incr.same', markers, /is only valid for get, put and del/],
  ] as const) {
    const sent = headers();
    for (const [name, value] of Object.entries(given)) sent.set(name, value);
    const reply = await nats.request(`kv.${subject}.x.a`, '', { headers: sent, timeout });
    t.match(reply.json(), { error: { code: 'BAD_REQUEST', happened: 'no', message } });
  }
  for (const bucket of ['default', 'same']) t.equal((await (await kvm.open(bucket)).get('x.a'))?.operation, 'PUT');
});

t.test('dropping versions never removes a value, which would reset the watchers of all other keys', async (t) => {
  const kv = await kvm.create('shared', { kind: 'ordered', history: 3, timeout });
  for (const key of ['theirs.a', 'mine.a', 'mine.a']) await kv.put(key, '1');
  const watchTheirs = async (since?: string) =>
    (
      await nats.request('kv.watch.shared', JSON.stringify({ prefix: 'theirs.', since, fresh: true }), { timeout })
    ).json<{
      since: string;
      reset?: true;
    }>();
  const drop = async (key: string, below: number): Promise<string> => {
    const sent = headers();
    sent.set('Ringraft-Markers', 'true');
    sent.set('Ringraft-Drop-Below', String(below));
    return (await nats.request(`kv.del.shared.${key}`, '', { headers: sent, timeout })).string();
  };
  const { since } = await watchTheirs();
  t.match(JSON.parse(await drop('mine.a', 4)), { error: { code: 'CONFLICT', happened: 'no' } });
  t.same(await historyOf(kv), ['1 PUT theirs.a 1', '2 PUT mine.a 1', '3 PUT mine.a 1']);
  t.equal((await watchTheirs(since)).reset, undefined);

  t.equal(await drop('mine.a', 3), '1');
  await kv.delete('mine.a');
  t.same([await drop('mine.a', 10 ** 15 - 1), await drop('mine.never', 9)], ['2', '0']);
  t.same(await historyOf(kv), ['1 PUT theirs.a 1']);
});

for (const ordered of [false, true]) {
  const name = ordered ? 'hot-ordered' : 'hot-sharded';

  t.test(`${name}: un-awaited calls on one key take effect in order, each with its own outcome`, async (t) => {
    const kv = await kvm.create(name, { kind: ordered ? 'ordered' : 'sharded', timeout, maxValueSize: 10 });
    const sentBefore = nats.stats().outMsgs;
    const revisions = await Promise.all(Array.from({ length: 3000 }, (_, at) => kv.put('k', `${at}`)));
    t.ok(revisions.every((revision, at) => revision > (revisions[at - 1] ?? 0)));
    t.ok(nats.stats().outMsgs - sentBefore < 100);
    const get = async () => (await kv.get('k'))?.string() || 'none';
    const code = (call: Promise<unknown>) =>
      call.then(
        () => 0,
        (error) => error.code,
      );
    const steps = [
      [get(), '2999'],
      [code(kv.put('k', 'a')), 0],
      [get(), 'a'],
      [code(kv.put('k', 'far too large')), 10054],
      [get(), 'a'],
      [code(kv.delete('k')), 0],
      [get(), 'none'],
      [code(kv.create('k', 'b')), 0],
      [code(kv.create('k', 'c')), 10071],
      [get(), 'b'],
      [code(kv.purge('k')), 0],
      [code(kv.put('k', 'd')), 0],
      [get(), 'd'],
    ];
    t.same(
      await Promise.all(steps.map(([call]) => call)),
      steps.map(([, expected]) => expected),
    );
  });

  t.test(`${name}: a put that was given up does not land after a later one`, async (t) => {
    let deliver: (() => Promise<unknown>) | undefined;
    const connection = await connect({ servers: cluster.nats.url });
    t.teardown(() => connection.close());
    const publish = connection.publish.bind(connection);
    connection.publish = (subject, payload, options) => {
      if (String(payload) !== 'late') return publish(subject, payload, options);
      deliver = () => nats.request(subject, payload, { headers: options?.headers ?? headers(), timeout });
    };
    const kv = await new Kvm(connection).open(name, { timeout });
    await kv.put('fenced', 'first');
    await t.rejects(kv.put('fenced', 'late', { timeout: 50 }));
    await kv.put('fenced', 'later');
    t.ok(await deliver?.());
    t.equal((await kv.get('fenced'))?.string(), 'later');
  });
}

const admin = await cluster.client(timeout);

async function commits(): Promise<number> {
  const { map } = await admin.map();
  const statuses = await Promise.all(map.nodes.map(({ id }) => admin.admin.nodeStatus(id)));
  return statuses.flatMap(({ shards }) => shards).reduce((sum, { commitIndex }) => sum + commitIndex, 0);
}

const dated = (entry: KvEntry | null): string => `${brief(entry)} ${entry?.string()} ${entry?.created.getTime()}`;

t.test('un-awaited writes and gets of an ordered key take few commits, and each get sees its version', async (t) => {
  const kv = await kvm.create('pairs', { kind: 'ordered', history: 64, timeout });
  const write = (at: number) => (at % 7 === 6 ? kv.delete('k') : kv.put('k', `${at}`));
  const before = await commits();
  const pairs = await Promise.all(Array.from({ length: 1000 }, (_, at) => Promise.all([write(at), kv.get('k')])));
  const count = (await commits()) - before;
  t.ok(count < 30, `${count} commits`);
  t.ok(pairs.every(([, entry], at) => entry?.revision === at + 1 && entry.string() === (at % 7 === 6 ? '' : `${at}`)));
  t.same(
    pairs.slice(-64).map(([, entry]) => dated(entry)),
    (await collect(kv.history())).map(dated),
  );

  for (const last of [() => kv.purge('k'), () => kv.purge('k', { ttl: '1h' }), () => kv.create('k', 'new')]) {
    const results = await Promise.all([kv.delete('k'), kv.get('k'), kv.delete('k'), last(), kv.get('k')]);
    t.equal(dated(results[4]), dated(await kv.get('k')));
  }
});

t.test('gets between writes keep their times after an ordered bucket has got a unique index', async (t) => {
  const kv = await kvm.create('unique', { kind: 'ordered', history: 5, timeout });
  const burst = (values: number[]) => Promise.all(values.map((id) => Promise.all([kv.put('k', `${id}`), kv.get('k')])));
  await burst([1, 2, 3]);
  const store = await connectStore({ config: cluster.configPath, servers: [cluster.nats.url], timeout });
  t.teardown(() => store.close());
  await store.admin.createIndex('unique', 'id', '$', { unique: true });
  const entries = (await burst([4, 5, 6, 7, 8])).map(([, entry]) => dated(entry));
  t.same(entries, (await collect(kv.history())).map(dated));
});

t.test('a raw batch does only what its subject permits, and a malformed one nothing', async (t) => {
  const kv = await kvm.create('raw', { timeout });
  await kv.put('k', 'kept');
  const send = async (subject: string, body: string, other?: string) => {
    const sent = headers();
    for (const header of ['Kv-Raw-Batch', other ?? 'Comment']) sent.set(header, 'true');
    return (await nats.request(`kv.${subject}`, body, { headers: sent, timeout })).json();
  };
  const batch = (op: string, more = {}) =>
    `${JSON.stringify([{ op, headers: { 'Ringraft-Order': '1 1', ...more } }])}\n`;
  const refusal = { error: { code: 'BAD_REQUEST', happened: 'no' } };
  t.match(await send('put.raw.k', batch('del')), [refusal]);
  t.match(await send('txn.raw.k', batch('del', { 'Kv-Purge': 'true' })), [refusal]);
  t.match(await send('put.raw.k', batch('put', { 'Kv-Misspelt': '1' })), [refusal]);
  t.match(await send('put.raw.k', batch('put'), 'Kv-If-Absent'), refusal);
  for (const subject of ['get.raw.k', 'put.raw', 'txn.raw']) t.match(await send(subject, batch('put')), refusal);
  for (const body of ['', '[]\n', '[null]\n', '[{"op":"put","bytes":2}]\nx', '[{"op":"put","key":"other"}]\n'])
    t.match(await send('put.raw.k', body), refusal);
  t.match(await send('put.absent.k', batch('put')), { error: { code: 'NOT_FOUND', missing: 'bucket' } });
  t.equal((await kv.get('k'))?.string(), 'kept');
});
