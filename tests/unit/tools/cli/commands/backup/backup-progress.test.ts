/** Goal: the progress of a large backup does not flood a log. */
import test from '#ava';
import { showBackupProgress } from '../../../../../../src/tools/cli/commands/backup/create.js';
import { startProgressGauge } from '../../../../../../src/tools/terminal/index.js';

function linesOf(isResumed: boolean) {
  const lines: string[] = [];
  const gauge = startProgressGauge({ err: { write: (line: string) => lines.push(line) } } as never, 'backup', 'shards');
  for (let page = 1; page <= 200; page++)
    showBackupProgress(gauge, { shards: 2, shardsDone: Math.floor(page / 100), records: 1000 * page, isResumed });
  return lines;
}

test('without a terminal, a backup prints a line when its percentage changes, and not for every page', (t) => {
  t.deepEqual(linesOf(false), [
    'backup    0 %  0 of 2 shards  1,000 keys\n',
    'backup   50 %  1 of 2 shards  100,000 keys\n',
    'backup  100 %  2 of 2 shards  200,000 keys\n',
  ]);
});

test('a resumed backup says so', (t) => {
  t.is(linesOf(true)[0], 'backup    0 %  0 of 2 shards  1,000 keys  resumed\n');
});
