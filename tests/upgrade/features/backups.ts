/**
 * Today's build restores a backup and an archive of the release into a new cluster, imports its export, and takes an incremental
 * backup on top of the release's.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Test } from 'tap';
import { supports } from '../../../src/base/index.js';
import { TestCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';
import { operationTimeoutMs } from '../doors.js';
import { connectPrograms, createBucket, type Feature, outcomeOf, type Programs, type Site } from './feature.js';
import { historyBucket } from './history.js';
import { indexedBucket } from './indexes.js';
import { largePayloads, mebibyteBuckets } from './large-values.js';
import { leaderlessBuckets } from './leaderless.js';
import { orderedBucket } from './ordered-buckets.js';
import { largeBucket } from './value-files.js';

/** Changes between the backups and between the points of the archive. */
const staged = 'staged';
const comparedBuckets = (level: number) => [
  staged,
  historyBucket,
  indexedBucket,
  largeBucket,
  ...leaderlessBuckets,
  ...(supports(level, 'orderedBuckets') ? [orderedBucket] : []),
  ...(supports(level, 'largeValues') ? mebibyteBuckets : []),
];

/** Revisions and digests of the values, by key. A restore writes leaderless values anew, so siblings have no order. */
async function contentsOf({ client }: Programs, bucket: string) {
  const contents: Record<string, unknown> = {};
  for await (const { key, value, siblings, revision } of client.scan(bucket)) {
    const digests = (siblings ?? [value]).map((each) => createHash('sha256').update(each).digest('hex'));
    contents[String(key)] = { revision, digests: [...new Set(digests)].sort() };
  }
  return contents;
}

const lastBackupOf = async ({ client }: Programs) => (await client.nodeStatus('n1')).lastBackup;

async function writeStage({ store }: Programs, stage: number): Promise<void> {
  await store.bucket(staged).put(`added-${stage}`, 'value');
  await store.bucket(staged).put('changed', `stage ${stage}`);
  await store.bucket(staged).delete(`added-${stage - 1}`);
}

async function restoredAs(target: Programs, name: string, ...args: string[]) {
  await target.kvctl('backup', 'restore', ...args, '--as', name);
  return contentsOf(target, name);
}

/** Runs the released `kvctl backup archive` over two stages; returns a point in time and the contents of each. */
async function archive(t: Test, { cluster, released }: Site, directory: string) {
  const args = ['backup', 'archive', directory, '--every', '1s', '-o', 'json', '-t', `${operationTimeoutMs}ms`];
  const child = spawn(process.execPath, [released.build.kvctl, ...cluster.target, ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.teardown(() => child.kill('SIGKILL'));
  const exited = once(child, 'exit');
  const pointsMs: number[] = [];
  createInterface(child.stdout).on('line', (line) => pointsMs.push(JSON.parse(line).point?.takenAtMs ?? 0));
  // The first line is the base backup of the points.
  await until('the archive has begun', () => pointsMs.length > 0);
  const points = [];
  for (const stage of [3, 4]) {
    await writeStage(released, stage);
    const writtenMs = Date.now();
    const atMs = await until('the archive has a point after the writes', () => pointsMs.find((ms) => ms > writtenMs));
    points.push({ at: new Date(atMs).toISOString(), contents: await contentsOf(released, staged) });
  }
  child.kill('SIGINT');
  await exited;
  return points;
}

export const backups: Feature = async (t, site) => {
  const { cluster, released } = site;
  const { level } = released.build;
  const allContentsOf = (programs: Programs) =>
    Promise.all(comparedBuckets(level).map((name) => contentsOf(programs, name)));
  const directory = join(cluster.directory, 'backups');
  const archived = join(cluster.directory, 'archive');
  const exported = join(cluster.directory, 'export.ndjson.gz');
  const takeBackup = async ({ kvctl }: Programs) =>
    JSON.parse(await kvctl('backup', 'create', directory, '-o', 'json'));
  await createBucket(released, staged);
  await writeStage(released, 1);
  const full = await takeBackup(released);
  await writeStage(released, 2);
  const incremental = await takeBackup(released);
  t.equal(incremental.base, full.id, 'the release takes a full and an incremental backup');
  async function checkChain(t: Test, present: Programs, target: Programs): Promise<void> {
    await writeStage(present, 5);
    t.equal((await takeBackup(present)).base, incremental.id, "today's backup builds on that of the release");
    t.strictSame(
      await restoredAs(target, 'newest', directory, staged),
      await contentsOf(present, staged),
      'and restores',
    );
  }

  const backedUp = await allContentsOf(released);
  const { versions } = (await released.client.history(historyBucket, 'theme')) ?? {};
  const points = await archive(t, site, archived);
  await released.kvctl('export', '-b', largeBucket, exported);
  const exportedLines = await released.kvctl('export', '-b', largeBucket);

  return async (t, present) => {
    if (supports(level, 'lastBackup')) {
      t.match(await lastBackupOf(present), { location: archived }, 'the last good backup is still recorded');
    }
    const spare = await TestCluster.start({ nodes: 1, shards: 2, inProcess: true, natsConfig: largePayloads });
    t.teardown(() => spare.stop());
    await spare.untilSettled();
    const target = await connectPrograms(t, spare, present.build);
    for (const path of [directory, archived]) t.match(await present.kvctl('backup', 'verify', path), /all as/);

    await target.kvctl('backup', 'restore', directory);
    t.strictSame(await allContentsOf(target), backedUp, 'the backup has every key and revision');
    t.strictSame((await target.client.history(historyBucket, 'theme'))?.versions, versions, 'and the older versions');
    const second = target.client.put(indexedBucket, 'second', '{"email":"p10@example.org"}');
    t.equal(await outcomeOf(second), 'NOT_UNIQUE', 'and the unique index');
    if (supports(level, 'orderedBuckets')) {
      const markersOf = async ({ client }: Programs) => (await client.history(orderedBucket, 'b'))?.versions;
      t.strictSame(await markersOf(target), await markersOf(released), 'and the markers of an ordered bucket');
    }

    for (const [index, { at, contents }] of points.entries()) {
      t.strictSame(
        await restoredAs(target, `point-${index}`, archived, staged, '--at', at),
        contents,
        `the archive at ${at}`,
      );
    }

    await createBucket(target, 'imported');
    await target.kvctl('import', '-b', 'imported', exported);
    t.ok((await target.kvctl('export', '-b', 'imported')) === exportedLines, 'the export is imported whole');

    await checkChain(t, present, target);
  };
};
