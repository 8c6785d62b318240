/** Goal: `kvctl backup archive`, which runs as a service, does not flood its log. */
import test from '#ava';
import { ArchiveTotals } from '../../../../../../src/tools/cli/commands/backup/archive.js';

test('the first point is shown at once, and later ones are summed up once a minute', (t) => {
  const totals = new ArchiveTotals();
  const summaries: [seconds: number, totals: string | undefined][] = [];
  for (let seconds = 0; seconds <= 130; seconds += 10) {
    const point = { takenAtMs: 1000 * seconds, records: 2, bytes: 10, lagMs: 5 };
    const line = totals.add(point, 1000 * seconds);
    if (line !== undefined) summaries.push([seconds, /\d+ points?, \d+ changes, \d+ B/.exec(line)?.[0]]);
  }
  t.deepEqual(summaries, [
    [0, '1 point, 2 changes, 10 B'],
    [60, '6 points, 12 changes, 60 B'],
    [120, '6 points, 12 changes, 60 B'],
  ]);
});
