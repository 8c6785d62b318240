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
import { TestCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';
import { operationTimeoutMs } from '../doors.js';
import { type Build, isAtLeast } from '../releases.js';
import {
  type BuildPrograms,
  connectPrograms,
  createBucket,
  type FeatureScenario,
  type FeatureSite,
  outcomeOf,
} from './feature.js';
import { historyBucket } from './history.js';
import { indexedBucket } from './indexes.js';
import { largePayloadConfig, mebibyteBuckets } from './large-values.js';
import { leaderlessBuckets } from './leaderless.js';
import { orderedBucket } from './ordered-buckets.js';
import { largeBucket } from './value-files.js';

/** Changes between the backups and between the points of the archive. */
const stagedBucket = 'staged';
const comparedBuckets = (build: Build) => [
  stagedBucket,
  historyBucket,
  indexedBucket,
  largeBucket,
  ...leaderlessBuckets,
  ...(isAtLeast(build, '0.3') ? [orderedBucket, ...mebibyteBuckets] : []),
];

/** Revisions and digests of the values, by key. A restore writes leaderless values anew, so siblings have no order. */
async function contentsOf({ client }: BuildPrograms, bucket: string) {
  const contents: Record<string, unknown> = {};
  for await (const { key, value, siblings, revision } of client.scan(bucket)) {
    const digests = (siblings ?? [value]).map((sibling) => createHash('sha256').update(sibling).digest('hex'));
    contents[String(key)] = { revision, digests: [...new Set(digests)].sort() };
  }
  return contents;
}

const lastBackupOf = async ({ client }: BuildPrograms) => (await client.admin.nodeStatus('n1')).lastBackup;

async function writeStage({ store }: BuildPrograms, stage: number): Promise<void> {
  await store.bucket(stagedBucket).put(`added-${stage}`, 'value');
  await store.bucket(stagedBucket).put('changed', `stage ${stage}`);
  await store.bucket(stagedBucket).delete(`added-${stage - 1}`);
}

async function restoreAs(target: BuildPrograms, name: string, ...args: string[]) {
  await target.kvctl('backup', 'restore', ...args, '--as', name);
  return contentsOf(target, name);
}

/** Runs the released `kvctl backup archive` over two stages; returns a point in time and the contents of each. */
async function runArchive(t: Test, { cluster, released }: FeatureSite, directory: string) {
  const args = ['backup', 'archive', directory, '--every', '1s', '-o', 'json', '-t', `${operationTimeoutMs}ms`];
  const child = spawn(process.execPath, [released.build.kvctl, ...cluster.targetArgs, ...args], {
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
    points.push({ at: new Date(atMs).toISOString(), contents: await contentsOf(released, stagedBucket) });
  }
  child.kill('SIGINT');
  await exited;
  return points;
}

export const backups: FeatureScenario = async (t, site) => {
  const { cluster, released } = site;
  const { build } = released;
  const allContentsOf = (programs: BuildPrograms) =>
    Promise.all(comparedBuckets(build).map((name) => contentsOf(programs, name)));
  const directory = join(cluster.directory, 'backups');
  const archiveDirectory = join(cluster.directory, 'archive');
  const exportPath = join(cluster.directory, 'export.ndjson.gz');
  const takeBackup = async ({ kvctl }: BuildPrograms) =>
    JSON.parse(await kvctl('backup', 'create', directory, '-o', 'json'));
  await createBucket(released, stagedBucket);
  await writeStage(released, 1);
  const fullBackup = await takeBackup(released);
  await writeStage(released, 2);
  const incrementalBackup = await takeBackup(released);
  t.equal(incrementalBackup.base, fullBackup.id, 'the release takes a full and an incremental backup');
  async function checkChain(t: Test, present: BuildPrograms, target: BuildPrograms): Promise<void> {
    await writeStage(present, 5);
    t.equal((await takeBackup(present)).base, incrementalBackup.id, "today's backup builds on that of the release");
    t.strictSame(
      await restoreAs(target, 'newest', directory, stagedBucket),
      await contentsOf(present, stagedBucket),
      'and restores',
    );
  }

  const backedUpContents = await allContentsOf(released);
  const { versions } = (await released.client.history(historyBucket, 'theme')) ?? {};
  const points = await runArchive(t, site, archiveDirectory);
  await released.kvctl('export', '-b', largeBucket, exportPath);
  const exportedLines = await released.kvctl('export', '-b', largeBucket);

  return async (t, present, peer) => {
    if (isAtLeast(build, '0.3')) {
      t.match(await lastBackupOf(present), { location: archiveDirectory }, 'the last good backup is still recorded');
    }
    const spareCluster = await TestCluster.start({
      nodes: 1,
      shards: 2,
      inProcess: true,
      natsConfig: largePayloadConfig,
    });
    t.teardown(() => spareCluster.stop());
    await spareCluster.untilSettled();
    const target = await connectPrograms(t, spareCluster, present.build);
    for (const path of [directory, archiveDirectory]) t.match(await present.kvctl('backup', 'verify', path), /all as/);

    await target.kvctl('backup', 'restore', directory);
    t.strictSame(await allContentsOf(target), backedUpContents, 'the backup has every key and revision');
    t.strictSame((await target.client.history(historyBucket, 'theme'))?.versions, versions, 'and the older versions');
    const duplicatePut = target.client.put(indexedBucket, 'second', '{"email":"p10@example.org"}');
    t.equal(await outcomeOf(duplicatePut), 'NOT_UNIQUE', 'and the unique index');
    if (isAtLeast(build, '0.3')) {
      const markersOf = async ({ client }: BuildPrograms) => (await client.history(orderedBucket, 'b'))?.versions;
      t.strictSame(await markersOf(target), await markersOf(peer), 'and the markers of an ordered bucket');
    }

    for (const [index, { at, contents }] of points.entries()) {
      t.strictSame(
        await restoreAs(target, `point-${index}`, archiveDirectory, stagedBucket, '--at', at),
        contents,
        `the archive at ${at}`,
      );
    }

    await createBucket(target, 'imported');
    await target.kvctl('import', '-b', 'imported', exportPath);
    t.ok((await target.kvctl('export', '-b', 'imported')) === exportedLines, 'the export is imported whole');

    await checkChain(t, present, target);
  };
};
