/** kvctl backup ls: lists the backups in a directory, including those that cannot be restored. */

import { formatBytes, formatCount, formatTime, pluralize } from '../../../../base/text/index.js';
import {
  type BackupCluster,
  Catalog,
  type CatalogEntry,
  clustersIn,
  gapsIn,
  keyCountOf,
  pointsIn,
  type RestorePoint,
  reachablePoints,
  selectorOf,
  totalBytesOf,
} from '../../../backup/index.js';
import type { FileSizes } from '../../../backup-targets/index.js';
import type { TerminalRow } from '../../../terminal/index.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { backupFields, directoryArgs, openBackupStorage } from './backup-options.js';
import { backupProblemLabels } from './backup-problems.js';
import { warnOfLevelOne } from './level-one-backup.js';

const columns = [
  { name: 'ID' },
  { name: 'TIME' },
  { name: 'CLUSTER' },
  { name: 'BUCKETS', right: true },
  { name: 'BUILDS ON' },
  { name: 'KEYS', right: true },
  { name: 'SIZE', right: true },
  { name: 'POINTS', right: true },
  { name: 'UNTIL' },
];

/** The number of most recent gaps in the archive that the text output reports. */
const maxReportedGaps = 10;

type BackupListing = CatalogEntry & {
  /** The restore points that have an unbroken chain back to the backup. */
  readonly points: readonly RestorePoint[];
  /** The number of points that are empty, or follow a point that is empty or missing. */
  readonly brokenPoints: number;
};

function attachRestorePoints(
  backups: readonly CatalogEntry[],
  allPoints: readonly RestorePoint[],
  sizes: FileSizes,
): readonly BackupListing[] {
  return backups.map((knownBackup) => {
    const backupPoints = allPoints.filter(({ backup }) => backup === knownBackup.id);
    if (knownBackup.manifest === undefined) return { ...knownBackup, points: [], brokenPoints: 0 };
    const points = reachablePoints(backupPoints, knownBackup.manifest, sizes);
    return { ...knownBackup, points, brokenPoints: backupPoints.length - points.length };
  });
}

const jsonFieldsOf = ({ id, manifest, problem, points, brokenPoints }: BackupListing): object => ({
  ...(manifest === undefined ? { id } : backupFields(manifest)),
  isFinished: manifest !== undefined,
  state: problem?.kind ?? 'ok',
  ...(problem && { problem: problem.reason }),
  ...(points.length > 0 && { points: points.length, lastPointMs: points.at(-1)?.takenAtMs }),
  ...(brokenPoints > 0 && { brokenPoints }),
});

function problemTextOf({ manifest, problem, brokenPoints }: BackupListing): string {
  if (problem !== undefined)
    return manifest === undefined ? problem.reason : `${backupProblemLabels[problem.kind]}: ${problem.reason}`;
  return brokenPoints === 0 ? '' : `damaged: ${pluralize(brokenPoints, 'later restore point')} cannot be restored`;
}

function rowOf({ id, manifest, problem, points }: BackupListing): TerminalRow {
  if (manifest === undefined)
    return [id, backupProblemLabels[problem?.kind ?? 'unfinished'], '', '', '', '', '', '', ''];
  const { takenAtMs, cluster, buckets, bases = [] } = manifest;
  const lastPoint = points.at(-1);
  return [
    id,
    formatTime(takenAtMs),
    cluster,
    buckets.length,
    bases[0] ?? '',
    formatCount(keyCountOf(manifest)),
    formatBytes(totalBytesOf(manifest)),
    ...(lastPoint === undefined ? ['', ''] : [formatCount(points.length), formatTime(lastPoint.takenAtMs)]),
  ];
}

function backupTable(context: Context, backups: readonly BackupListing[], clusters: readonly BackupCluster[]): string {
  const hasProblems = backups.some((item) => problemTextOf(item) !== '');
  const clusterSelectorById = new Map(
    clusters.flatMap((item) => item.backups.map(({ id }) => [id, selectorOf(item)] as const)),
  );
  const hasClusterIds = clusters.length > 1 || clusters[0]?.id !== undefined;
  const rows = backups.map((item) => [
    ...rowOf(item),
    ...(hasClusterIds ? [clusterSelectorById.get(item.id) ?? ''] : []),
    ...(hasProblems ? [problemTextOf(item)] : []),
  ]);
  const visibleColumns = [
    ...columns,
    ...(hasClusterIds ? [{ name: 'CLUSTER ID' }] : []),
    ...(hasProblems ? [{ name: 'PROBLEM' }] : []),
  ];
  return context.table(visibleColumns, rows);
}

export const ls = defineCommand({
  name: 'ls',
  aliases: ['list'],
  describe: 'List the backups in a directory; oldest first',
  args: directoryArgs,
  examples: [
    ['kvctl backup ls /backups', 'a backup that builds on another is incremental'],
    ['kvctl backup ls /backups -o json', 'include the bucket names'],
  ],
  async run(context, args) {
    const { io } = context;
    const store = openBackupStorage({ io }, args);
    const catalog = await Catalog.open(store);
    const { fileNames, sizes } = catalog;
    const backups = attachRestorePoints(await catalog.allEntries(), pointsIn(fileNames), sizes);
    for (const { manifest } of backups) warnOfLevelOne(io, manifest);
    const gaps = gapsIn(fileNames);
    await context.print({ backups: backups.map(jsonFieldsOf), gaps }, async () =>
      backupTable(context, backups, await clustersIn(store, catalog)),
    );
    for (const { fromMs, toMs } of gaps.slice(-maxReportedGaps)) {
      context.remark(
        `kvctl: the archive has no restore points between ${formatTime(fromMs)} and ${formatTime(toMs)}, so --at in that period restores the earlier time\n`,
      );
    }
  },
});
