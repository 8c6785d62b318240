/**
 * Goal: a store refuses the buckets and leases of another cluster, and takes those of any store of its own. Method: two
 * clusters with the same name, buckets and history, with an administrator's and an application's login each.
 */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '#tap';
import { packageRoot } from '../../../src/base/index.js';
import { connect, json, type Store } from '../../../src/client/sdk/index.js';
import { startTestCluster } from '../../../src/tools/testing/index.js';

const bundle: { connect: typeof connect } = await import(pathToFileURL(join(packageRoot(), 'dist/lib/index.js')).href);

async function start() {
  const buckets = { accounts: {}, other: {} };
  const secure = { applications: { shop: Object.keys(buckets) } };
  const cluster = await startTestCluster({ nodes: 1, shards: 1, buckets, secure });
  const stores = {
    administrator: await connect({ ...cluster.login(), timeout: '20s' }),
    application: await connect({ ...cluster.login('shop'), timeout: '20s' }),
    'another copy of the library': await bundle.connect({ ...cluster.login('shop'), timeout: '20s' }),
  };
  t.teardown(async () => {
    await Promise.all(Object.values(stores).map((store) => store.close()));
    await cluster.stop();
  });
  return { cluster, stores };
}

const [north, south] = [await start(), await start()];
const accountsOf = (store: Store) => store.bucket('accounts', { codec: json<number>() });
const northern = accountsOf(north.stores.administrator);
const pairsWith = (otherStores: typeof north.stores) =>
  Object.entries(north.stores).flatMap(([name, store]) =>
    Object.entries(otherStores).map(([otherName, other]) => ({ label: `${name}, ${otherName}`, store, other })),
  );
const refusal = { code: 'BAD_REQUEST', happened: 'no', message: /belongs to another cluster/ };

t.test('a write refuses a lease of another cluster or bucket, and takes one of another store', async (t) => {
  for (const [index, { label, store, other }] of pairsWith(south.stores).entries()) {
    const name = `{lease-${index}}`;
    const own = await accountsOf(north.stores.application).lease(name, { ttl: '1h' });
    const foreign = await accountsOf(other).lease(name, { ttl: '1h' });
    const accounts = accountsOf(store);
    const key = `${name}/key`;
    const expected = { ...refusal, code: 'LEASE_OVER', fields: { option: 'lease' } };
    await t.rejects(accounts.put(key, 1, { lease: foreign }), expected, label);
    await t.rejects(accounts.create(key, 1, { lease: foreign }), expected, label);
    await t.rejects(accounts.putMany([[key, 1]], { lease: foreign }), expected, label);
    const ofOtherBucket = { ...expected, message: /belongs to bucket accounts/ };
    await t.rejects(store.bucket('other').put(key, '1', { lease: own }), ofOtherBucket, label);
    const withoutOrigin = { name, revision: own.revision };
    await t.rejects(store.bucket('other').put(key, '1', { lease: withoutOrigin }), { code: expected.code }, label);
    t.equal(await accounts.get(key), undefined);
    await accounts.put(key, 1, { lease: own });
    await accounts.put(key, 2, { lease: withoutOrigin });
    await Promise.all([own.release(), foreign.release()]);
    t.equal(await accounts.get(key), undefined);
  }
});

t.test('a transaction refuses a bucket of another cluster, and changes nothing', async (t) => {
  await northern.put('anna', 100);
  for (const { label, store, other } of pairsWith(south.stores)) {
    const foreign = accountsOf(other);
    for (const method of ['get', 'put', 'delete'] as const) {
      const call = store.transact(async (tx) => {
        tx.put(accountsOf(store), 'anna', 1);
        await (method === 'put' ? tx.put(foreign, 'anna', 0) : tx[method](foreign, 'anna'));
      });
      await t.rejects(call, { ...refusal, fields: { bucket: 'accounts' } }, `${label}, ${method}`);
    }
  }
  t.equal((await northern.get('anna'))?.value, 100);
});

t.test('a transaction takes a bucket of another store of its cluster, even of a closed one', async (t) => {
  const closed = await connect({ ...north.cluster.login('shop'), timeout: '20s' });
  await closed.close();
  const pairs = [...pairsWith(north.stores), { store: north.stores.administrator, other: closed }];
  for (const { store, other } of pairs) {
    const accounts = accountsOf(other);
    await store.transact(async (tx) => tx.put(accounts, 'count', ((await tx.get(accounts, 'count')) ?? 0) + 1));
  }
  t.equal((await northern.get('count'))?.value, pairs.length);
});

t.test("a watch from another cluster's token begins with a reset", async (t) => {
  const southern = accountsOf(south.stores.application);
  await southern.put('anna', 7);
  const watch = southern.watch();
  for await (const { type } of watch) if (type === 'caughtUp') break;
  const resumed = northern.watch({ since: watch.since as string });
  t.match((await resumed.next()).value, { type: 'reset' });
  await resumed.return();
});
