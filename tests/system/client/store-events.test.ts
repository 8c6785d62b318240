/**
 * Goal: a program sees what its store does in the background, and errors say where they come from, with either login.
 * Method: one node, and a real nats-server whose users change by reloads.
 */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { connect as connect3 } from '@nats-io/transport-node';
import { connect as connect2 } from 'nats';
import t from '#tap';
import { packageRoot } from '../../../src/base/index.js';
import { JetStreamApiError, Kvm } from '../../../src/client/nats-kv/index.js';
import {
  ConflictError,
  connect,
  isRingraftError,
  PartlyFailedError,
  RingraftError,
  type StoreOptions,
  text,
} from '../../../src/index.js';
import { TestCluster } from '../../support/cluster.js';
import { hangGuardMs } from '../../support/hang-guard.js';
import { createSandbox } from '../../support/sandboxed-require.js';
import { until } from '../../support/until.js';
import { warningWith } from '../../support/warnings.js';

const users = ['admin', 'app'];
const password = 'hunter2';

function natsConfigWith({ secret = password, publish = '', subscribe = '">"' } = {}): string {
  const entry = (user: string, allowed: string) =>
    `{ user: ${user}, password: ${secret}, permissions: { publish: ${publish || allowed}, subscribe: ${subscribe} } }`;
  return `no_auth_user: node
    authorization { timeout: 60, users: [{ user: node, password: p }, ${entry('admin', '">"')}, ${entry('app', '["kv.>", "$SRV.>"]')}] }`;
}

const cluster = await TestCluster.start({ nodes: 1, shards: 1, natsConfig: natsConfigWith(), inProcess: true });
t.teardown(() => cluster.stop());
const loginOf = (user: string) => ({ servers: cluster.nats.url, user, password, timeout: hangGuardMs });
const brief = { timeout: 50 };

async function open(test: { teardown(action: () => Promise<void>): void }, options: StoreOptions) {
  // The reload that permits the login again may still be under way.
  const store = await until('the login is accepted', () => connect(options));
  test.teardown(() => store.close());
  const states: string[] = [];
  const errors: RingraftError[] = [];
  store.on('state', (state) => states.push(state)).on('error', (error) => errors.push(error));
  return { store, states, errors, bucket: store.bucket('default', { codec: text }) };
}

async function failureOf(call: () => Promise<unknown>): Promise<RingraftError | undefined> {
  try {
    await call();
    return undefined;
  } catch (error) {
    return error as RingraftError;
  }
}

const fail = (): never => {
  throw new Error('own mistake');
};

for (const user of users) {
  t.test(`${user}: an error names bucket and key, and has the frame of its caller`, async (t) => {
    const { store, bucket } = await open(t, loginOf(user));
    const absent = store.bucket('absent', { codec: text });
    const keyCalls = [
      () => absent.get('a'),
      () => absent.put('a', '1'),
      () => absent.incr('a'),
      () => absent.update('a', String),
      () => absent.watch({ key: 'a' }).next(),
    ];
    const otherCalls = [
      () => absent.scan().next(),
      () => absent.count(),
      () => absent.getMany(['a']),
      () => absent.deleteMany(['a']),
      () => absent.lock('a'),
      () => absent.transaction().get('a').run(),
    ];
    const errors = await Promise.all([...keyCalls, ...otherCalls].map(failureOf));
    for (const [index, error] of errors.entries()) {
      t.same(
        [error?.code, error?.fields.bucket, error?.fields.key],
        ['NOT_FOUND', 'absent', index < keyCalls.length ? 'a' : undefined],
      );
      t.match(error?.stack, /async failureOf/, `call ${index}`);
    }
    const { revision } = await bucket.put('a', '1');
    const conflict = await failureOf(() => bucket.create('a', '2'));
    t.ok(conflict instanceof ConflictError && conflict.revision === revision);
    t.match(conflict?.message, /key "a" of bucket default/);
    const own = new RingraftError('CONFLICT', 'own');
    t.equal(await failureOf(() => bucket.update('a', () => Promise.reject(own))), own);
    t.equal(await failureOf(() => store.transact(() => Promise.reject(own))), own);
  });

  t.test(`${user}: failures of callbacks, local replicas and leases are events`, async (t) => {
    const { store, errors } = await open(t, { ...loginOf(user), traceparent: fail });
    const { admin } = (await open(t, loginOf('admin'))).store;
    const reported = (pattern: RegExp) =>
      until(`${pattern} is reported`, () => errors.find(({ message }) => pattern.test(message)));
    await t.rejects(store.bucket('awaited').replica().ready, { code: 'NOT_FOUND' });
    store.bucket('unawaited').replica();
    await reported(/unawaited/);
    t.notOk(errors.some(({ fields }) => fields.bucket === 'awaited'));
    store.on('error', fail).on('state', fail);
    await admin.createBucket(user);
    const bucket = store.bucket(user);
    await bucket.put('a', '1');
    t.match(await reported(/traceparent/), { code: 'BAD_REQUEST', cause: { message: 'own mistake' } });
    await bucket.replica({ onChange: fail }).ready;
    t.match(await reported(/onChange/), { fields: { bucket: user, key: 'a' } });
    await bucket.lease('{job}', { ttl: '1s' });
    await admin.removeBucket(user);
    t.match(await reported(new RegExp(`replica has stopped.*bucket ${user}`)), {
      code: 'NOT_FOUND',
      fields: { bucket: user },
    });
    t.match(await reported(/^lease/), { code: 'LEASE_OVER', fields: { bucket: user } });
    await store.close();
    await reported(/listener of the event state/);
    t.ok(await warningWith('listener of the event error'));
  });
}

t.test('the library works in the sandbox of a test runner, with fake timers', async (t) => {
  const { globals, load } = createSandbox();
  const { exports } = createRequire(import.meta.url)('ringraft/package.json');
  const [library, kv, keyv, testing] = ['.', './kv', './keyv', './testing'].map((entry) =>
    load(join(packageRoot(), exports[entry].require)),
  );
  t.ok('Kvm' in Object(kv) && 'KeyvRingraft' in Object(keyv) && 'startTestCluster' in Object(testing));
  const drop = (): void => {};
  Object.assign(globals, { setTimeout: drop, clearTimeout: drop, setImmediate: drop, queueMicrotask: drop });
  Object.assign(globals.process, { nextTick: drop });
  for (const user of users) {
    const store = await (library as { connect: typeof connect }).connect(loginOf(user));
    t.equal((await store.bucket('default').putMany(Object.entries({ a: '1', b: '2' }))).length, 2);
    await store.close();
  }
});

t.test('errors, codecs and buckets of another copy of the library are recognized', async (t) => {
  const library = await import(join(packageRoot(), 'dist/lib/index.js'));
  const kv = await import(join(packageRoot(), 'dist/lib/kv.js'));
  const { store, bucket } = await open(t, loginOf('app'));
  await bucket.put('copy', '1');
  const conflict = await failureOf(() => bucket.create('copy', '2'));
  t.ok(library.isRingraftError(conflict, 'CONFLICT') && conflict instanceof library.ConflictError);
  t.notOk(conflict instanceof library.PartlyFailedError);
  t.ok((await failureOf(() => store.bucket('absent').deleteMany(['a']))) instanceof library.RingraftError);
  const partial = await failureOf(() => bucket.putMany([['copy', '2']], { ifAbsent: true }));
  t.ok(partial instanceof library.PartlyFailedError && partial instanceof PartlyFailedError);
  const foreignCodec = store.bucket<unknown>('default', { codec: library.text });
  t.match(await failureOf(() => foreignCodec.put('copy', 1)), { code: 'BAD_REQUEST', fields: { key: 'copy' } });
  const own = new library.ConflictError('own', 1);
  t.ok(isRingraftError(own));
  t.equal(await failureOf(() => bucket.update('copy', () => Promise.reject(own))), own);
  t.equal(await failureOf(() => store.transact(() => Promise.reject(own))), own);
  const other = await library.connect(loginOf('app'));
  t.teardown(() => other.close());
  t.equal(
    await store.transact((transaction) => transaction.get(other.bucket('default', { codec: text }), 'copy')),
    '1',
  );
  const connection = await connect2({ servers: cluster.nats.url });
  t.teardown(() => connection.close());
  const absent = await new Kvm(connection).open('absent');
  t.ok(absent instanceof kv.Bucket);
  const missing = await failureOf(() => absent.get('a'));
  t.ok(missing instanceof kv.JetStreamApiError && missing instanceof JetStreamApiError);
});

/** What `util.inspect` shows, and what a logger shows that passes over cycles. */
function shownOf(value: unknown): string {
  const seen = new Set<unknown>();
  const firstTime = (_key: string, item: unknown) => {
    if (typeof item === 'bigint' || seen.has(item)) return undefined;
    if (typeof item === 'object') seen.add(item);
    return item;
  };
  // Without a limit on the depth, `inspect` would print a shared object again for each path to it.
  const texts = [JSON.stringify(value, firstTime)];
  const objects = new Set([value]);
  for (const object of objects) {
    texts.push(inspect(object, { depth: 1, showHidden: true, maxArrayLength: null, maxStringLength: null }));
    const properties = Reflect.ownKeys(object as object).map((key) => Reflect.get(object as object, key));
    const items = object instanceof Map || object instanceof Set ? [...object] : [];
    for (const child of [...properties, ...items])
      if (typeof child === 'object' && child !== null && !ArrayBuffer.isView(child)) objects.add(child);
  }
  return texts.join('\n');
}

t.test('no object of a store shows the login', async (t) => {
  const { url } = cluster.nats;
  const connection = await connect2({ servers: url, user: 'app', pass: password });
  t.teardown(() => connection.close());
  const withLogin = url.replace('//', `//admin:${password}@`);
  for (const options of [loginOf('app'), { servers: [withLogin, withLogin] }, { connection }]) {
    const { store, bucket } = await open(t, { ...options, timeout: hangGuardMs });
    const lock = await bucket.lock('shown');
    const replica = bucket.replica();
    const error = await failureOf(() => store.bucket('absent').get('a'));
    const handles = [store, bucket, lock, replica, bucket.watch(), bucket.transaction(), error];
    t.notOk(shownOf(handles).includes(password), Object.keys(options).join());
    await Promise.all([lock.release(), replica.close()]);
  }
  const kvm = new Kvm(connection);
  t.notOk(shownOf([kvm, await kvm.open('default')]).includes(password));
});

for (const direction of ['publish', 'subscribe']) {
  t.test(`calls are DENIED once the permission to ${direction} is revoked`, async (t) => {
    const programs = await Promise.all(users.map((user) => open(t, loginOf(user))));
    cluster.nats.reload(natsConfigWith({ [direction]: 'nothing' }));
    for (const { bucket, store } of programs) {
      for (const call of [() => bucket.put('a', '1', brief), () => bucket.get('a', brief), () => bucket.count(brief)])
        await until(`${call} is denied`, async () => (await failureOf(call))?.code === 'DENIED');
      await t.rejects(bucket.watch().next(), { code: 'DENIED' });
      t.equal(store.state, 'connected');
    }
    cluster.nats.reload(natsConfigWith());
  });
}

t.test('calls are DENIED while the login is revoked, and the store recovers with its watches', async (t) => {
  const programs = await Promise.all(users.map((user) => open(t, loginOf(user))));
  for (const connectLibrary of [connect2, connect3]) {
    const connection = await connectLibrary({
      servers: cluster.nats.url,
      user: 'app',
      pass: password,
      ignoreAuthErrorAbort: true,
      maxReconnectAttempts: -1,
      reconnectTimeWait: 100,
    });
    t.teardown(() => connection.close());
    programs.push(await open(t, { connection, timeout: hangGuardMs }));
  }
  const replicas = programs.map(({ bucket }) => bucket.replica());
  await Promise.all(replicas.map(({ ready }) => ready));
  cluster.nats.reload(natsConfigWith({ secret: 'other' }));
  for (const { store, bucket, errors } of programs) {
    await until('the store is denied', () => store.state === 'denied');
    const denied = { code: 'DENIED', happened: 'no', mayRetry: false };
    await Promise.all([
      t.rejects(bucket.put('a', '1', brief), denied),
      t.rejects(bucket.scan(brief).next(), denied),
      t.rejects(
        store.transact((transaction) => transaction.get(bucket, 'b'), brief),
        denied,
      ),
      t.rejects(bucket.deleteMany(['c'], brief), { ...denied, outcomes: [{ error: denied }] }),
    ]);
    t.ok(errors.some(({ code }) => code === 'DENIED'));
  }
  cluster.nats.reload(natsConfigWith());
  await Promise.all(replicas.map((replica) => replica.fresh()));
  for (const { store, states } of programs) {
    await store.close();
    t.same(states.slice(-2), ['connected', 'closed']);
  }
});

t.test('a watch that keeps failing is reported, and a denied store without a server is reconnecting', async (t) => {
  const { store, bucket, errors } = await open(t, loginOf('app'));
  const impatient = await open(t, { ...loginOf('app'), failFast: true });
  await cluster.signal('n1', 'SIGTERM');
  bucket.replica();
  t.match(await until('the watch is reported', () => errors[0]), {
    code: 'UNREACHABLE',
    fields: { bucket: 'default' },
  });
  cluster.nats.reload(natsConfigWith({ secret: 'other' }));
  await until('the stores are denied', () => store.state === 'denied' && impatient.store.state === 'denied');
  await t.rejects(impatient.bucket.put('a', '1'), { code: 'DENIED', happened: 'no', message: /failFast/ });
  await cluster.nats.stop();
  await until('the store is reconnecting', () => store.state === 'reconnecting');
  await t.rejects(bucket.get('a', brief), { code: 'UNREACHABLE' });
  await until('the other store is reconnecting', () => impatient.store.state === 'reconnecting');
  await t.rejects(impatient.bucket.get('a'), { code: 'UNREACHABLE', mayRetry: true, message: /failFast/ });
  let hasLoopTurned = false;
  setImmediate(() => {
    hasLoopTurned = true;
  });
  await failureOf(() => impatient.bucket.get('a'));
  t.ok(hasLoopTurned, 'a loop that retries at once lets the store reconnect');
  const adviceOfConnect = async () => (await failureOf(() => connect(cluster.nats.url, brief)))?.message;
  await until('a refused connect suggests kvctl up', async () => (await adviceOfConnect())?.endsWith('run `kvctl up`'));
});
