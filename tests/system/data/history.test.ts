/**
 * Goal: a bucket with a history keeps versions of its values: through the NATS API, the client and kvctl, across
 * restarts, and on a replica that was filled by a snapshot.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { json } from '../../../src/client/sdk/codecs.js';
import { connect } from '../../../src/client/sdk/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { historyOf, versionChecks } from '../../support/checks/version-checks.js';
import { readyCluster } from '../../support/cluster.js';
import { untilReplicasAgree } from '../../support/real-cluster/leaderless-replicas.js';
import { until } from '../../support/until.js';

const cluster = await readyCluster(t, { inProcess: true, shards: 2 });
const client = await cluster.client();

const kvctl = (...args: string[]): Promise<string> => cluster.output(...args);

t.test('history is a setting of each bucket', async (t) => {
  await kvctl('bucket', 'create', 'notes', '--history', '3');
  await kvctl('bucket', 'create', 'calm', '--mode', 'available');
  t.match(JSON.parse(await kvctl('bucket', 'info', 'notes', '-o', 'json')), { bucket: { history: 3 } });
  t.match(await kvctl('bucket', 'ls'), /HISTORY/);
  t.match(JSON.parse(await kvctl('bucket', 'config', 'calm', '--history', '2', '-o', 'json')), {
    bucket: { history: 2 },
  });
  const leaderless = ['bucket', 'create', 'likes', '--mode', 'leaderless', '--history', '2'];
  t.match(await cluster.kvctl(leaderless), { code: 2, stderr: /leaderless .* history/ });
  t.match(await cluster.kvctl(['bucket', 'config', 'notes', '--history', '65']), { code: 2, stderr: /1 to 64/ });
});

for (const [at, [title, check]] of Object.entries(versionChecks).entries()) {
  t.test(title, (t) => t.resolves(check(client, 'notes', `check/${at}/`)));
}

t.test('a program reads versions as typed values', async (t) => {
  const store = await connect({ config: cluster.configPath, servers: [cluster.nats.url], timeout: '60s' });
  const notes = store.bucket('notes', { codec: json<{ readonly text: string }>() });
  const { revision } = await notes.put('program', { text: 'one' });
  await notes.put('program', { text: 'two' });
  await notes.delete('program');
  t.match(await notes.history('program'), {
    versions: [{ op: 'put', value: { text: 'one' } }, { value: { text: 'two' } }, { op: 'del', value: undefined }],
  });
  t.same((await notes.get('program', { revision }))?.value, { text: 'one' });
  await notes.delete('program', { purge: true });
  t.equal(await notes.history('program'), undefined);
  await store.close();
});

t.test('kvctl revert writes an older value again, and changes nothing if it cannot', async (t) => {
  const notes = (...args: string[]) => cluster.kvctl(['-b', 'notes', ...args]);
  const revisionOf = async (...args: string[]): Promise<string> =>
    String(JSON.parse(await kvctl('-b', 'notes', ...args, '-o', 'json')).revision);
  const bytes = await revisionOf('put', 'logo', 'ff00', '--value-encoding', 'hex');
  await notes('put', 'logo', 'second');
  const reverted = await revisionOf('revert', 'logo', bytes, '--ttl', '2d');
  t.match(JSON.parse(await kvctl('-b', 'notes', 'get', 'logo', '-o', 'json')), {
    valueB64: '/wA=',
    revision: Number(reverted),
  });
  t.match(await kvctl('-b', 'notes', 'ttl', 'logo'), /^2 d\n$/);
  await notes('revert', 'banner', await revisionOf('put', 'banner', 'second', '--ttl', '3d'));
  t.match(await kvctl('-b', 'notes', 'ttl', 'banner'), /^3 d\n$/, 'the key keeps its TTL');
  const deletion = await revisionOf('del', 'logo');
  t.match(await notes('revert', 'logo', deletion), { code: 3, stderr: /is a deletion, and has no value/ });
  t.match(await notes('revert', 'logo', bytes), {
    code: 3,
    stderr: `not in its history. The revisions with a value are ${reverted}, `,
  });
  t.equal((await notes('exists', 'logo')).code, 3);
  t.equal((await notes('revert', 'logo', reverted)).code, 0);
  t.equal(await kvctl('-b', 'notes', 'get', 'logo', '--value-encoding', 'hex'), 'ff00\n');
  t.match(await notes('revert', 'never', '1'), { code: 3, stderr: /no such key: never/ });

  const light = String(JSON.parse(await kvctl('put', 'theme', 'light', '-o', 'json')).revision);
  await kvctl('put', 'theme', 'dark');
  t.match(await cluster.kvctl(['revert', 'theme', light]), {
    code: 3,
    stderr: /kvctl bucket config default --history N/,
  });
  t.equal(await kvctl('get', 'theme'), 'dark');
});

t.test('kvctl shows versions, reads one, and purges', async (t) => {
  for (const value of ['red', 'green', 'blue']) await kvctl('-b', 'notes', 'put', 'colour', value);
  await kvctl('-b', 'notes', 'del', 'colour');
  const shown = JSON.parse(await kvctl('-b', 'notes', 'history', 'colour', '-o', 'json'));
  t.match(shown, {
    key: 'colour',
    versions: [{ value: 'green' }, { value: 'blue' }, { op: 'del' }],
    maybeStale: false,
  });
  const [green] = shown.versions as readonly { readonly revision: number }[];
  t.match(await kvctl('-b', 'notes', 'history', 'colour'), /^REVISION +WRITTEN +OP +VALUE\n.* put +green\n/);
  t.equal(await kvctl('-b', 'notes', 'get', 'colour', '--revision', String(green?.revision)), 'green');
  const gone = await cluster.kvctl(['-b', 'notes', 'get', 'colour', '--revision', '1']);
  t.match(gone, { code: 3, stderr: /NOT_FOUND: no value of revision 1 is kept for this key/ });
  await kvctl('-b', 'notes', 'del', 'colour', '--purge');
  t.match(await cluster.kvctl(['-b', 'notes', 'history', 'colour']), { code: 3, stderr: /no such key/ });
});

t.test('bucket info counts the keys and bytes of every kind of bucket, without deleted keys', async (t) => {
  const kinds = {
    plain: [],
    older: ['--history', '3'],
    log: ['--kind', 'ordered'],
    merged: ['--mode', 'leaderless', '-W', '3'],
  };
  const bytes = 'small'.length + 10 + 'large'.length + 100_000;
  for (const [name, settings] of Object.entries(kinds)) {
    await kvctl('bucket', 'create', name, ...settings);
    await client.put(name, 'small', Buffer.alloc(10));
    await client.put(name, 'large', Buffer.alloc(100_000), { ttlMs: 3_600_000 });
    await client.put(name, 'gone', Buffer.alloc(5000));
    if (name === 'merged') await untilReplicasAgree(client, name);
    await client.delete(name, 'gone');
    if (name === 'merged') await untilReplicasAgree(client, name);
    const { size } = JSON.parse(await kvctl('bucket', 'info', name, '-o', 'json', '-t', '60s'));
    t.has(size, { keys: 2, isComplete: true }, name);
    const overhead = size.bytes - bytes;
    t.ok(name === 'plain' ? overhead === 0 : overhead >= 0 && overhead < 200, `${name} has ${size.bytes} bytes`);
  }
  t.match(await kvctl('bucket', 'info', 'plain', '-t', '60s'), /^keys +2\nsize +100\.0 kB$/m);
});

t.test('the NATS API serves history in all its forms', async (t) => {
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'asker' }, ['client']);
  const sendRequest = async (subject: string, body = '', headers: Record<string, string> = {}) => {
    const inbox = bus.newInbox();
    const response = await new Promise<{ payload: Buffer; headers?: Readonly<Record<string, string>> }>((resolve) => {
      bus.subscribe('client', inbox, resolve as never);
      bus.publish('client', subject, Buffer.from(body), { replyTo: inbox, headers });
    });
    return { text: response.payload.toString(), headers: response.headers ?? {} };
  };
  const first = Number((await sendRequest('kv.put.notes.api', 'one')).headers['Kv-Revision']);
  t.notOk((await sendRequest('kv.append.notes.api', ' two')).headers['Nats-Service-Error']);
  const raw = await sendRequest('kv.history.notes.api');
  t.match(JSON.parse(raw.text), [{ op: 'put', revision: first, value: 'one' }, { value: 'one two' }]);
  t.match(JSON.parse((await sendRequest('kv.history.notes', '{"key":"api"}')).text), {
    key: 'api',
    versions: [{ value: 'one' }, { value: 'one two' }],
    more: false,
  });
  t.equal((await sendRequest('kv.get.notes.api', '', { 'Kv-At-Revision': String(first) })).text, 'one');
  t.match(JSON.parse((await sendRequest('kv.get.notes', `{"key":"api","atRevision":${first}}`)).text), {
    value: 'one',
  });
  const ops = `{"ops":[{"op":"history","key":"api"},{"op":"get","key":"api","atRevision":999999}]}`;
  t.match(JSON.parse((await sendRequest('kv.batch.notes', ops)).text), {
    results: [{ versions: [{ value: 'one' }, {}] }, { error: { code: 'NOT_FOUND', missing: 'version' } }],
  });
  t.equal((await sendRequest('kv.del.notes.api', '', { 'Kv-Purge': 'true' })).headers['Kv-Found'], 'true');
  t.equal((await sendRequest('kv.history.notes.api')).headers['Nats-Service-Error-Code'], '404');
  await bus.close();
});

t.test('an expiry is a version, also when the next write comes first', async (t) => {
  await client.put('notes', 'short', 'a', { ttlMs: 50 });
  await sleep(100);
  await client.put('notes', 'short', 'b', { ttlMs: 50 });
  await until('the value has expired', async () => (await historyOf(client, 'notes', 'short'))?.at(-1) === 'expire');
  t.same(await historyOf(client, 'notes', 'short'), ['expire', 'b', 'expire']);
  t.equal(await client.count('notes', { prefix: Buffer.from('short') }), 0);
});

t.test('in a bucket with a TTL a key and its history eventually disappear', async (t) => {
  // The history is read in the bucket with the long TTL, because it may be gone from the other before a read arrives.
  for (const [name, ttl] of Object.entries({ brief: '2s', lasting: '1h' })) {
    await kvctl('bucket', 'create', name, '--history', '5', '--ttl', ttl);
    await client.put(name, 'ended', 'a', name === 'lasting' ? { ttlMs: 50 } : {});
    await client.put(name, 'deleted', 'b');
    await client.delete(name, 'deleted');
  }
  t.same(await historyOf(client, 'lasting', 'deleted'), ['b', 'del']);
  await until('the value has expired', async () => (await historyOf(client, 'lasting', 'ended'))?.at(-1) === 'expire');
  for (const key of ['deleted', 'ended'])
    await until(`${key} is gone`, async () => (await client.history('brief', key)) === undefined);
  t.pass('both are gone');
});

t.test('restarts keep the history, and so does a replica that a snapshot filled', async (t) => {
  const keys = Array.from({ length: 20 }, (_, at) => `kept/${at}`);
  for (const value of ['1', '2', '3', '4'])
    await client.putMany(
      'notes',
      keys.map((key) => [key, value] as const),
    );
  for (const key of keys.slice(10)) await client.delete('notes', key);
  const check = async (when: string): Promise<void> => {
    const found = await Promise.all(keys.map((key) => historyOf(client, 'notes', key)));
    const expected = keys.map((_, at) => (at < 10 ? ['2', '3', '4'] : ['3', '4', 'del']));
    t.same(found, expected, when);
  };
  await check('at first');
  for (const id of cluster.nodeIds) await cluster.signal(id, 'SIGKILL');
  for (const id of cluster.nodeIds) cluster.startNode(id);
  await cluster.untilLed();
  await check('after a crash of all nodes');
  // Two nodes are enough to lead, but a rebuild needs the third to have caught up as well.
  await cluster.untilSettled();
  for (const shard of [1, 2]) {
    const rebuilt = await cluster.kvctl(['shard', 'rebuild', String(shard), '--node', 'n3', '--wait']);
    t.equal(rebuilt.code, 0, rebuilt.stderr);
    await client.admin.transferLeader(shard, 'n3');
  }
  await check('read where a snapshot brought it');
});
