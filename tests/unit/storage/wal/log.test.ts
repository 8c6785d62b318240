/** Goal: data reported as durable are recovered, other data may be truncated, and nothing else ever is. */
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import test from '#ava';
import { noReplica, replicaId, type ShardId, shardId, systemClock } from '../../../../src/base/index.js';
import { EntryType, type RaftEntry } from '../../../../src/raft/index.js';
import { openWal, type Wal } from '../../../../src/storage/wal/index.js';
import { fc } from '../../../support/fast-check.js';
import { MemoryDisk } from '../../../support/storage/memory-disk.js';
import { commitLog, snapshotAt } from '../../../support/storage/wal-calls.js';
import { until } from '../../../support/until.js';

const shard = shardId(7);
const other = shardId(8);
const entry = (index: number, term: number, text = `e${index}.${term}`): RaftEntry => ({
  index,
  term,
  type: EntryType.Normal,
  data: Buffer.from(text),
});

const open = (disk: MemoryDisk, segmentBytes = 65_536): ReturnType<typeof openWal> =>
  openWal(disk, { directory: 'log', segmentBytes, clock: systemClock });

/** The disk at the next start. Code that is still running keeps the old disk, and cannot change this one. */
const afterCrash = (disk: MemoryDisk): MemoryDisk => MemoryDisk.fromImage(disk.image());

const shape = (entries: readonly RaftEntry[]): string =>
  entries.map(({ index, term, data }) => `${index}/${term}/${data}`).join();

const texts = (wal: Wal, id: ShardId = shard): string[] =>
  (wal.recoveredGroups.get(id)?.entries ?? []).map(({ data }) => data.toString());

test('committed groups, hard states and entries are recovered', async (t) => {
  const disk = new MemoryDisk();
  const wal = await open(disk);
  wal.appendGroup(shard, replicaId(2), snapshotAt(0, 0));
  wal.appendHardState(shard, { currentTerm: 3, votedFor: replicaId(2), commitIndex: 1 });
  wal.appendEntries(shard, [entry(1, 1), entry(2, 3)]);
  await commitLog(wal);
  const group = (await open(afterCrash(disk))).recoveredGroups.get(shard);
  t.like(group, { replicaId: 2, damage: undefined, hardState: { currentTerm: 3, votedFor: 2, commitIndex: 1 } });
  t.deepEqual(group?.entries, [entry(1, 1), entry(2, 3)]);
});

test('while free space is low the log uses small segments, and borrows the space for each', async (t) => {
  const disk = new MemoryDisk();
  const lent: number[] = [];
  const lend = <T>(bytes: number, create: () => Promise<T>): Promise<T> => {
    lent.push(bytes);
    return create();
  };
  const space = { hasFreeSpaceFor: async () => false, lend };
  const wal = await openWal(disk, { directory: 'log', segmentBytes: 16_777_216, clock: systemClock, space });
  wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
  const written = ['a', 'b', 'c'].map((letter) => letter.repeat(200_000));
  for (const [at, text] of written.entries()) {
    wal.appendEntries(shard, [entry(at + 1, 1, text)]);
    await commitLog(wal);
  }
  t.deepEqual(lent, [524_288, 524_288]);
  t.deepEqual(texts(await open(afterCrash(disk))), written);
});

test('an entry without data reads back (the checksum of nothing must not restart the checksum)', async (t) => {
  const disk = new MemoryDisk();
  const wal = await open(disk);
  wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(shard, [{ index: 1, term: 1, type: EntryType.NoOp, data: Buffer.alloc(0) }]);
  await commitLog(wal);
  wal.appendEntries(shard, [entry(2, 1)]);
  await commitLog(wal);
  const again = await open(disk);
  t.is(again.recoveredGroups.get(shard)?.damage, undefined);
  t.deepEqual(texts(again), ['', 'e2.1']);
});

test('a later append replaces the suffix it overlaps', async (t) => {
  const disk = new MemoryDisk();
  const wal = await open(disk);
  wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(shard, [entry(1, 1), entry(2, 1), entry(3, 1)]);
  wal.appendEntries(shard, [entry(2, 2)]);
  await commitLog(wal);
  t.deepEqual(texts(await open(disk)), ['e1.1', 'e2.2']);
});

test('commits that arrive during a write share the next one', async (t) => {
  const disk = new MemoryDisk();
  const wal = await open(disk);
  wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
  await commitLog(wal);
  const before = disk.counts.writes;
  disk.hold('writes');
  wal.appendEntries(shard, [entry(1, 1)]);
  const first = commitLog(wal);
  const order: number[] = [];
  const rest = Array.from({ length: 100 }, (_, at) => {
    wal.appendEntries(shard, [entry(at + 2, 1)]);
    return commitLog(wal).then(() => order.push(at));
  });
  disk.release();
  await first;
  await Promise.all(rest);
  t.is(disk.counts.writes - before, 2, 'the one under way and one for all that came meanwhile');
  t.deepEqual(
    order,
    [...order].sort((a, b) => a - b),
  );
});

test('pitfall 9: nothing is reported durable before the write is', async (t) => {
  const disk = new MemoryDisk();
  const wal = await open(disk);
  disk.hold('writes');
  let reported = false;
  wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
  wal.commit(() => {
    reported = true;
  });
  await sleep(20);
  t.false(reported);
  t.not(wal.writingSinceMs, undefined, 'and a watchdog can see it');
});

test('pitfall 34: a failed write poisons the log, and nothing is retried', async (t) => {
  const disk = new MemoryDisk();
  const wal = await open(disk);
  wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
  await commitLog(wal);
  disk.failWrite = 1;
  wal.appendEntries(shard, [entry(1, 1)]);
  await t.throwsAsync(commitLog(wal), { message: /write-ahead log failed/ });
  const before = disk.counts.writes;
  wal.appendEntries(shard, [entry(1, 1)]);
  await t.throwsAsync(commitLog(wal));
  t.is(disk.counts.writes, before);
});

for (const [name, fields] of Object.entries({
  ENOSPC: { code: 'ENOSPC' },
  EDQUOT: { errno: -constants.errno.EDQUOT },
})) {
  test(`a full disk makes commits wait, loses nothing, and heals: ${name}`, async (t) => {
    const disk = new MemoryDisk();
    const wal = await open(disk, 4096);
    wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
    await commitLog(wal);
    const create = disk.create.bind(disk);
    disk.create = () => Promise.reject(Object.assign(new Error('no space'), fields));
    const large = 'x'.repeat(3000);
    let index = 0;
    let waiting = 0;
    const commits = Array.from({ length: 4 }, () => {
      wal.appendEntries(shard, [entry(++index, 1, large)]);
      waiting++;
      return commitLog(wal).finally(() => waiting--);
    });
    await sleep(50);
    await until('the log reports the full disk', () => wal.isFull);
    t.true(waiting > 0);
    disk.create = create;
    await Promise.all(commits);
    t.false(wal.isFull);
    t.is(texts(await open(disk, 4096)).length, 4);
  });
}

test('releasing entries frees old segments; an idle group does not pin them once it is released', async (t) => {
  const disk = new MemoryDisk();
  const wal = await open(disk, 4096);
  wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
  wal.appendGroup(other, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(other, [entry(1, 1)]);
  for (let index = 1; index <= 60; index++) {
    wal.appendEntries(shard, [entry(index, 1, 'x'.repeat(500))]);
    await commitLog(wal);
    if (index % 10 === 0) wal.release(shard, snapshotAt(index - 1, 1));
  }
  const pinned = wal.statistics.segments;
  t.true(wal.pinnedSegmentCount(other) > 3);
  wal.release(other, snapshotAt(1, 1));
  for (let index = 61; index <= 80; index++) {
    wal.appendEntries(shard, [entry(index, 1, 'x'.repeat(500))]);
    await commitLog(wal);
    if (index % 5 === 0) wal.release(shard, snapshotAt(index - 1, 1));
  }
  await commitLog(wal);
  t.true(wal.statistics.segments < pinned);
  const again = await open(disk, 4096);
  t.is(again.recoveredGroups.get(shard)?.damage, undefined);
  t.deepEqual(again.recoveredGroups.get(other)?.snapshot, snapshotAt(1, 1));
  t.is(again.recoveredGroups.get(shard)?.entries.at(-1)?.index, 80);
});

/** A log of some batches; the bytes of its only segment, and what was durable after each batch. */
async function sample(): Promise<{ bytes: Buffer; ends: number[]; states: string[][] }> {
  const disk = new MemoryDisk();
  const wal = await open(disk, 8192);
  const ends: number[] = [];
  const states: string[][] = [];
  wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
  await commitLog(wal);
  for (let index = 1; index <= 12; index++) {
    wal.appendEntries(shard, [entry(index, 1)]);
    wal.appendHardState(shard, { currentTerm: 1, votedFor: replicaId(1), commitIndex: 0 });
    await commitLog(wal);
    ends.push(24 + wal.statistics.bytesWritten);
    states.push(Array.from({ length: index }, (_, at) => `e${at + 1}.1`));
  }
  const [bytes = Buffer.alloc(0)] = disk.image().values();
  return { bytes, ends, states };
}

const diskWith = (bytes: Buffer): MemoryDisk =>
  MemoryDisk.fromImage(new Map([['log/wal-0000000000000001.log', bytes]]));

test('every prefix of a log gives all that was acknowledged by then', async (t) => {
  const { bytes, ends, states } = await sample();
  const last = ends.at(-1) ?? 0;
  for (let length = 24; length <= last; length++) {
    const image = Buffer.concat([bytes.subarray(0, length), Buffer.alloc(bytes.length - length)]);
    const recovered = (await open(diskWith(image), 8192)).recoveredGroups.get(shard);
    const complete = ends.filter((end) => end <= length).length;
    if (recovered === undefined) {
      t.is(complete, 0);
      continue;
    }
    t.is(recovered.damage, undefined, `cut at ${length}`);
    const found = recovered.entries.map(({ data }) => data.toString());
    // A batch whose last bytes are zero anyway may be whole a little earlier.
    t.true(found.length >= complete, `cut at ${length}`);
    t.deepEqual(found, (states.at(-1) ?? []).slice(0, found.length));
  }
});

test('pitfall 35: no flipped bit loses an acknowledged entry silently', async (t) => {
  const { bytes, ends, states } = await sample();
  const beforeLast = ends.at(-2) ?? 0;
  for (let at = 24; at < beforeLast; at++) {
    const image = Buffer.from(bytes);
    image[at] = (image[at] as number) ^ (1 << (at % 8));
    const wal = await open(diskWith(image), 8192);
    const recovered = wal.recoveredGroups.get(shard);
    const found = recovered?.entries.map(({ data }) => data.toString()) ?? [];
    const isWhole = JSON.stringify(found) === JSON.stringify(states.at(-1));
    t.true(isWhole || (recovered ?? wal).damage !== undefined, `bit in byte ${at}`);
  }
});

test('any sequence of appends, truncations, releases and crashes matches a plain model', async (t) => {
  const step = fc.oneof(
    {
      weight: 5,
      arbitrary: fc.record({
        kind: fc.constant('append' as const),
        back: fc.nat(3),
        count: fc.integer({ min: 1, max: 4 }),
      }),
    },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('release' as const), share: fc.nat(100) }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('reopen' as const) }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('snapshot' as const) }) },
  );
  await fc.assert(
    fc.property(fc.array(step, { minLength: 5, maxLength: 40 }), async (steps) => {
      let disk = new MemoryDisk();
      let wal: Wal = await open(disk, 2048);
      wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
      let snapshot = snapshotAt(0, 0);
      let entries: RaftEntry[] = [];
      let term = 1;
      await commitLog(wal);
      for (const one of steps) {
        if (one.kind === 'append') {
          term++;
          const keep = Math.max(0, entries.length - one.back);
          const first = snapshot.index + keep + 1;
          const added = Array.from({ length: one.count }, (_, at) => entry(first + at, term, 'x'.repeat(100)));
          entries = [...entries.slice(0, keep), ...added];
          wal.appendEntries(shard, added);
        } else if (one.kind === 'release' && entries.length > 0) {
          const last = entries[Math.floor((one.share / 101) * entries.length)] as RaftEntry;
          snapshot = snapshotAt(last.index, last.term);
          entries = entries.filter(({ index }) => index > last.index);
          wal.release(shard, snapshot);
        } else if (one.kind === 'snapshot') {
          snapshot = snapshotAt(snapshot.index + entries.length + 10, ++term);
          entries = [];
          wal.appendSnapshot(shard, snapshot);
        }
        await commitLog(wal);
        if (one.kind !== 'reopen') continue;
        disk = afterCrash(disk);
        wal = await open(disk, 2048);
        const found = wal.recoveredGroups.get(shard);
        if (found?.damage !== undefined) throw new Error(found.damage);
        if (JSON.stringify(found?.snapshot) !== JSON.stringify(snapshot)) throw new Error('another beginning');
        if (shape(found?.entries ?? []) !== shape(entries)) throw new Error('other entries');
      }
    }),
    { numRuns: 100 },
  );
  t.pass();
});

test('a group that was removed is gone', async (t) => {
  const disk = new MemoryDisk();
  const wal = await open(disk);
  wal.appendGroup(shard, replicaId(1), snapshotAt(0, 0));
  wal.appendHardState(shard, { currentTerm: 1, votedFor: noReplica, commitIndex: 0 });
  wal.appendTombstone(shard);
  await commitLog(wal);
  await wal.close();
  t.is((await open(disk)).recoveredGroups.size, 0);
});
