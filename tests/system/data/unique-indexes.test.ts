/**
 * Goal: each value of a unique index belongs to one key, through every API and while nodes die, and existing duplicates
 * are reported. Method: a cluster of real nodes; the final state is compared with the responses.
 */
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { connectRequests } from '../../../src/client/api/index.js';
import { json, text } from '../../../src/client/sdk/codecs.js';
import { connect } from '../../../src/client/sdk/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { TestCluster } from '../../support/cluster.js';
import { hangGuardMs } from '../../support/hang-guard.js';
import { until } from '../../support/until.js';

const cluster = await TestCluster.start({ inProcess: true, shards: 5 });
t.teardown(() => cluster.stop());
const administrators = await connect({ config: cluster.configPath, servers: [cluster.nats.url], timeout: '20s' });
const applications = await connect({ servers: [cluster.nats.url], timeout: '20s' });
t.teardown(() => Promise.all([administrators.close(), applications.close()]));

type User = { readonly email?: string | null; readonly age?: number; readonly names?: readonly string[] };
const stores = [administrators, applications];
const [users, others] = stores.map((store) => store.bucket('users', { codec: json<User>() })) as [Users, Users];
type Users = ReturnType<typeof administrators.bucket<User>>;
const taken = { code: 'NOT_UNIQUE', happened: 'no' };

const kvctl = (...args: string[]): Promise<string> => cluster.output(...args);

t.test('duplicates are reported, and the index stays non-unique until there are none', async (t) => {
  await kvctl('bucket', 'create', 'users');
  await users.putMany([
    ['anna', { email: 'a@x', age: 31 }],
    ['bob', { email: 'b@x' }],
    ['bertha', { email: 'b@x' }],
    ['carl', { email: null }],
    ['carla', { email: null }],
    ['dora', {}],
  ]);
  const refused = await cluster.kvctl(['bucket', 'index', 'users', 'email', '$.email', '--unique']);
  t.match(refused, { code: 4, stderr: /cannot be made unique: 1 value is shared by several keys: bertha, bob/ });
  t.notMatch(await kvctl('bucket', 'info', 'users'), /unique/);
  await users.put('emil', { email: 'b@x' });
  await users.deleteMany(['bertha', 'emil']);
  t.match(await kvctl('bucket', 'index', 'users', 'email', '$.email', '--unique'), /is unique/);
  t.match(await kvctl('bucket', 'info', 'users'), /email over \$\.email, built, unique/);
  const application = connectRequests(await connectNats({ servers: [cluster.nats.url], name: 'app' }, ['client']), {
    prefix: 'kv',
    ownsBus: true,
    timeoutMs: hangGuardMs,
  });
  t.teardown(() => application.close());
  const long = Array.from({ length: 257 }, (_, at) => at);
  for (const client of [await cluster.client(), application]) {
    const put = (email: unknown) => client.put('users', 'eve', JSON.stringify({ email }));
    await t.rejects(put('a@x'), { ...taken, fields: { index: 'email' } });
    await t.rejects(put(long), { code: 'TOO_LARGE', fields: { index: 'email' } });
  }
});

t.test('no API lets a key take the value of another key', async (t) => {
  for (const bucket of [users, others]) {
    await t.rejects(bucket.put('eve', { email: 'a@x' }), taken);
    await t.rejects(bucket.put('bob', { email: 'a@x' }), taken);
    await bucket.put('anna', { email: 'a@x', age: 32 });
    await bucket.put('eve', { email: 'e@x' });
    await t.rejects(bucket.put('anna', { email: 'e@x' }), taken);
    await bucket.delete('eve');
    await bucket.put('eva', { email: 'e@x' });
    await bucket.delete('eva');
  }
  const many = await users
    .putMany([
      ['f1', { email: 'f@x' }],
      ['f2', { email: 'a@x' }],
      ['f3', { email: 'g@x' }],
    ])
    .then(
      () => 'all',
      (error: unknown) => error,
    );
  t.match(many, taken);
  t.match(await users.get('f3'), { value: { email: 'g@x' } });
  t.match(await cluster.kvctl(['put', '-b', 'users', 'eve', '{"email":"a@x"}']), { code: 4, stderr: /same email/ });
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'asker' }, ['client']);
  const inbox = bus.newInbox();
  const response = await new Promise<{ readonly headers?: Readonly<Record<string, string>> }>((resolve) => {
    bus.subscribe('client', inbox, resolve as never);
    bus.publish('client', 'kv.put.users.eve', Buffer.from('{"email":"a@x"}'), { replyTo: inbox, headers: {} });
  }).finally(() => bus.close());
  t.match(response.headers, { 'Nats-Service-Error-Code': '409' });
});

t.test('conditions, TTLs, old values and transactions behave as they do elsewhere', async (t) => {
  const plain = administrators.bucket('users', { codec: text });
  await t.rejects(users.put('anna', { email: 'new@x' }, { ifAbsent: true }), { code: 'CONFLICT' });
  const { revision } = await users.put('kim', { email: 'k1@x' }, { ifAbsent: true });
  await t.rejects(users.put('kim', { email: 'k2@x' }, { ifRevision: revision + 1 }), {
    code: 'CONFLICT',
    fields: { revision },
  });
  await users.put('kim', { email: 'k2@x' }, { ifRevision: revision });
  await users.put('lea', { email: 'l@x' }, { ttl: '1h' });
  await t.rejects(users.put('leo', { email: 'l@x' }), taken);
  await users.touch('lea', 100);
  await until('the value is free', () => users.put('leo', { email: 'l@x' }));
  t.equal(await users.get('lea'), undefined);
  t.match(await cluster.kvctl(['put', '-b', 'users', 'half', '{"email":"a@']), { code: 0 });
  await t.rejects(plain.append('half', 'x"}'), taken);
  t.match((await users.get('anna'))?.value, { email: 'a@x' });
  await users.delete('half');
  const swapped = administrators.transact(async (transaction) => {
    await transaction.put(users, 'anna', { email: 'k2@x' });
    await transaction.put(users, 'kim', { email: 'a@x' });
  });
  await swapped;
  t.match([(await users.get('anna'))?.value, (await users.get('kim'))?.value], [{ email: 'k2@x' }, { email: 'a@x' }]);
  await t.rejects(
    administrators.transact(async (transaction) => {
      await transaction.put(users, 'm1', { email: 'same@x' });
      await transaction.put(users, 'm2', { email: 'same@x' });
    }),
    taken,
  );
  t.equal(await users.get('m1'), undefined);
});

t.test('many writers compete for a few values while nodes die', async (t) => {
  const values = 12;
  let isOver = false;
  const told = { done: 0, taken: 0 };
  const writer = async (at: number): Promise<void> => {
    const bucket = at % 2 === 0 ? users : others;
    for (let round = 0; !isOver; round++) {
      const key = `w${at}-${round % 3}`;
      try {
        if (round % 5 === 4) await bucket.delete(key);
        else await bucket.put(key, { email: `${(at * 7 + round) % values}@many` });
        told.done++;
      } catch (error) {
        t.match(error, { code: 'NOT_UNIQUE' });
        told.taken++;
      }
    }
  };
  const work = Promise.all(Array.from({ length: 8 }, (_, at) => writer(at)));
  const untilAnswered = (): Promise<unknown> => {
    const wanted = told.done + told.taken + 60;
    return until('more writes are answered', () => told.done + told.taken >= wanted);
  };
  for (const node of ['n1', 'n2']) {
    await untilAnswered();
    await cluster.signal(node, 'SIGKILL');
    await untilAnswered();
    cluster.startNode(node);
    // Otherwise the next kill leaves no majority for as long as this node takes to start, and writes time out.
    await cluster.untilLogged(node, '"serving"');
    await cluster.untilLed();
  }
  isOver = true;
  await work;
  t.ok(told.done > 0 && told.taken > 0, JSON.stringify(told));
  const holders = new Map<string, string>();
  for await (const { key, value } of users.scan()) {
    if (value.email == null) continue;
    t.notOk(holders.has(value.email), `${key} and ${holders.get(value.email)} have ${value.email}`);
    holders.set(value.email, key);
  }
});

t.test('a restore keeps a list that is too long for its unique index, and says so', async (t) => {
  const long = JSON.stringify(Array.from({ length: 257 }, (_, at) => at));
  await kvctl('bucket', 'create', 'lists');
  await kvctl('put', '-b', 'lists', 'old', long);
  await kvctl('bucket', 'index', 'lists', 'all', '$');
  const backups = join(cluster.directory, 'backups');
  await kvctl('backup', 'create', backups);
  // A stored backup can have an index that was made unique without regard to the list.
  const [manifestPath = ''] = globSync(join(backups, '*', 'manifest.json'));
  const makeUnique = (_: string, value: { name?: string }) =>
    value?.name === 'all' ? { ...value, unique: 'kept' } : value;
  writeFileSync(manifestPath, JSON.stringify(JSON.parse(readFileSync(manifestPath, 'utf8'), makeUnique)));
  const { stdout, stderr } = await cluster.kvctl(['backup', 'restore', backups, 'lists', '--as', 'copy']);
  t.match(
    `${stdout}${stderr}`,
    /copy: 1 key; unique index all has lists that are too long to check for duplicates, and refuses new ones/,
  );
  const refused = await cluster.kvctl(['bucket', 'index', 'copy', 'all', '$', '--unique']);
  t.match(refused, { code: 4, stderr: /256 .* duplicates: old/ });
});

t.test('dropping the index lifts the constraint', async (t) => {
  await kvctl('bucket', 'index', 'users', 'email', '--drop');
  await until('the value is taken twice', () => users.put('eve', { email: 'a@x' }));
  t.match((await users.get('eve'))?.value, { email: 'a@x' });
});
