/**
 * Goal: a filter that few keys match costs a bounded amount of work per response, and loses no key at a page's end.
 * Method: two nodes without replication, so that some keys are at the other node. Each kind of bucket has several pages'
 * worth of keys, of which only a few match.
 */
import t from '#tap';
import { connect, text } from '../../../../src/index.js';
import { defaultPageLimits } from '../../../../src/storage/state-machine/index.js';
import { hangGuardMs } from '../../../support/hang-guard.js';
import { SecureCluster } from '../../../support/real-cluster/secure-cluster.js';

const cluster = await SecureCluster.start(['--nodes', 'n1,n2'], ['--shards', '4']);
const store = await connect({ config: cluster.configOf('admin'), timeout: hangGuardMs });
const connection = await cluster.connectAs('admin');
t.teardown(async () => {
  await store.close();
  await cluster.stop();
});

t.equal((await store.admin.map()).map.replication, 1);

const keyCount = 5 * defaultPageLimits.maxEntries;
const filter = 'orders.*.open';
const isOpen = (at: number): boolean => at === keyCount / 2 || at === keyCount - 1;
const keys = Array.from({ length: keyCount }, (_, at) => `orders.${1e6 + at}.${isOpen(at) ? 'open' : 'done'}`);
const open = keys.filter((_, at) => isOpen(at));

type Page = {
  readonly events: readonly { readonly key: string }[];
  readonly since: string;
  readonly caughtUp: boolean;
};

const kinds = { sharded: {}, ordered: { kind: 'ordered' }, leaderless: { kind: 'leaderless' } } as const;

for (const [name, settings] of Object.entries(kinds)) {
  t.test(name, async (t) => {
    await store.ensureBucket(name, settings);
    const bucket = store.bucket(name, { codec: text });
    for (let at = 0; at < keyCount; at += 2000) await bucket.putMany(keys.slice(at, at + 2000).map((key) => [key, '']));

    const scanned: string[] = [];
    for await (const key of bucket.keys({ filter, reverse: true })) scanned.unshift(key);
    t.same(scanned, open);
    t.equal(await bucket.count({ filter }), open.length);
    if (name !== 'leaderless') t.equal(await bucket.count({ filter, snapshot: true }), open.length);

    const watch = async (since: string | undefined): Promise<Page> => {
      const body = JSON.stringify({ filter, since });
      return (await connection.request(`kv.watch.${name}`, body, { timeout: hangGuardMs })).json<Page>();
    };
    const pages = [await watch(undefined)];
    while (pages.at(-1)?.caughtUp === false) pages.push(await watch(pages.at(-1)?.since));
    t.same(
      pages.flatMap(({ events }) => events.map(({ key }) => key)),
      open,
    );
    t.match(pages[0], { events: { length: 0 }, caughtUp: false }, 'the first response ends before it has found a key');

    await bucket.put('orders.1.done', '');
    await bucket.put('orders.1.open', '');
    let next = await watch(pages.at(-1)?.since);
    while (next.events.length === 0) next = await watch(next.since);
    t.same(
      next.events.map(({ key }) => key),
      ['orders.1.open'],
    );
  });
}
