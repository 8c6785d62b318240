/**
 * Goal: the shards of a real cluster are split while a client writes and scans, and no key is lost or seen twice.
 * Method: kvctl splits one shard, then grows the cluster; afterwards every acknowledged write is read back.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { readyCluster } from '../../support/cluster.js';
import { missingKeys } from '../../support/real-cluster/missing-keys.js';
import { until } from '../../support/until.js';

const writerPauseMs = 5;
/** More than one page of a scan. */
const keys = Array.from({ length: 1200 }, (_, at) => `key-${String(at).padStart(4, '0')}`);
const cluster = await readyCluster(t, { inProcess: true, shards: 2 });
const client = await cluster.client();

t.test('two shards become six while a client writes and scans', async (t) => {
  const written = new Map(keys.map((key) => [key, key]));
  await client.putMany('default', [...written]);
  const scan = client.scan('default', { prefix: Buffer.from('key-'), keysOnly: true })[Symbol.asyncIterator]();
  const scanned = [String((await scan.next()).value.key)];
  let isOver = false;
  let increments = 0;
  const writer = (async () => {
    for (; !isOver; increments++) {
      const key = `during-${increments}`;
      await client.put('default', key, key);
      written.set(key, key);
      await client.incr('default', 'counter', 1);
      await sleep(writerPauseMs);
    }
  })();
  try {
    t.equal(
      await cluster.output('shard', 'split', '1'),
      'shard 1 is split: it keeps 00000000-3fffffff, shard 3 has 40000000-7fffffff\n',
    );
    await until('the client knows the new shard', async () => (await client.map()).map.shards.length === 3);
    for await (const { key } of { [Symbol.asyncIterator]: () => scan }) scanned.push(String(key));
    t.equal(await cluster.output('cluster', 'grow-shards', '6'), 'the cluster has 6 shards; it had 3\n');
  } finally {
    isOver = true;
    await writer;
  }
  t.equal(scanned.join('\n'), keys.join('\n'), 'a scan that began before the split has every key once');
  t.same(await missingKeys(client, written), [], 'no acknowledged write is lost');
  t.equal(String((await client.get('default', 'counter'))?.value), String(increments), 'and none is applied twice');
  t.equal(await client.count('default'), written.size + 1);
  t.match(await cluster.output('shard', 'check'), /every shard match\n$/);
});

t.test('an impossible split is refused', async (t) => {
  for (const [args, words] of [
    [['cluster', 'grow-shards', '4'], /from 6 to 4: shards cannot be merged/],
    [['cluster', 'grow-shards', '5000'], /shards must be at most 4096, not 5000/],
    [['shard', 'split', '99'], /has no shard 99/],
    [['shard', 'split', '1', '--at', 'middle'], /--at must be a ring position of eight hex digits/],
  ] as const) {
    const { code, stderr } = await cluster.kvctl(args);
    t.not(code, 0);
    t.match(stderr, words);
  }
});
