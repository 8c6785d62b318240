/**
 * Goal: each eviction policy picks the victims that its name implies, in a bucket and in the cache, within its memory
 * limit. Method: short scenarios and seeded workloads.
 */
import test from '#ava';
import { bucketId, randomBetween, seededRandom } from '../../../../../src/base/index.js';
import {
  defaultEvictionPolicy,
  type EvictionPolicy,
  evictionPolicies,
} from '../../../../../src/protocol/wire/index.js';
import { EvictionOrder } from '../../../../../src/storage/state-machine/index.js';
import { dataKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { ValueTable } from '../../../../../src/storage/state-machine/values/value-table.js';
import { cacheLoads, hitRateOfBucket, hitRateOfMemory } from '../../../../support/storage/cache-loads.js';

const sized = (key: string, revision = 1) => ({ key: Buffer.from(key), revision, bytes: 10 });

function victimsOf(order: EvictionOrder): string {
  let keys = '';
  for (let victim = order.takeVictim(); victim !== undefined; victim = order.takeVictim()) keys += String(victim.key);
  return keys;
}

function orderAfter(policy: EvictionPolicy, written: string, read: string): EvictionOrder {
  const order = new EvictionOrder(policy, 1e6, () => written.length);
  for (const key of written) order.recordWrite(sized(key));
  for (const key of read) order.recordRead(sized(key));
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
  for (const key of 'be') order.recordWrite(sized(key));
  t.is(victimsOf(order), 'cdeab');
});

test('cold keys are evicted first, in revision order, unless they are used; leased keys never', (t) => {
  const order = new EvictionOrder('lru', 1e6, () => 5);
  order.recordWrite(sized('n', 9));
  t.true(order.needsColdKeys);
  order.markLeased(sized('l'));
  order.addColdKeys([sized('a', 3), sized('b', 2), sized('c', 1), sized('n', 0), sized('l')]);
  t.false(order.needsColdKeys);
  order.recordRead(sized('c'));
  order.recordRead(sized('l'));
  t.is(victimsOf(order), 'banc');
  t.is(order.leasedBytes, 10);
  order.recordRemoval(Buffer.from('l'));
  t.is(order.leasedBytes, 0);
});

for (const policy of evictionPolicies) {
  test(`${policy}: an eviction order stays within its memory, and releases all of it`, (t) => {
    let keys = 0;
    const order = new EvictionOrder(policy, 50_000, () => keys);
    let max = 0;
    while (keys < 5000) {
      order.recordWrite(sized(`key-${keys++}`));
      max = Math.max(max, order.memoryBytes);
    }
    t.true(max > 45_000 && max < 50_300, `${max}`);
    victimsOf(order);
    t.is(order.memoryBytes, 0);
    t.true(order.needsColdKeys);
  });

  test(`${policy}: a cache partition returns only the newest values, and stays near its size`, (t) => {
    const bucket = bucketId(1);
    const random = seededRandom(7);
    const table = new ValueTable(200_000, () => 0);
    const newest = new Map<number, Buffer>();
    table.setShares(new Map([[bucket, 0.5]]));
    let gathered = table.newDirtySet();
    let max = 0;
    let hits = 0;
    for (let step = 0; step < 20_000; step++) {
      if (step % 5000 === 0) table.setPolicies(new Map(step === 10_000 ? [] : [[bucket, policy]]));
      const number = randomBetween(random, 0, randomBetween(random, 0, 600));
      const key = Buffer.from(`${number}`);
      const reference = table.find(bucket, key);
      if (step % 3 === 0) {
        const value = Buffer.alloc(randomBetween(random, 0, step % 50 === 0 ? 2000 : 600), step);
        table.put(gathered, reference, bucket, key, step + 1, 0, value);
        newest.set(number, value);
      } else if (reference !== 0 && step % 100 === 1) table.invalidate(dataKey(bucket, 0, key));
      else if (reference !== 0) {
        table.markUsed(reference);
        hits++;
        if (!table.value(reference).equals(newest.get(number) as Buffer)) t.fail(`step ${step}: another value`);
      }
      max = Math.max(max, table.bytes);
      if (step % 20 > 0) continue;
      table.onWritten([gathered]);
      gathered = table.newDirtySet();
    }
    t.true(hits > 5000, `${hits} hits`);
    t.true(max <= 130_000, `${max} bytes`);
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
