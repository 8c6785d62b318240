/** Goal: the probe reads the run queue as Linux reports it. Method: scripted lines, and this machine's own file. */
import test from '#ava';
import { spareCoreProbe } from '../../../../src/kvd/daemon/index.js';

const hasSpareCore = (cores: number, runnable: number) =>
  spareCoreProbe(cores, () => `9.10 8.20 7.30 ${runnable}/412 5071\n`)?.();

test('a core is spare while fewer threads are runnable than there are cores', (t) => {
  t.deepEqual([hasSpareCore(2, 1), hasSpareCore(2, 2)], [true, false]);
  t.deepEqual([hasSpareCore(16, 15), hasSpareCore(16, 16)], [true, false]);
  t.deepEqual([hasSpareCore(1, 1), hasSpareCore(1, 2)], [true, false]);
});

test('there is no probe where the system hides its run queue or its cores', (t) => {
  const missingFile = (): never => {
    throw new Error('ENOENT');
  };
  t.deepEqual(
    [spareCoreProbe(2, missingFile), hasSpareCore(2, 0), hasSpareCore(0, 1)],
    [undefined, undefined, undefined],
  );
});

test('Linux reports its run queue', (t) => {
  t.is(spareCoreProbe(1_000_000)?.(), process.platform === 'linux' ? true : undefined);
});
