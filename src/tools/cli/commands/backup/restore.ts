/**
 * kvctl backup restore: restores buckets, or some keys of one bucket, into a cluster with any number of nodes and
 * shards.
 */

import { isRingraftError, RingraftError, systemRandom } from '../../../../base/index.js';
import { counted, parseLatestTime } from '../../../../base/text/index.js';
import type { ClusterSettings } from '../../../../protocol/wire/index.js';
import {
  type Chain,
  type FoundChain,
  findChain,
  type Manifest,
  type PlannedBucket,
  planRestore,
  type Restored,
  type RestoreOptions,
  restoreBackup,
  restoreSettings,
} from '../../../backup/index.js';
import type { Storage } from '../../../backup-targets/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { warnOfPassedOver, withOlderBackup } from '../../parts/backup-faults.js';
import { fileProgress, storageIn, withId } from '../../parts/backup-options.js';
import { settingsLine } from '../../parts/cluster-settings.js';
import { warnOfLevelOne } from '../../parts/level-one-backup.js';

const leftOutWords = (count: number | undefined): string =>
  count === undefined ? '' : `; left out ${counted(count, 'key')} on a lease`;

const mirrorWords = (followed: string | undefined): string =>
  followed === undefined ? '' : `; it was a mirror of ${followed}, and is none now`;

const indexWords = ({ indexesWithDuplicates = [], indexesWithLongLists = [] }: Restored): string =>
  [
    ...indexesWithDuplicates.map((index) => `; index ${index} has duplicates, and refuses new ones`),
    ...indexesWithLongLists.map((index) => `; index ${index} has lists too long to compare, and refuses new ones`),
  ].join('');

function lineOf(restored: Restored): string {
  const { bucket, keys, leasedLeftOut, followed } = restored;
  return `${bucket}: ${counted(keys, 'key')}${leftOutWords(leasedLeftOut)}${mirrorWords(followed)}${indexWords(restored)}\n`;
}

/** Restores the cluster settings. The buckets are already restored at this point, even if this step fails. */
async function settingsBack(context: Context, kept: Manifest['settings']): Promise<Partial<ClusterSettings>> {
  try {
    return kept === undefined ? {} : await restoreSettings(await context.connect(), kept);
  } catch (cause) {
    if (!isRingraftError(cause)) throw cause;
    const message = `all buckets are restored, the settings perhaps not: ${cause.message}`;
    throw new RingraftError(cause.code, message, { happened: 'unknown', cause });
  }
}

function refuseIgnored(context: Context, args: Arguments, bucket: string | undefined): void {
  if (bucket !== undefined && args.settings === true) {
    throw new RingraftError('BAD_REQUEST', '--settings goes with all buckets: leave out the name of one');
  }
  if (bucket === undefined && context.isTyped('bucket')) {
    throw new RingraftError('BAD_REQUEST', '--bucket does not limit a restore: name the bucket behind the directory');
  }
}

const plannedWords: Readonly<Record<PlannedBucket['action'], string>> = {
  create: 'would be created',
  replace: 'would be replaced',
  write: 'keys with the prefix would be written',
};

/** Prints which backup and which point in time will be restored, before anything changes. */
function announce({ io, cluster }: Context, chain: FoundChain, isDryRun: boolean): void {
  const { manifest } = chain.newest;
  warnOfPassedOver(io, chain);
  const what = manifest.id === chain.backup ? `backup ${manifest.id}` : `a point in time on backup ${chain.backup}`;
  const moment = new Date(manifest.takenAtMs).toISOString();
  io.err.write(`${isDryRun ? 'would restore' : 'restoring'} ${what}, as it was at ${moment}\n`);
  warnOfLevelOne(io, manifest);
  if (manifest.cluster !== cluster) io.err.write(`backup ${manifest.id} is of cluster ${manifest.cluster}\n`);
}

type Job = { readonly store: Storage; readonly chain: Chain; readonly options: RestoreOptions };

const failureOfCheck = (error: unknown, { store, chain }: Job): Promise<unknown> =>
  withOlderBackup(error, store, chain.newest.manifest.takenAtMs - 1);

async function runDry(context: Context, job: Job): Promise<number> {
  const { io, signal } = context;
  const { chain, options } = job;
  const client = await context.connect();
  const progress = fileProgress({ io }, 'checking', chain);
  try {
    const buckets = await planRestore(
      { client, signal, onChecked: ({ bytes }) => progress.advance(bytes) },
      chain,
      options,
    );
    progress.stop();
    const { id, takenAtMs } = chain.newest.manifest;
    const lines = buckets.map(({ bucket, action }) => `${bucket}: ${plannedWords[action]}\n`);
    const words = `${lines.join('')}the files are as they were written; nothing was changed\n`;
    await write(io.out, context.args.output === 'json' ? json({ id, takenAtMs, isDryRun: true, buckets }) : words);
    return exitCodes.ok;
  } catch (error) {
    progress.stop();
    if (signal.aborted) return exitCodes.interrupted;
    throw await failureOfCheck(error, job);
  }
}

async function runReal(context: Context, job: Job, withSettings: boolean): Promise<number> {
  const { io, clock, signal } = context;
  const { chain, options } = job;
  const { id, takenAtMs, settings: kept } = chain.newest.manifest;
  const client = await context.connect();
  let progress = fileProgress({ io }, 'checking', chain);
  let hasBegun = false;
  const onFile = ({ bytes }: { readonly bytes: number }): void => progress.advance(bytes);
  const onBegin = (): void => {
    hasBegun = true;
    progress.stop();
    progress = fileProgress({ io }, 'restoring', chain);
  };
  try {
    const parts = { client, clock, signal, onFile, onChecked: onFile, onBegin, random: systemRandom };
    const restored = await restoreBackup(parts, chain, options);
    progress.stop();
    const settings = withSettings ? await settingsBack(context, kept) : {};
    const lines = restored.map(lineOf);
    if (Object.keys(settings).length > 0) lines.push(`settings: ${settingsLine(settings)}\n`);
    await write(
      io.out,
      context.args.output === 'json' ? json({ id, takenAtMs, buckets: restored, settings }) : lines.join(''),
    );
    return exitCodes.ok;
  } catch (error) {
    progress.stop();
    if (!signal.aborted) throw hasBegun ? error : await failureOfCheck(error, job);
    io.err.write(hasBegun && options.prefix !== undefined ? 'not all keys were restored\n' : 'nothing was restored\n');
    return exitCodes.interrupted;
  }
}

export const restore: Command = {
  command: 'restore <directory> [name]',
  describe: 'Bring back all buckets of a backup, or one; each is there once it is whole',
  builder: (parser) =>
    withId(parser)
      .positional('name', { type: 'string', describe: 'This bucket alone [default: all]' })
      .option('at', {
        type: 'string',
        requiresArg: true,
        describe:
          'As it was then: 2026-12-18T10:15:00Z, or a time from `backup ls`. The last moment before that there is; it is said which',
      })
      .option('as', { type: 'string', requiresArg: true, describe: 'Give the bucket another name' })
      .option('prefix', {
        alias: 'p',
        type: 'string',
        requiresArg: true,
        describe: 'Write keys that begin with this into the bucket that is there',
      })
      .option('replace', { type: 'boolean', describe: 'Remove buckets of the same name, with all they hold' })
      .option('dry-run', {
        type: 'boolean',
        describe: 'Name the backup, check its files and the buckets, and change nothing',
      })
      .option('settings', {
        type: 'boolean',
        describe: 'With all buckets come the settings of the cluster; --no-settings: they do not',
      })
      .example('$0 backup restore /backups', 'into a new cluster, with any number of nodes and shards')
      .example('$0 backup restore /backups --dry-run', 'which backup it would be, and whether it can be restored')
      .example('$0 backup restore /backups orders --as orders-then', 'beside the one that is there')
      .example('$0 backup restore /backups orders --prefix eu.', 'some keys: their values and times to live'),
  // `KVCTL_DRY_RUN`, set for other commands, must not turn a restore into one that succeeds and restores nothing.
  typedOnly: ['dry-run'],
  async run(context, args) {
    const { io } = context;
    const [bucket, as, prefix] = ['name', 'as', 'prefix'].map((name) => optionalText(args, name));
    if (bucket === undefined && (as !== undefined || prefix !== undefined)) {
      throw new RingraftError('BAD_REQUEST', '--as and --prefix are for one bucket: name it behind the directory');
    }
    refuseIgnored(context, args, bucket);
    const store = storageIn({ io }, args);
    const at = optionalText(args, 'at');
    const id = optionalText(args, 'id');
    if (id !== undefined && at !== undefined) throw new RingraftError('BAD_REQUEST', 'give --id or --at');
    const atMs = at === undefined ? Number.POSITIVE_INFINITY : parseLatestTime(at, '--at');
    const options = {
      ...{ bucket, as, replaces: flag(args, 'replace') },
      prefix: prefix === undefined ? undefined : context.key(prefix),
    };
    const chain = await findChain(store, id, atMs).catch(async (error: unknown) => {
      throw id === undefined ? await withOlderBackup(error, store, atMs) : error;
    });
    const isDryRun = flag(args, 'dryRun');
    announce(context, chain, isDryRun);
    const job = { store, chain, options };
    return isDryRun ? runDry(context, job) : runReal(context, job, bucket === undefined && args.settings !== false);
  },
};
