/**
 * Release 0.2 cannot damage or misread an ordered bucket. None exists beside a node of that release, its direct client is
 * refused by name and writes nothing, and what it does through the NATS API works.
 */
import { connect } from 'nats';
import type { Test } from 'tap';
import type { TestCluster } from '../support/cluster.js';
import { collect } from '../support/collect.js';
import { operationTimeoutMs, Requester } from './doors.js';
import { type BuildPrograms, connectPrograms } from './features/feature.js';
import type { Build } from './releases.js';

const name = 'ordered';

/** Connects the programs of both builds for the whole upgrade, and returns the checks for its stages. */
export async function orderedBucketChecks(t: Test, cluster: TestCluster, releasedBuild: Build, presentBuild: Build) {
  const released = await connectPrograms(t, cluster, releasedBuild);
  const present = await connectPrograms(t, cluster, presentBuild);
  const bucketNames = async () => (await present.client.map()).map.buckets.map((bucket) => bucket.name);
  const create = () => present.store.admin.createBucket(name, { kind: 'ordered', history: 5 });
  const checkCreateRefused = async (when: string, message: RegExp): Promise<void> => {
    const namesBefore = await bucketNames();
    await t.rejects(create(), { code: 'BAD_REQUEST', message }, `no ordered bucket is created ${when}`);
    await t.rejects(present.kvctl('bucket', 'create', name, '--ordered'), { message }, 'nor by kvctl');
    t.strictSame(await bucketNames(), namesBefore, 'and no bucket of another kind takes its place');
  };
  return {
    withReleasedManager: () => checkCreateRefused('with a released manager', /createBucket takes no field "ordered"/),
    withOneReleasedNode: () =>
      checkCreateRefused(
        'with one released node left',
        /ordered buckets require feature level 15, but the cluster is at 14/,
      ),
    async afterUpgrade(): Promise<void> {
      await create();
      await present.store.admin.createIndex(name, 'number', '$');
      t.equal(
        (await present.client.put(name, 'kept', '7')).revision,
        1,
        'after the upgrade an ordered bucket is created',
      );
      await t.test('the direct client is refused by name', (t) => checkDirectClient(t, released, present));
      await t.test('requests of the NATS API work', (t) => checkRequests(t, cluster));
      await t.test('the released watch lists the keys and gets every change', (t) => checkWatch(t, released, present));
    },
  };
}

async function checkDirectClient(t: Test, released: BuildPrograms, present: BuildPrograms): Promise<void> {
  const { client } = released;
  const bucket = released.store.bucket(name);
  const throwIfFailed = async <T>(
    outcomes: Promise<readonly ({ ok: true } | { ok: false; error: T })[]>,
  ): Promise<void> => {
    const [outcome] = await outcomes;
    if (outcome?.ok === false) throw outcome.error;
  };
  const calls: Record<string, () => Promise<unknown>> = {
    get: () => client.get(name, 'kept'),
    'get at level one': () => client.get(name, 'kept', { consistency: 'one' }),
    'get at level quorum': () => client.get(name, 'kept', { consistency: 'quorum' }),
    exists: () => client.exists(name, 'kept'),
    history: () => client.history(name, 'kept'),
    getMany: () => throwIfFailed(client.getMany(name, ['kept'])),
    getTogether: () => client.getTogether(name, ['kept', 'new']),
    scan: () => collect(client.scan(name)),
    'scan of a prefix': () => collect(client.scan(name, { prefix: Buffer.from('k') })),
    count: () => client.count(name),
    find: () => collect(client.find(name, { number: 7 })),
    findCount: () => client.findCount(name, { number: 7 }),
    put: () => client.put(name, 'new', '1'),
    putMany: () => throwIfFailed(client.putMany(name, [['new', '1']])),
    delete: () => client.delete(name, 'kept'),
    getdel: () => client.getdel(name, 'kept'),
    incr: () => client.incr(name, 'kept'),
    append: () => client.append(name, 'kept', '0'),
    touch: () => client.touch(name, 'kept', 60_000),
    grant: () => client.grant(name, '{lease}', 60_000),
    lock: () => bucket.lock('report'),
    transaction: () => client.transact(name, { do: [{ op: 'put', key: 'new', value: '1' }] }),
    'transaction with another bucket': () =>
      client.transact('other', {
        do: [
          ...['a', 'b', 'c', 'd'].map((key) => ({ op: 'put', key, value: '1' }) as const),
          { op: 'put', bucket: name, key: 'new', value: '1' },
        ],
      }),
  };
  const message = /bucket ordered is ordered, which a direct client of release 0\.2 or earlier does not support/;
  for (const [call, run] of Object.entries(calls))
    await t.rejects(run(), { code: 'BAD_REQUEST', happened: 'no', message }, call);
  await t.rejects(released.kvctl('put', '-b', name, 'new', '1'), { message }, 'kvctl put');

  const storedItems = await collect(present.client.scan(name));
  t.strictSame(
    storedItems.map(({ key, value, revision }) => `${key} ${value} ${revision}`),
    ['kept 7 1'],
  );
  t.equal(await present.client.count('other'), 0, 'no part of a transaction is applied');
  t.equal((await present.client.put(name, 'next', '8')).revision, 2, 'and no revision was taken');
  await client.put('other', 'a', 'free');
  t.equal((await client.get('other', 'a'))?.value.toString(), 'free', 'the client still serves other buckets');
}

async function checkRequests(t: Test, cluster: TestCluster): Promise<void> {
  const nats = await connect({ servers: cluster.nats.url });
  t.teardown(() => nats.close());
  const requester = new Requester(nats, name);
  await requester.request('put', 'plain', 'one', 'first');
  await requester.request('put', 'plain', 'one', 'first');
  t.equal(await requester.request('get', 'plain'), 'one');
  t.equal(await requester.request('incr', 'kept', '', 'second'), '8');
  const request = async (operation: string, body: object) =>
    (await nats.request(`kv.${operation}.${name}`, JSON.stringify(body), { timeout: operationTimeoutMs })).json();
  t.match(await request('put', { key: 'json', value: 'two' }), { revision: 5 }, 'the repeated put took one revision');
  t.match(await request('get', { key: 'json' }), { value: 'two', revision: 5 });
  t.match(await request('cas', { key: 'json', value: 'three', expectedRevision: 4 }), { error: { code: 'CONFLICT' } });
  await requester.request('del', 'next', '', 'third');
  const { items } = (await request('scan', {})) as { items: { key: string; value: string }[] };
  t.strictSame(
    items.map(({ key, value }) => `${key} ${value}`),
    ['json two', 'kept 8', 'plain one'],
  );
}

async function checkWatch(t: Test, released: BuildPrograms, present: BuildPrograms): Promise<void> {
  const signal = AbortSignal.timeout(operationTimeoutMs);
  const events: string[] = [];
  for await (const event of released.store.bucket(name).watch({ prefix: 'json', signal })) {
    events.push(event.type === 'put' ? `put ${event.key} ${event.value} ${event.revision}` : event.type);
    if (event.type === 'delete') break;
    if (event.type !== 'caughtUp') continue;
    for (const value of ['a', 'b']) await present.client.put(name, 'json', value);
    await present.client.delete(name, 'json');
  }
  t.strictSame(events, ['put json two 5', 'caughtUp', 'put json a 7', 'put json b 8', 'delete']);
}
