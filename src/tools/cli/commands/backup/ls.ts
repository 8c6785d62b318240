/** kvctl backup ls: lists the backups in a directory, including those that cannot be restored. */

import { counted, formatBytes, formatCount, formatTime } from '../../../../base/text/index.js';
import {
  bytesIn,
  Catalog,
  clustersIn,
  gapsIn,
  type KnownBackup,
  keysIn,
  type Point,
  pointsIn,
  reachablePoints,
  selectorOf,
} from '../../../backup/index.js';
import type { Sizes } from '../../../backup-targets/index.js';
import { colorsFor, exitCodes, json, type Row, table, write } from '../../../terminal/index.js';
import type { Command } from '../../frame/command.js';
import { faultLabels } from '../../parts/backup-faults.js';
import { backupFields, storageIn, withDirectory } from '../../parts/backup-options.js';
import { warnOfLevelOne } from '../../parts/level-one-backup.js';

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
const shownGaps = 10;

type Shown = KnownBackup & {
  /** The restore points that have an unbroken chain back to the backup. */
  readonly points: readonly Point[];
  /** The number of points that are empty, or follow a point that is empty or missing. */
  readonly brokenPoints: number;
};

function withPoints(known: readonly KnownBackup[], all: readonly Point[], sizes: Sizes): readonly Shown[] {
  return known.map((one) => {
    const on = all.filter(({ backup }) => backup === one.id);
    if (one.manifest === undefined) return { ...one, points: [], brokenPoints: 0 };
    const points = reachablePoints(on, one.manifest, sizes);
    return { ...one, points, brokenPoints: on.length - points.length };
  });
}

const fieldsOf = ({ id, manifest, fault, points, brokenPoints }: Shown): object => ({
  ...(manifest === undefined ? { id } : backupFields(manifest)),
  isFinished: manifest !== undefined,
  state: fault?.kind ?? 'ok',
  ...(fault && { problem: fault.reason }),
  ...(points.length > 0 && { points: points.length, lastPointMs: points.at(-1)?.takenAtMs }),
  ...(brokenPoints > 0 && { brokenPoints }),
});

function problemOf({ manifest, fault, brokenPoints }: Shown): string {
  if (fault !== undefined) return manifest === undefined ? fault.reason : `${faultLabels[fault.kind]}: ${fault.reason}`;
  return brokenPoints === 0 ? '' : `damaged: ${counted(brokenPoints, 'later restore point')} cannot be restored`;
}

function rowOf({ id, manifest, fault, points }: Shown): Row {
  if (manifest === undefined) return [id, faultLabels[fault?.kind ?? 'unfinished'], '', '', '', '', '', '', ''];
  const { takenAtMs, cluster, buckets, bases = [] } = manifest;
  const last = points.at(-1);
  return [
    id,
    formatTime(takenAtMs),
    cluster,
    buckets.length,
    bases[0] ?? '',
    formatCount(keysIn(manifest)),
    formatBytes(bytesIn(manifest)),
    ...(last === undefined ? ['', ''] : [formatCount(points.length), formatTime(last.takenAtMs)]),
  ];
}

export const ls: Command = {
  command: ['ls <directory>', 'list <directory>'],
  describe: 'List the backups in a directory; oldest first',
  builder: (parser) =>
    withDirectory(parser)
      .example('$0 backup ls /backups', 'a backup that builds on another is incremental')
      .example('$0 backup ls /backups -o json', 'include the bucket names'),
  async run({ io, args: { output } }, args) {
    const store = storageIn({ io }, args);
    const catalog = await Catalog.open(store);
    const { names, sizes } = catalog;
    const known = withPoints(await catalog.all(), pointsIn(names), sizes);
    for (const { manifest } of known) warnOfLevelOne(io, manifest);
    const gaps = gapsIn(names);
    if (output === 'json') {
      await write(io.out, json({ backups: known.map(fieldsOf), gaps }));
      return exitCodes.ok;
    }
    const hasProblems = known.some((one) => problemOf(one) !== '');
    const clusters = await clustersIn(store, catalog);
    const selectors = new Map(clusters.flatMap((one) => one.backups.map(({ id }) => [id, selectorOf(one)] as const)));
    const hasIds = clusters.length > 1 || clusters[0]?.id !== undefined;
    const rows = known.map((one) => [
      ...rowOf(one),
      ...(hasIds ? [selectors.get(one.id) ?? ''] : []),
      ...(hasProblems ? [problemOf(one)] : []),
    ]);
    const shown = [
      ...columns,
      ...(hasIds ? [{ name: 'CLUSTER ID' }] : []),
      ...(hasProblems ? [{ name: 'PROBLEM' }] : []),
    ];
    await write(io.out, table(shown, rows, colorsFor(io.out, io.env)));
    for (const { fromMs, toMs } of gaps.slice(-shownGaps)) {
      io.err.write(
        `kvctl: the archive has no restore points between ${formatTime(fromMs)} and ${formatTime(toMs)}, so --at in that period restores the earlier time\n`,
      );
    }
    return exitCodes.ok;
  },
};
