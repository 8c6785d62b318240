/**
 * kvctl backup restore: restores buckets, or some keys of one bucket, into a cluster with any number of nodes and
 * shards.
 */

import { isRingraftError, RingraftError, systemRandom } from '../../../../base/index.js';
import { parseUpperBoundTime, pluralize } from '../../../../base/text/index.js';
import type { ClusterSettings } from '../../../../protocol/wire/index.js';
import {
  type BackupChain,
  chooseCluster,
  type FoundChain,
  findChain,
  type Manifest,
  type PlannedRestore,
  planRestore,
  type RestoredBucket,
  type RestoreOptions,
  restoreBackup,
  restoreSettings,
} from '../../../backup/index.js';
import type { Storage } from '../../../backup-targets/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { duplicateClustersText } from '../../diagnostics/stray-findings.js';
import { flag, option, optionalFlag, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { settingsLine } from '../../options/cluster-settings.js';
import { severalClustersMessage } from './backup-clusters.js';
import { backupIdArgs, fileProgress, openBackupStorage } from './backup-options.js';
import {
  nothingRestoredAdvice,
  throwIfDirectoryIsMissing,
  warnOfSkippedBackups,
  withDamageAdvice,
  withOlderBackupAdvice,
} from './backup-problems.js';
import { warnOfLevelOne } from './level-one-backup.js';

/** Long enough for the manager of a busy cluster in another region to respond. */
const clusterDiscoveryMs = 2000;

const skippedLeasesText = (count: number | undefined): string =>
  count === undefined ? '' : `; skipped ${pluralize(count, 'leased key')}`;

const olderTimeText = (takenAtMs: number | undefined): string =>
  takenAtMs === undefined ? '' : `, as of ${new Date(takenAtMs).toISOString()}`;

const formerMirrorText = (mirrorSource: string | undefined): string =>
  mirrorSource === undefined ? '' : `; it was a mirror of ${mirrorSource}, and is now an independent bucket`;

const indexWarningsText = ({ indexesWithDuplicates = [], indexesWithLongLists = [] }: RestoredBucket): string =>
  [
    ...indexesWithDuplicates.map((index) => `; unique index ${index} has duplicate values, but refuses new duplicates`),
    ...indexesWithLongLists.map(
      (index) => `; unique index ${index} has lists that are too long to check for duplicates, and refuses new ones`,
    ),
  ].join('');

function restoredBucketLine(restored: RestoredBucket): string {
  const { bucket, keys, removed, takenAtMs, leasedLeftOut, followed } = restored;
  const removedText = removed === undefined ? '' : `; removed ${pluralize(removed, 'newer key')}`;
  return `${bucket}: ${pluralize(keys, 'key')}${olderTimeText(takenAtMs)}${removedText}${skippedLeasesText(leasedLeftOut)}${formerMirrorText(followed)}${indexWarningsText(restored)}\n`;
}

/** Restores the cluster settings. The buckets are already restored at this point, even if this step fails. */
async function restoreClusterSettings(
  context: Context,
  backupSettings: Manifest['settings'],
): Promise<Partial<ClusterSettings>> {
  try {
    return backupSettings === undefined ? {} : await restoreSettings(await context.connect(), backupSettings);
  } catch (cause) {
    if (!isRingraftError(cause)) throw cause;
    const advice = `Do not restore again. Compare \`kvctl cluster settings\` with those of the backup, and correct them with \`kvctl cluster set\`. The backup has ${settingsLine(backupSettings ?? {})}`;
    const message = `all buckets were restored, but the cluster settings may not have been: ${cause.message}. ${advice}`;
    throw new RingraftError(cause.code, message, { happened: 'unknown', cause });
  }
}

/** A connection reaches either of two clusters with one name, and a restore into the wrong one would roll its data back. */
async function checkSoleCluster(context: Context): Promise<void> {
  const { map, hasStrays = false } = await (await context.connect()).map();
  if (!hasStrays) return;
  const clusterIds = await context.findServingClusters(clusterDiscoveryMs);
  if (clusterIds.length > 1)
    throw new RingraftError('CONFLICT', `nothing was restored: ${duplicateClustersText(map.cluster, clusterIds)}`);
}

const plannedActionTexts: Readonly<Record<PlannedRestore['action'], string>> = {
  create: 'would be created',
  replace: 'would be replaced',
  write: 'keys with the prefix would be written',
};

function plannedBucketLine({ bucket, action, removed, takenAtMs }: PlannedRestore): string {
  const removedText = removed === undefined ? '' : `; ${pluralize(removed, 'newer key')} would be removed`;
  return `${bucket}: ${plannedActionTexts[action]}${olderTimeText(takenAtMs)}${removedText}\n`;
}

/** Prints which backup and which point in time will be restored, before anything changes. */
function announceRestore({ io, cluster }: Context, chain: FoundChain, isDryRun: boolean): void {
  const { manifest } = chain.newestLayer;
  warnOfSkippedBackups(io, chain);
  const sourceText =
    manifest.id === chain.backupId ? `backup ${manifest.id}` : `a restore point after backup ${chain.backupId}`;
  const timestamp = new Date(manifest.takenAtMs).toISOString();
  io.err.write(`${isDryRun ? 'would restore' : 'restoring'} ${sourceText}, as it was at ${timestamp}\n`);
  warnOfLevelOne(io, manifest);
  if (manifest.cluster !== cluster) io.err.write(`backup ${manifest.id} was taken from cluster ${manifest.cluster}\n`);
}

type RestoreJob = {
  readonly store: Storage;
  readonly chain: BackupChain;
  readonly options: RestoreOptions;
  /** The backups of other clusters. */
  readonly excludedBackups: ReadonlySet<string>;
};

const withRestoreAdvice = (error: unknown, { store, chain, excludedBackups }: RestoreJob): Promise<unknown> =>
  withOlderBackupAdvice(error, store, chain.newestLayer.manifest.takenAtMs - 1, excludedBackups);

async function runDryRun(context: Context, job: RestoreJob): Promise<number> {
  const { chain, options } = job;
  const client = await context.connect();
  await context.useClusterTime();
  const { io, clock, signal } = context;
  const progress = fileProgress({ io }, 'checking', chain);
  try {
    const buckets = await planRestore(
      { client, clock, signal, onFileChecked: ({ bytes }) => progress.advance(bytes) },
      chain,
      options,
    );
    progress.stop();
    const { id, takenAtMs } = chain.newestLayer.manifest;
    const outputText = `${buckets.map(plannedBucketLine).join('')}the files are as they were written; nothing was changed\n`;
    await context.print({ id, takenAtMs, isDryRun: true, buckets }, outputText);
    return exitCodes.ok;
  } catch (error) {
    progress.stop();
    if (signal.aborted) return exitCodes.interrupted;
    throw await withRestoreAdvice(error, job);
  }
}

async function runRestore(context: Context, job: RestoreJob, withSettings: boolean): Promise<number> {
  const client = await context.connect();
  await context.useClusterTime();
  const { io, clock, signal } = context;
  const { chain, options } = job;
  const { id, takenAtMs, settings: backupSettings } = chain.newestLayer.manifest;
  let progress = fileProgress({ io }, 'checking', chain);
  let hasStartedWriting = false;
  const onFile = ({ bytes }: { readonly bytes: number }): void => progress.advance(bytes);
  const onBegin = (): void => {
    hasStartedWriting = true;
    progress.stop();
    progress = fileProgress({ io }, 'restoring', chain);
  };
  try {
    const deps = { client, clock, signal, onFile, onFileChecked: onFile, onBegin, random: systemRandom };
    const restored = await restoreBackup(deps, chain, options);
    progress.stop();
    const settings = withSettings ? await restoreClusterSettings(context, backupSettings) : {};
    const lines = restored.map(restoredBucketLine);
    if (Object.keys(settings).length > 0) lines.push(`settings: ${settingsLine(settings)}\n`);
    await context.print({ id, takenAtMs, buckets: restored, settings }, lines.join(''));
    return exitCodes.ok;
  } catch (error) {
    progress.stop();
    if (!signal.aborted) throw hasStartedWriting ? error : await withRestoreAdvice(error, job);
    io.err.write(
      hasStartedWriting && options.prefix !== undefined
        ? 'not all keys were restored. Repeat the command to restore the rest\n'
        : 'nothing was restored\n',
    );
    return exitCodes.interrupted;
  }
}

export const restore = defineCommand({
  name: 'restore',
  describe: 'Restore all buckets or one bucket from a backup; a bucket becomes visible only when it is complete',
  args: {
    ...backupIdArgs,
    name: optionalOperand('Restore only this bucket [default: all]', { selects: true }),
    at: option(
      'Restore the last point at or before this time, and print which: 2026-12-18T10:15:00Z, or a time from `backup ls`',
      { selects: true },
    ),
    as: option('Restore the bucket under this name', { selects: true }),
    prefix: option('Restore only keys with this prefix, one by one, into the existing bucket', {
      alias: 'p',
      selects: true,
    }),
    replace: flag(
      'Delete existing buckets of the same name, with all their data; with --prefix, overwrite or remove the keys that have it',
    ),
    olderLeaderless: flag('Take leaderless buckets, which a restore point lacks, from the backup before it', {
      ignoresEnvironment: true,
    }),
    // `KVCTL_DRY_RUN`, set for other commands, must not turn a restore into one that succeeds and restores nothing.
    dryRun: flag('Show which backup would be used and check its files and buckets, without changing anything', {
      ignoresEnvironment: true,
    }),
    settings: optionalFlag('Restore the cluster settings with all buckets (the default); --no-settings skips them'),
  },
  examples: [
    ['kvctl backup restore /backups', 'restore into a new cluster with any number of nodes and shards'],
    ['kvctl backup restore /backups --dry-run', 'check that the backup can be restored'],
    ['kvctl backup restore /backups orders --as orders-then', 'restore next to the existing bucket'],
    ['kvctl backup restore /backups orders --prefix eu.', 'bring back some deleted keys'],
    ['kvctl backup restore /backups orders --prefix eu. --replace', 'undo all changes to some keys'],
  ],
  async run(context, args) {
    const { io } = context;
    const { name: bucket, as: newBucketName, prefix, at: timeText, id } = args;
    if (bucket === undefined && (newBucketName !== undefined || prefix !== undefined)) {
      throw new RingraftError(
        'BAD_REQUEST',
        '--as and --prefix require a bucket name: kvctl backup restore DIRECTORY BUCKET',
      );
    }
    if (bucket === undefined && context.isOnCommandLine('bucket')) {
      throw new RingraftError(
        'BAD_REQUEST',
        '--bucket does not select what is restored. Leave it out, or restore one bucket with: kvctl backup restore DIRECTORY BUCKET',
      );
    }
    if (bucket !== undefined && args.settings === true)
      context.warn('--settings is ignored when only one bucket is restored');
    const store = openBackupStorage({ io }, args);
    if (id !== undefined && timeText !== undefined)
      throw new RingraftError('BAD_REQUEST', '--id cannot be combined with --at. Use one of them');
    const atMs = timeText === undefined ? Number.POSITIVE_INFINITY : parseUpperBoundTime(timeText, '--at');
    const options = {
      bucket,
      newBucketName,
      shouldReplace: args.replace,
      allowsOlderLeaderless: args.olderLeaderless,
      prefix: prefix === undefined ? undefined : context.parseKey(prefix),
    };
    const selector = args.fromCluster;
    const targetCluster = await context.findClusterName();
    const clusterChoice = await chooseCluster(store, { targetCluster, selector, backupId: id, bucket, atMs });
    if (clusterChoice.isAmbiguous) {
      throw new RingraftError(
        'CONFLICT',
        severalClustersMessage(clusterChoice, 'Nothing was restored. Choose a cluster'),
      );
    }
    if (clusterChoice.candidates.length > 1)
      context.warn(severalClustersMessage(clusterChoice, 'Using the last of these'));
    const { excludedIds } = clusterChoice;
    const chain = await findChain(store, id, atMs, excludedIds).catch(async (error: unknown) => {
      throwIfDirectoryIsMissing(error, args.directory);
      throw id === undefined
        ? await withOlderBackupAdvice(error, store, atMs, excludedIds)
        : withDamageAdvice(error, nothingRestoredAdvice);
    });
    const isDryRun = args.dryRun;
    const job = { store, chain, options, excludedBackups: excludedIds };
    await checkSoleCluster(context);
    announceRestore(context, chain, isDryRun);
    return isDryRun
      ? runDryRun(context, job)
      : runRestore(context, job, bucket === undefined && args.settings !== false);
  },
});
