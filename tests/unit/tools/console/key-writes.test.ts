/** Goal: a write of the console discards only what its page showed, and is applied once however often it is sent. */
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import type { Merged, WriteOptions } from '../../../../src/protocol/calls/index.js';
import type { MergeKind } from '../../../../src/protocol/wire/index.js';
import { fieldOf, type KeyState, type WriteOutcome } from '../../../../src/tools/console/messages/keys.js';
import { aBucket } from '../../../support/builders/maps.js';
import { idOf, served } from './served.js';

const target = { bucket: 'default', key: idOf('k') };
const put = { op: 'put', base64: btoa('mine') };
const timeout = new RingraftError('TIMEOUT', 'no response', { happened: 'unknown' });

/** A console whose bucket has the key `k`. Writes are recorded, and change nothing. */
async function consoleOf(t: ExecutionContext, kind?: MergeKind) {
  const merging =
    kind && ({ mode: 'leaderless', merging: { kind, writeQuorum: 2, readQuorum: 1, isStrict: false } } as const);
  const { client, get, post } = await served(t, [aBucket(merging)]);
  const writes: (WriteOptions & { op: string })[] = [];
  const cluster = { quorum: 'met' as Merged['quorum'], onWrite: (): void => {} };
  const merged = () => kind && { context: 'read', copies: 1, quorum: cluster.quorum };
  const lookUp = client.lookUp.bind(client);
  client.lookUp = async (...args) => ({ ...(await lookUp(...args)), ...merged() });
  for (const op of ['put', 'delete', 'incr', 'add', 'remove', 'enable', 'disable']) {
    const record = async (...args: unknown[]) => {
      writes.push({ op, ...(args.at(-1) as WriteOptions) });
      cluster.onWrite();
      return { revision: 0, ...merged() };
    };
    Object.assign(client, { [op]: record });
  }
  let revision = 0;
  const show = () => get<KeyState>('value', target);
  return {
    client,
    cluster,
    writes,
    /** Another client's write. Returns what a page shows afterwards. */
    store(value: string | undefined, ...otherSiblings: string[]): Promise<KeyState> {
      if (value === undefined) client.entries.delete('k');
      else {
        const siblings = otherSiblings.length > 0 && {
          siblings: [value, ...otherSiblings].map((text) => Buffer.from(text)),
        };
        client.entries.set('k', { value: Buffer.from(value), revision: kind ? 0 : ++revision, ...siblings });
      }
      return show();
    },
    write: (version: string, change: object, requestId: string = crypto.randomUUID()) =>
      post('write', { ...target, version, requestId, ...change }) as Promise<WriteOutcome>,
  };
}

for (const kind of [undefined, 'siblings', 'newest'] as const) {
  test(`${kind ?? 'with leaders'}: a value that has changed beyond the part shown is not replaced or deleted`, async (t) => {
    const { client, store, write, writes } = await consoleOf(t, kind);
    const shown = await store(`${'x'.repeat(70_000)}a`);
    const current = await store(`${'x'.repeat(70_000)}b`);
    t.deepEqual(shown.shown, current.shown);
    t.deepEqual(await write(shown.version, put), { type: 'conflict', current });
    t.deepEqual(await write(shown.version, { op: 'delete', typed: 'k' }), { type: 'conflict', current });
    t.deepEqual(await write('no-key', put), { type: 'conflict', current });
    const { replication } = (await client.map()).map;
    const level = kind ? { readQuorum: replication, strict: false } : { consistency: 'linearizable', available: false };
    t.like(client.calls.findLast(({ method }) => method === 'get')?.options, level);
    t.deepEqual(writes, []);
    t.like(await write(current.version, put, 'id'), { type: 'saved', isRepeat: false });
    t.like(writes, [
      {
        keepLifetime: true,
        ...(kind ? { context: 'read', requestId: undefined } : { ifRevision: 2, requestId: 'id' }),
      },
    ]);
  });
}

test('the order of siblings is no change, but another sibling is', async (t) => {
  const { store, write } = await consoleOf(t, 'siblings');
  const { version } = await store('a', 'b');
  await store('b', 'a');
  t.like(await write(version, put), { type: 'saved' });
  await store('a', 'b', 'c');
  t.like(await write(version, put), { type: 'conflict' });
});

test('a field of a map conflicts only with changes of that field', async (t) => {
  const { store, write, writes } = await consoleOf(t, 'map');
  const shown = await store('{"city":"Oslo","zip":"5","name":"Anna"}');
  await store('{"city":"Paris","zip":5,"name":"Anna","new":["a"]}');
  const outcomeOf = async (field: string, change: object) =>
    (await write(fieldOf(shown, field).version, { ...change, field })).type;
  t.is(await outcomeOf('city', put), 'conflict');
  t.is(await outcomeOf('zip', { op: 'drop' }), 'conflict', 'the text has become a counter');
  t.is(await outcomeOf('new', { op: 'add', base64: '' }), 'conflict');
  t.like(await write('no-key', { ...put, field: 'other' }), { type: 'conflict' });
  t.deepEqual(writes, []);
  t.is(await outcomeOf('name', put), 'saved');
  t.is(await outcomeOf('other', put), 'saved');
  t.like(writes, [{ field: 'name', keepLifetime: true }, { field: 'other' }]);
});

test('a value replaces a field of another kind, which has no lifetime to keep', async (t) => {
  const { store, write, writes } = await consoleOf(t, 'map');
  const shown = await store('{"count":5,"set":["a"],"flag":true}');
  for (const { name: field, version } of shown.fields) await write(version, { ...put, field });
  t.deepEqual(
    writes.map(({ keepLifetime }) => keepLifetime),
    [undefined, undefined, undefined],
  );
});

test("a TTL that is entered replaces the key's, and a blank one leaves it to the bucket", async (t) => {
  const { store, write, writes } = await consoleOf(t);
  const { version } = await store('a');
  for (const ttl of ['1m', ' ']) await write(version, { ...put, ttl });
  t.like(writes, [
    { ttlMs: 60_000, keepLifetime: undefined },
    { ttlMs: undefined, keepLifetime: undefined },
  ]);
});

test('a value that was read without a quorum or a leader is marked, even if it is missing', async (t) => {
  const leaderless = await consoleOf(t, 'siblings');
  t.like(await leaderless.store('a'), { maybeStale: false });
  leaderless.cluster.quorum = 'missed';
  t.like(await leaderless.store(undefined), { maybeStale: true });
  const { client, store } = await consoleOf(t);
  t.like(await store('a'), { maybeStale: false });
  const { lookUp } = client;
  client.lookUp = async (...args) => ({ ...(await lookUp(...args)), maybeStale: true });
  t.like(await store('a'), { maybeStale: true });
});

test('operations that merge need no unchanged value, unless they are to create the key', async (t) => {
  for (const [kind, before, after, change] of [
    ['counter', '1', '2', { op: 'incr', by: 1 }],
    ['set', '["a"]', '["a","b"]', { op: 'add', base64: '' }],
    ['set', '["a"]', '["a","b"]', { op: 'remove', base64: btoa('a') }],
  ] as const) {
    const { store, write } = await consoleOf(t, kind);
    const { version } = await store(before);
    await store(after);
    t.like(await write(version, change), { type: 'saved' });
    t.like(await write('no-key', change), { type: 'conflict' });
  }
  const { store, write } = await consoleOf(t, 'flag');
  await store('false');
  t.like(await write('no-key', { op: 'enable' }), { type: 'saved' }, 'a flag that is off does not exist');
});

test('a write that loses the race after its read is a conflict, and that of a unique index stays an error', async (t) => {
  const { client, cluster, store, write } = await consoleOf(t);
  const { version } = await store('a');
  const refusal = new RingraftError('CONFLICT', 'refused');
  cluster.onWrite = () => {
    throw refusal;
  };
  await t.throwsAsync(write(version, put), { code: 'CONFLICT', message: 'refused' });
  cluster.onWrite = () => {
    client.entries.set('k', { value: Buffer.from('b'), revision: 9 });
    throw refusal;
  };
  t.like(await write(version, put), { type: 'conflict', current: { revision: 9 } });
});

test('a request that is sent again is applied once', async (t) => {
  const { store, write, writes } = await consoleOf(t, 'counter');
  const incr = () => write('no-key', { op: 'incr', by: 5 }, 'id');
  const outcomes = await Promise.all([incr(), incr()]);
  t.deepEqual(outcomes.map((outcome) => outcome.type === 'saved' && outcome.isRepeat).sort(), [false, true]);
  await store('5');
  t.deepEqual(await incr(), { type: 'saved', isRepeat: true });
  t.is(writes.length, 1);
});

test('after a timeout, a shard gets the same write again, and a leaderless bucket does not', async (t) => {
  for (const kind of [undefined, 'newest'] as const) {
    const { cluster, store, write, writes } = await consoleOf(t, kind);
    const { version } = await store('a');
    cluster.onWrite = () => {
      if (writes.length === 1) throw timeout;
    };
    t.like(await t.throwsAsync(write(version, put, 'id')), { happened: 'unknown' });
    const current = await store('mine');
    t.deepEqual(
      await write(version, put, 'id'),
      kind ? { type: 'conflict', current } : { type: 'saved', isRepeat: true },
    );
    t.deepEqual(writes, kind ? [writes[0]] : [writes[0], writes[0]]);
  }
});

test('a repetition that is refused does not forget the attempt that may have been applied', async (t) => {
  const { cluster, store, write, writes } = await consoleOf(t);
  const { version } = await store('a');
  cluster.onWrite = () => {
    if (writes.length < 3) throw writes.length === 1 ? timeout : new RingraftError('NO_LEADER', 'no leader');
  };
  await t.throwsAsync(write(version, put, 'id'), { code: 'TIMEOUT' });
  await store('mine');
  t.like(await t.throwsAsync(write(version, put, 'id')), { code: 'NO_LEADER' });
  t.deepEqual(await write(version, put, 'id'), { type: 'saved', isRepeat: true });
});

test('without a majority, a write says that it missed its quorum, or is refused where the last write wins', async (t) => {
  for (const kind of ['siblings', 'newest'] as const) {
    const { client, cluster, store, write, writes } = await consoleOf(t, kind);
    const { version } = await store('a');
    cluster.quorum = 'missed';
    const { lookUp } = client;
    client.lookUp = (bucket, key, options: { strict?: boolean } = {}) =>
      options.strict ? Promise.reject(new RingraftError('NO_QUORUM', 'one replica responded')) : lookUp(bucket, key);
    if (kind === 'siblings') t.like(await write(version, put), { type: 'saved', copies: 1 });
    else t.like(await t.throwsAsync(write(version, put)), { code: 'NO_QUORUM', happened: 'no' });
    t.is(writes.length, kind === 'siblings' ? 1 : 0);
  }
});

test('a page gets all members of a large set', async (t) => {
  const { store } = await consoleOf(t, 'set');
  const members = Array.from({ length: 6000 }, (_, at) => `member-${10_000 + at}`);
  t.deepEqual((await store(JSON.stringify(members))).members, members);
});
