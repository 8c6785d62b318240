/**
 * Goal: no cache size, number of buckets or value size overflows the value table, stalls it, or makes it hold much more
 * than its size. Method: tiny cache partitions reach the counts of a large cache; a huge cache allocates only what it
 * stores.
 */
import test from '#ava';
import { type BucketId, bucketId } from '../../../../../src/base/index.js';
import { evictionPolicies } from '../../../../../src/protocol/wire/index.js';
import { dataKey, isDataKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { ValueTable } from '../../../../../src/storage/state-machine/values/value-table.js';
import { fc } from '../../../../support/fast-check.js';

const mebibyte = 2 ** 20;
const [one, two] = [bucketId(1), bucketId(2)];
const discarding = { put: () => {}, delete: () => {}, size: 0, write: () => {} };

const newTable = (cacheBytes: number, policyBytes?: number) => new ValueTable(cacheBytes, () => 0, policyBytes);
const keyOf = (at: number): Buffer => Buffer.of(at >>> 16, at >>> 8, at);
const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0);
const heldBytes = ({ bytes, overhead }: ValueTable): number => bytes + overhead.spareBytes + sum(overhead.tableBytes);

/** Fills the cache as reads from the engine do. */
function fill(table: ValueTable, id: BucketId, from: number, count: number, valueBytes: number): void {
  const encoded = Buffer.alloc(7 + valueBytes);
  for (let at = from; at < from + count; at++) table.cacheFromEngine(dataKey(id, 0, keyOf(at)), encoded);
}

/** Gives each of the buckets 1 to `count` an equal share. */
function share(table: ValueTable, count: number): BucketId[] {
  const ids = Array.from({ length: count }, (_, at) => bucketId(at + 1));
  table.setShares(new Map(ids.map((id) => [id, 1 / count])));
  return ids;
}

test('more segments than 32 bits of a reference can name are found, moved and forgotten', (t) => {
  const table = newTable(0);
  const ids = share(table, 1000);
  const into = table.newDirtySet();
  const valueOfKey = (id: number, at: number): Buffer => Buffer.from(`${id}/${at}`.padEnd(at < 68 ? 100 : 20));
  const forEachKey = (visit: (id: BucketId, at: number) => void): void => {
    for (let at = 0; at < 80; at++) for (const id of ids) visit(id, at);
  };
  forEachKey((id, at) => table.put(into, 0, id, keyOf(at), 1, 0, valueOfKey(id, at)));
  let [right, highest] = [0, 0];
  forEachKey((id, at) => {
    const reference = table.find(id, keyOf(at));
    highest = Math.max(highest, reference);
    if (table.value(reference).equals(valueOfKey(id, at))) right++;
  });
  t.is(right, 80_000);
  t.true(highest > 2 ** 32);

  let written = 0;
  const put = (key: Buffer): void => {
    if (isDataKey(key)) written++;
  };
  table.beginWriting(into, { ...discarding, put }, 1);
  table.write(into, 80_000);
  table.onWritten([into]);
  table.onWritten([]);
  t.deepEqual([written, table.size, table.bytes], [80_000, 0, 0]);
});

test('with any cache size, shares, policies and values, written data stay readable and the cache within its size', async (t) => {
  const cacheBytes = fc.oneof(fc.nat(5000), fc.nat(8 * mebibyte), fc.constantFrom(2 ** 31, 2 ** 35, 2 ** 53 - 1));
  const valueBytes = fc.oneof(fc.nat(100), fc.nat(40_000), fc.nat(900_000));
  const policy = fc.option(fc.constantFrom(...evictionPolicies), { nil: undefined });
  const writes = fc.array(fc.tuple(fc.nat(2), fc.nat(20), valueBytes), { minLength: 30, maxLength: 60 });
  const property = fc.property(cacheBytes, fc.nat(300), policy, writes, (size, shares, name, all) => {
    const table = newTable(size);
    const ids = share(table, shares);
    table.setPolicies(new Map(name === undefined ? [] : ids.map((id) => [id, name])));
    for (const [bucket, at, bytes] of all) {
      const [id, key, value] = [bucketId(bucket + 1), keyOf(at), Buffer.alloc(bytes, at)];
      const into = table.newDirtySet();
      table.put(into, table.find(id, key), id, key, 1, 0, value);
      t.true(table.value(table.find(id, key)).equals(value));
      table.beginWriting(into, discarding, 1);
      table.write(into, 1);
      table.onWritten([into]);
      t.true(table.bytes <= size, `${table.bytes} bytes`);
    }
  });
  await fc.assert(property, { numRuns: 40 });
});

test('a cache of 32 GiB puts small values into shared segments, and their keys into many small tables', (t) => {
  const table = newTable(2 ** 35);
  fill(table, one, 0, 50_000, 100);
  t.is(table.size, 50_000);
  t.true(table.find(one, keyOf(49_999)) < 30 * 2 ** 16, 'segments have the usual size');
  t.true(Math.max(...table.overhead.tableBytes) <= 4096);
});

test('the slots of tiny values do not outgrow the cache, and are freed with the values', (t) => {
  const table = newTable(2 * mebibyte);
  fill(table, one, 0, 70_000, 0);
  t.true(table.size > 30_000 && heldBytes(table) <= 1.4 * 2 * mebibyte, `${table.size} in ${heldBytes(table)} bytes`);
  fill(table, one, 70_000, 2000, 2000);
  t.true(sum(table.overhead.tableBytes) <= 64 * 1024);
});

test('tiny values that are read often stay in a cache that their slots fill', (t) => {
  for (const valueBytes of [0, 8, 24, 56]) {
    const table = newTable(2 * mebibyte);
    fill(table, one, 0, 1, valueBytes);
    for (let from = 1; from < 70_000; from += 300) {
      fill(table, one, from, 300, valueBytes);
      table.onWritten([]);
      const reference = table.find(one, keyOf(0));
      if (reference !== 0) table.markUsed(reference);
    }
    t.not(table.find(one, keyOf(0)), 0, `values of ${valueBytes} bytes`);
  }
});

test('in tiny cache partitions the heap overhead of each value counts against the cache', (t) => {
  for (const hasPolicy of [false, true]) {
    const table = newTable(mebibyte);
    const ids = share(table, 50);
    table.setPolicies(new Map(hasPolicy ? ids.map((id) => [id, 'lru']) : []));
    for (const id of ids) fill(table, id, 0, 200, 200);
    t.true(table.size > 1000 && table.size * (200 + 512) <= 1.25 * mebibyte, `${table.size} values`);
  }
});

test('the memory of small values is released when large ones take their place', (t) => {
  const cacheBytes = 40 * mebibyte;
  const table = newTable(cacheBytes);
  fill(table, one, 0, 1500, 30_000);
  fill(table, one, 1500, 250, 200_000);
  t.true(heldBytes(table) <= cacheBytes + 10 * mebibyte, `${heldBytes(table)} bytes`);
  fill(table, one, 2000, 1500, 30_000);
  t.true(heldBytes(table) <= cacheBytes + 2 * mebibyte, `${heldBytes(table)} bytes`);
});

function readIfCached(table: ValueTable, at: number): void {
  const reference = table.find(one, keyOf(at));
  if (reference !== 0) table.markUsed(reference);
}

test('large values that are read again and again do not outgrow the cache, although nothing is written', (t) => {
  const table = newTable(16 * mebibyte);
  let maxBytes = 0;
  for (let count = 1; count <= 200; count++) {
    fill(table, one, count - 1, 1, 400_000);
    for (let at = 0; at < count; at++) readIfCached(table, at);
    maxBytes = Math.max(maxBytes, table.bytes);
  }
  t.true(maxBytes <= 16 * mebibyte + 401_000, `${maxBytes} bytes`);
});

test('a large value that is read evicts as many smaller ones as it needs', (t) => {
  const table = newTable(16 * mebibyte);
  fill(table, one, 0, 200, 140_000);
  fill(table, one, 200, 25, 1_000_000);
  t.true(table.bytes <= 16 * mebibyte, `${table.bytes} bytes`);
});

test('large values that are read often outlast those that are read once', (t) => {
  const table = newTable(16 * mebibyte);
  const hotKeys = Array.from({ length: 20 }, (_, at) => at);
  for (let next = 0; next < 200; next++) {
    fill(table, one, next, 1, 400_000);
    for (const at of hotKeys) readIfCached(table, at);
    t.true(table.bytes <= 16 * mebibyte, `${table.bytes} bytes`);
  }
  t.true(hotKeys.every((at) => table.find(one, keyOf(at)) !== 0));
});

test('a full cache that gives most of its capacity to a bucket shrinks in steps, as fast as reads fill that share', (t) => {
  const cacheBytes = 16 * mebibyte;
  const table = newTable(cacheBytes);
  fill(table, one, 0, 200_000, 20);
  t.is(table.size, 200_000);
  table.setShares(new Map([[two, 0.9]]));
  t.true(table.size > 125_000, `${200_000 - table.size} records went in one step`);
  let max = 0;
  for (let at = 0; at < 2000; at++) {
    fill(table, two, at, 1, 10_000);
    max = Math.max(max, table.bytes);
  }
  t.true(max <= cacheBytes, `${max} bytes`);
});

test('the policies of all buckets together keep no more items than their share of the heap', (t) => {
  for (const name of evictionPolicies) {
    const table = newTable(2 ** 34, 1001 * 256);
    const ids = share(table, 2);
    table.setPolicies(new Map(ids.map((id) => [id, name])));
    for (const id of ids) fill(table, id, 0, 2000, 10);
    t.deepEqual([table.overhead.policyItems, table.size], [900, 4000], name);
    t.is(table.overheadBytes, heldBytes(table) - table.bytes + 900 * 256);
  }
});

test('a large policy that ends, or loses most of its share, is dropped in one step, and its values are evicted normally', (t) => {
  const changes: ((table: ValueTable) => void)[] = [
    (table) => table.setPolicies(new Map()),
    (table) => table.setPolicies(new Map([[one, 'fifo']])),
    (table) => table.setShares(new Map([[one, 0.1]])),
  ];
  for (const change of changes) {
    const table = newTable(8 * mebibyte);
    share(table, 1);
    table.setPolicies(new Map([[one, 'lru']]));
    fill(table, one, 0, 25_000, 100);
    t.is(table.overhead.policyItems, 25_000);
    change(table);
    t.is(table.overhead.policyItems, 0);
    fill(table, one, 25_000, 2000, 10_000);
    t.deepEqual([table.find(one, keyOf(0)), table.find(one, keyOf(24_999))], [0, 0]);
    t.true(table.bytes <= 8 * mebibyte);
  }
});
