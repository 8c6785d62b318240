/**
 * Goal: the mirror of an ordered bucket has its source's versions, with their revisions, times and markers, through
 * outages, purges and a new source bucket; and a JetStream client goes on with the same sequence after a promotion.
 * Method: two real single-node clusters that serve JetStream clients. The address of the source is a proxy that can be
 * cut or redirected. Both sites' lists of versions are read through the NATS API and compared.
 */
import { jetstream, jetstreamManager } from '@nats-io/jetstream';
import { Kvm } from '@nats-io/kv';
import { connect, headers } from '@nats-io/transport-node';
import t from '#tap';
import { updatesOnlyHeader, versionsHeader, type WatchedSequence } from '../../../src/protocol/wire/index.js';
import { fetchBucket } from '../../../src/router/admin-tasks/index.js';
import { readyCluster } from '../../support/cluster.js';
import { leafListen } from '../../support/nats/nats-server.js';
import { SiteLink } from '../../support/nats/site-link.js';
import { isFollowing, untilMirror } from '../../support/real-cluster/mirror-status.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

type Event = { readonly op: string; readonly key: string; readonly revision: number; readonly marker?: string };

async function startSite(shards: number, maxPayload: string, inProcess: readonly string[]) {
  const cluster = await readyCluster(t, {
    nodes: 1,
    shards,
    inProcess,
    natsConfig: `leafnodes { ${leafListen} }\nmax_payload: ${maxPayload}`,
    settings: ({ leafAddress }) => ({ jetstreamDomain: 'ringraft', jetstreamLeafServers: [`nats://${leafAddress}`] }),
  });
  const nats = await connect({ servers: cluster.nats.url });
  t.teardown(() => nats.close());
  const options = { domain: 'ringraft', timeout: 60_000 };
  const store = await cluster.client();
  const page = async (bucket: string, since?: string, isUpdatesOnly = false) => {
    const asked = headers();
    asked.set(updatesOnlyHeader, String(isUpdatesOnly));
    asked.set(versionsHeader, 'all');
    const reply = await nats.request(`kv.watch.${bucket}`, JSON.stringify({ since }), {
      headers: asked,
      timeout: 60_000,
    });
    return reply.json<{ events: Event[]; since: string; caughtUp: boolean; sequence: WatchedSequence }>();
  };
  return {
    cluster,
    store,
    open: (bucket: string) => new Kvm(jetstream(nats, options)).open(bucket),
    purge: async (bucket: string, key: string, more = {}) =>
      (await jetstreamManager(nats, options)).streams.purge(`KV_${bucket}`, {
        filter: `$KV.${bucket}.${key}`,
        ...more,
      }),
    async resume(bucket: string, revision: number) {
      const body = JSON.stringify({ since: String(revision), fresh: true });
      return (await nats.request(`kv.watch.${bucket}`, body, { timeout: 60_000 })).json<{ reset?: true }>();
    },
    bucket: async (name: string) => (await fetchBucket(store, 'test', name, 60_000)).bucket,
    async totals(bucket: string): Promise<string> {
      const { revision, versions, keys, bytes } = (await page(bucket, undefined, true)).sequence;
      return [revision, versions, keys, bytes].join();
    },
    async versions(bucket: string): Promise<readonly Event[]> {
      const events: Event[] = [];
      for (let next = await page(bucket); ; next = await page(bucket, next.since)) {
        events.push(...next.events);
        if (next.caughtUp) return events;
      }
    },
  };
}

const link = await SiteLink.open();
t.teardown(() => link.close());
// Oslo's node is a process, because a test kills it.
const [paris, oslo] = await Promise.all([startSite(2, '2MB', ['n1']), startSite(3, '1MB', [])]);
link.forwardTo(paris.cluster.nats.url);

const mirror = (name: string, ...more: string[]) =>
  oslo.cluster.kvctl(['mirror', 'create', name, '--from', link.url, ...more]);
const brief = ({ revision, op, key, marker }: Event): string => [revision, op, key, marker].join(' ').trim();
const untilAlike = (bucket: string) =>
  until(`both sites have the same versions of ${bucket}`, async () => {
    // Listing both buckets all the time would starve the mirror.
    const totals = await Promise.all([paris.totals(bucket), oslo.totals(bucket)]);
    if (totals[0] !== totals[1]) throw new Error(totals.join(' and '));
    const [source, copy] = await Promise.all([paris.versions(bucket), oslo.versions(bucket)]);
    if (JSON.stringify(source) === JSON.stringify(copy)) return copy.map(brief);
    throw new Error(`${source.map(brief)} and ${copy.map(brief)}`);
  });

t.test('a mirror has the versions of its source, and a JetStream client goes on after the promotion', async (t) => {
  await paris.cluster.output('bucket', 'create', 'config', '--kind', 'ordered', '--history', '3', '--ttl', '1h');
  const source = await paris.open('config');
  for (const value of ['1', '2', '3', '4']) await source.put('a', value);
  await source.create('b', '1');
  await source.delete('b');
  await source.put('c', '1');
  await source.purge('c', { ttl: '30m' });
  t.equal((await mirror('config')).code, 0);
  t.same(await untilAlike('config'), ['2 put a', '3 put a', '4 put a', '5 put b', '6 del b', '8 del c transient']);
  t.has((await oslo.versions('config')).slice(3), [{ isCreate: true }, {}, { ownTtlMs: 1_800_000 }]);
  t.match(await oslo.bucket('config'), { ordered: true, history: 3, ttlMs: 3_600_000 });

  const copy = await oslo.open('config');
  t.same((await copy.get('a'))?.created, (await source.get('a'))?.created);
  await t.rejects(copy.put('a', 'mine'), /read-only .* config/);
  await t.rejects(oslo.purge('config', 'a'), /read-only .* config/);
  await until('consumers are served', () => oslo.cluster.logOf('n1').includes(logLines.consumersServed));
  const watch = (await copy.watch({ resumeFromRevision: 6 }))[Symbol.asyncIterator]();
  const next = async (): Promise<string> => {
    const { revision, operation, key } = (await watch.next()).value;
    return `${revision} ${operation} ${key}`;
  };
  t.same([await next(), await next()], ['6 DEL b', '8 PURGE c']);
  await source.put('d', '1');
  t.equal(await next(), '9 PUT d');

  await paris.store.grant('config', '{job}/lease', 600_000);
  await paris.store.put('config', 'd', 'held', { lease: '{job}/lease' });
  t.equal(await next(), '10 PURGE d', 'a key that moves onto a lease disappears');
  await paris.store.put('config', 'brief', '1', { ttlMs: 1 });
  await until('the marker of the expiry arrives', async () =>
    (await oslo.versions('config')).map(brief).includes('12 expire brief hidden'),
  );

  t.match(await oslo.cluster.output('mirror', 'promote', 'config'), /it has all .*\n[^\n]*TTL 1h[^\n]*\n$/);
  t.equal(await copy.update('a', '5', 4), 13);
  let last = await next();
  // The watcher has the value that expired only if that reached the source's watchers before its marker.
  if (last === '11 PUT brief') last = await next();
  t.equal(last, '13 PUT a');
  await watch.return?.();

  await paris.cluster.output('bucket', 'rm', 'config', '--yes');
  await paris.cluster.output('mirror', 'create', 'config', '--from', oslo.cluster.nats.url);
  await untilAlike('config');
  await paris.cluster.output('mirror', 'promote', 'config');
  t.equal(await source.put('a', '6'), 14, 'the first site takes the sequence back');
  await paris.store.put('config', 'brief', '1', { ttlMs: 1 });
  await until('a promoted bucket marks its own expiries', async () =>
    (await paris.versions('config')).map(brief).includes('16 expire brief hidden'),
  );
});

t.test('a mirror resumes after a crash, and drops what its source has purged', async (t) => {
  await paris.cluster.output('bucket', 'create', 'stock', '--kind', 'ordered', '--history', '4');
  const fill = (round: number) =>
    paris.store.putMany(
      'stock',
      Array.from({ length: 440 }, (_, at): [string, string] => [`item.${at % 400}`, `${round}`]),
    );
  await fill(0);
  await mirror('stock');
  await fill(1);
  await until('something is copied', () => oslo.store.get('stock', 'item.0'));
  await Promise.all([fill(2), oslo.cluster.signal('n1', 'SIGKILL')]);
  await fill(3);
  const source = await paris.open('stock');
  await source.delete('item.399');
  await source.delete('item.0');
  oslo.cluster.startNode('n1');
  t.equal((await untilAlike('stock')).length, 1600, 'more than one page of a comparison');

  await paris.purge('stock', 'item.399');
  await paris.purge('stock', 'item.1', { keep: 1 });
  t.equal((await untilAlike('stock')).length, 1593);
  link.partition();
  await paris.purge('stock', 'item.200');
  await source.put('item.201', 'later');
  link.heal();
  t.equal((await untilAlike('stock')).length, 1589);
  await untilMirror(oslo.cluster, 'stock', isFollowing);
});

t.test('a mirror starts over for a new source bucket or after a divergence only with a resync', async (t) => {
  for (const name of ['orders', 'bills']) {
    await paris.cluster.output('bucket', 'create', name, '--kind', 'ordered', '--history', '2');
    for (const key of ['old', 'older']) await paris.store.put(name, key, '{"seat":1}');
    await mirror(name);
    await untilAlike(name);
  }
  await oslo.cluster.output('bucket', 'index', 'orders', 'seat', '$.seat');
  await paris.cluster.output('bucket', 'rm', 'orders', '--yes');
  await paris.cluster.output('bucket', 'create', 'orders');
  await untilMirror(oslo.cluster, 'orders', ({ problem = '' }) => /is not ordered, but its mirror is/.test(problem));
  t.same((await oslo.versions('orders')).map(brief), ['1 put old', '2 put older']);
  await paris.cluster.output('bucket', 'rm', 'orders', '--yes');
  await paris.cluster.output('bucket', 'create', 'orders', '--kind', 'ordered');
  await paris.store.put('orders', 'new', '{"seat":1}');
  await untilMirror(oslo.cluster, 'orders', ({ problem = '' }) => /diverged/.test(problem));
  t.same((await oslo.versions('orders')).map(brief), ['1 put old', '2 put older']);
  await oslo.cluster.output('mirror', 'resync', 'orders', '--yes');
  t.same(await untilAlike('orders'), ['1 put new']);
  const { history, indexes } = await oslo.bucket('orders');
  t.same(
    [history, indexes?.map(({ name }) => name)],
    [undefined, ['seat']],
    "it keeps its own index, and not the old source's history",
  );

  // The mirror's own cluster serves as the other one.
  await oslo.cluster.output('bucket', 'create', 'twin', '--kind', 'ordered');
  await paris.cluster.output('bucket', 'create', 'twin', '--kind', 'ordered');
  await paris.store.put('twin', 'theirs', '1');
  await oslo.store.put('twin', 'ours', '1');
  await mirror('copy', '--source', 'twin');
  await until('it has copied', () => oslo.store.get('copy', 'theirs'));
  link.partition();
  link.forwardTo(oslo.cluster.nats.url);
  link.heal();
  await untilMirror(oslo.cluster, 'copy', ({ problem = '' }) => /diverged/.test(problem));
  t.same((await oslo.versions('copy')).map(brief), ['1 put theirs']);
  await oslo.cluster.output('mirror', 'resync', 'copy', '--yes');
  await until('it has copied again', async () => (await oslo.versions('copy')).map(brief).join() === '1 put ours');

  await oslo.cluster.output('mirror', 'promote', 'bills', '--force');
  const { revision } = await oslo.store.put('bills', 'next', '1');
  t.equal(revision, 2 + 2 ** 32 + 1, 'a forced promotion leaves out the revisions that the source may have assigned');
  const lost = await paris.store.put('bills', 'lost', '1');
  t.match(
    await oslo.resume('bills', lost.revision),
    { reset: true, events: [{ key: 'old' }, { key: 'older' }, { key: 'next' }] },
    'a watcher that knows such a revision is reset',
  );
  t.equal((await oslo.resume('bills', revision - 1)).reset, undefined);
  link.partition();
  link.forwardTo(paris.cluster.nats.url);
  link.heal();
});

t.test('a mirror copies values that exceed a page, and stops at one that its cluster cannot serve', async (t) => {
  await paris.cluster.output('bucket', 'create', 'large', '--kind', 'ordered');
  const value = Buffer.alloc(500_000, 1);
  await paris.store.put('large', 'fits', value);
  await mirror('large');
  t.ok((await until('the value arrives', () => oslo.store.get('large', 'fits'))).value.equals(value));
  await paris.store.put('large', 'beyond', Buffer.alloc(950_000, 1));
  await untilMirror(oslo.cluster, 'large', ({ problem = '' }) => /950000 bytes.*max_payload/.test(problem));
  t.equal(await oslo.store.get('large', 'beyond'), undefined);
});

t.test('a mirror of the other kind is refused', async (t) => {
  t.match(await mirror('wrong', '--source', 'default', '--ordered'), { code: 2, stderr: /is not ordered/ });
  t.match(await mirror('wrong', '--source', 'stock', '--merge', 'set'), { code: 2, stderr: /cannot be leaderless/ });
  await t.rejects(oslo.bucket('wrong'), { code: 'NOT_FOUND' });

  await mirror('early');
  await mirror('announced', '--source', 'early', '--ordered');
  await paris.cluster.output('bucket', 'create', 'early', '--kind', 'ordered');
  await paris.store.put('early', 'a', '1');
  await untilMirror(oslo.cluster, 'early', ({ problem = '' }) => /is ordered, but its mirror is not/.test(problem));
  await until('the ordered mirror has copied', () => oslo.store.get('announced', 'a'));
  t.equal(await oslo.store.get('early', 'a'), undefined);
});
