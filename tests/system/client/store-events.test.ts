/**
 * Goal: a program sees what its store does in the background, and errors say where they come from, with either login.
 * Method: one node, and a real nats-server whose users change by reloads.
 */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { connect as connect3 } from '@nats-io/transport-node';
import { connect as connect2 } from 'nats';
import t from '#tap';
import { packageRoot } from '../../../src/base/index.js';
import { ConflictError, connect, RingraftError, type StoreOptions, text } from '../../../src/index.js';
import { TestCluster } from '../../support/cluster.js';
import { hangGuardMs } from '../../support/hang-guard.js';
import { createSandbox } from '../../support/sandboxed-require.js';
import { until } from '../../support/until.js';
import { warningWith } from '../../support/warnings.js';

const users = ['admin', 'app'];

function natsConfigWith({ password = 'p', publish = '', subscribe = '">"' } = {}): string {
  const entry = (user: string, allowed: string) =>
    `{ user: ${user}, password: ${password}, permissions: { publish: ${publish || allowed}, subscribe: ${subscribe} } }`;
  return `no_auth_user: node
    authorization { timeout: 60, users: [{ user: node, password: p }, ${entry('admin', '">"')}, ${entry('app', '["kv.>", "$SRV.>"]')}] }`;
}

const cluster = await TestCluster.start({ nodes: 1, shards: 1, natsConfig: natsConfigWith(), inProcess: true });
t.teardown(() => cluster.stop());
const loginOf = (user: string) => ({ servers: cluster.nats.url, user, password: 'p', timeout: hangGuardMs });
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
      pass: 'p',
      ignoreAuthErrorAbort: true,
      maxReconnectAttempts: -1,
      reconnectTimeWait: 100,
    });
    t.teardown(() => connection.close());
    programs.push(await open(t, { connection, timeout: hangGuardMs }));
  }
  const replicas = programs.map(({ bucket }) => bucket.replica());
  await Promise.all(replicas.map(({ ready }) => ready));
  cluster.nats.reload(natsConfigWith({ password: 'other' }));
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
  await cluster.signal('n1', 'SIGTERM');
  bucket.replica();
  t.match(await until('the watch is reported', () => errors[0]), {
    code: 'UNREACHABLE',
    fields: { bucket: 'default' },
  });
  cluster.nats.reload(natsConfigWith({ password: 'other' }));
  await until('the store is denied', () => store.state === 'denied');
  await cluster.nats.stop();
  await until('the store is reconnecting', () => store.state === 'reconnecting');
  await t.rejects(bucket.get('a', brief), { code: 'UNREACHABLE' });
});
