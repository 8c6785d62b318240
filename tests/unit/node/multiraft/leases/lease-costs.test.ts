/**
 * Goal: a lease costs the same among few as among many, and the memory of leases is bounded. Method: real tables that
 * count their lookups.
 */
import test from '#ava';
import { type BucketId, randomBetween, type ShardId, seededRandom } from '../../../../../src/base/index.js';
import { leasePage } from '../../../../../src/node/multiraft/leases/lease-list.js';
import { LeaseTtlTracker } from '../../../../../src/node/multiraft/leases/led-leases.js';
import { LeaseMemory } from '../../../../../src/node/multiraft/operations/validation/lease-memory.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { encodeLease, type ListedLeases, OperationKind } from '../../../../../src/protocol/wire/index.js';
import type { ShardLease } from '../../../../../src/storage/state-machine/leases/lease-records.js';
import { LeaseTable } from '../../../../../src/storage/state-machine/leases/lease-table.js';
import { putOperation } from '../../../../support/builders/put-operation.js';
import { testSeed } from '../../../../support/seed.js';

const bucketId = 1 as BucketId;
const shardId = 1 as ShardId;
await initHash();

const records = { put: () => {}, delete: () => {} };

class CountingTable extends LeaseTable {
  visits = 0;
  private revision = 0;

  override *[Symbol.iterator](): Generator<ShardLease> {
    for (const lease of { [Symbol.iterator]: () => super[Symbol.iterator]() }) {
      this.visits++;
      yield lease;
    }
  }

  override get(revision: number): ShardLease | undefined {
    this.visits++;
    return super.get(revision);
  }

  granted(ttlMs: number, nameBytes = 0): ShardLease {
    const revision = ++this.revision;
    const name = Buffer.from(`{a}/${revision}`.padEnd(nameBytes, '.'));
    this.grant(records, { bucketId, name, revision, ttlMs, isUnmigrated: false });
    return super.get(revision) as ShardLease;
  }
}

function tableOf(count: number, nameBytes = 0): CountingTable {
  const table = new CountingTable(shardId);
  for (let at = 0; at < count; at++) table.granted(60_000, nameBytes);
  return table;
}

test('a grant and a revocation cost the same among 100 leases as among 10,000', (t) => {
  const visitsAmong = (count: number): number => {
    const table = tableOf(count);
    const led = new LeaseTtlTracker(1);
    led.collectDue(table, 0, 256);
    table.visits = 0;
    for (let nowMs = 1; nowMs <= 50; nowMs++) {
      const lease = table.granted(60_000);
      t.deepEqual(led.collectDue(table, nowMs, 256), []);
      led.markEnding(lease);
      t.deepEqual(led.collectDue(table, nowMs, 256), [lease]);
      table.end(records, lease);
      led.takeCompletedRevocations(table);
    }
    return table.visits;
  };
  t.is(visitsAmong(10_000), visitsAmong(100));
});

test('leases that expire together are each visited a few times', (t) => {
  const table = tableOf(10_000);
  const led = new LeaseTtlTracker(1);
  led.collectDue(table, 0, 256);
  table.visits = 0;
  for (let entries = 0; entries < 40; entries++) {
    for (const lease of led.collectDue(table, 61_000, 256)) table.end(records, lease);
  }
  t.is(table.size, 0);
  t.true(table.visits <= 50_000, `${table.visits} visits`);
});

test('exactly the expired leases are due, under random grants, renewals and ends', (t) => {
  const random = seededRandom(testSeed);
  const table = tableOf(0);
  const led = new LeaseTtlTracker(1);
  const fromMs = new Map<ShardLease, number>();
  let expired = 0;
  for (let nowMs = 0; nowMs < 30_000; nowMs += 10) {
    fromMs.set(table.granted(randomBetween(random, 1000, 3000)), nowMs);
    const all = [...fromMs.keys()];
    const chosen = all[randomBetween(random, 0, all.length - 1)] as ShardLease;
    if (nowMs % 20 === 0) {
      led.renew(chosen, nowMs);
      fromMs.set(chosen, nowMs);
    } else if (fromMs.delete(chosen)) table.end(records, chosen);
    const expected = [...fromMs].filter(([{ ttlMs }, ms]) => ms + ttlMs * 1.01 <= nowMs).map(([lease]) => lease);
    const due = led.collectDue(table, nowMs, 256).map(({ revision }) => revision);
    if (String(due.sort((one, other) => one - other)) !== String(expected.map(({ revision }) => revision))) {
      t.fail(`seed ${testSeed}: at ${nowMs} ms ${due} are due`);
      return;
    }
    // Some proposals are refused, and their leases may still be renewed.
    for (const lease of nowMs % 50 === 0 ? expected : []) {
      table.end(records, lease);
      fromMs.delete(lease);
      expired++;
    }
  }
  t.true(expired > 500);
});

for (const [count, nameBytes] of [
  [2500, 0],
  [300, 4096],
] as const) {
  test(`${2 * count} leases with names of ${nameBytes || 'few'} bytes are all listed, in pages that fit a message`, (t) => {
    const shards = [7, 3].map((id) => ({ shardId: id, leases: tableOf(count, nameBytes), leftMs: () => id }));
    const pages: ListedLeases[] = [leasePage(shards, bucketId)];
    while (pages.at(-1)?.more === true) pages.push(leasePage(shards, bucketId, pages.at(-1)?.last));
    const listed = pages.flatMap(({ leases }) => leases.map(({ leftMs, revision }) => `${leftMs} ${revision}`));
    t.is(listed.length, 2 * count);
    t.is(new Set(listed).size, 2 * count);
    t.true(pages.every((page) => JSON.stringify(page).length < 1_000_000));
  });
}

test('new leases and leased keys are refused at the memory limit, and admitted again when others have ended', (t) => {
  const table = tableOf(10);
  const [first] = [...table] as [ShardLease];
  const key = Buffer.from('{a}/key');
  table.attach(records, first, { bucketId, key, revision: 11, isUnmigrated: false });
  let nowMs = 0;
  const counters = { leasesRefused: 0 };
  const memory = new LeaseMemory(
    {
      clock: { nowMs: () => nowMs },
      store: { leasesOf: () => table },
      groups: [{ shardId, isReadable: true }],
      options: { limits: { maxLeaseBytes: table.bytes } },
    },
    counters,
  );
  const lease = encodeLease(first);
  const writes = [
    { kind: OperationKind.GrantLease, key: Buffer.from('{a}/new') },
    { lease, key: Buffer.from('{a}/new') },
    { lease, key },
    { key: Buffer.from('{a}/plain') },
  ];
  const refused = (): boolean[] =>
    writes.map((write) => memory.checkLeaseMemoryLimit(shardId, putOperation({ bucketId, ...write })) !== undefined);
  t.deepEqual(refused(), [true, true, false, false]);
  t.is(counters.leasesRefused, 2);
  table.dropBucket(records, bucketId);
  nowMs += 100;
  t.is(table.bytes, 0);
  t.deepEqual(refused(), [false, false, false, false]);
});

test("a lease's name and keys keep no larger buffer alive", (t) => {
  const table = tableOf(0);
  const lease = table.granted(1000);
  table.attach(records, lease, { bucketId, key: Buffer.from('{a}/key'), revision: 2, isUnmigrated: false });
  t.deepEqual([lease.name.buffer.byteLength, [...lease.keys][0]?.key.buffer.byteLength], [5, 7]);
});
