/**
 * Goal: the stores for Keyv and express-session serve those libraries with an application's login. Method: Keyv 5 and 6, and an
 * Express application with cookies, on a secured cluster. (Keyv's own suite: tests/long/system/packaging/keyv-suite.test.ts.)
 */
import { once } from 'node:events';
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { promisify } from 'node:util';
import express from 'express';
import session, { type SessionData } from 'express-session';
import { Keyv as Keyv6 } from 'keyv';
import { Keyv as Keyv5 } from 'keyv-5';
import t, { type Test } from '#tap';
import { RingraftStore, type RingraftStoreOptions } from '../../../src/client/express-session/index.js';
import { KeyvRingraft } from '../../../src/client/keyv/index.js';
import { connect, text } from '../../../src/client/sdk/index.js';
import { loadConfig } from '../../../src/protocol/config/index.js';
import { SecureCluster } from '../../support/real-cluster/secure-cluster.js';
import { until } from '../../support/until.js';

const grants = ['--app', 'web:plain,log,loose,shared.web.>', '--bucket-kind', 'log=ordered,loose=newest'];
const cluster = await SecureCluster.start(grants, ['--nodes', '1', '--shards', '4']);
const login = { config: cluster.configOf('app-web'), timeout: '60s' };
const [client, admin] = await Promise.all([connect(login), connect({ ...login, config: cluster.configOf('admin') })]);
t.teardown(async () => {
  await Promise.all([client.close(), admin.close()]);
  await cluster.stop();
});

const hourMs = 3_600_000;
const places = [{ bucket: 'plain' }, { bucket: 'log' }, { bucket: 'shared', prefix: 'web.' }];
const oddKeys = [
  'a b',
  '*',
  '>',
  '.a..b.',
  '{tag}',
  '%2a',
  'é😀',
  '\0\r\n',
  '\ud800',
  '\ud801',
  '\ufffd\u2028',
  'k'.repeat(3000),
];

/** The hours that a stored key has left. */
async function hoursOf(key: string, bucket = 'plain'): Promise<number | undefined> {
  const expiresAtMs = (await admin.bucket(bucket).exists(key))?.expiresAtMs;
  return expiresAtMs && Math.round((expiresAtMs - Date.now()) / hourMs);
}

async function entriesOf(keyv: Keyv5 | Keyv6): Promise<Record<string, unknown>> {
  const entries: Record<string, unknown> = {};
  for await (const [key, value] of keyv.iterator?.(undefined) ?? []) entries[key] = value;
  return entries;
}

const keyvVersions = [
  {
    version: 5,
    create: (store: KeyvRingraft, namespace: string) => new Keyv5({ store, namespace, throwOnErrors: true }),
    createQuiet: (store: KeyvRingraft) => new Keyv5(store),
    storedTtlKey: 'keyv:ttl:ttl:key',
    deleteResults: [true, false],
  },
  {
    version: 6,
    // Keyv 6 throws every error that has no listener.
    create: (store: KeyvRingraft, namespace: string) => new Keyv6(store, { namespace }),
    createQuiet: (store: KeyvRingraft) => new Keyv6(store),
    storedTtlKey: 'keyv:ttl:key',
    deleteResults: [
      [true, true],
      [false, true],
    ],
  },
];

for (const { version, create, createQuiet, storedTtlKey, deleteResults } of keyvVersions) {
  const keyvOf = (namespace: string, place: object = { bucket: 'plain' }) =>
    create(new KeyvRingraft(client, place), namespace) as Keyv6;

  for (const place of places) {
    t.test(`Keyv ${version} stores any key in bucket ${place.bucket}, and clears only its namespace`, async (t) => {
      const [keyv, nested, unnamed] = [keyvOf('a', place), keyvOf('a:b c', place), keyvOf('', place)];
      await Promise.all([nested.set('key', 'nested'), unnamed.set('key', 'unnamed')]);
      const entries = oddKeys.map((key, value) => ({ key, value }));
      t.same(await keyv.setMany(entries), Array(oddKeys.length).fill(true));
      t.strictSame(await keyv.get([...oddKeys, 'missing']), [...oddKeys.keys(), undefined]);
      t.same(await entriesOf(keyv), Object.fromEntries(entries.map(({ key, value }) => [key, value])));
      t.same(await keyv.hasMany(['*', 'missing']), [true, false]);
      t.strictSame([await keyv.deleteMany(['*', '>']), await keyv.deleteMany(['*', 'a b'])], deleteResults);
      await unnamed.clear();
      t.same([await unnamed.has('key'), await keyv.has('{tag}')], [false, true]);
      await keyv.clear();
      t.same([await entriesOf(keyv), await nested.get('key')], [{}, 'nested']);
      await nested.clear();
    });
  }

  t.test(`Keyv ${version} clears more keys than fit into one batch`, async (t) => {
    const keyv = keyvOf('many');
    await keyv.setMany(Array.from({ length: 1100 }, (_, value) => ({ key: String(value), value })));
    await keyv.clear();
    t.equal(await admin.bucket('plain').count({ prefix: 'keyv:many:' }), 0);
  });

  t.test(`Keyv ${version}'s TTL in milliseconds is the key's TTL`, async (t) => {
    const keyv = keyvOf('ttl');
    const hoursAfterSet = async (ttl?: number) => {
      await keyv.set('key', 'value', ttl);
      return hoursOf(storedTtlKey);
    };
    t.equal(await hoursAfterSet(2 * hourMs + 0.5), 2);
    t.equal(await hoursAfterSet(Number.MAX_SAFE_INTEGER), 10 * 366 * 24);
    t.equal(await hoursAfterSet(), undefined);
    await keyv.set('key', 'value', -1);
    await keyv.setMany([{ key: 'brief', value: 1, ttl: 0.2 }]);
    await until('the key has expired', async () => !(await keyv.has('brief')));
    t.equal(await keyv.has('key'), false);
  });

  t.test(`Keyv ${version} emits each failure once, and the adapter recovers from it`, async (t) => {
    const bucket = `late-${version}`;
    const keyv = createQuiet(new KeyvRingraft(Promise.resolve(admin), { bucket })) as Keyv6;
    const codes: string[] = [];
    keyv.on('error', ({ code }) => codes.push(code));
    t.strictSame([await keyv.get('key'), await keyv.set('key', 1)], [undefined, false]);
    t.same(codes, ['NOT_FOUND', 'NOT_FOUND']);
    await admin.ensureBucket(bucket);
    t.equal(await keyv.set('key', 1), true);
  });

  t.test(`Keyv ${version}'s disconnect leaves the program's store open`, async (t) => {
    const borrowing = keyvOf('borrowing');
    await borrowing.get('key');
    await borrowing.disconnect();
    t.equal(client.state, 'connected');
  });
}

t.test('disconnect waits for writes', async (t) => {
  const adapter = new KeyvRingraft(login, { bucket: 'plain' });
  const written = adapter.set('last', 'word');
  await adapter.disconnect();
  t.equal(await written, true);
  t.equal(await adapter.get('last'), 'word', 'a later call connects again');
  await adapter.disconnect();
});

t.test('with failFast, calls wait only for the first attempt to connect', async (t) => {
  const { port } = new URL(loadConfig(login.config.replace('app-web', 'cluster')).nats.servers[0] as string);
  const heldSockets: Socket[] = [];
  let attempts = 0;
  let serve = (socket: Socket): unknown => socket.destroy();
  const proxy = createServer((socket) => {
    attempts++;
    serve(socket.on('error', () => {}));
  }).listen(0, '127.0.0.1');
  t.teardown(() => void proxy.close());
  await once(proxy, 'listening');
  const forward = (socket: Socket) => pipeline(socket, createConnection(Number(port), '127.0.0.1'), socket, () => {});
  const servers = `tls://localhost:${(proxy.address() as AddressInfo).port}`;
  const options = { ...login, servers, failFast: true, timeout: '1s' };
  const adapter = new KeyvRingraft(options, { bucket: 'plain' });
  const failure = await adapter.get('key').catch((error: unknown) => error);
  t.ok(failure instanceof Error);
  options.timeout = login.timeout;
  attempts = 0;
  serve = (socket) => heldSockets.push(socket);
  // A loop that retries at once must let the attempt proceed.
  while (attempts === 0) await adapter.get('key').catch(() => {});
  t.equal(await adapter.get('key').catch((error: unknown) => error), failure);
  await t.rejects(adapter.set('refused', 'value'));
  t.equal(attempts, 1);
  serve = forward;
  heldSockets.forEach(forward);
  await adapter.disconnect();
  await until('the connection is closed', async () => (await promisify(proxy.getConnections).call(proxy)) === 0);
  t.equal(await adapter.has('refused'), false, 'the first call after disconnect waits');
  await adapter.disconnect();

  serve = (socket) => socket.destroy();
  options.timeout = '1s';
  await t.rejects(adapter.has('key'));
  options.timeout = login.timeout;
  serve = forward;
  attempts = 0;
  await until('the adapter tries again without a call', () => attempts > 0);
  await until('the adapter has connected in the background', () => adapter.set('key', 'value'));
  await adapter.disconnect();
});

t.test('both stores refuse a leaderless bucket, with either login', async (t) => {
  const refusal = { code: 'BAD_REQUEST', message: /bucket loose is leaderless, and cannot serve/ };
  for (const store of [client, admin]) {
    await t.rejects(new KeyvRingraft(store, { bucket: 'loose' }).set('key', 'value'), refusal);
    await t.rejects(new RingraftStore({ client: store, bucket: 'loose' }).get('id'), refusal);
  }
  t.equal(await admin.bucket('loose').count(), 0);
});

t.test('wrong options are refused at once', async (t) => {
  for (const options of [{}, { client: 'nats://host' }, { client, ttl: 0 }, { client, buckt: 'plain' }])
    t.throws(() => new RingraftStore(options as RingraftStoreOptions), { code: 'BAD_REQUEST' });
  t.throws(() => new KeyvRingraft(client, { namespace: 'a' } as object), { code: 'BAD_REQUEST' });
  for (const option of ['bucket', 'prefix'])
    t.throws(() => new KeyvRingraft({ ...login, [option]: 'a' }), { message: /second argument/, fields: { option } });
});

type Visitor = SessionData & { user?: string };

/** Starts an application with one browser. `/slow` has read its session when it emits `waiting`, and responds after `proceed`. */
async function startSite(t: Test, options: Omit<RingraftStoreOptions, 'client'>) {
  const store = new RingraftStore({ client, ...options });
  const app = express();
  app.use(session({ store, secret: 'secret', resave: false, saveUninitialized: false, cookie: { maxAge: hourMs } }));
  app.get('/slow', async (_, response) => {
    const proceeds = once(store, 'proceed');
    store.emit('waiting');
    await proceeds;
    response.end();
  });
  app.get('/logout', (request, response) => request.session.destroy(() => response.end()));
  app.get('/', ({ session: visitor, query: { user, hours } }, response) => {
    if (user !== undefined) Object.assign(visitor, { user });
    if (hours !== undefined) visitor.cookie.maxAge = Number(hours) * hourMs;
    response.json({ id: visitor.id, user: (visitor as Visitor).user });
  });
  const server = app.listen(0, '127.0.0.1');
  t.teardown(() => void server.close().closeAllConnections());
  await once(server, 'listening');
  let cookie = '';
  const visit = async (path: string): Promise<{ id?: string; user?: string }> => {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`;
    const response = await fetch(url, { headers: { cookie } });
    cookie = response.headers.get('set-cookie')?.split(';')[0] ?? cookie;
    return JSON.parse((await response.text()) || '{}');
  };
  const duringSlowRequest = async (path: string): Promise<void> => {
    const [waits, slow] = [once(store, 'waiting'), visit('/slow')];
    await waits;
    await visit(path);
    store.emit('proceed');
    await slow;
  };
  return { store, visit, duringSlowRequest };
}

for (const place of places) {
  t.test(`a session in bucket ${place.bucket} follows its cookie, and a late touch changes nothing`, async (t) => {
    const { store, visit, duringSlowRequest } = await startSite(t, place);
    const { id = '' } = await visit('/?user=anna');
    const hours = () => hoursOf(`${place.prefix ?? 'sess:'}${id}`, place.bucket);
    t.same([await visit('/'), await hours()], [{ id, user: 'anna' }, 1]);
    await visit('/?hours=5');
    t.equal(await hours(), 5, 'a touch sets the TTL');
    await duringSlowRequest('/?hours=3');
    t.equal(await hours(), 1, 'also after the touch of another request');
    await duringSlowRequest('/?user=bert&hours=720');
    t.same([await hours(), await visit('/')], [720, { id, user: 'bert' }]);
    await duringSlowRequest('/logout');
    t.equal(await store.get(id), null);
    t.equal((await visit('/')).user, undefined);
  });
}

const sessionWith = (expires?: Date): SessionData => ({ cookie: { originalMaxAge: null, expires } });

for (const place of places) {
  t.test(`a late save in bucket ${place.bucket} replaces another save, and undoes no logout`, async (t) => {
    const store = new RingraftStore({ client, ...place });
    const load = promisify(store.load.bind(store)) as (id: string) => Promise<SessionData>;
    const userOf = async (id: string) => ((await store.get(id)) as { user?: string } | null)?.user;
    await store.set('late', sessionWith());
    const [first, second, third] = await Promise.all([load('late'), load('late'), load('late')]);
    await store.set('late', Object.assign(first, { user: 'anna' }));
    await store.set('late', Object.assign(second, { user: 'bert' }));
    t.equal(await userOf('late'), 'bert');
    await store.destroy('late');
    for (const session of [first, second, third]) await store.set('late', session);
    t.equal(await store.get('late'), null);
    await store.set('copy', first);
    t.equal(await userOf('copy'), 'anna', 'under another id it is a new session');
    await store.destroy('copy');
  });
}

t.test('all, length and clear see the sessions of one prefix, whatever their ids', async (t) => {
  const store = new RingraftStore({ client: Promise.resolve(client), bucket: 'plain', prefix: 'listed:' });
  const neighbour = client.bucket('plain', { codec: text });
  await neighbour.put('listed', 'no session');
  await Promise.all(oddKeys.map((id) => store.set(id, sessionWith())));
  t.same((await store.all())?.map(({ id }) => id).sort(), oddKeys.toSorted());
  t.strictSame(await new Promise((resolve) => store.length((...args) => resolve(args))), [null, oddKeys.length]);
  await store.clear();
  t.same([await store.length(), (await neighbour.get('listed'))?.value], [0, 'no session']);
});

t.test('the option ttl is in seconds, and an expired cookie ends its session', async (t) => {
  const storeWith = (options: object) => new RingraftStore({ client, bucket: 'plain', ...options });
  const hoursAfter = async (method: 'set' | 'touch', options: object, expires?: Date) => {
    await storeWith(options)[method]('id', sessionWith(expires));
    return hoursOf('sess:id');
  };
  const inSixHours = new Date(Date.now() + 6 * hourMs);
  t.equal(await hoursAfter('set', {}), 24);
  t.equal(await hoursAfter('set', { ttl: 7200 }), 2);
  t.equal(await hoursAfter('set', { ttl: () => 3600 }, inSixHours), 1);
  t.equal(await hoursAfter('touch', { disableTouch: true }, inSixHours), 1);
  t.equal(await hoursAfter('touch', { ttl: 7200 }, inSixHours), 6);
  await storeWith({}).set('id', sessionWith(new Date(1)));
  await storeWith({}).touch('id', sessionWith());
  t.equal(await storeWith({}).get('id'), null);
  const failure = await new Promise((resolve) => storeWith({ bucket: 'default' }).get('id', resolve));
  t.match(failure, { code: 'DENIED' }, 'a callback gets the error');
});

const touchedSession = JSON.stringify({ cookie: { originalMaxAge: 5 * hourMs, expires: new Date(1) } });
const cookieHoursOf = (session?: SessionData | null): number =>
  Math.round((new Date(session?.cookie.expires ?? 0).getTime() - Date.now()) / hourMs);

t.test('a session that only touches have kept alive survives an explicit save', async (t) => {
  const store = new RingraftStore({ client, bucket: 'plain', prefix: 'touched:' });
  await client.bucket('plain', { codec: text }).put('touched:id', touchedSession, { ttl: 2 * hourMs });
  t.same((await store.all())?.map(cookieHoursOf), [2]);
  await store.set('id', (await store.get('id')) as SessionData);
  t.equal(await hoursOf('touched:id'), 2);
});

t.test("a cluster's wrong clock neither ends a session nor extends it beyond its maxAge", async (t) => {
  for (const expiresAtMs of [Date.now() - hourMs, Date.now() + 100 * hourMs]) {
    const bucket = () => ({ exists() {}, get: () => ({ value: touchedSession, revision: 1, expiresAtMs }) });
    t.equal(cookieHoursOf(await new RingraftStore({ client: { bucket } as never }).get('id')), 5);
  }
});
