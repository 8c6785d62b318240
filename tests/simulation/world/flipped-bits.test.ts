/**
 * Goal: the simulated disk flips only bits that the log promises to detect: never in the last write, even in reused
 * segments.
 * Method: a real log with several segments on such a disk. Each flip is tried separately, near the end of the log.
 */
import test from '#ava';
import { replicaId } from '../../../src/base/index.js';
import { decodeSegmentHeader } from '../../../src/storage/wal/record.js';
import { commitLog, entriesOf, openLog, shard, snapshotAt } from '../../support/storage/wal-calls.js';
import { SimMachine } from './sim-disk.js';
import { SimProcess } from './sim-process.js';
import { SimWorld } from './world.js';

const group = shard(1);
const segmentBytes = 4096;

/** Makes this many log writes and cuts the power. Returns the contents of the newest segments, oldest first. */
async function written(seed: number, writes: number) {
  const world = new SimWorld(seed);
  const machine = new SimMachine(world);
  const live = async <T>(work: (process: SimProcess) => Promise<T>): Promise<T> => {
    const process = new SimProcess('n1', world, { rate: 1, wallOffsetMs: 0 });
    machine.boot(process);
    const done = work(process);
    let isOver = false;
    void done.finally(() => {
      isOver = true;
    });
    await world.runUntil(60_000, () => isOver);
    machine.crash(true);
    process.end();
    return done;
  };
  const reused = await live(async ({ clock }) => {
    const wal = await openLog(machine.disk, { segmentBytes, clock });
    wal.appendGroup(group, replicaId(1), snapshotAt(0, 0));
    await commitLog(wal);
    for (let index = 1; index <= writes; index++) {
      if (index % 10 === 0) wal.release(group, snapshotAt(index - 4));
      wal.appendEntries(group, entriesOf(index, [`entry ${index} ${'x'.repeat(60)}`]));
      await commitLog(wal);
    }
    const names = (await machine.disk.list('/wal')).filter((name) => name.startsWith('wal-'));
    const headers = names.map(async (name) => {
      const file = await machine.disk.open(`/wal/${name}`);
      return decodeSegmentHeader(await file.read(0, segmentBytes));
    });
    return (await Promise.all(headers)).filter((header) => (header?.minBatchNumber ?? 0) > 0).length;
  });
  const reopened = () => live(({ clock }) => openLog(machine.disk, { segmentBytes, clock }));
  return { machine, reused, reopened };
}

test('every flipped bit is detected, and an undamaged log has all its writes', async (t) => {
  let reused = 0;
  for (let writes = 60; writes < 140; writes++) {
    const log = await written(writes, writes);
    reused += log.reused;
    if (writes % 2 === 0) t.true(log.machine.flipBit(writes % 4 === 0 ? 0.999 : undefined));
    const { recoveredGroups, damage } = await log.reopened();
    if (writes % 2 === 0) t.not(damage, undefined, `${writes} writes`);
    else t.is(recoveredGroups.get(group)?.entries.at(-1)?.index, writes);
  }
  t.true(reused > 80, `${reused} segments were others before`);
});
