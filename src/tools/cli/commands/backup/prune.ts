/** kvctl backup prune: deletes old backups according to a retention policy. */

import { RingraftError, withUnknownOutcome } from '../../../../base/index.js';
import { formatTime, parseCount, parseDuration, pluralize } from '../../../../base/text/index.js';
import {
  type BackupCluster,
  type PruneResult,
  pruneBackups,
  type RetentionPolicy,
  removeCluster,
  selectorOf,
} from '../../../backup/index.js';
import { type Arguments, flag, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { directoryArgs, openBackupStorage } from './backup-options.js';
import { backupProblemLabels } from './backup-problems.js';

const pruneArgs = {
  ...directoryArgs,
  dryRun: flag('Only show what would be deleted'),
  keep: option('Number of most recent backups to keep'),
  daily: option('Number of daily backups to keep: the newest of each day that has a backup'),
  weekly: option('Number of weekly backups to keep: the newest of each week that has a backup'),
  monthly: option('Number of monthly backups to keep: the newest of each month that has a backup'),
  points: option(
    'Retention period for the restore points of an archive, such as 2d [default: as long as the preceding backup]',
  ),
  removeCluster: option('Delete all backups of the cluster with this id from `backup ls`', {
    ignoresEnvironment: true,
    selects: true,
  }),
};

type PruneArgs = Arguments<typeof pruneArgs>;

const countOptions = ['keep', 'daily', 'weekly', 'monthly'] as const;

function parseRetentionPolicy(args: PruneArgs, pointRetentionMs: number | undefined): RetentionPolicy {
  const countOf = (name: (typeof countOptions)[number]): number => parseCount(args[name] ?? '0', `--${name}`);
  const policy = {
    newest: countOf('keep'),
    daily: countOf('daily'),
    weekly: countOf('weekly'),
    monthly: countOf('monthly'),
  };
  if (Object.values(policy).some((count) => count > 0)) return policy;
  // `--points` alone prunes only the archive's restore points and keeps every backup.
  if (pointRetentionMs !== undefined) return { newest: Number.POSITIVE_INFINITY, daily: 0, weekly: 0, monthly: 0 };
  throw new RingraftError(
    'BAD_REQUEST',
    'prune requires --keep, --daily, --weekly or --monthly with a number above 0, or --points. For example, --keep 7 keeps the newest seven backups',
  );
}

function runPrune(
  { io, clock }: Pick<Context, 'io' | 'clock'>,
  args: PruneArgs,
  shouldDelete: boolean,
): Promise<PruneResult> {
  const store = openBackupStorage({ io }, args);
  const selector = args.removeCluster;
  if (selector === undefined) {
    const pointRetentionMs = args.points === undefined ? undefined : parseDuration(args.points);
    return pruneBackups(store, parseRetentionPolicy(args, pointRetentionMs), { shouldDelete, clock, pointRetentionMs });
  }
  const conflictingOption = (['points', ...countOptions] as const).find((name) => args[name] !== undefined);
  if (conflictingOption === undefined) return removeCluster(store, selector, shouldDelete);
  throw new RingraftError(
    'BAD_REQUEST',
    `--remove-cluster cannot be combined with --${conflictingOption}. Run them separately`,
  );
}

/** Empty unless clusters share a name. All but one of those are probably gone, and their backups never age out. */
function keptClustersNote(clusters: readonly BackupCluster[]): string {
  const lines = clusters
    .filter((cluster) =>
      clusters.some((otherCluster) => otherCluster !== cluster && otherCluster.name === cluster.name),
    )
    .map((cluster) => {
      const newestTime = formatTime(cluster.backups.at(-1)?.takenAtMs ?? 0);
      return `  ${selectorOf(cluster)}  ${cluster.name}, ${pluralize(cluster.backups.length, 'backup')}, the newest from ${newestTime}\n`;
    });
  const advice = 'To delete those of a cluster that you no longer need, use --remove-cluster ID';
  return lines.length === 0 ? '' : `kvctl: keeping backups of ${lines.length} clusters. ${advice}:\n${lines.join('')}`;
}

export const prune = defineCommand({
  name: 'prune',
  describe: 'Delete old and unfinished backups',
  args: pruneArgs,
  examples: [
    ['kvctl backup prune /backups --keep 7', 'keep the last seven'],
    ['kvctl backup prune /backups --daily 7 --weekly 5 --monthly 12', 'keep daily, weekly and monthly backups'],
  ],
  async run(context, args) {
    const { io } = context;
    const shouldDelete = !args.dryRun;
    const {
      backups: removed,
      old,
      points,
      refusals,
      unrestorable,
      clusters,
    } = await runPrune(context, args, shouldDelete);
    const deletedItems = [...removed, ...(points === 0 ? [] : [pluralize(points, 'point')])];
    const verbForms = shouldDelete ? ['is gone', 'are gone'] : ['would go', 'would go'];
    const lines =
      deletedItems.length + refusals.length === 0
        ? 'nothing to delete\n'
        : deletedItems.map((item, index) => `${item} ${verbForms[index < removed.length || points === 1 ? 0 : 1]}\n`);
    await context.print({ removed: shouldDelete ? removed : [], old, points }, [lines].flat().join(''));
    for (const { id, problem } of unrestorable) {
      if (problem !== undefined)
        io.err.write(
          `kvctl: backup ${id} is kept, but does not count toward the number to keep (${backupProblemLabels[problem.kind]}): ${problem.reason}\n`,
        );
    }
    io.err.write(keptClustersNote(clusters));
    if (refusals.length === 0) return;
    const summary =
      'the storage refused to delete these files, so their backups and the ones they build on are kept. Check the permissions and any Object Lock:';
    const error = new RingraftError('DENIED', [summary, ...refusals.map(({ message }) => message)].join('\n'));
    throw deletedItems.length === 0 ? error : withUnknownOutcome(error);
  },
});
