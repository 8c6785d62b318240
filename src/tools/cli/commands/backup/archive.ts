/** kvctl backup archive: continuous archiving for point-in-time recovery. Stores restore points until it is stopped. */

import { RingraftError, systemRandom } from '../../../../base/index.js';
import { counted, formatAge, formatBytes, formatTime, parseDuration } from '../../../../base/text/index.js';
import { Archive, type ArchivedPoint } from '../../../backup/index.js';
import { exitCodes, jsonLine, write } from '../../../terminal/index.js';
import { type Command, text } from '../../frame/command.js';
import { allowsPlaintext, plaintextOption, storageIn, withDirectory } from '../../parts/backup-options.js';
import { backupReporter } from '../../parts/backup-reporter.js';

const minIntervalMs = 1000;
/** The minimum interval between lines of text output. One line summarizes all points since the previous one. */
const lineEveryMs = 60_000;

/** The totals of what was archived since the last line of output. */
class Sum {
  private points = 0;
  private records = 0;
  private bytes = 0;
  private lagMs = 0;
  private shownMs = Number.NEGATIVE_INFINITY;

  /** Adds a point. Returns a summary line if one is due. */
  add({ takenAtMs, records, bytes, lagMs }: ArchivedPoint, nowMs: number): string | undefined {
    this.points++;
    this.records += records;
    this.bytes += bytes;
    this.lagMs = Math.max(this.lagMs, lagMs);
    if (nowMs - this.shownMs < lineEveryMs) return undefined;
    const what = `${counted(this.points, 'point')}, ${counted(this.records, 'change')}, ${formatBytes(this.bytes)}`;
    const line = `${formatTime(takenAtMs)}: ${what}, maximum lag ${formatAge(this.lagMs)}\n`;
    Object.assign(this, { points: 0, records: 0, bytes: 0, lagMs: 0, shownMs: nowMs });
    return line;
  }
}

export const archive: Command = {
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
  typedOnly: ['plaintext'],
  async run(context, args) {
    context.runAsService();
    const { io, clock, signal } = context;
    const everyMs = parseDuration(text(args, 'every'));
    if (everyMs < minIntervalMs)
      throw new RingraftError(
        'BAD_REQUEST',
        `--every must be at least 1s, not ${text(args, 'every')}: each restore point pauses writes briefly`,
      );
    context.warnOfBucketOption();
    const client = await context.connect();
    const { cluster } = context;
    const isJson = context.args.output === 'json';
    const sum = new Sum();
    const print = (words: string | undefined): void =>
      void (words === undefined || write(io.out, words).catch(() => {}));
    const store = storageIn({ io }, args);
    const reporter = backupReporter(context, client, store.shown);
    const archiving = new Archive({
      client,
      clock,
      signal,
      cluster,
      everyMs,
      random: systemRandom,
      store,
      allowsPlaintext: allowsPlaintext(args),
      warnOfPlaintext: (message) => context.warn(message),
      onPoint(point) {
        reporter.onPoint(point.takenAtMs);
        print(isJson ? jsonLine({ point }) : sum.add(point, clock.nowMs()));
      },
      onBackup({ id, takenAtMs, bases, fullBecause }) {
        reporter.onBackup(takenAtMs);
        const backup = { id, takenAtMs, isFull: bases === undefined, fullBecause };
        print(isJson ? jsonLine({ backup }) : `${id}: a new backup, on which the next restore points build\n`);
        if (fullBecause !== undefined) io.err.write(`kvctl: ${id} is a full backup: ${fullBecause}\n`);
      },
      onTrouble(error, sinceMs) {
        const lag = sinceMs === undefined ? '' : ` (last restore point ${formatAge(clock.wallMs() - sinceMs)} ago)`;
        io.err.write(`kvctl: archiving failed, retrying${lag}: ${error.code}: ${error.message}\n`);
      },
    });
    await archiving.run().finally(() => reporter.finish());
    return exitCodes.interrupted;
  },
};
