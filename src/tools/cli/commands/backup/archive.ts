/** kvctl backup archive: continuous archiving for point-in-time recovery. Stores restore points until it is stopped. */

import { RingraftError, systemRandom } from '../../../../base/index.js';
import { formatAge, formatBytes, formatTime, parseDuration, pluralize } from '../../../../base/text/index.js';
import { type ArchivedPoint, ContinuousArchive } from '../../../backup/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import {
  allowsPlaintext,
  backupReporter,
  directoryArgs,
  openBackupStorage,
  plaintextOption,
} from './backup-options.js';

const minIntervalMs = 1000;
/** The minimum interval between lines of text output. One line summarizes all points since the previous one. */
const summaryIntervalMs = 60_000;

function parseInterval(text: string): number {
  const intervalMs = parseDuration(text);
  if (intervalMs >= minIntervalMs) return intervalMs;
  throw new RingraftError(
    'BAD_REQUEST',
    `--every must be at least 1s, not ${text}: each restore point pauses writes briefly`,
  );
}

/** The totals of what was archived since the last line of output. */
export class ArchiveTotals {
  private points = 0;
  private records = 0;
  private bytes = 0;
  private lagMs = 0;
  private lastSummaryMs = Number.NEGATIVE_INFINITY;

  /** Adds a point. Returns a summary line if one is due. */
  add({ takenAtMs, records, bytes, lagMs }: ArchivedPoint, nowMs: number): string | undefined {
    this.points++;
    this.records += records;
    this.bytes += bytes;
    this.lagMs = Math.max(this.lagMs, lagMs);
    if (nowMs - this.lastSummaryMs < summaryIntervalMs) return undefined;
    const summary = `${pluralize(this.points, 'point')}, ${pluralize(this.records, 'change')}, ${formatBytes(this.bytes)}`;
    const line = `${formatTime(takenAtMs)}: ${summary}, maximum lag ${formatAge(this.lagMs)}\n`;
    this.points = 0;
    this.records = 0;
    this.bytes = 0;
    this.lagMs = 0;
    this.lastSummaryMs = nowMs;
    return line;
  }
}

export const archive = defineCommand({
  name: 'archive',
  describe: 'Archive continuously for point-in-time recovery; runs until Ctrl-C',
  args: {
    ...directoryArgs,
    every: option('Interval between restore points', { default: '10s', parse: parseInterval }),
    plaintext: plaintextOption,
  },
  examples: [
    ['kvctl backup archive /backups', 'then: kvctl backup restore /backups --at 2026-12-18T10:15:00Z'],
    ['kvctl backup archive /backups -o json', 'print each restore point with its lag'],
  ],
  async run(context, args) {
    context.runAsService();
    const intervalMs = args.every;
    context.warnOfBucketOption();
    const client = await context.connect();
    await context.useClusterTime();
    const { io, clock, signal, cluster } = context;
    const totals = new ArchiveTotals();
    const store = openBackupStorage({ io }, args);
    const reporter = backupReporter(context, client, store.displayPath);
    const archiver = new ContinuousArchive({
      client,
      clock,
      signal,
      cluster,
      intervalMs,
      random: systemRandom,
      store,
      allowsPlaintext: allowsPlaintext(args),
      onPoint(point) {
        reporter.onRestorePoint(point.takenAtMs);
        context.printEvent({ point }, totals.add(point, clock.nowMs()) ?? '');
      },
      onBackup({ id, takenAtMs, bases, fullBecause }) {
        reporter.onBackup(takenAtMs);
        const backup = { id, takenAtMs, isFull: bases === undefined, fullBecause };
        context.printEvent({ backup }, `${id}: a new backup, on which the next restore points build\n`);
        if (fullBecause !== undefined) io.err.write(`kvctl: ${id} is a full backup: ${fullBecause}\n`);
      },
      onRetryableError(error, sinceMs) {
        const lagText = sinceMs === undefined ? '' : ` (last restore point ${formatAge(clock.wallMs() - sinceMs)} ago)`;
        io.err.write(`kvctl: archiving failed, retrying${lagText}: ${error.code}: ${error.message}\n`);
      },
    });
    await archiver.run().finally(() => reporter.finish());
    return exitCodes.interrupted;
  },
});
