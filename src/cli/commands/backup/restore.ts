/** kvctl backup restore: buckets of a backup, or keys of one, in a cluster of any shape. */
import { findChain, type Manifest, type Restored, restoreBackup, restoreSettings } from '../../../backup/index.js';
import { isRingraftError, RingraftError, systemRandom } from '../../../base/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { counted, parseLatestTime } from '../../../text/index.js';
import type { ClusterSettings } from '../../../wire/index.js';
import { type Arguments, type Command, flag, optionalText } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { fileProgress, storageIn, withId } from '../../parts/backup-options.js';
import { settingsLine } from '../../parts/cluster-settings.js';
import { warnOfLevelOne } from '../../parts/level-one-backup.js';

const leftOutWords = (count: number | undefined): string =>
  count === undefined ? '' : `; left out ${counted(count, 'key')} on a lease`;

const mirrorWords = (followed: string | undefined): string =>
  followed === undefined ? '' : `; it was a mirror of ${followed}, and is none now`;

const duplicatesWords = (indexes: readonly string[] = []): string =>
  indexes.map((index) => `; index ${index} has duplicates, and refuses new ones`).join('');

const lineOf = ({ bucket, keys, leasedLeftOut, followed, indexesWithDuplicates }: Restored): string =>
  `${bucket}: ${counted(keys, 'key')}${leftOutWords(leasedLeftOut)}${mirrorWords(followed)}${duplicatesWords(indexesWithDuplicates)}\n`;

/** The buckets are there by now, whatever becomes of this. */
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
      .option('settings', {
        type: 'boolean',
        describe: 'With all buckets come the settings of the cluster; --no-settings: they do not',
      })
      .example('$0 backup restore /backups', 'into a new cluster, with any number of nodes and shards')
      .example('$0 backup restore /backups orders --as orders-then', 'beside the one that is there')
      .example('$0 backup restore /backups orders --prefix eu.', 'some keys: their values and times to live'),
  async run(context, args) {
    const { io, clock, signal } = context;
    const [bucket, as, prefix] = ['name', 'as', 'prefix'].map((name) => optionalText(args, name));
    if (bucket === undefined && (as !== undefined || prefix !== undefined)) {
      throw new RingraftError('BAD_REQUEST', '--as and --prefix are for one bucket: name it behind the directory');
    }
    refuseIgnored(context, args, bucket);
    const store = storageIn({ io }, args);
    const at = optionalText(args, 'at');
    const id = optionalText(args, 'id');
    if (id !== undefined && at !== undefined) throw new RingraftError('BAD_REQUEST', 'give --id or --at');
    const chain = await findChain(store, id, at === undefined ? undefined : parseLatestTime(at, '--at'));
    const { manifest } = chain.newest;
    warnOfLevelOne(io, manifest);
    const client = await context.connect();
    if (manifest.cluster !== context.cluster) io.err.write(`backup ${manifest.id} is of cluster ${manifest.cluster}\n`);
    const progress = fileProgress({ io }, 'restoring', chain);
    const options = {
      ...{ bucket, as, replaces: flag(args, 'replace') },
      prefix: prefix === undefined ? undefined : context.key(prefix),
    };
    const onFile = ({ bytes }: { readonly bytes: number }): void => progress.advance(bytes);
    try {
      const restored = await restoreBackup({ client, clock, signal, onFile, random: systemRandom }, chain, options);
      progress.stop();
      const isAll = bucket === undefined && args.settings !== false;
      const settings = isAll ? await settingsBack(context, manifest.settings) : {};
      const lines = restored.map(lineOf);
      if (Object.keys(settings).length > 0) lines.push(`settings: ${settingsLine(settings)}\n`);
      const { takenAtMs } = manifest;
      if (at !== undefined) io.err.write(`as it was at ${new Date(takenAtMs).toISOString()}\n`);
      const shown =
        context.args.output === 'json'
          ? json({ id: manifest.id, takenAtMs, buckets: restored, settings })
          : lines.join('');
      await write(io.out, shown);
      return exitCodes.ok;
    } catch (error) {
      progress.stop();
      if (!signal.aborted) throw error;
      io.err.write(prefix === undefined ? 'nothing was restored\n' : 'not all keys were restored\n');
      return exitCodes.interrupted;
    }
  },
};
