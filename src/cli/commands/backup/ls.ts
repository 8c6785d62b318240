/** kvctl backup ls: the backups in a directory, those that are not finished included. */
import { bytesIn, gapsIn, keysIn, listBackups, type Point, pointsIn } from '../../../backup/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import { formatBytes, formatCount, formatTime } from '../../../text/index.js';
import type { Command } from '../../frame/command.js';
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

/** The newest ones, for people. */
const shownGaps = 10;

const pointFields = (points: readonly Point[] = []): object =>
  points.length === 0 ? {} : { points: points.length, lastPointMs: points.at(-1)?.takenAtMs };

export const ls: Command = {
  command: ['ls <directory>', 'list <directory>'],
  describe: 'Backups in a directory; the newest last',
  builder: (parser) =>
    withDirectory(parser)
      .example('$0 backup ls /backups', 'one that builds on another has only what had changed')
      .example('$0 backup ls /backups -o json', 'with the names of all buckets'),
  async run({ io, args: { output } }, args) {
    const store = storageIn({ io }, args);
    const names = await store.list('');
    const known = await listBackups(store, names);
    const points = new Map<string, Point[]>();
    for (const point of pointsIn(names)) {
      const on = points.get(point.backup) ?? [];
      points.set(point.backup, on);
      on.push(point);
    }
    for (const { manifest } of known) warnOfLevelOne(io, manifest);
    const gaps = gapsIn(names);
    if (output === 'json') {
      const backups = known.map(({ id, manifest }) =>
        manifest === undefined
          ? { id, isFinished: false }
          : { ...backupFields(manifest), isFinished: true, ...pointFields(points.get(id)) },
      );
      await write(io.out, json({ backups, gaps }));
      return exitCodes.ok;
    }
    const pointsOf = (id: string): readonly string[] => {
      const on = points.get(id) ?? [];
      const last = on.at(-1);
      return last === undefined ? ['', ''] : [formatCount(on.length), formatTime(last.takenAtMs)];
    };
    const rows = known.map(({ id, manifest }) => {
      if (manifest === undefined) return [id, 'not finished', '', '', '', '', '', '', ''];
      const { takenAtMs, cluster, buckets, bases = [] } = manifest;
      const size = formatBytes(bytesIn(manifest));
      return [
        id,
        formatTime(takenAtMs),
        cluster,
        buckets.length,
        bases[0] ?? '',
        formatCount(keysIn(manifest)),
        size,
        ...pointsOf(id),
      ];
    });
    await write(io.out, table(columns, rows, colorsFor(io.out, io.env)));
    for (const { fromMs, toMs } of gaps.slice(-shownGaps)) {
      io.err.write(`kvctl: no point in time between ${formatTime(fromMs)} and ${formatTime(toMs)}\n`);
    }
    return exitCodes.ok;
  },
};
