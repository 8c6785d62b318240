/**
 * Goal: a program written for `@nats-io/kv` behaves the same with `ringraft/kv`. Method: one list of checks, run with
 * that package over JetStream, and with `ringraft/kv` over a real cluster and connections from both release lines of
 * the NATS client.
 */

import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { jetstream } from '@nats-io/jetstream';
import { type KV as NatsKv, Kvm as NatsKvm } from '@nats-io/kv';
import { connect as connectNew, TimeoutError } from '@nats-io/transport-node';
import { connect, NatsError } from 'nats';
import t from '#tap';
import { packageRoot } from '../../../src/base/index.js';
import { Base64KeyCodec, Kvm, NoopKvCodecs } from '../../../src/client/nats-kv/index.js';
import { type AnyKv, kvChecks } from '../../support/checks/kv-checks.js';
import { readyCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { succeeded } from '../../support/nats/succeeded.js';
import { until } from '../../support/until.js';
import { warningWith } from '../../support/warnings.js';

const streams = mkdtempSync(join(tmpdir(), 'ringraft-streams-'));
const natsConfig = `jetstream { store_dir: "${streams}" }`;
const buckets = [
  { name: 'default', id: 1 },
  { name: 'carts', id: 2, mode: 'leaderless' },
  { name: 'small', id: 3, maxValueBytes: 100 },
];
t.teardown(() => rmSync(streams, { recursive: true, force: true }));
const cluster = await readyCluster(t, { inProcess: true, shards: 3, natsConfig, settings: { buckets } });
const old = await connect({ servers: cluster.nats.url });
const current = await connectNew({ servers: cluster.nats.url });
t.teardown(async () => {
  await old.close();
  await current.close();
});

/** The objects that programs use keep their types. */
type SameAsNats = Pick<
  NatsKv,
  'get' | 'put' | 'create' | 'update' | 'delete' | 'purge' | 'keys' | 'watch' | 'history' | 'destroy'
>;

const makers: Readonly<Record<string, () => Promise<AnyKv>>> = {
  '@nats-io/kv over JetStream': () => new NatsKvm(jetstream(current)).create('checks', { history: 5 }),
  'ringraft/kv, sharded, and nats 2': () => new Kvm(old).create('checks-old', { history: 5, kind: 'sharded' }),
  'ringraft/kv and @nats-io/transport-node 3': () => new Kvm(current).create('checks-new', { history: 5 }),
};

for (const [who, make] of Object.entries(makers)) {
  t.test(who, async (t) => {
    const kv = await make();
    for (const [title, check] of Object.entries(kvChecks)) await t.test(title, (t) => check(t, kv));
  });
}

const kvm = new Kvm(current);
const timeout = 60_000;

t.test('a new bucket has one sequence of revisions and markers, as in JetStream', async (t) => {
  const kv = await kvm.create('of-kind', { timeout });
  t.same([await kv.put('a', '1'), await kv.put('b', '1'), await kv.put('c', '1')], [1, 2, 3]);
  await kv.delete('a');
  t.match(await kv.get('a'), { operation: 'DEL', revision: 4 });
  await kv.destroy();
  await t.rejects(kvm.create('other', { ordered: true } as never), { cause: { fields: { option: 'ordered' } } });
});

t.test("a timeout is the NATS client's own error, and its cause says whether the call happened", async (t) => {
  const silence = current.subscribe('silence.>', { callback() {} });
  await current.flush();
  for (const [connection, ownClass, own] of [
    [old, NatsError, { code: 'TIMEOUT' }],
    [current, TimeoutError, { name: 'TimeoutError' }],
  ] as const) {
    const kv = await new Kvm(connection, { prefix: 'silence' }).open('default', { timeout: 50 });
    await until('the client is connected', () => kv.get('a').catch(({ cause }) => cause.code === 'TIMEOUT'));
    await t.rejects(kv.put('silent', '2'), { ...own, cause: { code: 'TIMEOUT', happened: 'unknown' } });
    await t.rejects(kv.get('silent'), { ...own, cause: { code: 'TIMEOUT', happened: 'no' } });
    t.ok((await kv.get('silent').catch((error: unknown) => error)) instanceof ownClass);
  }
  silence.unsubscribe();
});

for (const library of ['nats', '@nats-io/transport-node']) {
  for (const end of ['drain', 'close']) {
    t.test(`${library}: ${end} lets the first writes go, ends a watch, and the program ends by itself`, async (t) => {
      const key = `${end}.${library.length}`;
      const program = `
        import { connect } from '${library}';
        import { Kvm } from '${import.meta.resolve('../../../src/client/nats-kv/index.js')}';
        const watching = await connect({ servers: '${cluster.nats.url}' });
        const entries = Array.fromAsync(await (await new Kvm(watching).open('default')).watch({ key: 'quiet' }));
        const writing = await connect({ servers: '${cluster.nats.url}' });
        const kv = await new Kvm(writing).open('default');
        const puts = Promise.allSettled(['1', '2', '3'].map((value) => kv.put('${key}', value)));
        await Promise.all([writing.${end}(), watching.${end}(), puts, entries]);
        console.log((await kv.get('a').catch((error) => error)).cause.code);`;
      const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], {
        cwd: packageRoot(),
      });
      t.equal(stdout, 'CLOSED\n');
      const kv = await kvm.open('default', { timeout });
      await until('the last write has arrived', async () => (await kv.get(key))?.string() === '3');
    });
  }
}

t.test('Kvm takes a JetStream client, a bucket may have capitals, and purgeDeletes has nothing to do', async (t) => {
  for (const js of [old.jetstream(), jetstream(current)]) {
    const kv = await new Kvm(js).create('_Shelf', { kind: 'sharded' });
    await kv.put('top', 'books');
    t.same(await kv.purgeDeletes(), { success: true, purged: 0 });
    t.equal((await kv.get('top'))?.string(), 'books');
    await kv.destroy();
  }
  await t.rejects((await kvm.open('Nowhere')).purgeDeletes(), { code: 10059 });
});

t.test('a bucket is created with the requested settings, opened if it exists, listed and removed', async (t) => {
  const kv = await kvm.create('made', { history: 2, ttl: 60_000, maxValueSize: 1000, replicas: 3, timeout: 60_000 });
  await kv.put('a', 'b');
  t.match(await kv.status(), { bucket: 'made', values: 1, history: 2, ttl: 60_000, maxValueSize: 1000, replicas: 3 });
  t.equal((await (await kvm.create('made')).get('a'))?.string(), 'b');
  const names = [];
  for await (const { bucket } of kvm.list()) names.push(bucket);
  t.same(names.sort(), ['checks-new', 'checks-old', 'default', 'made', 'small']);
  t.equal(await kv.destroy(), true);
  await t.rejects((await kvm.open('made')).get('a'), { name: 'JetStreamApiError', code: 10059 });
  await t.rejects(kvm.create('mirror', { mirror: { name: 'other' } }), {
    message: /does not support the bucket option mirror/,
  });
  await t.rejects((await kvm.open('mirror')).get('a'), { code: 10059 });
  const five = await kvm.create('five', { replicas: 5, history: 4, description: 'x'.repeat(2000), timeout });
  const { replicas, history, description } = await five.status();
  t.same([replicas, history, description], [3, 4, '']);
  t.ok(await warningWith('replication factor 3, not 5 replicas'));
  t.ok(await warningWith('bucket five was created without its description'));
  await five.destroy();
});

t.test('a listing can have more buckets than the nodes admit concurrent counts', async (t) => {
  const options = { kind: 'sharded', timeout } as const;
  const many = await Promise.all(Array.from({ length: 16 }, (_, at) => kvm.create(`many-${at}`, options)));
  const listed = await kvm.list().next();
  t.equal(listed.filter(({ bucket }) => bucket.startsWith('many-')).length, many.length);
  await Promise.all(many.map((kv) => kv.destroy()));
});

t.test('an unsupported request is refused with an explanation, and nothing is written', async (t) => {
  const nowhere = await kvm.open('nowhere');
  await t.rejects(nowhere.put('a', 'b'), { code: 10059, message: 'stream not found' });
  await t.rejects(kvm.open('no.name'), { message: 'invalid bucket name: no.name' });
  await t.rejects((await kvm.open('carts')).put('a', 'b'), { message: /bucket carts, which is leaderless/ });
  t.equal((await old.request('kv.exists.carts.a', '', { timeout: 60_000 })).string(), 'false');
  const small = await kvm.open('small');
  await t.rejects(small.put('a', 'x'.repeat(101)), { code: 10054, message: /TOO_LARGE: .*100/ });
  await t.rejects(small.create('a', 'x', 'soon'), { message: /invalid TTL: "soon"/ });
  t.equal(await small.get('a'), null);
});

t.test('a value has the TTL that it is created with', async (t) => {
  const kv = await kvm.open('default');
  await kv.create('short', 'x', '1m30s');
  const left = Number((await old.request('kv.ttl.default.short', '', { timeout: 60_000 })).string());
  t.ok(left > 60_000 && left <= 90_000, `${left} ms are left`);
});

t.test('several filters are one request', async (t) => {
  const kv: SameAsNats = await kvm.create('filters', { kind: 'sharded' });
  for (const key of ['a', 'a.b', 'a.x.c', 'b.b']) await kv.put(key, key);
  t.same(await collect(kv.keys(['a.x.*', 'b.b'])), ['a.x.c', 'b.b']);
  t.same(await collect(kv.keys(['a', 'a.*'])), ['a', 'a.b']);
  t.same(await collect(kv.keys(['a.x.c', 'a.x.d'])), ['a.x.c']);
  await t.rejects(kv.keys([]), { message: /must not be empty/ });
  await t.rejects(kv.keys('a.>.b'), { message: 'invalid key: a.>.b' });
});

t.test('a watch resumes when servers and nodes come back', async (t) => {
  const kv = await kvm.open('default', { timeout });
  let isInitialized = false;
  const watch = await kv.watch({ key: 'c.>', initializedFn: () => (isInitialized = true) });
  const changes = watch[Symbol.asyncIterator]();
  const first = changes.next();
  await kv.put('c.1', 'x');
  t.match((await first).value, { key: 'c.1' });
  t.ok(isInitialized);
  const second = changes.next();
  for (const id of cluster.nodeIds) await cluster.signal(id, 'SIGKILL');
  for (const id of cluster.nodeIds) cluster.startNode(id);
  await cluster.untilSettled();
  await kv.delete('c.1');
  t.match((await second).value, { key: 'c.1', operation: 'DEL' });
  await t.rejects(kv.watch({ resumeFromRevision: 7 }), { message: /omit resumeFromRevision/ });
  await t.rejects((await kvm.open('nowhere')).watch(), { code: 10059 });
});

t.test('a watch works without values, on one key, and on a value that is too long for a response', async (t) => {
  const kv = await kvm.open('default');
  await kv.put('large', 'x'.repeat(500_000));
  await kv.put('large.not', 'x');
  for (const [options, bytes] of [
    [{}, 500_000],
    [{ headers_only: true }, 0],
  ] as const) {
    for await (const { key, value, length } of await kv.watch({ key: 'large', ...options })) {
      t.match({ key, length, bytes: value.length }, { key: 'large', length: 500_000, bytes });
      break;
    }
  }
  await kv.delete('large');
});

t.test('codecs allow keys with any characters', async (t) => {
  const kv = await kvm.open('default', { codec: { ...NoopKvCodecs(), key: Base64KeyCodec() } });
  await kv.put('two words.x', 'y');
  t.match(await kv.get('two words.x'), { key: 'two words.x', rawKey: 'dHdvIHdvcmRz.eA==' });
  t.same(await collect(kv.keys('two words.*')), ['two words.x']);
  await kv.delete('two words.x');
});

t.test('many keys arrive page by page, and the caller can stop early', async (t) => {
  const kv = await kvm.create('many', { kind: 'sharded' });
  const count = 2100;
  const ops = Array.from({ length: 1000 }, (_, at) => ({ op: 'put', value: 'x', key: `k.${at}`, timeoutMs: 60_000 }));
  for (let first = 0; first < count; first += 1000) {
    const batch = ops.slice(0, count - first).map((op, at) => ({ ...op, key: `k.${first + at}` }));
    await succeeded(old.request('kv.batch.many', JSON.stringify({ ops: batch }), { timeout: 60_000 }));
  }
  t.equal(new Set(await collect(kv.keys())).size, count);
  const some = await kv.keys('k.>');
  let read = 0;
  for await (const _ of some) if (++read === 10) some.stop();
  t.equal(read, 10);
  t.equal(some.getProcessed(), 10);
});
