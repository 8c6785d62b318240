/** kvctl backup prune: deletes old backups according to a retention policy. */

import { afterEffect, RingraftError } from '../../../../base/index.js';
import { counted, parseCount, parseDuration } from '../../../../base/text/index.js';
import { pruneBackups, type RetentionPolicy } from '../../../backup/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText } from '../../frame/command.js';
import { faultLabels } from '../../parts/backup-faults.js';
import { storageIn, withDirectory } from '../../parts/backup-options.js';

const options = {
  newest: ['keep', 'Number of most recent backups to keep'],
  daily: ['daily', 'Keep the newest backup of each day, for this many days that have one'],
  weekly: ['weekly', 'Like --daily, for weeks'],
  monthly: ['monthly', 'Like --daily, for months'],
} as const;

function keepingIn(args: Arguments, pointsMs: number | undefined): RetentionPolicy {
  const counts = Object.entries(options).map(([name, [option]]) => {
    const given = optionalText(args, option);
    return [name, given === undefined ? 0 : parseCount(given, `--${option}`)] as const;
  });
  if (counts.some(([, count]) => count > 0)) return Object.fromEntries(counts) as RetentionPolicy;
  // `--points` alone prunes only the archive's restore points and keeps every backup.
  if (pointsMs !== undefined) return { newest: Number.POSITIVE_INFINITY, daily: 0, weekly: 0, monthly: 0 };
  throw new RingraftError('BAD_REQUEST', 'all backups would go: say what stays, as --keep 7');
}

export const prune: Command = {
  command: 'prune <directory>',
  describe: 'Delete old and unfinished backups',
  builder: (parser) => {
    let all = withDirectory(parser).option('dry-run', { type: 'boolean', describe: 'Only show what would be deleted' });
    for (const [option, describe] of Object.values(options)) {
      all = all.option(option, { type: 'string', requiresArg: true, describe });
    }
    return all
      .option('points', {
        type: 'string',
        requiresArg: true,
        describe:
          'Retention period for the restore points of an archive, such as 2d [default: as long as the preceding backup]',
      })
      .example('$0 backup prune /backups --keep 7', 'keep the last seven')
      .example('$0 backup prune /backups --daily 7 --weekly 5 --monthly 12', 'keep daily, weekly and monthly backups');
  },
  async run({ io, clock, args: { output } }, args) {
    const isReal = !flag(args, 'dryRun');
    const given = optionalText(args, 'points');
    const pointsMs = given === undefined ? undefined : parseDuration(given);
    const options = { isReal, clock, pointsMs };
    const {
      backups: removed,
      old,
      points,
      refusals,
      faulty,
    } = await pruneBackups(storageIn({ io }, args), keepingIn(args, pointsMs), options);
    const what = [...removed, ...(points === 0 ? [] : [counted(points, 'point')])];
    const verb = isReal ? ['is gone', 'are gone'] : ['would go', 'would go'];
    const lines =
      what.length + refusals.length === 0
        ? 'none is old\n'
        : what.map((one, at) => `${one} ${verb[at < removed.length || points === 1 ? 0 : 1]}\n`);
    await write(
      io.out,
      output === 'json' ? json({ removed: isReal ? removed : [], old, points }) : [lines].flat().join(''),
    );
    for (const { id, fault } of faulty) {
      if (fault !== undefined)
        io.err.write(`kvctl: ${id} stays, and does not count (${faultLabels[fault.kind]}): ${fault.reason}\n`);
    }
    if (refusals.length === 0) return exitCodes.ok;
    const summary = 'these stay with what they build on, since the storage refused to delete them:';
    const error = new RingraftError('DENIED', [summary, ...refusals.map(({ message }) => message)].join('\n'));
    throw what.length === 0 ? error : afterEffect(error);
  },
};
