/**
 * Goal: a program starts with a URL, secrets from its environment and a declaration of its buckets, and then keeps TTLs,
 * pages, filters and updates once, with either kind of login. Method: one secured cluster, and the same calls through an
 * administrator's store and an application's.
 */
import { readFileSync } from 'node:fs';
import { inspect } from 'node:util';
import t from '#tap';
import { Kvm } from '../../../src/client/nats-kv/index.js';
import { type Bucket, connect, json, type Store, text, type Watch } from '../../../src/index.js';
import { loadClientConfig } from '../../../src/protocol/config/index.js';
import { hangGuardMs } from '../../support/hang-guard.js';
import { SecureCluster } from '../../support/real-cluster/secure-cluster.js';

type User = { readonly email: string; readonly visits: number };

const apps = ['--app', 'shop:users,sessions,queue,likes,absent', '--app', 'web:sessions.web.>'];
const cluster = await SecureCluster.start(apps, ['--nodes', '1', '--shards', '4']);
const url = `tls://127.0.0.1:${cluster.port}`;
const timeout = hangGuardMs;

function secretsOf(user: string) {
  const { nats } = loadClientConfig(cluster.configOf(user));
  const nkeySeed = readFileSync(nats.nkeySeedFile as string, 'utf8').trim();
  return { nkeySeed, tls: { ca: readFileSync(nats.tls?.caFile as string) }, inboxPrefix: nats.inboxPrefix, timeout };
}

const administrator = await connect(url, secretsOf('admin'));
const application = await connect([new URL(url), url], secretsOf('app-shop'));
const limited = await connect({
  config: cluster.configOf('app-web'),
  nkeySeed: secretsOf('app-web').nkeySeed,
  timeout,
});
const stores: Readonly<Record<string, Store>> = { administrator, application };
t.teardown(async () => {
  await Promise.all([administrator, application, limited].map((store) => store.close()));
  await cluster.stop();
});

async function listOf<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

t.test('no error of connect shows a secret', async (t) => {
  const { nkeySeed, tls } = secretsOf('admin');
  const place = `127.0.0.1:${cluster.port}`;
  const credentials = '-----BEGIN NATS USER JWT-----\nhunter2';
  const attempts: readonly (readonly [RegExp, () => Promise<unknown>])[] = [
    [/refused the log-in/, () => connect(`tls://anna:hunter2@${place}`, { tls })],
    [/refused the log-in/, () => connect(`tls://anna:hunter2,hunter2@${place}, tls://hunter2@${place}`, { tls })],
    [/without a path or query/, () => connect(`${url}?token=hunter2`)],
    [/cannot be combined with/, () => connect(`tls://hunter2@${place}`, { servers: url })],
    [/URL passed to connect is missing/, () => connect(undefined as never, { token: 'hunter2' })],
    [/pass the contents as nkeySeed/, () => connect(url, { nkeySeedFile: nkeySeed })],
    [/pass the contents as tls.key/, () => connect(url, { tls: { keyFile: '-----BEGIN PRIVATE KEY-----\nhunter2' } })],
    [/pass a path as credentialsFile/, () => connect(url, { credentials: 'hunter2' })],
    [/nkeySeed cannot be combined with nkeySeedFile/, () => connect(url, { nkeySeed, nkeySeedFile: 'seed' })],
    [
      /credentialsFile cannot be combined with nkeySeed/,
      () => connect(url, { nkeySeed, credentialsFile: 'user.creds', tls }),
    ],
    [
      /credentials cannot be combined with nkeySeedFile/,
      () => connect(url, { credentials, nkeySeedFile: 'seed', tls }),
    ],
    [/URL 2 must have the scheme/, () => connect([url, `ssl://hunter2@${place}`], { tls })],
    [/URL must have the scheme/, () => connect(`nats+tls://anna:hunter2@${place}`, { tls })],
    [/WebSocket addresses/, () => connect(`wss://hunter2@${place}`)],
    [/cannot read .*absent/, () => connect({ config: cluster.configOf('admin'), credentialsFile: 'absent.creds' })],
    [/cannot log in/, () => connect(url, { nkeySeed: `${nkeySeed}AAAA`, tls })],
    [/set the option inboxPrefix/, () => connect(url, { nkeySeed, tls })],
  ];
  for (const [message, attempt] of attempts) {
    const error = await attempt().catch((thrown: unknown) => thrown);
    t.match(error, { message });
    t.notMatch(inspect(error, { depth: null }), new RegExp(`hunter2|${nkeySeed}`));
  }
});

t.test('a missing CA is reported without waiting for the timeout', async (t) => {
  await t.rejects(connect(url, { timeout: '1h' }), { code: 'UNREACHABLE', message: /set tls.caFile/ });
});

t.test('instances that start at once all get their buckets, and a difference is named', async (t) => {
  // `kvctl up` has created the applications' buckets without settings.
  for (const { name } of await administrator.admin.buckets()) await administrator.admin.removeBucket(name);
  const indexes = [{ name: 'email', on: '$.email', unique: true }];
  await t.rejects(application.ensureBucket('users', { indexes }), {
    code: 'DENIED',
    message: /bucket users does not exist/,
  });
  const times = <T>(start: () => Promise<T>) => Promise.all(Array.from({ length: 8 }, start));
  for (const info of await times(() => administrator.ensureBucket('users', { indexes }))) t.same(info.indexes, indexes);
  const settings = { ttl: '1h', maxBytes: 2 ** 30, evict: 'auto', history: 1, metadata: {} } as const;
  const created = await times(() => administrator.admin.createBucket('sessions', { ...settings, ifMissing: true }));
  for (const info of created) t.same(info, created[0]);
  await administrator.ensureBucket('queue', { kind: 'ordered', history: 2 });
  await administrator.ensureBucket('likes', { kind: 'leaderless', merge: 'newest' });

  for (const store of Object.values(stores)) {
    t.same(await store.ensureBucket('sessions', settings), created[0]);
    t.same(await store.ensureBucket('sessions'), created[0], 'settings that are left out are not compared');
    t.same((await store.ensureBucket('users', { indexes })).indexes, indexes);
    await t.rejects(store.ensureBucket('sessions', { ttl: '2h', history: 2 }), {
      code: 'CONFLICT',
      message: /ttlMs is 3600000 instead of 7200000, history is 1 instead of 2/,
      fields: { settings: ['ttlMs', 'history'] },
    });
    await t.rejects(store.ensureBucket('sessions', { ttl: '2h' }), { message: /`kvctl bucket config sessions`$/ });
    await t.rejects(store.ensureBucket('likes', { mode: 'available' }), { message: /nothing was changed$/ });
    await t.rejects(store.ensureBucket('likes', { history: 3 }), { message: /nothing was changed$/ });
    const other = [{ name: 'email', on: '$.mail' }];
    await t.rejects(store.ensureBucket('users', { indexes: other }), { code: 'CONFLICT', message: /on \$\.email/ });
  }
  const more = [{ name: 'visits', on: '$.visits' }];
  await t.rejects(application.ensureBucket('users', { indexes: more }), { code: 'DENIED', message: /no index visits/ });
  await t.rejects(administrator.ensureBucket('drafts', { indexes: [...more, { name: 'no name', on: '$.a' }] }), {
    code: 'BAD_REQUEST',
    happened: 'unknown',
    message: /^created bucket drafts, index visits; then: invalid index name/,
  });
  await t.rejects(limited.ensureBucket('sessions'), {
    code: 'DENIED',
    message: /ensureBucket reads .* the right to read the whole bucket sessions/,
  });
  await t.rejects(administrator.admin.createBucket('sessions', settings), { code: 'CONFLICT' });
  t.match(await cluster.output('bucket', 'create', 'sessions', '--ttl', '1h', '--if-missing'), /already exists/);
  t.match(await cluster.kvctl('bucket', 'create', 'sessions', '--ttl', '2h', '--if-missing'), { code: 4 });
});

t.test('kind names the kind of a bucket', async (t) => {
  const { admin } = administrator;
  const kinds = { sessions: 'sharded', queue: 'ordered', likes: 'leaderless' } as const;
  for (const [name, kind] of Object.entries(kinds)) {
    t.equal((await admin.createBucket(`new-${name}`, { kind })).kind, kind);
    for (const store of Object.values(stores)) t.equal((await store.ensureBucket(name, { kind })).kind, kind);
    const info = await admin.changeBucket(`new-${name}`, { kind, description: 'changed' });
    if (kind !== 'leaderless') t.same(await admin.changeBucket(`new-${name}`, info), info);
    for (const other of Object.values(kinds).filter((candidate) => candidate !== kind)) {
      const conflict = { code: 'CONFLICT', fields: { settings: ['kind'] } };
      await t.rejects(admin.createBucket(name, { kind: other, ifMissing: true }), conflict);
      await t.rejects(admin.changeBucket(name, { kind: other }), { code: 'BAD_REQUEST' });
    }
  }
  await t.rejects(application.ensureBucket('queue', { kind: 'sharded' }), {
    code: 'CONFLICT',
    message: /its kind is ordered instead of sharded/,
  });
  await t.rejects(admin.createBucket('other', { kind: 'leaderless', mode: 'available' }), {
    code: 'BAD_REQUEST',
    fields: { setting: 'kind' },
  });
  for (const [setting, value] of Object.entries({ ordered: true, mode: 'leaderless' }))
    await t.rejects(admin.createBucket('other', { [setting]: value }), { code: 'BAD_REQUEST', fields: { setting } });
});

t.test("a description's kind is passed on with its settings", async (t) => {
  const { admin } = administrator;
  const copy = { ...(await admin.createBucket('original', { kind: 'ordered' })), name: 'copy' };
  t.same(await admin.createBucket('copy', copy), copy);
  t.same(await admin.changeBucket('copy', copy), copy);
  t.same(await administrator.ensureBucket('copy', copy), copy);
});

const expiryOf = async <Value>(bucket: Bucket<Value>, key: string) => (await bucket.exists(key))?.expiresAtMs;

for (const [role, store] of Object.entries({ ...stores, 'limited application': limited })) {
  const sessions = store.bucket('sessions', { codec: text });
  const keyOf = (name: string): string => `web.${role.replace(' ', '-')}.${name}`;

  t.test(`${role}: keepTtl keeps the expiry time of an existing key in every write`, async (t) => {
    const key = keyOf('kept');
    await sessions.put(key, '1', { ttl: '5h', keepTtl: true });
    const expiry = await expiryOf(sessions, key);
    t.ok((expiry as number) > Date.now() + 2 * 3_600_000, 'a new key gets the TTL');
    const keep = { keepTtl: true, ttl: '9h' };
    await sessions.put(key, '2', keep);
    await sessions.incr(key, 1, keep);
    await sessions.append(key, '0', { keepTtl: true });
    await sessions.update(key, (value) => `${value}1`, keep);
    await sessions.update(key, (value) => `${value}2`, { ...keep, requestId: 'kept' });
    await sessions.transaction().incr(key, 1, keep).put(keyOf('other'), 'x').run();
    await store.transact(async (transaction) => {
      transaction.put(sessions, key, `${await transaction.get(sessions, key)}4`, keep);
      transaction.put(sessions, key, `${await transaction.get(sessions, key)}5`, keep);
    });
    t.match(await sessions.get(key), { value: '301345', expiresAtMs: expiry });
    await sessions.touch(key, 'forever');
    await sessions.put(key, 'x', keep);
    t.equal(await expiryOf(sessions, key), undefined, 'a key without a TTL gets none');
  });

  t.test(`${role}: calls of update with one request id change the key once`, async (t) => {
    const key = keyOf('once');
    const add = (requestId: string) => sessions.update(key, (value) => `${value}+`, { requestId, initial: '' });
    const ids = ['a', 'b', 'c', 'a', 'b', 'c', 'a', 'b', 'c'];
    const results = await Promise.all(ids.map(add));
    t.equal((await sessions.get(key))?.value, '+++');
    t.same(new Set(results.map(({ value }) => value)), new Set(['+', '++', '+++']));
    t.same(results.slice(3), results.slice(0, 6));
    const fail = (): string => {
      throw new Error('sold out');
    };
    t.same(await sessions.update(key, fail, { requestId: 'a' }), results[0]);
    await t.rejects(sessions.update(key, fail, { requestId: 'd' }), { message: 'sold out' });
    t.equal((await add('d')).value, '++++', 'a failed call leaves its id unused');
    await sessions.delete(key);
    t.same(await sessions.update(key, (value) => value, { requestId: 'b' }), results[1]);
    t.equal(await sessions.get(key), undefined);

    const grow = () =>
      sessions.update(key, (value) => value + 'x'.repeat(200_000), { requestId: 'large', initial: '' });
    const large = await grow();
    t.ok(isSame(await grow(), large), 'a large value is read back');
    await sessions.put(key, 'newer');
    await t.rejects(grow(), {
      happened: 'unknown',
      message: /has written revision/,
      fields: { revision: large.revision },
    });
    t.equal((await sessions.get(key))?.value, 'newer');
  });

  t.test(`${role}: after continues a scan in either direction`, async (t) => {
    const prefix = keyOf('page.');
    const all = ['a', 'b', 'c', 'd', 'e'].map((name) => prefix + name);
    await sessions.putMany(all.map((key) => [key, '']));
    for (const reverse of [false, true]) {
      const pages: string[][] = [];
      do pages.push(await listOf(sessions.keys({ prefix, reverse, limit: 2, after: pages.at(-1)?.at(-1) })));
      while (pages.at(-1)?.length === 2);
      t.same(pages.flat(), reverse ? [...all].reverse() : all);
    }
    const [first] = await listOf(sessions.scan({ prefix, gte: all[3], after: all[0] }));
    t.equal(first?.key, all[3]);
  });
}

const isSame = (one: { value: string; revision: number }, other: { value: string; revision: number }): boolean =>
  one.value === other.value && one.revision === other.revision;

for (const [role, store] of Object.entries(stores)) {
  t.test(`${role}: findOne, keepTtl and request ids with indexes, leases and other kinds of bucket`, async (t) => {
    const users = store.bucket('users', { codec: json<User>() });
    await users.put(role, { email: `${role}@old`, visits: 0 }, { ttl: '1h' });
    const expiry = await expiryOf(users, role);
    await users.put(role, { email: `${role}@newer`, visits: 0 }, { keepTtl: true });
    const move = () =>
      users.update(role, ({ visits }) => ({ email: `${role}@new`, visits: visits + 1 }), {
        keepTtl: true,
        requestId: 'm',
      });
    t.same(await move(), await move());
    t.match(await users.findOne({ email: `${role}@new` }), { key: role, value: { visits: 1 } });
    t.equal(await users.findOne({ email: `${role}@old` }), undefined);
    t.equal(await expiryOf(users, role), expiry);
    const claim = (email: string) =>
      users.update(`${role}-2`, (user) => user, { requestId: 'claim', initial: { email, visits: 0 } });
    await t.rejects(claim(`${role}@new`), { code: 'NOT_UNIQUE', fields: { index: 'email' } });
    await t.rejects(claim(`${role}@free`), { code: 'NOT_UNIQUE' }, 'the refusal has used up the id');

    const queue = store.bucket('queue', { codec: text });
    await queue.put(role, '', { ttl: '1h' });
    const queued = await expiryOf(queue, role);
    const push = () => queue.update(role, (value) => `${value}x`, { keepTtl: true, requestId: 'push' });
    t.same(await push(), await push());
    t.match(await queue.get(role), { value: 'x', expiresAtMs: queued });

    const sessions = store.bucket('sessions', { codec: text });
    const lease = await sessions.lease(`{${role}}.lease`, { ttl: '10m' });
    const key = `{${role}}.key`;
    await sessions.put(key, 'a', { lease });
    await sessions.put(key, 'b', { lease, keepTtl: true });
    t.equal(await expiryOf(sessions, key), undefined);
    await sessions.put(key, 'c', { keepTtl: true });
    t.type(await expiryOf(sessions, key), 'number', "a key that leaves its lease gets the bucket's TTL");
    await lease.release();

    const likes = store.bucket('likes', { codec: text });
    await t.rejects(likes.put('k', '', { keepTtl: true }), {
      code: 'BAD_REQUEST',
      message: /^keepTtl is not for a lead/,
    });
    const once = likes.update('k', String, { requestId: 'id', initial: '' });
    await t.rejects(once, { code: 'BAD_REQUEST', message: /^requestId is not supported in a leaderless/ });
  });
}

/** The events up to the next `caughtUp`, or else up to the put of `lastKey`. */
async function eventsOf(watch: Watch<string>, lastKey?: string): Promise<string[]> {
  const events: string[] = [];
  for (;;) {
    const { value: event } = await watch.next();
    if (event === undefined || event.type === 'caughtUp') return events.sort();
    events.push('key' in event ? `${event.type} ${event.key}` : event.type);
    if ('key' in event && event.key === lastKey) return events.sort();
  }
}

const filtered = [
  ...Object.entries(stores).flatMap(([role, store]) =>
    ['sessions', 'queue', 'likes'].map((name) => ({ role, store, name })),
  ),
  { role: 'limited', store: limited, name: 'sessions' },
];

for (const { role, store, name } of filtered) {
  t.test(`${role}: a filter selects the keys of ${name} in scans, counts and watches`, async (t) => {
    const bucket = store.bucket(name, { codec: text });
    const root = `web.${role}-orders`;
    const keysOf = (...ends: string[]): string[] => ends.map((end) => `${root}.${end}`);
    const puts = (...ends: string[]): string[] => keysOf(...ends).map((key) => `put ${key}`);
    await bucket.putMany(
      keysOf('1.done', '1.open', '1.open.late', '2.open', 'open', 'zü.open').map((key) => [key, 'v']),
    );
    const filter = `${root}.*.open`;
    t.same(await listOf(bucket.keys({ filter })), keysOf('1.open', '2.open', 'zü.open'));
    t.same(await listOf(bucket.keys({ filter, reverse: true, limit: 1, after: `${root}.z` })), keysOf('2.open'));
    t.match(await listOf(bucket.scan({ filter: keysOf('zü.>', '*.done') })), [
      { key: `${root}.1.done`, value: 'v' },
      {},
    ]);
    t.equal(await bucket.count({ filter, prefix: `${root}.1` }), 1);
    if (name !== 'likes') {
      const frozen = await listOf(bucket.keys({ filter, snapshot: true, after: `${root}.1.open` }));
      t.same(frozen, keysOf('2.open', 'zü.open'));
      t.equal(await bucket.count({ filter, snapshot: true }), 3);
    }

    const watch = bucket.watch({ filter });
    const other = bucket.watch({ filter: `${root}.*.done` });
    t.same(await eventsOf(watch), puts('1.open', '2.open', 'zü.open'));
    t.same(await eventsOf(other), puts('1.done'));
    const waiting = Promise.all([eventsOf(watch, `${root}.3.open`), eventsOf(other, `${root}.3.done`)]);
    for (const key of keysOf('3', '3.done', '3.open')) await bucket.put(key, 'v');
    t.same(await waiting, [puts('3.open'), puts('3.done')]);
    await Promise.all([watch.return(), other.return()]);

    await bucket.deleteMany(keysOf('1.done', '1.open'));
    await bucket.putMany(keysOf('4.done', '4.open').map((key) => [key, 'v']));
    const resumed = bucket.watch({ filter, since: watch.since });
    const missed = [`delete ${root}.1.open`, ...puts('4.open')];
    const received: string[] = [];
    while (received.length < missed.length) {
      const { value: event } = await resumed.next();
      if (event !== undefined && 'key' in event) received.push(`${event.type} ${event.key}`);
    }
    t.same(received.sort(), missed);
    await resumed.return();
    await t.rejects(bucket.watch({ prefix: `${root}.`, since: watch.since }).next(), { code: 'BAD_REQUEST' });
  });
}

t.test('a filter does not widen what a login may read, and a wrong one is refused', async (t) => {
  const sessions = limited.bucket('sessions');
  await t.rejects(sessions.count({ filter: '*.x' }), { code: 'DENIED' });
  await t.rejects(sessions.watch({ filter: '>' }).next(), { code: 'DENIED' });
  await application.bucket('sessions').putMany([
    ['staff.secret', ''],
    ['web.secret', ''],
  ]);
  t.same(await listOf(sessions.keys({ prefix: 'web.', filter: '*.secret' })), ['web.secret']);
  await t.rejects(sessions.count({ filter: 'web.user*' }), { code: 'BAD_REQUEST', message: /wildcard inside a token/ });
  t.throws(() => sessions.watch({ key: 'web.1', filter: '>' }), { message: /filter cannot be combined with key/ });
});

t.test('kvctl and ringraft/kv have the nodes apply their filters', async (t) => {
  const filter = 'web.*.*.done';
  const done = ['web.administrator-orders', 'web.application-orders'].flatMap((root) => [
    `${root}.3.done`,
    `${root}.4.done`,
  ]);
  t.equal(await cluster.output('keys', '-b', 'queue', '--filter', filter), `${done.join('\n')}\n`);
  t.equal(await cluster.output('count', '-b', 'likes', '--filter', `${filter} web.*.3`), '6\n');

  const connection = await cluster.connectAs('app-shop');
  const subscribe = connection.subscribe.bind(connection);
  let received = '';
  connection.subscribe = (subject, options) =>
    subscribe(subject, {
      ...options,
      callback(error, message) {
        received += message.string();
        options?.callback?.(error, message);
      },
    });
  const queue = await new Kvm(connection as never).open('queue', { timeout });
  t.same(await listOf(await queue.keys(filter)), done);
  const watch = await queue.watch({ key: filter });
  const { value: first } = await watch[Symbol.asyncIterator]().next();
  watch.stop();
  t.match(first.key, /\.done$/);
  t.match(received, /\.done/);
  t.notMatch(received, /\.open/);
});
