/**
 * Goal: every call of `ringraft/kv` honours, refuses or warns about all that it is given, and a watch outlives an entry that its codec cannot decode.
 * Method: a bus that records requests and answers from a script. The compiler holds the option names against both NATS packages.
 */
import type * as current from '@nats-io/kv';
import type * as older from 'nats';
import test from '#ava';
import { Base64KeyCodec, Kvm, type KvStatus, NoopKvCodecs } from '../../../../src/client/nats-kv/index.js';
import type { OptionsOfCall } from '../../../../src/client/nats-kv/options.js';
import { scriptedKvm } from '../../../support/fakes/kv-client.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { warningWith } from '../../../support/warnings.js';

type Undescribed<Theirs, Call extends keyof OptionsOfCall> = Exclude<keyof Theirs, keyof OptionsOfCall[Call]>;

/** Fails to compile when a NATS package has an option that the descriptions lack. */
type Missing =
  | Undescribed<current.KvOptions, 'bucket'>
  | Undescribed<older.KvOptions, 'bucket'>
  | Undescribed<current.KvPutOptions & older.KvPutOptions, 'put'>
  | Undescribed<Parameters<current.KV['get']>[1] & {}, 'get'>
  | Undescribed<Parameters<current.KV['delete']>[1] & {}, 'delete'>
  | Undescribed<Parameters<current.KV['purge']>[1] & {}, 'purge'>
  | Undescribed<Parameters<current.KV['history']>[0] & {}, 'history'>
  | Undescribed<current.KvWatchOptions & older.KvWatchOptions, 'watch'>;
/** Fails to compile when the status of `@nats-io/kv` has a field that ours lacks. It never reports a mirror or sources. */
const hasEveryField: Exclude<keyof current.KvStatus, keyof KvStatus> extends 'mirror' | 'sources' ? true : never = true;
void hasEveryField;
const isComplete: [Missing] extends [never] ? true : Missing = true;
void isComplete;

type Sent = { readonly subject: string; readonly headers: Record<string, string> };

const unchosenHeaders = ['Kv-Session', 'Ringraft-Order', 'Kv-Timeout-Ms'];

/** `bodies` holds the response to each operation, keyed by the second token of its subject. */
function scripted(bodies: Readonly<Record<string, object>> = {}) {
  const sent: Sent[] = [];
  const { kvm, client } = scriptedKvm((operation, { subject, headers: given = {} }) => {
    const headers = Object.fromEntries(Object.entries(given).filter(([name]) => !unchosenHeaders.includes(name)));
    sent.push({ subject, headers });
    return { body: bodies[operation] ?? { description: {} } };
  });
  return { sent, client, kvm };
}

const markers = { 'Ringraft-Markers': 'true' };

/** Calls a method as untyped JavaScript does. */
const call = (target: object, method: string, ...args: unknown[]): Promise<unknown> =>
  Reflect.apply(Reflect.get(target, method), target, args);

test('a wrong argument or option is refused by name, and nothing is sent', async (t) => {
  const { kvm, client, sent } = scripted();
  const kv = await kvm.open('b');
  for (const [target, method, args, message] of [
    [kvm, 'create', ['b', { histroy: 5 }], /histroy.* history\?/],
    [kvm, 'create', ['b', { ttl: Number.NaN }], /ttl must be an integer/],
    [kvm, 'create', ['b', { ttlMs: 5 }], /unknown option ttlMs/],
    [kvm, 'create', ['b', { bindOnly: 'true' }], /bindOnly .* "true"/],
    [kvm, 'open', ['b', { codec: Base64KeyCodec() }], /codec must be \{ key, value \}/],
    [kvm, 'open', [undefined], /a bucket name must be a string, not undefined/],
    [kv, 'put', ['k', 'v', { previousSequence: 1 }], /unknown option previousSequence/],
    [kv, 'put', ['k', 'v', { ttl: '1s' }], /unknown option ttl/],
    [kv, 'put', ['k', 'v', { previousSeq: null }], /previousSeq must be a non-negative integer/],
    [kv, 'put', ['k', 'v', 7], /options .* not 7/],
    [kv, 'put', ['k', undefined], /a value must be a string or a Uint8Array, not undefined/],
    [kv, 'put', ['k', { a: 1 }], /a value must be a string or a Uint8Array, not an object/],
    [kv, 'put', [undefined, 'v'], /a key must be a string, not undefined/],
    [kv, 'create', ['k', 'v', { ttl: '1s' }], /invalid TTL: an object/],
    [kv, 'update', ['k', 'v', true], /revision must be a non-negative integer/],
    [kv, 'update', ['k', 'v', 1, { timeout: 5 }], /timeout must be a positive integer/],
    [kv, 'get', ['k', { rev: 1 }], /rev.* revision\?/],
    [kv, 'get', ['k', { revision: Number.NaN }], /revision must be a non-negative integer/],
    [kv, 'delete', ['k', { previousSeq: Number.NaN }], /previousSeq must be a non-negative integer/],
    [kv, 'delete', ['k.*', { previousSeq: 3 }], /previousSeq cannot be combined with wildcards/],
    [kv, 'delete', [['a', 'b']], /a key must be a string, not a list/],
    [kv, 'delete', ['k', { revision: 3 }], /unknown option revision/],
    [kv, 'watch', [{ prefix: 'a' }], /prefix cannot select keys/],
    [kv, 'keys', [{ filter: 'a' }], /filter must be a string or an array of strings/],
    [kv, 'keys', ['a', 'b'], /pass several filters as an array/],
    [kv, 'history', ['k'], /options .* "k"/],
    [kv, 'history', [{ keys: 'k' }], /keys.* key\?/],
    [kv, 'watch', [{ key: ['a', undefined] }], /key must be a string or an array of strings/],
    [kv, 'watch', [{ include: 'update' }], /did you mean updates/],
    [kv, 'watch', [{ ignoreDeletes: 1 }], /ignoreDeletes .* not 1/],
  ] as const) {
    await t.throwsAsync(call(target, method, ...args), { name: 'JetStreamApiError', code: 10003, message });
  }
  t.throws(() => Reflect.construct(Kvm, [client, { prefx: 'a' }]), { message: /did you mean prefix/ });
  t.throws(() => Reflect.construct(Kvm, [Promise.resolve(client)]), {
    message: /connection or a JetStream client, not a Promise/,
  });
  t.deepEqual(sent, []);
});

test('settings that a new bucket would lack are refused before it is made', async (t) => {
  const { kvm, sent } = scripted({ exists: { error: { code: 'NOT_FOUND', message: 'no bucket' } } });
  for (const options of [
    { mirror: { name: 'other' } },
    { republish: { src: '>', dest: 'copy.>' } },
    { placementCluster: 'east' },
    { streamName: 'KV_other' },
  ]) {
    const error = await t.throwsAsync(kvm.create('b', options), { code: 10003 });
    t.like(error.cause, { fields: { option: Object.keys(options)[0] } });
  }
  t.deepEqual(new Set(sent.map(({ subject }) => subject)), new Set(['kv.exists.b.a']));
});

test('undefined is absent, and loosely typed arguments with one meaning are honoured', async (t) => {
  const { kvm, sent } = scripted();
  const labels = { description: 'd', metadata: { a: 'b' }, storage: 'memory', streamName: 'KV_b', ttl: undefined };
  const kv = await kvm.create('b', labels);
  for (const [method, args, subject, headers] of [
    ['put', ['k', 'v', { timeout: undefined, other: undefined }], 'kv.put.b.k', {}],
    ['put', [17, '', { previousSeq: 0 }], 'kv.put.b.17', { ...markers, 'Kv-Expected-Revision': '0' }],
    ['update', ['k', 'v', '12'], 'kv.put.b.k', { ...markers, 'Kv-Expected-Revision': '12' }],
    ['delete', ['k', { previousSeq: 0 }], 'kv.del.b.k', markers],
    [
      'purge',
      ['k', { ttl: '1h' }],
      'kv.del.b.k',
      { 'Ringraft-Markers': 'transient', 'Ringraft-Marker-Ttl': '3600000', 'Kv-Purge': 'true' },
    ],
    ['get', ['k', { revision: null }], 'kv.get.b.k', markers],
  ] as const) {
    await call(kv, method, ...args);
    t.deepEqual([sent.at(-1)?.subject, sent.at(-1)?.headers], [subject, headers]);
  }
});

test('one object of options serves several calls, which warn about what they ignore', async (t) => {
  const { kvm, sent } = scripted({ history: [{ op: 'put', value: 'v', revision: 4 }] });
  const config = { storage: 'File', markerTTL: -1, streamName: 'KV_other' };
  const kv = await kvm.open('b', config);
  const write = { previousSeq: 4, timeout: 100, ttl: 'soon' };
  await kv.delete('k', write);
  t.deepEqual(sent.at(-1)?.headers, { ...markers, 'Kv-Expected-Revision': '4' });
  await t.throwsAsync(kv.purge('k', write), { message: /invalid TTL: "soon"/ });
  await kv.purge('k', { ...write, ttl: undefined });
  t.deepEqual(sent.at(-1)?.headers, { ...markers, 'Kv-Expected-Revision': '4', 'Kv-Purge': 'true' });
  const watch = { key: 'k', include: 'history' };
  for await (const entry of await kv.history(watch)) await kv.get(entry.key, { revision: entry.revision });
  t.deepEqual([sent.at(-1)?.subject, Object.values(sent.at(-1)?.headers ?? {})], ['kv.get.b.k', ['4']]);
  t.is((await Promise.all(['a', 'b'].map(kv.keys, kv))).length, 2);
  for (const text of ['streamName is ignored', 'timeout is ignored by delete', 'include is ignored by history']) {
    t.truthy(await warningWith(text), text);
  }
});

test("a bucket's timeout limits every request", async (t) => {
  const clock = new VirtualClock();
  const kv = await scriptedKvm(() => undefined, clock).kvm.open('b', { timeout: 20_000 });
  const keys = async () => Array.fromAsync(await kv.keys());
  for (const call of [() => kv.put('k', 'v'), () => kv.get('k'), keys, () => kv.status(), () => kv.destroy()]) {
    const startedMs = clock.nowMs();
    t.like(await t.throwsAsync(clock.until<unknown>(call())), { cause: { code: 'TIMEOUT' } });
    t.is(Math.round((clock.nowMs() - startedMs) / 100), 200);
  }
});

test('a watch continues after an entry that its codec cannot decode, and the error names the key', async (t) => {
  const events = [
    { op: 'put', key: btoa('a'), value: 'bad', revision: 1 },
    { op: 'put', key: 'not-base64', value: 'good', revision: 2 },
    { op: 'put', key: btoa('c'), value: 'good', revision: 3 },
  ];
  const { kvm } = scripted({ watch: { events, since: '1', caughtUp: true }, scan: { items: events, more: false } });
  const decode = (bytes: Uint8Array): Uint8Array => {
    if (Buffer.from(bytes).toString() === 'bad') throw new RangeError('not for this program');
    return bytes;
  };
  const kv = await kvm.open('b', { codec: { key: Base64KeyCodec(), value: { ...NoopKvCodecs().value, decode } } });
  const entries = [];
  for await (const entry of await kv.watch()) if (entries.push(entry) === events.length) break;
  const [first, second, third] = entries;
  t.is(first?.key, 'a');
  t.throws(() => first?.string(), { message: /key "YQ==" of bucket b: not for this program/ });
  t.throws(() => second?.key, { message: /key "not-base64" of bucket b/ });
  t.deepEqual([second?.string(), third?.key, third?.string()], ['good', 'c', 'good']);
  const keys = (await kv.keys())[Symbol.asyncIterator]();
  t.is((await keys.next()).value, 'a');
  await t.throwsAsync(keys.next(), { message: /key "not-base64" of bucket b/ });
});
