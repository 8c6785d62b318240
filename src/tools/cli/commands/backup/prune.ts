/** kvctl backup prune: deletes old backups according to a retention policy. */

import { afterEffect, RingraftError } from '../../../../base/index.js';
import { counted, formatTime, parseCount, parseDuration } from '../../../../base/text/index.js';
import {
  type BackupCluster,
  type Pruned,
  pruneBackups,
  type RetentionPolicy,
  removeCluster,
  selectorOf,
} from '../../../backup/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { faultLabels } from '../../parts/backup-faults.js';
import { storageIn, withDirectory } from '../../parts/backup-options.js';

const options = {
  newest: ['keep', 'Number of most recent backups to keep'],
  daily: ['daily', 'Number of daily backups to keep: the newest of each day that has a backup'],
  weekly: ['weekly', 'Number of weekly backups to keep: the newest of each week that has a backup'],
  monthly: ['monthly', 'Number of monthly backups to keep: the newest of each month that has a backup'],
} as const;

function keepingIn(args: Arguments, pointsMs: number | undefined): RetentionPolicy {
  const counts = Object.entries(options).map(([name, [option]]) => {
    const given = optionalText(args, option);
    return [name, given === undefined ? 0 : parseCount(given, `--${option}`)] as const;
  });
  if (counts.some(([, count]) => count > 0)) return Object.fromEntries(counts) as RetentionPolicy;
  // `--points` alone prunes only the archive's restore points and keeps every backup.
  if (pointsMs !== undefined) return { newest: Number.POSITIVE_INFINITY, daily: 0, weekly: 0, monthly: 0 };
  throw new RingraftError(
    'BAD_REQUEST',
    'prune requires --keep, --daily, --weekly or --monthly with a number above 0, or --points. For example, --keep 7 keeps the newest seven backups',
  );
}

function runPrune({ io, clock }: Pick<Context, 'io' | 'clock'>, args: Arguments, isReal: boolean): Promise<Pruned> {
  const store = storageIn({ io }, args);
  const selector = optionalText(args, 'removeCluster');
  if (selector === undefined) {
    const given = optionalText(args, 'points');
    const pointsMs = given === undefined ? undefined : parseDuration(given);
    return pruneBackups(store, keepingIn(args, pointsMs), { isReal, clock, pointsMs });
  }
  const other = ['points', ...Object.values(options).map(([name]) => name)].find((name) => args[name] !== undefined);
  if (other === undefined) return removeCluster(store, selector, isReal);
  throw new RingraftError('BAD_REQUEST', `--remove-cluster cannot be combined with --${other}. Run them separately`);
}

/** Empty unless clusters share a name. All but one of those are probably gone, and their backups never age out. */
function keptClustersNote(clusters: readonly BackupCluster[]): string {
  const lines = clusters
    .filter((one) => clusters.some((other) => other !== one && other.name === one.name))
    .map((one) => {
      const newest = formatTime(one.backups.at(-1)?.takenAtMs ?? 0);
      return `  ${selectorOf(one)}  ${one.name}, ${counted(one.backups.length, 'backup')}, the newest from ${newest}\n`;
    });
  const advice = 'To delete those of a cluster that you no longer need, use --remove-cluster ID';
  return lines.length === 0 ? '' : `kvctl: keeping backups of ${lines.length} clusters. ${advice}:\n${lines.join('')}`;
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
      .option('remove-cluster', {
        type: 'string',
        requiresArg: true,
        describe: 'Delete all backups of the cluster with this id from `backup ls`',
      })
      .example('$0 backup prune /backups --keep 7', 'keep the last seven')
      .example('$0 backup prune /backups --daily 7 --weekly 5 --monthly 12', 'keep daily, weekly and monthly backups');
  },
  typedOnly: ['remove-cluster'],
  async run({ io, clock, args: { output } }, args) {
    const isReal = !flag(args, 'dryRun');
    const { backups: removed, old, points, refusals, faulty, clusters } = await runPrune({ io, clock }, args, isReal);
    const what = [...removed, ...(points === 0 ? [] : [counted(points, 'point')])];
    const verb = isReal ? ['is gone', 'are gone'] : ['would go', 'would go'];
    const lines =
      what.length + refusals.length === 0
        ? 'nothing to delete\n'
        : what.map((one, at) => `${one} ${verb[at < removed.length || points === 1 ? 0 : 1]}\n`);
    await write(
      io.out,
      output === 'json' ? json({ removed: isReal ? removed : [], old, points }) : [lines].flat().join(''),
    );
    for (const { id, fault } of faulty) {
      if (fault !== undefined)
        io.err.write(
          `kvctl: backup ${id} is kept, but does not count toward the number to keep (${faultLabels[fault.kind]}): ${fault.reason}\n`,
        );
    }
    io.err.write(keptClustersNote(clusters));
    if (refusals.length === 0) return exitCodes.ok;
    const summary =
      'the storage refused to delete these files, so their backups and the ones they build on are kept. Check the permissions and any Object Lock:';
    const error = new RingraftError('DENIED', [summary, ...refusals.map(({ message }) => message)].join('\n'));
    throw what.length === 0 ? error : afterEffect(error);
  },
};
