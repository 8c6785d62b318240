/**
 * Goal: in every kind of bucket, imports, restores and exports give the same result on their fast paths as key by key.
 * Method: each runs both ways, with a split between the backup and the restores.
 */

import test from '#ava';
import { inBulk } from '../../../../src/protocol/calls/index.js';
import { defaultSplitPosition, type MapShard } from '../../../../src/protocol/wire/index.js';
import { runBucketCommand } from '../../../../src/router/admin-tasks/index.js';
import type { PagedWrites } from '../../../../src/router/writes/paged-writes.js';
import { gzip } from '../../../../src/tools/backup/data-files/gzip.js';
import { createBackup, findChain, restoreBackup } from '../../../../src/tools/backup/index.js';
import { MemoryStorage } from '../../../../src/tools/backup-targets/index.js';
import { type ImportedRecord, storeRecords } from '../../../../src/tools/import-export/index.js';
import { syncGzip } from '../../../support/backup/sync-gzip.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const count = 24;
const kinds = {
  plain: {},
  timed: { ttlMs: 3_600_000 },
  kept: { history: 3 },
  indexed: {},
  bounded: { maxBytes: 1_000_000 },
  ordered: { ordered: true, history: 3 },
  leaderless: { mode: 'leaderless', writeQuorum: 3 },
} as const;

const { signal } = new AbortController();

/** Every third value is not text. */
const recordsOf = (round: number): ImportedRecord[] =>
  Array.from({ length: count }, (_, at) => ({
    key: Buffer.from(`kéy-${100 + at}`),
    value: at % 3 === 0 ? Buffer.of(0xff, round, at) : Buffer.from(`{"round":${round},"n":${at}}`),
    line: at + 1,
  }));

async function* groupOf(records: readonly ImportedRecord[]): AsyncGenerator<readonly ImportedRecord[]> {
  yield records;
}

async function withoutPages<T>({ client }: ClusterScenario, work: () => Promise<T>): Promise<T> {
  const paged = client.raw.paged as PagedWrites;
  const { supportsPagedPuts, write } = paged;
  paged.supportsPagedPuts = () => false;
  paged.write = async (_, { records, writeSingly }) => [...(await writeSingly([...records.keys()]))];
  return work().finally(() => {
    Object.assign(paged, { supportsPagedPuts, write });
  });
}

async function contentOf({ client: { raw } }: ClusterScenario, name: string, isBulk: boolean) {
  const { history = 1, indexes = [], maxBytes, id } = await raw.bucketNamed(name);
  const items = [];
  for await (const item of raw.scan(name, { withExpiry: true, [inBulk]: isBulk }))
    items.push({ ...item, versions: history > 1 ? (await raw.history(name, item.key))?.versions : undefined });
  const found = indexes.length === 0 ? undefined : await raw.findCount(name, { round: 2 });
  const statuses =
    maxBytes === undefined ? [] : await Promise.all(['n1', 'n2', 'n3'].map((node) => raw.admin.nodeStatus(node)));
  const usages = statuses.flatMap(({ buckets = [] }) => buckets).filter((usage) => usage.id === id);
  return { items, found, usedBytes: usages.reduce((sum, { bytes }) => sum + bytes, 0) };
}

type Content = Awaited<ReturnType<typeof contentOf>>;

/** Two buckets get other revisions and times for the same writes. */
const withoutStamps = ({ items, ...rest }: Content) => ({
  ...rest,
  items: items.map(({ key, value, expiresAtMs, versions }) => [
    key,
    value,
    expiresAtMs !== undefined,
    versions?.map((one) => one.value),
  ]),
});

test(
  'pages and bulk scans give what single writes and plain scans give',
  clusterScenario({ shards: 2, seeds: [1] }, async (t, s) => {
    // zlib's threads do not run on the virtual clock.
    Object.assign(gzip, syncGzip);
    await s.start();
    const { raw: client, process } = s.client;
    const fill = async (name: string, settings: object): Promise<void> => {
      await runBucketCommand(client, { op: 'createBucket', name, ...settings }, 5000);
      if (name.startsWith('indexed'))
        await runBucketCommand(client, { op: 'createIndex', name, index: 'round', on: '$.round' }, 5000);
      for (const records of [recordsOf(1), recordsOf(2).slice(count / 2)]) {
        const { stored } = await storeRecords(client, name, groupOf(records), { timeoutMs: 30_000, signal });
        t.is(stored, records.length);
      }
    };
    for (const [kind, settings] of Object.entries(kinds)) {
      await s.wait(fill(kind, settings));
      await s.wait(withoutPages(s, () => fill(`${kind}-singly`, settings)));
    }

    const store = new MemoryStorage(2 ** 24);
    const deps = { client, clock: process.clock, random: s.world.fork(), signal, onFile: () => {} };
    await s.wait(createBackup({ ...deps, store, cluster: s.map.cluster, onProgress: () => {} }));
    const shard = s.map.shards[0] as MapShard;
    await s.manage({ op: 'split', shard: shard.id, at: defaultSplitPosition(shard) });
    const chain = await findChain(store, undefined);
    const restore = (bucket: string, newBucketName: string) =>
      restoreBackup(deps, chain, { bucket, newBucketName, prefix: undefined, shouldReplace: false });
    for (const kind of Object.keys(kinds)) {
      await s.wait(restore(kind, `${kind}-copy`));
      await s.wait(withoutPages(s, () => restore(kind, `${kind}-copy-singly`)));
    }
    await s.untilSettled('the split is done');
    await s.runFor(2000);

    for (const kind of Object.keys(kinds)) {
      const read = (suffix: string, isBulk = false) => s.wait(contentOf(s, kind + suffix, isBulk));
      const original = await read('');
      t.deepEqual([original.items.length, original.found], [count, kind === 'indexed' ? count / 3 : undefined], kind);
      t.is(original.usedBytes > 0, kind === 'bounded', kind);
      t.deepEqual(await read('', true), original, kind);
      t.deepEqual(withoutStamps(await read('-singly')), withoutStamps(original), kind);
      // A leaderless bucket is restored by new writes.
      const shown = kind === 'leaderless' ? withoutStamps : (content: Content) => content;
      for (const copy of ['-copy', '-copy-singly']) t.deepEqual(shown(await read(copy)), shown(original), kind + copy);
    }
  }),
);
