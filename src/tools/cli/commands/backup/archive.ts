/** kvctl backup archive: continuous archiving for point-in-time recovery. Stores restore points until it is stopped. */

import { RingraftError, systemRandom } from '../../../../base/index.js';
import { formatAge, formatBytes, formatTime, parseDuration, pluralize } from '../../../../base/text/index.js';
import { type ArchivedPoint, ContinuousArchive } from '../../../backup/index.js';
import { exitCodes, jsonLine, write } from '../../../terminal/index.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import {
  allowsPlaintext,
  backupReporter,
  openBackupStorage,
  plaintextOption,
  withDirectory,
} from './backup-options.js';

const minIntervalMs = 1000;
/** The minimum interval between lines of text output. One line summarizes all points since the previous one. */
const summaryIntervalMs = 60_000;

/** The totals of what was archived since the last line of output. */
class ArchiveTotals {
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
    Object.assign(this, { points: 0, records: 0, bytes: 0, lagMs: 0, shownMs: nowMs });
    return line;
  }
}

export const archive: CliCommand = {
  command: 'archive <directory>',
  describe: 'Archive continuously for point-in-time recovery; runs until Ctrl-C',
  builder: (parser) =>
    withDirectory(parser)
      .option('every', {
        type: 'string',
        requiresArg: true,
        default: '10s',
        describe: 'Interval between restore points',
      })
      .option('plaintext', plaintextOption)
      .example('$0 backup archive /backups', 'then: kvctl backup restore /backups --at 2026-12-18T10:15:00Z')
      .example('$0 backup archive /backups -o json', 'print each restore point with its lag'),
  commandLineOnly: ['plaintext'],
  async run(context, args) {
    context.runAsService();
    const { io, clock, signal } = context;
    const intervalMs = parseDuration(stringArg(args, 'every'));
    if (intervalMs < minIntervalMs)
      throw new RingraftError(
        'BAD_REQUEST',
        `--every must be at least 1s, not ${stringArg(args, 'every')}: each restore point pauses writes briefly`,
      );
    context.warnOfBucketOption();
    const client = await context.connect();
    const { cluster } = context;
    const isJson = context.args.output === 'json';
    const totals = new ArchiveTotals();
    const print = (line: string | undefined): void => void (line === undefined || write(io.out, line).catch(() => {}));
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
      warnOfPlaintext: (message) => context.warn(message),
      onPoint(point) {
        reporter.onRestorePoint(point.takenAtMs);
        print(isJson ? jsonLine({ point }) : totals.add(point, clock.nowMs()));
      },
      onBackup({ id, takenAtMs, bases, fullBecause }) {
        reporter.onBackup(takenAtMs);
        const backup = { id, takenAtMs, isFull: bases === undefined, fullBecause };
        print(isJson ? jsonLine({ backup }) : `${id}: a new backup, on which the next restore points build\n`);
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
};
