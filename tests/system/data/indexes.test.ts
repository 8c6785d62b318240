/**
 * Goal: secondary indexes return correct results through kvctl, the NATS API and the client, across node failures, and
 * say so while they cannot. Method: a cluster of real nodes; results are compared with a scan.
 */
import t from '#tap';
import { connectRequests } from '../../../src/client/api/index.js';
import { json } from '../../../src/client/sdk/codecs.js';
import { connect } from '../../../src/client/sdk/index.js';
import type { FindOptions, Where } from '../../../src/protocol/calls/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { TestCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const cluster = await TestCluster.start({ inProcess: true, shards: 5 });
t.teardown(() => cluster.stop());
const store = await connect({ config: cluster.configPath, servers: [cluster.nats.url], timeout: '30s' });
t.teardown(() => store.close());

type User = { readonly name: string; readonly age: number; readonly tags?: readonly string[] };
const users = store.bucket('users', { codec: json<User>() });
const count = 300;

const kvctl = (...args: string[]): Promise<string> => cluster.output(...args);

async function keysOf(items: AsyncIterable<{ readonly key: string }>): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of items) keys.push(key);
  return keys;
}

/** The matching keys of a scan, in the order that the index should have. */
async function expected(isMet: (user: User) => boolean): Promise<string[]> {
  const found: { readonly key: string; readonly age: number }[] = [];
  for await (const { key, value } of users.scan()) if (isMet(value)) found.push({ key, age: value.age });
  found.sort((one, other) => one.age - other.age || (one.key < other.key ? -1 : 1));
  return found.map(({ key }) => key);
}

t.test('an index is built over existing data', async (t) => {
  await kvctl('bucket', 'create', 'users');
  const pairs = Array.from({ length: count }, (_, at): [string, User] => [
    `${at % 2 === 0 ? 'eu' : 'us'}.${at}`,
    { name: `n${at}`, age: at % 90, tags: ['all', `t${at % 3}`] },
  ]);
  await users.putMany(pairs);
  await kvctl('bucket', 'index', 'users', 'age', '$.age');
  await kvctl('bucket', 'index', 'users', 'tag', '$.tags');
  await kvctl('bucket', 'index', 'users', 'region', 'key:1');
  t.match(JSON.parse(await kvctl('bucket', 'index', 'users', 'name', '$.name', '-o', 'json')), {
    bucket: { name: 'users', indexes: [{ name: 'age', on: '$.age' }, {}, {}, {}] },
  });
  t.same(await keysOf(users.find({ age: { gte: 18, lt: 21 } })), await expected(({ age }) => age >= 18 && age < 21));
  await until('the last index is built', async () =>
    /name over \$\.name, built/.test(await kvctl('bucket', 'info', 'users')),
  );
});

t.test('the client finds, counts and ranks, in both directions and in pages', async (t) => {
  const all = await expected(() => true);
  t.same(await keysOf(users.find({ age: {} })), all);
  t.same(await keysOf(users.find({ age: {} }, { reverse: true })), [...all].reverse());
  t.equal(await users.findCount({ tag: 't1' }), count / 3);
  t.equal(await users.findCount({ tag: { prefix: 't' } }), count, 'each key once');
  t.equal(await users.findCount({ region: 'eu' }), count / 2);
  t.equal(await users.findCount({ age: {} }, { prefix: 'eu.' }), count / 2);
  const place = all.indexOf('eu.44');
  t.equal(await users.findRank({ age: {} }, 'eu.44'), place);
  t.equal(await users.findRank({ age: {} }, 'eu.44', { reverse: true }), count - 1 - place);
  t.equal(await users.findRank({ age: { lt: 40 } }, 'eu.44'), undefined);
  const paged: string[] = [];
  for (let after: string | undefined, isMore = true; isMore;) {
    isMore = false;
    const onMore = (next: string) => {
      after = next;
      isMore = true;
    };
    paged.push(...(await keysOf(users.find({ age: {} }, { limit: 70, after, onMore }))));
  }
  t.same(paged, all);
  t.match(await users.find({ age: 5 }).next(), { value: { value: { age: 5 } } });
  await t.rejects(keysOf(users.find({ size: 5 })), {
    code: 'NOT_FOUND',
    message: /its indexes are: age, name, region, tag/,
  });
});

t.test('a written key is found at once, and a deleted one is not', async (t) => {
  for (let at = 0; at < 30; at++) {
    await users.put('eu.moving', { name: 'moving', age: 1000 + at });
    t.same(await keysOf(users.find({ age: { gte: 1000 } })), ['eu.moving']);
    t.same(await keysOf(users.find({ age: 999 + at })), []);
  }
  await users.put('eu.moving', { name: 'moving', age: 2000 }, { ttl: '1h' });
  t.equal(await users.findCount({ age: 2000 }), 1);
  await users.touch('eu.moving', 100);
  await until('the key has expired', async () => (await users.get('eu.moving')) === undefined);
  t.equal(await users.findCount({ age: 2000 }), 0);
});

t.test('kvctl queries an index', async (t) => {
  const find = (...args: string[]) => kvctl('find', '-b', 'users', ...args);
  t.match(await find('name=n7'), /^KEY +REVISION +VALUE\nus\.7 /);
  t.match(JSON.parse(await find('name=n7', '-o', 'json')), [{ key: 'us.7', value: /"age":7/ }]);
  t.equal(await find('age=18..20', '--count'), `${(await expected(({ age }) => age >= 18 && age <= 20)).length}\n`);
  const ofName29 = ['us.29', ...Array.from({ length: 10 }, (_, at) => `${at % 2 === 0 ? 'eu' : 'us'}.${290 + at}`)];
  t.equal(await find('name=n29*', '--keys-only', '-o', 'raw'), `${ofName29.join('\n')}\n`);
  const top = await cluster.kvctl(['find', '-b', 'users', 'age', '--reverse', '--limit', '2', '-k', '-o', 'raw']);
  t.match(top, { code: 0, stderr: /more: --after / });
  const [, after = ''] = /--after (\S+)/.exec(top.stderr) ?? [];
  const next = await find('age', '--reverse', '--limit', '2', '-k', '-o', 'raw', '--after', after);
  t.equal(`${top.stdout}${next}`, `${(await expected(() => true)).reverse().slice(0, 4).join('\n')}\n`);
  t.equal(await find('age', '--count', '--limit', '7'), '7\n');
  t.equal(await find('age', '--rank', (await expected(() => true))[12] ?? ''), '12\n');
  t.match(await cluster.kvctl(['find', '-b', 'users', 'size=1']), {
    code: 3,
    stderr: /no index "size".*\. To create it, run:\n {2}kvctl bucket index users size '\$\.size'\n/,
  });
  t.match(await cluster.kvctl(['find', '-b', 'users', 'name=1']), {
    code: 0,
    stderr: /nothing found/,
  });
});

t.test('the NATS API queries an index in all its forms', async (t) => {
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'asker' }, ['client']);
  const sendRequest = async (subject: string, body: unknown, headers: Record<string, string> = {}) => {
    const inbox = bus.newInbox();
    const response = await new Promise<{ payload: Buffer; headers?: Readonly<Record<string, string>> }>((resolve) => {
      bus.subscribe('client', inbox, resolve as never);
      bus.publish('client', subject, Buffer.from(JSON.stringify(body)), { replyTo: inbox, headers });
    });
    return { text: response.payload.toString(), headers: response.headers ?? {} };
  };
  const first = JSON.parse((await sendRequest('kv.find.users', { where: { age: { gte: 80 } }, limit: 2 })).text);
  t.match(first, {
    items: [{ key: 'eu.170', value: /"age":80/ }, { key: 'eu.260' }],
    more: true,
    consistency: 'linearizable',
  });
  const next = { where: { age: { gte: 80 } }, limit: 2, after: first.resumeAfter, keysOnly: true };
  t.match(JSON.parse((await sendRequest('kv.find.users', next)).text), {
    items: [{ key: 'eu.80' }, { key: 'us.171' }],
  });
  t.match(JSON.parse((await sendRequest('kv.find.users', { where: { tag: 't0' }, count: true })).text), { count: 100 });
  t.match(JSON.parse((await sendRequest('kv.find.users', { where: { age: {} }, count: true, limit: 7 })).text), {
    count: 7,
  });
  t.match(JSON.parse((await sendRequest('kv.find.users', { where: { age: {} }, rank: 'eu.90' })).text), {
    found: true,
    rank: 3,
  });
  t.match(JSON.parse((await sendRequest('kv.find.users', { where: { age: {} }, rank: 'none' })).text), {
    found: false,
  });
  const below = await sendRequest('kv.find.users.us.>', { age: 5 }, { 'Kv-Limit': '10' });
  t.same(
    JSON.parse(below.text).items.map(({ key }: { key: string }) => key),
    ['us.185', 'us.275', 'us.5', 'us.95'],
  );
  t.equal((await sendRequest('kv.find.users.us.>', { region: 'eu' }, { 'Kv-Count': 'true' })).text, '0');
  for (const wrong of [{}, { where: 5 }, { where: { age: { above: 1 } } }, { where: { age: 1 }, limt: 1 }]) {
    t.equal((await sendRequest('kv.find.users', wrong)).headers['Nats-Service-Error-Code'], '400');
  }
  await bus.close();
});

t.test('both clients find, count and rank alike, with every option', async (t) => {
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'application' }, ['client']);
  const application = connectRequests(bus, { prefix: 'kv', timeoutMs: 30_000, ownsBus: true });
  t.teardown(() => application.close());
  const all = await expected(() => true);
  const everyAge = { age: {} };
  for (const client of [await cluster.client(), application]) {
    const found = async (where: Where, options: FindOptions = {}) => {
      const keys: string[] = [];
      for await (const { key } of client.find('users', where, options)) keys.push(key.toString());
      return keys;
    };
    const rank = (at: number, options: FindOptions) => client.findRank('users', everyAge, all[at] ?? '', options);
    t.same(await found(everyAge), all);
    t.equal(await client.findCount('users', { tag: 't2' }), 100);
    let after = '';
    await found(everyAge, { limit: 5, onMore: (token) => (after = token) });
    t.same(await found(everyAge, { limit: 5, after }), all.slice(5, 10));
    t.equal(await client.findCount('users', everyAge, { limit: 7 }), 7);
    t.equal(await client.findCount('users', everyAge, { after }), count - 5);
    t.same([await rank(8, {}), await rank(8, { after }), await rank(2, { after })], [8, 3, undefined]);
    t.same([await rank(8, { limit: 9 }), await rank(8, { limit: 8 })], [8, undefined]);
    const shared = { consistency: 'lease', reverse: null, requestId: 'a' } as never;
    t.equal(await client.findCount('users', { region: { gte: 'us', lte: undefined } } as never, shared), count / 2);
    t.same(await found({ age: new Date() } as never), []);
    for (const age of [undefined, new Date(Number.NaN), { eq: undefined }, { gte: undefined }]) {
      await t.rejects(found({ age } as never), { code: 'BAD_REQUEST' });
    }
  }
  await t.rejects(application.findCount('users', everyAge, { everyPlace: true }), { message: /everyPlace/ });
  await t.rejects(application.count('users', { withOver: true }), { message: /withOver/ });
});

t.test('results stay complete while nodes die and come back', async (t) => {
  for (const node of cluster.nodeIds) {
    await cluster.signal(node, 'SIGKILL');
    await users.put(`eu.${node}`, { name: node, age: 44 });
    await users.delete('eu.44');
    t.same(await keysOf(users.find({ age: { gte: 40, lt: 50 } })), await expected(({ age }) => age >= 40 && age < 50));
    cluster.startNode(node);
    await users.put('eu.44', { name: 'n44', age: 44 });
    await cluster.untilLed();
    t.same(await keysOf(users.find({ age: { gte: 40, lt: 50 } })), await expected(({ age }) => age >= 40 && age < 50));
  }
});

t.test('leaderless buckets have no indexes, and a dropped index is gone', async (t) => {
  await kvctl('bucket', 'create', 'carts', '--mode', 'leaderless');
  t.match(await cluster.kvctl(['bucket', 'index', 'carts', 'a', '$.a']), { code: 2, stderr: /carts is leaderless/ });
  t.match(await cluster.kvctl(['find', '-b', 'carts', 'a=1']), { code: 2, stderr: /leaderless/ });
  await kvctl('bucket', 'index', 'users', 'region', '--drop');
  t.match(await cluster.kvctl(['find', '-b', 'users', 'region=eu']), { code: 3, stderr: /no index "region"/ });
  await kvctl('bucket', 'index', 'users', 'region', 'key:2');
  t.equal(await users.findCount({ region: '44' }), 1, 'another one of the same name');
});
