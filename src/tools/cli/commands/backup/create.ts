/**
 * kvctl backup create: a full backup of all buckets at one moment, or an incremental backup of the changes since the
 * last one.
 */

import { RingraftError, systemRandom } from '../../../../base/index.js';
import { formatBytes, formatCount, formatExactSize, parseByteRate, pluralize } from '../../../../base/text/index.js';
import { needsPayloadMessage } from '../../../../protocol/wire/index.js';
import {
  type BackupProgress,
  createBackup,
  keyCountOf,
  payloadNeededToRestore,
  totalBytesOf,
} from '../../../backup/index.js';
import { exitCodes, type Gauge, startProgressGauge } from '../../../terminal/index.js';
import { backupAdvice, isNoMajorityError, withMajorityAdvice } from '../../connection/without-majority.js';
import { flag, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import {
  allowsPlaintext,
  backupFields,
  backupReporter,
  directoryArgs,
  openBackupStorage,
  plaintextOption,
} from './backup-options.js';
import { createAtLevelOne, levelOneConflict, silentNodesWarning, suggestSiblingDirectory } from './level-one-backup.js';
import { isLevelOneRequested, salvageOptions } from './salvage.js';

/** Progress is shown only after this delay. */
const progressDelayMs = 2000;
/** The minimum for `--rate`. Nodes release the data that they hold for a backup if it is not fetched for too long. */
const minBytesPerSecond = 64 * 1024;

function parseRate(rateText: string): number {
  const rate = parseByteRate(rateText);
  if (rate >= minBytesPerSecond) return rate;
  throw new RingraftError(
    'BAD_REQUEST',
    `--rate must be at least ${formatExactSize(minBytesPerSecond)} per second, not ${rateText}`,
  );
}

/** The keys are part of the count, because without a terminal every new note is a line of output. */
export function showBackupProgress(gauge: Gauge, { shards, shardsDone, records, isResumed }: BackupProgress): void {
  const count = `${formatCount(shardsDone)} of ${pluralize(shards, 'shard')}  ${pluralize(records, 'key')}`;
  gauge.show(shardsDone, shards, isResumed ? 'resumed' : '', count);
}

const restoreWarning = (neededBytes: number, maxPayloadBytes: number): string =>
  `a key with its history exceeds this cluster's max_payload of ${maxPayloadBytes}. The backup is complete, but restoring it ${needsPayloadMessage(neededBytes)}`;

export const create = defineCommand({
  name: 'create',
  describe: 'Back up all buckets; the backup is incremental if the directory already has one',
  args: {
    ...directoryArgs,
    full: flag('Take a full backup instead of an incremental one'),
    plaintext: plaintextOption,
    rate: option('Maximum transfer rate per second, such as 5MB', { parse: parseRate }),
    ...salvageOptions,
  },
  examples: [
    ['kvctl backup create /backups', 'a full backup the first time, then incremental ones'],
    ['kvctl backup create /backups -o json', 'print the backup id and size as JSON'],
  ],
  async run(context, args) {
    const maxBytesPerSecond = args.rate;
    context.warnOfBucketOption();
    let levelOneError: RingraftError | undefined;
    if (isLevelOneRequested(args)) {
      levelOneError = await levelOneConflict(context, args);
      if (levelOneError === undefined) return createAtLevelOne(context, args, maxBytesPerSecond);
      if (args.partial) throw levelOneError;
      context.warn(
        '--consistency one is ignored, because the directory holds regular backups. Taking a regular backup',
      );
    }
    context.expectLargeBuffers();
    const client = await context.connect();
    await context.useClusterTime();
    const { io, clock, signal, cluster } = context;
    const gauge = startProgressGauge(io, 'backup', 'shards');
    const progressStartMs = clock.nowMs() + progressDelayMs;
    const { maxPayloadBytes } = client;
    let neededPayloadBytes = 0;
    try {
      const store = openBackupStorage({ io }, args);
      const manifest = await createBackup({
        client,
        clock,
        signal,
        cluster,
        random: systemRandom,
        store,
        isFull: args.full,
        allowsPlaintext: allowsPlaintext(args),
        maxBytesPerSecond,
        onLines: (lines) => {
          neededPayloadBytes = Math.max(neededPayloadBytes, payloadNeededToRestore(lines, maxPayloadBytes));
        },
        onProgress: (progress) => {
          if (clock.nowMs() >= progressStartMs) showBackupProgress(gauge, progress);
        },
      });
      gauge.stop();
      const reporter = backupReporter(context, client, store.displayPath);
      reporter.onBackup(manifest.takenAtMs);
      await reporter.finish();
      const { id, bases: [baseBackupId] = [], fullBecause } = manifest;
      const keysText = `${pluralize(keyCountOf(manifest), 'key')}${baseBackupId === undefined ? '' : ` changed since ${baseBackupId}`}`;
      const line = `${id}: ${keysText}, ${formatBytes(totalBytesOf(manifest))} in ${args.directory}\n`;
      await context.print(backupFields(manifest), line);
      if (fullBecause !== undefined) io.err.write(`kvctl: this is a full backup: ${fullBecause}\n`);
      const { silentNodes = [] } = manifest;
      if (silentNodes.length > 0) {
        io.err.write(`kvctl: ${silentNodesWarning(silentNodes)}\n`);
      }
      if (neededPayloadBytes > 0) context.warn(restoreWarning(neededPayloadBytes, maxPayloadBytes));
      return exitCodes.ok;
    } catch (error) {
      gauge.stop();
      if (levelOneError !== undefined && isNoMajorityError(error)) throw levelOneError;
      if (!signal.aborted) throw withMajorityAdvice(error, backupAdvice(suggestSiblingDirectory(args.directory)));
      io.err.write('the backup is not finished. Repeat the command within 5 minutes to resume it\n');
      return exitCodes.interrupted;
    }
  },
});
