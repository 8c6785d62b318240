/** kvctl backup prune: deletes old backups according to a retention policy. */

import { afterEffect, RingraftError } from '../../../../base/index.js';
import { counted, parseCount, parseDuration } from '../../../../base/text/index.js';
import { type Keeping, pruneBackups } from '../../../backup/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText } from '../../frame/command.js';
import { faultLabels } from '../../parts/backup-faults.js';
import { storageIn, withDirectory } from '../../parts/backup-options.js';

const options = {
  newest: ['keep', 'So many of the newest stay'],
  daily: ['daily', 'The newest of each day stays, for so many days that have any'],
  weekly: ['weekly', 'The same of weeks'],
  monthly: ['monthly', 'The same of months'],
} as const;

function keepingIn(args: Arguments, pointsMs: number | undefined): Keeping {
  const counts = Object.entries(options).map(([name, [option]]) => {
    const given = optionalText(args, option);
    return [name, given === undefined ? 0 : parseCount(given, `--${option}`)] as const;
  });
  if (counts.some(([, count]) => count > 0)) return Object.fromEntries(counts) as Keeping;
  // `--points` alone prunes only the archive's restore points and keeps every backup.
  if (pointsMs !== undefined) return { newest: Number.POSITIVE_INFINITY, daily: 0, weekly: 0, monthly: 0 };
  throw new RingraftError('BAD_REQUEST', 'all backups would go: say what stays, as --keep 7');
}

export const prune: Command = {
  command: 'prune <directory>',
  describe: 'Remove old backups, and what is left of unfinished ones',
  builder: (parser) => {
    let all = withDirectory(parser).option('dry-run', { type: 'boolean', describe: 'Only say which would go' });
    for (const [option, describe] of Object.values(options)) {
      all = all.option(option, { type: 'string', requiresArg: true, describe });
    }
    return all
      .option('points', {
        type: 'string',
        requiresArg: true,
        describe:
          'Of an archive every point in time stays for so long, as 2d [default: for as long as the backup before it]',
      })
      .example('$0 backup prune /backups --keep 7', 'the last seven')
      .example('$0 backup prune /backups --daily 7 --weekly 5 --monthly 12', 'fewer, the older they are');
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
