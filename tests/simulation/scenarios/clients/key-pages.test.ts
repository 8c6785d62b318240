/** Goal: imports and restores in key pages store what single writes would, also where a page is refused or repeated. */

import test from '#ava';
import { inBulk, type ScanItem } from '../../../../src/protocol/calls/index.js';
import { defaultSplitPosition, KeyChange, type MapShard } from '../../../../src/protocol/wire/index.js';
import { createUniqueIndex, runBucketCommand } from '../../../../src/router/admin-tasks/index.js';
import { type ImportedRecord, storeRecords } from '../../../../src/tools/import-export/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const small = { shards: 2, seeds: [1] };
const count = 60;

const recordsOf = (valueAt = (at: number) => `{"n":${at}}`): ImportedRecord[] =>
  Array.from({ length: count }, (_, at) => ({
    key: Buffer.from(`key-${100 + at}`),
    value: Buffer.from(valueAt(at)),
    line: at + 1,
  }));

/** Also returns the lines that were put aside. */
async function imported({ client }: ClusterScenario, bucket: string, records = recordsOf()) {
  async function* groups(): AsyncGenerator<readonly ImportedRecord[]> {
    yield records;
  }
  const aside: string[] = [];
  const { stored, failure } = await storeRecords(client.raw, bucket, groups(), {
    timeoutMs: 30_000,
    signal: new AbortController().signal,
    onRejected: ({ line, error }) => aside.push(`${line} ${error.code}`),
  });
  return { stored, failure, aside };
}

const allStored = { stored: count, failure: undefined, aside: [] };

function itemsIn(s: ClusterScenario, bucket: string, isBulk = true): Promise<ScanItem[]> {
  const collect = async (): Promise<ScanItem[]> => {
    const items: ScanItem[] = [];
    for await (const item of s.client.raw.scan(bucket, { withExpiry: true, [inBulk]: isBulk })) items.push(item);
    return items;
  };
  return s.wait(collect());
}

const textsOf = (items: readonly { readonly key: Buffer; readonly value: Buffer }[]): string[] =>
  items.map(({ key, value }) => `${key}=${value}`);

const create = (s: ClusterScenario, name: string, settings: object = {}) =>
  s.wait(runBucketCommand(s.client.raw, { op: 'createBucket', name, ...settings }, 5000));

/** The number of writes that the leaders have answered so far. */
async function writesAnswered(s: ClusterScenario): Promise<number> {
  const statuses = await s.wait(Promise.all(s.cluster.founders.map(({ id }) => s.client.raw.admin.nodeStatus(id))));
  const ofWrites = statuses
    .flatMap(({ latencies }) => latencies?.operations ?? [])
    .filter(({ level }) => level === undefined);
  return ofWrites.flatMap(({ counts }) => counts).reduce((sum, some) => sum + some, 0);
}

test(
  'an import and a restore take one operation for each shard',
  clusterScenario(small, async (t, s) => {
    await s.start();
    await create(s, 'timed', { ttlMs: 3_600_000 });
    await create(s, 'copy');
    const before = await writesAnswered(s);
    t.deepEqual(await s.wait(imported(s, 'timed')), allStored);
    t.is((await writesAnswered(s)) - before, small.shards);
    const items = await itemsIn(s, 'timed');
    t.deepEqual(textsOf(items), textsOf(recordsOf()));
    t.true(items.every(({ expiresAtMs = 0 }) => expiresAtMs > s.client.process.clock.wallMs() + 3_000_000));

    const keys = items.map(({ key, value, revision, expiresAtMs = 0 }) => ({
      key,
      expiresAtMs,
      floor: 5000,
      versions: [{ revision, value, writtenAtMs: 0, kind: KeyChange.Put }],
    }));
    const outcomes = await s.wait(s.client.raw.restoreMany('copy', keys));
    t.is((await writesAnswered(s)) - before, 2 * small.shards);
    t.deepEqual(
      outcomes.map((outcome) => outcome.ok && outcome.result.revision),
      items.map(({ revision }) => revision),
    );
    t.deepEqual(await itemsIn(s, 'copy'), items);
    t.true((await s.wait(s.client.raw.put('copy', 'later', 'v'))).revision > 5000);
  }),
);

test(
  'a bulk scan reads from two nodes, and yields what a plain one does',
  clusterScenario({ shards: 4, seeds: [1] }, async (t, s) => {
    await s.start();
    for (const [name, settings] of Object.entries({ led: {}, free: { mode: 'leaderless', writeQuorum: 3 } })) {
      await create(s, name, settings);
      t.deepEqual(await s.wait(imported(s, name)), allStored);
      const asked = new Set<string>();
      const { network } = s.cluster;
      const { intercept } = network;
      network.intercept = (delivery) => {
        if (delivery.from === s.client.name && delivery.message.subject.includes('.scan.')) asked.add(delivery.to);
        return intercept(delivery);
      };
      const items = await itemsIn(s, name);
      network.intercept = intercept;
      t.is(asked.size, 2);
      t.deepEqual(textsOf(items), textsOf(recordsOf()));
      t.deepEqual(items, await itemsIn(s, name, false));
    }
  }),
);

test(
  'only the faulty record of a page is put aside, also for a unique index that the client has not heard of',
  clusterScenario(small, async (t, s) => {
    await s.start();
    await create(s, 'users', { maxValueBytes: 20 });
    const withLong = recordsOf((at) => (at === 7 ? 'x'.repeat(21) : `{"n":${at}}`));
    t.like(await s.wait(imported(s, 'users', withLong)), { stored: count - 1, aside: ['8 TOO_LARGE'] });
    const deps = { clock: s.client.process.clock, signal: new AbortController().signal, timeoutMs: 5000 };
    const known = await s.wait(s.client.raw.bucketNamed('users'));
    await s.wait(createUniqueIndex(s.client.raw, { name: 'users', index: 'n', on: '$.n' }, deps));
    const { buckets } = s.client.raw.transport.paged['deps'];
    const { find } = buckets;
    buckets.find = async () => {
      buckets.find = find;
      return known;
    };
    const withDuplicate = recordsOf((at) => `{"n":${at === 7 ? 3 : at}}`);
    t.like(await s.wait(imported(s, 'users', withDuplicate)), { stored: count - 1, aside: ['8 NOT_UNIQUE'] });
    t.is(await s.wait(s.client.raw.findCount('users', { n: 3 })), 1);
  }),
);

test(
  'pages that meet a split or a crashed leader write every key once',
  clusterScenario({ shards: 1, seeds: [1, 2] }, async (t, s) => {
    await s.start();
    await create(s, 'rows');
    const shard = s.map.shards[0] as MapShard;
    s.sendCommand({ op: 'split', shard: shard.id, at: defaultSplitPosition(shard) });
    for (let round = 0; round < 12; round++) {
      const records = recordsOf(() => `round ${round}`);
      const importing = imported(s, 'rows', records);
      const node = round % 4 === 3 ? s.node(`n${(round + 1) / 4}`) : undefined;
      await s.runFor(s.seed);
      node?.crash(false);
      t.deepEqual(await s.wait(importing), allStored);
      t.deepEqual(textsOf(await itemsIn(s, 'rows')), textsOf(records));
      node?.start();
      await s.runFor(node === undefined ? 20 : 2000);
    }
    t.is(s.map.shards.length, 2);
  }),
);

test(
  'a page that is resent after its bucket has changed is not written again',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    const { network, founders } = s.cluster;
    for (const [name, change] of [
      ['kept', { history: 3 }],
      ['small', { maxValueBytes: 8 }],
    ] as const) {
      await create(s, name);
      await s.wait(s.client.raw.bucketNamed(name));
      const { revision } = await s.wait(s.client.raw.put(name, 'before', 'v'));
      for (const { id } of founders) network.cutLink(id, s.client.name, Number.POSITIVE_INFINITY);
      const importing = imported(s, name);
      await s.runFor(100);
      const changes = s.cluster.clusterChecks.changes.length;
      s.sendCommand({ op: 'configureBucket', name, ...change });
      await s.until(() => s.cluster.clusterChecks.changes.length > changes, 5000, 'the bucket is changed');
      await s.runFor(100);
      s.healPartitions();
      t.deepEqual(await s.wait(importing), allStored);
      const newest = Math.max(...(await itemsIn(s, name)).map((item) => item.revision));
      t.is(newest, revision + count);
    }
  }),
);
