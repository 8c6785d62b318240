/**
 * Goal: each eviction policy picks the victims that its name implies, in a bucket and in the cache, within its memory
 * limit. Method: short scenarios and seeded workloads.
 */
import test from '#ava';
import { bucketId, randomBetween, seededRandom } from '../../../../src/base/index.js';
import { defaultEvictionPolicy, type EvictionPolicy, evictionPolicies } from '../../../../src/protocol/wire/index.js';
import { KeyOrder } from '../../../../src/storage/state-machine/index.js';
import { dataKey } from '../../../../src/storage/state-machine/records/keys.js';
import { ValueTable } from '../../../../src/storage/state-machine/values/value-table.js';
import { cacheLoads, hitRateOfBucket, hitRateOfMemory } from '../../../support/cache-loads.js';

const sized = (key: string, revision = 1) => ({ key: Buffer.from(key), revision, bytes: 10 });

function victimsOf(order: KeyOrder): string {
  let keys = '';
  for (let victim = order.takeVictim(); victim !== undefined; victim = order.takeVictim()) keys += String(victim.key);
  return keys;
}

function orderAfter(policy: EvictionPolicy, written: string, read: string): KeyOrder {
  const order = new KeyOrder(policy, 1e6, () => written.length);
  for (const key of written) order.noteWritten(sized(key));
  for (const key of read) order.noteRead(sized(key));
  return order;
}

test('lru orders by last use, fifo by last write, lfu by frequency', (t) => {
  t.is(victimsOf(orderAfter('lru', 'abcda', 'bbbc')), 'dabc');
  t.is(victimsOf(orderAfter('fifo', 'abcda', 'bbbc')), 'bcda');
  t.is(victimsOf(orderAfter('lfu', 'abcda', 'bbbc')), 'dacb');
});

test('s3fifo first evicts keys that were not reused, and remembers them', (t) => {
  const order = orderAfter('s3fifo', 'abcd', 'a');
  t.is(String(order.takeVictim()?.key), 'b');
  for (const key of 'be') order.noteWritten(sized(key));
  t.is(victimsOf(order), 'cdeab');
});

test('cold keys are evicted first, in revision order, unless they are used; leased keys never', (t) => {
  const order = new KeyOrder('lru', 1e6, () => 5);
  order.noteWritten(sized('n', 9));
  t.true(order.lacksColdKeys);
  order.noteLeased(sized('l'));
  order.noteCold([sized('a', 3), sized('b', 2), sized('c', 1), sized('n', 0), sized('l')]);
  t.false(order.lacksColdKeys);
  order.noteRead(sized('c'));
  order.noteRead(sized('l'));
  t.is(victimsOf(order), 'banc');
  t.is(order.leasedBytes, 10);
  order.noteGone(Buffer.from('l'));
  t.is(order.leasedBytes, 0);
});

for (const policy of evictionPolicies) {
  test(`${policy}: an eviction order stays within its memory, and releases all of it`, (t) => {
    let keys = 0;
    const order = new KeyOrder(policy, 50_000, () => keys);
    let most = 0;
    while (keys < 5000) {
      order.noteWritten(sized(`key-${keys++}`));
      most = Math.max(most, order.memoryBytes);
    }
    t.true(most > 45_000 && most < 50_300, `${most}`);
    victimsOf(order);
    t.is(order.memoryBytes, 0);
    t.true(order.lacksColdKeys);
  });

  test(`${policy}: a cache partition returns only the newest values, and stays near its size`, (t) => {
    const bucket = bucketId(1);
    const random = seededRandom(7);
    const table = new ValueTable(200_000, () => 0);
    const newest = new Map<number, Buffer>();
    table.useShares(new Map([[bucket, 0.5]]));
    let gathered = table.gathering();
    let most = 0;
    let hits = 0;
    for (let step = 0; step < 20_000; step++) {
      if (step % 5000 === 0) table.usePolicies(new Map(step === 10_000 ? [] : [[bucket, policy]]));
      const number = randomBetween(random, 0, randomBetween(random, 0, 600));
      const key = Buffer.from(`${number}`);
      const reference = table.find(bucket, key);
      if (step % 3 === 0) {
        const value = Buffer.alloc(randomBetween(random, 0, step % 50 === 0 ? 2000 : 600), step);
        table.put(gathered, reference, bucket, key, step + 1, 0, value);
        newest.set(number, value);
      } else if (reference !== 0 && step % 100 === 1) table.forget(dataKey(bucket, 0, key));
      else if (reference !== 0) {
        table.use(reference);
        hits++;
        if (!table.value(reference).equals(newest.get(number) as Buffer)) t.fail(`step ${step}: another value`);
      }
      most = Math.max(most, table.bytes);
      if (step % 20 > 0) continue;
      table.onWritten([gathered]);
      gathered = table.gathering();
    }
    t.true(hits > 5000, `${hits} hits`);
    t.true(most <= 130_000, `${most} bytes`);
  });
}

test('under scans, the default policy and tinylfu hit more than lru, and lru more than fifo', (t) => {
  const requests = cacheLoads.scanning({ keys: 5000, requests: 30_000, seed: 1 });
  for (const rateOf of [hitRateOfBucket, hitRateOfMemory]) {
    const rate = (policy: EvictionPolicy): number => rateOf(policy, requests, 150);
    const lru = rate('lru');
    t.true(rate(defaultEvictionPolicy) > lru + 0.03);
    t.true(rate('tinylfu') > lru + 0.03);
    t.true(lru > rate('fifo'));
  }
});
