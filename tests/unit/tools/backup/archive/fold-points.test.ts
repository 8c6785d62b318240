/**
 * Goal: a backup folded from point-in-time recovery points has the same content as the points themselves. Method:
 * random changes to a few keys and to a bucket that is created late, stored in the archive's file format and read both
 * ways.
 */
import test from '#ava';
import { randomBetween, seededRandom, systemClock } from '../../../../../src/base/index.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { foldPoints } from '../../../../../src/tools/backup/archive/fold-points.js';
import { encodePoint, pointFileName } from '../../../../../src/tools/backup/archive/restore-points.js';
import { FileWriter } from '../../../../../src/tools/backup/data-files/file-writer.js';
import { latestKeyLines } from '../../../../../src/tools/backup/data-files/read-lines.js';
import { type BackupChain, findChainAt, openChain } from '../../../../../src/tools/backup/index.js';
import {
  encodeJson,
  type FileContentKind,
  type Manifest,
  manifestPathOf,
  readManifest,
} from '../../../../../src/tools/backup/manifest.js';
import { MemoryStorage, type Storage } from '../../../../../src/tools/backup-targets/index.js';
import { useSyncGzip } from '../../../../support/backup/sync-gzip.js';
import { stubClient } from '../../../../support/fakes/stubs.js';
import { sampled } from '../../../../support/sampled.js';

const startMs = Date.parse('2026-12-18T10:00:00Z');
const old = 1;
const late = 2;

async function write(
  store: Storage,
  id: string,
  holds: FileContentKind,
  lines: readonly object[],
): Promise<Manifest['files']> {
  const writer = new FileWriter(store, id, holds, () => `${holds}-1.gz`);
  await writer.add(Buffer.from(lines.map((line) => `${JSON.stringify(line)}\n`).join('')), lines.length);
  const file = await writer.finish();
  return file === undefined ? [] : [file];
}

const bucketOf = (id: number) => ({ id, name: `bucket-${id}`, mode: 'cp' }) as unknown as Manifest['buckets'][number];

async function archived(seed: number): Promise<MemoryStorage> {
  const random = seededRandom(seed);
  const between = (min: number, max: number): number => randomBetween(random, min, max);
  const store = new MemoryStorage(100_000_000);
  const backup = 'first';
  const about = (id: string, takenAtMs: number, buckets: readonly number[]) => ({
    format: 'ringraft-backup' as const,
    version: 1,
    id,
    cluster: 'test',
    takenAtMs,
    shards: 1,
    revision: 1,
    buckets: buckets.map(bucketOf),
  });
  const keys = Array.from({ length: 9 }, (_, at) => ({ bucket: old, key: `key-${at}`, value: 'first' }));
  const files = await write(store, backup, 'keys', keys);
  await store.put(manifestPathOf(backup), encodeJson({ ...about(backup, startMs, [old]), files }));
  let hasLate: boolean = false;
  for (let number = 1; number <= 6; number++) {
    const isNew: boolean = !hasLate && between(0, 2) === 0;
    hasLate ||= isNew;
    const pick = () => ({ bucket: hasLate ? between(old, late) : old, key: `key-${between(0, 9)}` });
    const some = (max: number) => Array.from({ length: between(0, max) }, pick);
    const values = new Map(some(5).map((line) => [`${line.bucket} ${line.key}`, { ...line, value: `v${number}` }]));
    const id = `point-${number}`;
    const memory = new MemoryStorage(1_000_000);
    const manifest = {
      ...about(id, startMs + number * 1000, hasLate ? [old, late] : [old]),
      whole: { arcs: [], buckets: isNew ? [late] : [] },
      isLedAlone: true,
      files: [
        ...(await write(memory, id, 'keys', [...values.values()])),
        ...(await write(
          memory,
          id,
          'gone',
          some(4).map((line) => ({ ...line, gone: true })),
        )),
      ],
    };
    const { takenAtMs } = manifest;
    await store.put(
      pointFileName({ backup, takenAtMs, afterMs: takenAtMs - 1000 }),
      await encodePoint(memory, manifest),
    );
  }
  return store;
}

async function held(chain: BackupChain): Promise<readonly string[]> {
  const found: string[] = [];
  for (const { id } of chain.newestLayer.manifest.buckets) {
    for await (const lines of latestKeyLines(chain, id, () => {}))
      found.push(...lines.map((line) => JSON.stringify(line)));
  }
  return found.sort();
}

test('a backup folded from points has the same content as the points', async (t) => {
  useSyncGzip(t);
  await initHash();
  const { signal } = new AbortController();
  for (let seed = 1; seed <= sampled(60); seed++) {
    const store = await archived(seed);
    const chain = await findChainAt(store);
    const base = (await readManifest(store, 'first')) as Manifest;
    const folded = await foldPoints({ client: stubClient(), clock: systemClock, signal, store }, chain, base);
    t.deepEqual(folded.bases, ['first']);
    const other = await openChain(store, folded);
    t.is(other.length, 2);
    const expected = await held(chain);
    t.deepEqual(await held(other), expected, `seed ${seed}`);
    t.is(new Set(expected).size, expected.length);
  }
});
