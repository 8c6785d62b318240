/**
 * Goal: an option that is misspelt, inapplicable or of the wrong type is refused with the intended name before anything
 * is sent. An option is accepted if ignoring it weakens no guarantee.
 */
import { createServer } from 'node:net';
import test, { type ExecutionContext } from '#ava';
import type { RingraftError } from '../../../../../src/base/index.js';
import { connectClient, type DirectClient } from '../../../../../src/client/direct/index.js';
import type { BatchOperation } from '../../../../../src/protocol/calls/index.js';
import { connectNats } from '../../../../../src/protocol/transport/index.js';
import { validateNatsOptions } from '../../../../../src/protocol/transport/nats-options.js';
import { rejectionOf, startFixture } from '../../../../support/fakes/client-fixture.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

type Calls = Readonly<Record<string, (client: DirectClient, options: never) => Promise<unknown>>>;

const writes: Calls = {
  put: (client, options) => client.put('default', 'k', 'v', options),
  delete: (client, options) => client.delete('default', 'k', options),
  incr: (client, options) => client.incr('default', 'n', 1, options),
  append: (client, options) => client.append('default', 'k', 'v', options),
  touch: (client, options) => client.touch('default', 'k', 1000, options),
  putMany: (client, options) => client.putMany('default', [['k', 'v']], options),
  deleteMany: (client, options) => client.deleteMany('default', ['k'], options),
};
const reads: Calls = {
  get: (client, options) => client.get('default', 'k', options),
  lookUp: (client, options) => client.lookUp('default', 'k', options),
  exists: (client, options) => client.exists('default', 'k', options),
  getMany: (client, options) => client.getMany('default', ['k'], options),
};
const scans: Calls = {
  scan: (client, options) => client.scan('default', options)[Symbol.asyncIterator]().next(),
  count: (client, options) => client.count('default', options),
};

/** Asserts that each call refuses each case with the given message, and that no node receives a request. */
async function refuses(t: ExecutionContext, calls: Calls, cases: readonly (readonly [unknown, string | RegExp])[]) {
  const { clock, cluster, client } = await startFixture();
  for (const [name, call] of Object.entries(calls)) {
    for (const [options, message] of cases) {
      const error = (await rejectionOf(clock, call(client, options as never))) as RingraftError;
      t.like(error, { code: 'BAD_REQUEST', happened: 'no' }, name);
      if (typeof message === 'string') t.is(error.message, message, name);
      else t.regex(error.message, message, name);
    }
  }
  t.is(cluster.batches.length, 0);
}

test('a misspelt option of a write is refused with the name that was meant', (t) =>
  refuses(t, writes, [
    [{ ifRevison: 1 }, 'unknown option ifRevison; did you mean ifRevision?'],
    [{ revision: 1 }, 'unknown option revision; did you mean ifRevision?'],
    [{ IFABSENT: true }, 'unknown option IFABSENT; did you mean ifAbsent?'],
    [{ timeout: 5 }, 'unknown option timeout; did you mean timeoutMs (milliseconds)?'],
  ]));

test('a TTL without a unit is refused, and the error names the unit', (t) => {
  const { append = () => Promise.resolve(), incr = append } = writes;
  return refuses(t, { append, incr }, [
    [{ ttl: '1h' }, /ttl.* ttlMs \(milliseconds\)\?$/],
    [{ ttlMs: '1h' }, /^ttlMs .* milliseconds, .* "1h"$/],
    [
      { expires: 5 },
      'unknown option expires; expected one of: ifAbsent, ifRevision, ifValue, ttlMs, requestId, timeoutMs, keepTtl, field, strict, context, writeQuorum',
    ],
  ]);
});

test('only a put takes a lease', async (t) => {
  const { put = () => Promise.resolve(), append = put } = writes;
  await refuses(t, { put }, [
    [{ lease: 5 }, 'lease must be text or bytes, not 5'],
    [{ leaseRevision: '1' }, /^leaseRevision .* number, .* "1"$/],
  ]);
  const known =
    'ifAbsent, ifRevision, ifValue, ttlMs, requestId, timeoutMs, keepTtl, field, strict, context, writeQuorum';
  await refuses(t, { append }, [[{ lease: '{a}/b' }, new RegExp(`lease; .*: ${known}$`)]]);
});

test('a write option of the wrong type is refused', (t) =>
  refuses(t, writes, [
    [{ ifRevision: '1' }, 'ifRevision must be a number, not the text "1"'],
    [{ ifRevision: null }, 'ifRevision must be a number, not null'],
    [{ ifAbsent: 'yes' }, 'ifAbsent must be true or false, not the text "yes"'],
    [{ ifAbsent: 1 }, 'ifAbsent must be true or false, not 1'],
    [{ ifValue: 'text' }, 'ifValue must be bytes, such as Buffer.from("text"), not the text "text"'],
    [{ requestId: 17 }, 'requestId must be text, not 17'],
    [{ timeoutMs: '5000' }, 'timeoutMs must be a number of milliseconds, not the text "5000"'],
    [3600, 'options must be an object, not 3600'],
    [null, 'options must be an object, not null'],
  ]));

test('a delete takes no TTL', (t) => {
  const { delete: one = () => Promise.resolve(), deleteMany = one } = writes;
  return refuses(t, { one, deleteMany }, [[{ ttlMs: 5 }, 'ttlMs means nothing to a deletion']]);
});

test('a read takes no conditions, and only known consistency levels', (t) =>
  refuses(t, reads, [
    [{ ifRevision: 1 }, 'ifRevision means nothing to a read'],
    [{ ttlMs: 1000 }, 'ttlMs means nothing to a read'],
    [{ consistancy: 'one' }, /consistancy.* consistency\?$/],
    [{ consistency: 'linearisable' }, 'unknown consistency linearisable; did you mean linearizable?'],
    [{ maxStaleness: 5 }, /maxStaleness.* maxStalenessMs \(milliseconds\)\?$/],
    [{ available: 'yes' }, /^available .* "yes"$/],
  ]));

test('a misspelt bound does not become a scan of the whole bucket', (t) =>
  refuses(t, scans, [
    [{ prefx: Buffer.from('a') }, /prefx.* prefix\?$/],
    [{ prefix: 'a' }, /^prefix .* bytes, .* "a"$/],
    [{ limit: '5' }, /^limit .* number, .* "5"$/],
    [{ consistency: 'linearisable' }, /linearisable.* linearizable\?$/],
    [{ consistency: 'one', maxStalenessMs: 5 }, 'maxStalenessMs does not apply to a scan'],
    [{ stallTimeout: 5 }, /stallTimeout.* stallTimeoutMs \(milliseconds\)\?$/],
  ]));

test('conditions hold for every kind of write', async (t) => {
  const { clock, cluster, client } = await startFixture();
  for (const call of Object.values(writes)) {
    await clock.until(call(client, { ifRevision: 7 } as never).catch(() => {}));
    t.is(cluster.batches.at(-1)?.batch.operations[0]?.expectedRevision, 7);
  }
});

test('options that are undefined, or that request less than is guaranteed anyway, change nothing', async (t) => {
  const { clock, client } = await startFixture();
  const shared = { timeoutMs: 1000, consistency: 'lease', requestId: 'a', ttlMs: undefined, ttl: undefined };
  for (const [name, call] of Object.entries({ ...writes, ...reads, ...scans })) {
    await t.notThrowsAsync(clock.until(call(client, { ...shared, requestId: name } as never)), name);
  }
  await t.notThrowsAsync(clock.until(client.get('default', 'k', Object.create({ timeoutMs: 5 }))));
});

test('an inherited misspelt option is detected', async (t) => {
  const { clock, client } = await startFixture();
  const options = Object.create({ ifRevison: 1 }) as object;
  t.like(await rejectionOf(clock, client.put('default', 'k', 'v', options)), { code: 'BAD_REQUEST' });
});

test('touch takes the TTL before its options, and refuses a second one among them', async (t) => {
  const { clock, cluster, client } = await startFixture();
  const error = await rejectionOf(clock, client.touch('default', 'k', undefined, { ttlMs: 1000 }));
  t.like(error, { code: 'BAD_REQUEST', message: 'ttlMs must be passed to touch as an argument, not as an option' });
  t.is(cluster.batches.length, 0);
  await clock.until(client.touch('default', 'k', 1000, { ttlMs: 1000 }));
  t.is(cluster.batches[0]?.batch.operations[0]?.ttlMs, 1000);
});

test('a grant takes its TTL before its options, and a batch has no options beside its operations', async (t) => {
  const { clock, cluster, client } = await startFixture();
  const calls: readonly (readonly [Promise<unknown>, RegExp])[] = [
    [client.grant('default', '{a}', 1000, { ttlMs: 5 }), /^ttlMs .* grant .* argument/],
    [
      client.batch('default', [{ op: 'delete', key: 'k' }], ...([{ ifRevision: 1 }] as never as [])),
      /option ifRevision$/,
    ],
    [client.batch('default', { op: 'delete', key: 'k' } as never), /^operations must be an array, not an object$/],
    [client.getTogether('default', ['k'], { field: 'f' } as never), /^unknown option field/],
  ];
  const errors = await Promise.all(calls.map(([call]) => rejectionOf(clock, call)));
  for (const [at, [, message]] of calls.entries()) t.regex((errors[at] as Error).message, message);
  t.is(cluster.batches.length, 0);
});

test('keys and values are text or bytes', async (t) => {
  const { clock, cluster, client } = await startFixture();
  for (const wrong of [5, undefined, null, {}, [1, 2], new ArrayBuffer(2)]) {
    const calls = [
      client.get('default', wrong as never),
      client.put('default', wrong as never, 'v'),
      client.put('default', 'k', wrong as never),
      client.append('default', 'k', wrong as never),
      client.delete('default', wrong as never),
    ];
    for (const call of calls) {
      t.like(await rejectionOf(clock, call), { code: 'BAD_REQUEST', happened: 'no' }, String(wrong));
    }
    const [settled] = await clock.until(client.getMany('default', [wrong as never]));
    t.like(settled, { ok: false, error: { code: 'BAD_REQUEST' } });
  }
  t.is(cluster.batches.length, 0);
});

test('a string is not taken for a list of keys, nor a two-letter string for a pair', async (t) => {
  const { clock, cluster, client } = await startFixture();
  const calls = [
    () => client.deleteMany('default', 'ab' as never),
    () => client.getMany('default', new Set() as never),
  ];
  for (const call of calls) {
    t.like(await rejectionOf(clock, call()), { code: 'BAD_REQUEST' });
  }
  const pairs = ['kv', ['k', 'v', { ifRevision: 1 }]] as never;
  for (const settled of await clock.until(client.putMany('default', pairs))) {
    t.like(settled, { ok: false, error: { code: 'BAD_REQUEST' } });
  }
  t.is(cluster.batches.length, 0);
});

test('an invalid operation in a batch fails alone', async (t) => {
  const { clock, cluster, client } = await startFixture();
  const wrong: readonly (readonly [unknown, RegExp])[] = [
    [{ op: 'put', key: 'k', value: 'v', options: { ifRevison: 1 } }, /ifRevison.* ifRevision\?$/],
    [{ op: 'put', key: 'k', value: 'v', ifRevision: 1 }, /^ifRevision must be in the options of the operation$/],
    [{ op: 'put', key: 'k', value: 'v', option: {} }, /field option; .* options\?$/],
    [{ op: 'put', key: 'k' }, /^the value must be a string or bytes, not undefined$/],
    [{ op: 'touch', key: 'k', ttl: 5 }, /^unknown field ttl; /],
    [{ op: 'incr', key: 'k', by: '5' }, /^by .* number, .* "5"$/],
    [{ op: 'delete', key: 'k', value: 'v' }, /^unknown field value; /],
    [{ op: 'delete', key: 'k', options: { ttlMs: 5 } }, /^ttlMs .* a deletion$/],
    [{ op: 'get', key: 'k', options: { ifValue: Buffer.from('v') } }, /^ifValue .* a read$/],
    [{ op: 'putt', key: 'k', value: 'v' }, /^unknown operation putt; .* put\?$/],
    [{ op: 'get', key: 'k', options: null }, /^options .* null$/],
    [null, /^each operation of a batch must be an object$/],
  ];
  const right: BatchOperation = { op: 'put', key: 'right', value: 'v', options: { ifRevision: 0 } };
  const outcomes = await clock.until(client.batch('default', [...wrong.map(([each]) => each as never), right]));
  for (const [at, [, message]] of wrong.entries()) {
    const outcome = outcomes[at];
    t.like(outcome, { ok: false, error: { code: 'BAD_REQUEST', happened: 'no' } });
    if (outcome?.ok === false) t.regex(outcome.error.message, message);
  }
  t.true(outcomes.at(-1)?.ok);
  const sent = cluster.batches.flatMap(({ batch }) => batch.operations.map(({ key }) => key.toString()));
  t.deepEqual(sent, ['right']);
});

test('what was written in a batch is read back with the same objects', async (t) => {
  const { clock, client } = await startFixture();
  const written = { key: 'k', value: 'v' } as const;
  await clock.until(client.batch('default', [{ op: 'put', ...written }]));
  const [found] = await clock.until(client.batch('default', [{ ...written, op: 'get' } as BatchOperation]));
  t.like(found, { ok: true, result: { result: { value: Buffer.from('v') } } });
});

test('connecting with unknown options fails, and closes a bus that the client owns', async (t) => {
  const clock = new VirtualClock();
  for (const [options, message] of [
    [{ cluster: 'test', timeout: 5 }, /timeout.* timeoutMs \(milliseconds\)\?$/],
    [{ cluster: 'test', timeoutMs: '5s' }, /^timeoutMs .* "5s"$/],
    [{ cluster: 'test', maxInflight: 5 }, /maxInflight.* maxInFlight\?$/],
    [{ clutser: 'test' }, /clutser.* cluster\?$/],
    [{}, /^the option cluster is required$/],
  ] as const) {
    const bus = new LocalBus(clock);
    const error = await rejectionOf(clock, connectClient(bus, { ownsBus: true, ...options } as never));
    t.like(error, { code: 'BAD_REQUEST' });
    t.regex((error as Error).message, message);
    t.true(bus.closed);
  }
});

test('NATS connection options are validated, and no error message contains a password', (t) => {
  const given = { servers: ['nats://127.0.0.1'], name: 'test' };
  for (const [options, expected] of [
    [{ servers: undefined }, /^the option servers is required$/],
    [{ pass: 'secret' }, / pass; .* password\?$/],
    [{ password: ['secret'] }, /^password must be text, not object$/],
    [{ servers: 'nats://me:secret@127.0.0.1' }, /^servers must be a list of addresses, not string$/],
    [{ timeoutMs: 5 }, /timeoutMs.* connectTimeoutMs \(milliseconds\)\?$/],
    [{ tls: { cafile: 'ca.pem' } }, /cafile.* caFile\?$/],
    [{ tls: 'ca.pem' }, /^tls must be an object, not string$/],
  ] as const) {
    const message = validateNatsOptions({ ...given, ...options } as never)?.message ?? '';
    t.regex(message, expected);
    t.notRegex(message, /secret/);
  }
  t.is(validateNatsOptions({ ...given, user: undefined, tls: { caFile: undefined }, connectTimeoutMs: 5 }), undefined);
});

test('no connection is opened with a misspelt option', async (t) => {
  let connections = 0;
  const server = createServer((socket) => {
    connections++;
    socket.destroy();
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close());
  const { port } = server.address() as { readonly port: number };
  const options = { servers: [`nats://127.0.0.1:${port}`], name: 'test', connectTimeoutMs: 100, pasword: 'x' };
  await t.throwsAsync(connectNats(options, ['client']), { code: 'BAD_REQUEST', message: /did you mean password/ });
  t.is(connections, 0);
});
