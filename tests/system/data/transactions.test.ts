/**
 * Goal: a cross-shard transaction is atomic through kvctl, the NATS API and the client, also while a node dies. Method:
 * a real cluster; money moves between accounts in all shards, and every consistent read must show the same total.
 */
import { connect as connectNats } from 'nats';
import t from '#tap';
import { connect } from '../../../src/client/sdk/index.js';
import { readyCluster } from '../../support/cluster.js';
import { accounts, openAccounts, withTransfers } from '../../support/real-cluster/bank-workload.js';
import { errorTexts } from '../../support/wordings.js';

type SnapshotPage = {
  readonly items: readonly { readonly value: string }[];
  readonly more: boolean;
  readonly resumeAfter?: string;
  readonly snapshotId?: string;
  readonly error?: { readonly message: string };
};

const buckets = [
  { name: 'default', id: 1 },
  { name: 'bank', id: 2 },
];
const cluster = await readyCluster(t, { inProcess: true, shards: 4, settings: { buckets } });

t.test('kvctl applies all of a transaction if its comparison holds, and otherwise nothing', async (t) => {
  await cluster.output('put', 'stock', '1');
  const sell = () => cluster.kvctl(['txn'], { input: 'number(stock) > 0\n\nincr stock -1\nincr sold\n' });
  t.match(await sell(), { code: 0 });
  t.match(await sell(), { code: 4 });
  t.same([await cluster.output('get', 'stock'), await cluster.output('get', 'sold')], ['0', '1']);
});

t.test('over the NATS API a transaction with a request id happens once', async (t) => {
  const nats = await connectNats({ servers: cluster.nats.url });
  t.teardown(() => nats.close());
  const body = '{"then":[{"op":"incr","key":"orders"},{"op":"incr","key":"items","by":3}],"requestId":"order-17"}';
  for (const time of ['first', 'second']) {
    const response = await nats.request('kv.txn.default', body, { timeout: 60_000 });
    t.match(response.json(), { succeeded: true, results: [{ value: 1 }, { value: 3 }] }, `the ${time} time`);
  }
  t.equal(await cluster.output('get', 'items'), '3');
});

t.test('a snapshot scan has the same total through every door while money moves', async (t) => {
  const client = await cluster.client();
  const store = await connect({ config: cluster.configPath, servers: [cluster.nats.url], timeout: '60s' });
  const nats = await connectNats({ servers: cluster.nats.url });
  t.teardown(() => Promise.all([store.close(), nats.close()]));
  await openAccounts(client);
  const sum = (values: readonly unknown[]): number => values.reduce<number>((all, value) => all + Number(value), 0);
  const inPages = async (): Promise<string[]> => {
    const values: string[] = [];
    for (let next: object | undefined = { snapshot: true }; next !== undefined;) {
      const body = JSON.stringify({ ...next, limit: 2, timeoutMs: 50_000 });
      const page: SnapshotPage = (await nats.request('kv.scan.bank', body, { timeout: 60_000 })).json();
      if (page.error?.message.startsWith(errorTexts.snapshotNotTaken)) continue;
      if (page.error !== undefined) throw new Error(JSON.stringify(page.error));
      values.push(...page.items.map(({ value }) => value));
      next = page.more ? { snapshotId: page.snapshotId, after: page.resumeAfter } : undefined;
    }
    return values;
  };
  const totals: number[] = [];
  const moved = await withTransfers(client, async () => {
    for (const reverse of [false, true, false]) {
      const values: unknown[] = [];
      for await (const { value } of store.bucket('bank').scan({ snapshot: true, reverse })) values.push(value);
      totals.push(sum(values), sum(await inPages()));
    }
    const options = ['-b', 'bank', '--snapshot', '--timeout', '60s'];
    const listed = await cluster.output('scan', '-o', 'raw', ...options);
    totals.push(
      sum(
        listed
          .trim()
          .split('\n')
          .map((line) => line.split('\t')[1]),
      ),
    );
    const exported = await cluster.output('export', '-b', 'bank', '--timeout', '60s');
    totals.push(
      sum(
        exported
          .trim()
          .split('\n')
          .map((line) => JSON.parse(line).value),
      ),
    );
  });
  t.ok(moved > 0);
  t.same([...new Set(totals)], [100 * accounts.length]);
});

t.test('money is neither lost nor created while a node dies', async (t) => {
  const client = await cluster.client();
  const store = await connect({ config: cluster.configPath, servers: [cluster.nats.url], timeout: '60s' });
  t.teardown(() => store.close());
  await openAccounts(client);
  const totals: number[] = [];
  const addUp = async (): Promise<void> => {
    const entries = await store.bucket('bank').getTogether(accounts);
    totals.push(entries.reduce((sum, entry) => sum + Number(entry?.value), 0));
  };
  const transfer = (at: number) =>
    client.transact('bank', {
      do: [
        { op: 'incr', key: accounts[at] as string, by: -1 },
        { op: 'incr', key: accounts[at + 1] as string, by: 1 },
      ],
    });
  // In rounds: transfers without end could keep a read of all accounts from ever getting its locks.
  const rounds = 6;
  for (let round = 0; round < rounds; round++) {
    const work = [transfer(0), transfer(4), addUp(), transfer(8)];
    await Promise.all([...work, round === 3 && cluster.signal('n1', 'SIGKILL')]);
  }
  await addUp();
  t.equal(String((await client.get('bank', 'account-0'))?.value), String(100 - rounds), 'each transfer happened once');
  t.same([...new Set(totals)], [100 * accounts.length]);
});
