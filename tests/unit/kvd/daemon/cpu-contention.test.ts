/**
 * Goal: a node counts as contended only while it waits for a core.
 * Method: given scheduler statistics on a virtual clock.
 */
import test from '#ava';
import { CpuContention } from '../../../../src/kvd/daemon/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test('contention follows the share of waiting between two samples', async (t) => {
  const clock = new VirtualClock();
  let statistics = '1000 9000 5\n';
  const cpu = new CpuContention(clock, () => statistics);
  const seen = [cpu.isContended];
  for (const [next, afterMs] of [
    ['2000 9200 6\n', 250],
    ['3000 9900 7\n', 249],
    ['3000 9900 7\n', 1],
    ['4000 9900 8\n', 250],
  ] as const) {
    statistics = next;
    await clock.advance(afterMs);
    seen.push(cpu.isContended);
  }
  t.deepEqual(seen, [false, false, false, true, false]);
});

test('a system without scheduler statistics is never contended', async (t) => {
  const missing = (): string => {
    throw new Error('ENOENT');
  };
  for (const read of [missing, () => '0 0 0\n', () => '']) {
    const clock = new VirtualClock();
    const cpu = new CpuContention(clock, read);
    t.false(cpu.isContended);
    await clock.advance(1000);
    t.false(cpu.isContended);
  }
});
