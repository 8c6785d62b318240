/**
 * kvctl backup create: a full backup of all buckets at one moment, or an incremental backup of the changes since the
 * last one.
 */

import { RingraftError, systemRandom } from '../../../../base/index.js';
import { counted, formatBytes, formatSize, parseByteRate } from '../../../../base/text/index.js';
import { bytesIn, createBackup, keysIn } from '../../../backup/index.js';
import { exitCodes, json, startGauge, write } from '../../../terminal/index.js';
import { type Command, flag, optionalText, text } from '../../frame/command.js';
import {
  allowsPlaintext,
  backupFields,
  plaintextOption,
  storageIn,
  withDirectory,
} from '../../parts/backup-options.js';
import { backupReporter } from '../../parts/backup-reporter.js';
import { createAtLevelOne, levelOneConflict, placeBeside, silentNodesWarning } from '../../parts/level-one-backup.js';
import { isSalvage, partialOption, typedSalvage } from '../../parts/salvage.js';
import { backupAdvice, isUnanswered, withAdvice } from '../../parts/without-majority.js';

/** Progress is shown only after this delay. */
const progressDelayMs = 2000;
/** The minimum for `--rate`. Nodes release the data that they hold for a backup if it is not fetched for too long. */
const minBytesPerSecond = 64 * 1024;

function rateIn(given: string | undefined): number | undefined {
  if (given === undefined) return undefined;
  const rate = parseByteRate(given);
  if (rate >= minBytesPerSecond) return rate;
  throw new RingraftError(
    'BAD_REQUEST',
    `--rate must be at least ${formatSize(minBytesPerSecond)} per second, not ${given}`,
  );
}

export const create: Command = {
  command: 'create <directory>',
  describe: 'Back up all buckets; the backup is incremental if the directory already has one',
  builder: (parser) =>
    withDirectory(parser)
      .option('full', { type: 'boolean', describe: 'Take a full backup instead of an incremental one' })
      .option('plaintext', plaintextOption)
      .option('rate', { type: 'string', requiresArg: true, describe: 'Maximum transfer rate per second, such as 5MB' })
      .option('partial', partialOption)
      .example('$0 backup create /backups', 'a full backup the first time, then incremental ones')
      .example('$0 backup create /backups -o json', 'print the backup id and size as JSON'),
  typedOnly: [...typedSalvage, 'plaintext'],
  async run(context, args) {
    const { io, clock, signal } = context;
    const maxBytesPerSecond = rateIn(optionalText(args, 'rate'));
    context.warnOfBucketOption();
    let conflict: RingraftError | undefined;
    if (isSalvage(context, args)) {
      conflict = await levelOneConflict(context, args);
      if (conflict === undefined) return createAtLevelOne(context, args, maxBytesPerSecond);
      if (flag(args, 'partial')) throw conflict;
      context.warn(
        '--consistency one is ignored, because the directory holds regular backups. Taking a regular backup',
      );
    }
    const client = await context.connect();
    const { cluster } = context;
    const gauge = startGauge(io, 'backup', 'shards');
    const shownFromMs = clock.nowMs() + progressDelayMs;
    try {
      const store = storageIn({ io }, args);
      const manifest = await createBackup({
        client,
        clock,
        signal,
        cluster,
        random: systemRandom,
        store,
        isFull: flag(args, 'full'),
        allowsPlaintext: allowsPlaintext(args),
        warnOfPlaintext: (message) => context.warn(message),
        maxBytesPerSecond,
        onProgress: ({ shards, shardsDone, records, isGoneOnWith }) => {
          if (clock.nowMs() < shownFromMs) return;
          const notes = [...(isGoneOnWith ? ['resumed'] : []), counted(records, 'key')];
          gauge.show(shardsDone, shards, shards === shardsDone ? notes.join(', ') : (notes[0] as string));
        },
      });
      gauge.stop();
      const reporter = backupReporter(context, client, store.shown);
      reporter.onBackup(manifest.takenAtMs);
      await reporter.finish();
      const { id, bases: [base] = [], fullBecause } = manifest;
      const what = `${counted(keysIn(manifest), 'key')}${base === undefined ? '' : ` changed since ${base}`}`;
      const line = `${id}: ${what}, ${formatBytes(bytesIn(manifest))} in ${text(args, 'directory')}\n`;
      await write(io.out, context.args.output === 'json' ? json(backupFields(manifest)) : line);
      if (fullBecause !== undefined) io.err.write(`kvctl: this is a full backup: ${fullBecause}\n`);
      const { silentNodes = [] } = manifest;
      if (silentNodes.length > 0) {
        io.err.write(`kvctl: ${silentNodesWarning(silentNodes)}\n`);
      }
      return exitCodes.ok;
    } catch (error) {
      gauge.stop();
      if (conflict !== undefined && isUnanswered(error)) throw conflict;
      if (!signal.aborted) throw withAdvice(error, backupAdvice(placeBeside(text(args, 'directory'))));
      io.err.write('the backup is not finished. Repeat the command within 5 minutes to resume it\n');
      return exitCodes.interrupted;
    }
  },
};
