/**
 * Goal: three real nodes on a real nats-server store, replicate and survive. Method: real processes, killed with
 * SIGKILL while a client writes; every acknowledged write must be there afterwards.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { isRingraftError } from '../../src/base/index.js';
import type { DirectClient } from '../../src/client/direct/index.js';
import { allShardsLed, TestCluster } from '../support/cluster.js';
import { missingKeys } from '../support/real-cluster/missing-keys.js';
import { until } from '../support/until.js';

type Journal = { readonly acknowledged: Map<string, string>; failed: number; running: boolean };

/** Writes numbered keys as fast as the responses arrive, `width` at a time, until stopped. */
function keepWriting(client: DirectClient, prefix: string, width = 16): { journal: Journal; done: Promise<void> } {
  const journal: Journal = { acknowledged: new Map(), failed: 0, running: true };
  let next = 0;
  const writer = async (): Promise<void> => {
    while (journal.running) {
      const key = `${prefix}${next++}`;
      const value = `value of ${key}`;
      try {
        await client.put('default', key, value);
        journal.acknowledged.set(key, value);
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        journal.failed++;
      }
    }
  };
  const done = Promise.all(Array.from({ length: width }, writer)).then(() => undefined);
  return { journal, done };
}

/** Until `count` more writes are acknowledged. */
async function untilWritten({ acknowledged }: Journal, count: number): Promise<void> {
  const wanted = acknowledged.size + count;
  await until(`${count} more writes are acknowledged`, () => acknowledged.size >= wanted);
}

const cluster = await TestCluster.start({ shards: 3 });
t.teardown(() => cluster.stop());
const client = await cluster.client();

t.test('operations respond as documented', async (t) => {
  t.equal(await client.get('default', 'nothing'), undefined, 'a missing key is undefined');
  const { revision } = await client.put('default', 'k', 'v1');
  t.match(await client.get('default', 'k'), { value: Buffer.from('v1'), revision, consistency: 'linearizable' });
  t.match(await client.get('default', 'k', { consistency: 'lease' }), { value: Buffer.from('v1') });

  await t.rejects(client.put('default', 'k', 'x', { ifRevision: revision + 1 }), {
    code: 'CONFLICT',
    fields: { revision },
  });
  const second = await client.put('default', 'k', 'v2', { ifRevision: revision });
  t.ok(second.revision > revision, 'revisions grow');
  await t.rejects(client.put('default', 'k', 'x', { ifAbsent: true }), { code: 'CONFLICT' });
  await client.put('default', 'k', 'v3', { ifValue: Buffer.from('v2') });

  t.match(await client.delete('default', 'k'), { found: true });
  t.match(await client.delete('default', 'k'), { found: false });
  t.equal(await client.get('default', 'k'), undefined);
  t.equal(await client.get('other', 'k'), undefined, 'buckets are apart');

  const binary = Buffer.from([0, 255, 1, 254, 10, 13]);
  await client.put('default', binary, binary);
  t.same((await client.get('default', binary))?.value, binary, 'bytes survive');
  await client.put('default', 'empty', '');
  t.equal((await client.get('default', 'empty'))?.value.length, 0, 'the empty value is a value');

  await client.put('default', 'brief', 'x', { ttlMs: 50 });
  await sleep(80);
  t.equal(await client.get('default', 'brief'), undefined, 'an expired key is gone');

  await t.rejects(client.put('default', 'big', Buffer.alloc(900_000)), { code: 'TOO_LARGE', happened: 'no' });
  await t.rejects(client.get('nowhere', 'k'), { code: 'NOT_FOUND' });
  const tooLong = client.put('default', 'k', 'x', { ttlMs: 2 ** 50 });
  await t.rejects(tooLong, { code: 'BAD_REQUEST' }, 'what no replica could store never reaches the log');
});

t.test('a scan returns the keys of all shards in order', async (t) => {
  const keys = Array.from({ length: 500 }, (_, at) => `scan/${String(at).padStart(4, '0')}`);
  await client.putMany('default', [...keys.map((key) => [key, `v${key}`] as const), ['other/1', 'x'] as const]);
  const read = async (options: Parameters<DirectClient['scan']>[1]): Promise<readonly string[]> => {
    const found: string[] = [];
    for await (const item of client.scan('default', options)) found.push(item.key.toString());
    return found;
  };
  t.same(await read({ prefix: Buffer.from('scan/') }), keys);
  t.same(await read({ prefix: Buffer.from('scan/'), limit: 7 }), keys.slice(0, 7));
  t.same(await read({ prefix: Buffer.from('scan/'), reverse: true, limit: 3 }), keys.slice(-3).reverse());
});

t.test('SIGKILL of a node under load loses no acknowledged write', async (t) => {
  const { journal, done } = keepWriting(client, 'a');
  await untilWritten(journal, 500);
  const { leaders } = await cluster.untilLed();
  const victim = leaders[0];
  t.ok(victim, 'shard 1 has a leader');
  await cluster.signal(String(victim), 'SIGKILL');
  const before = journal.acknowledged.size;
  await cluster.untilLed((response) => response.leaders.every((leader) => leader !== null && leader !== victim));
  await untilWritten(journal, 500);
  journal.running = false;
  await done;
  t.ok(journal.acknowledged.size > before + 100, 'writes went on without the killed node');
  t.equal(journal.failed, 0, 'no write failed: the client carried each one over');
  t.same(await missingKeys(client, journal.acknowledged), []);

  cluster.startNode(String(victim));
  await client.admin.manage({ op: 'settings', set: { leaders: 'spread' } });
  await cluster.untilLed((response) => allShardsLed(response) && response.leaders.includes(victim as never));
  t.same(await missingKeys(client, journal.acknowledged), [], 'and all is there once it is back and leads again');
});

t.test('SIGKILL of every node loses no acknowledged write', async (t) => {
  const client = await cluster.client(3000);
  const { journal, done } = keepWriting(client, 'b');
  await untilWritten(journal, 500);
  await Promise.all(cluster.nodeIds.map((id) => cluster.signal(id, 'SIGKILL')));
  journal.running = false;
  await done;
  t.ok(journal.acknowledged.size > 100, 'something was written');
  for (const id of cluster.nodeIds) cluster.startNode(id);
  await cluster.untilLed();
  t.same(await missingKeys(await cluster.client(), journal.acknowledged), []);
});

t.test('SIGTERM hands leadership over: no operation fails', async (t) => {
  const { journal, done } = keepWriting(client, 'c');
  for (const id of cluster.nodeIds) {
    await untilWritten(journal, 200);
    // Two nodes are enough for the writes. One that is still starting can neither handle the signal nor take over.
    for (const each of cluster.nodeIds) await cluster.untilLogged(each, '"serving"');
    t.equal(await cluster.signal(id, 'SIGTERM'), 0, `${id} stopped cleanly`);
    cluster.startNode(id);
    await cluster.untilLed();
    await untilWritten(journal, 200);
  }
  journal.running = false;
  await done;
  t.equal(journal.failed, 0);
  t.same(await missingKeys(client, journal.acknowledged), []);
});
