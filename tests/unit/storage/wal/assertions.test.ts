/**
 * Goal: a bug that breaks an invariant of the log stops the node before anything wrong reaches the disk.
 * Method: each test misuses a component, or corrupts its state, as such a bug would.
 */
import test from '#ava';
import { AssertionError, noReplica, type ReplicaId, replicaId } from '../../../../src/base/index.js';
import { BatchWriter } from '../../../../src/storage/wal/batch-writer.js';
import { RecordType } from '../../../../src/storage/wal/record.js';
import { MemoryDisk } from '../../../support/storage/memory-disk.js';
import { commitLog, entriesOf, openLog, shard, snapshotAt } from '../../../support/storage/wal-calls.js';

const assertion = (message: RegExp) => ({ instanceOf: AssertionError, message });

test('a second write does not start while one is in flight', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk);
  disk.hold();
  wal.appendGroup(shard(1), replicaId(1), snapshotAt(0, 0));
  wal.commit(() => {});
  Object.assign(wal, { isWriting: false });
  wal.appendEntries(shard(1), entriesOf(1, ['a']));
  t.throws(() => wal.commit(() => {}), assertion(/follow the last durable one/));
});

test('a record that is shorter or longer than its header states is refused', (t) => {
  for (const payloadBytes of [99, 101, 20_000]) {
    const batch = new BatchWriter(1);
    batch.begin(shard(1), RecordType.Entries, 100);
    batch.data(Buffer.alloc(payloadBytes));
    t.throws(() => batch.end(), assertion(/length that its header states/));
  }
});

test('the memory of a batch is not released twice', (t) => {
  const writer = new BatchWriter(1);
  const batch = writer.seal();
  writer.release(batch);
  t.throws(() => writer.release(batch), assertion(/released once/));
});

test("a group's entries leave no gap", async (t) => {
  const wal = await openLog(new MemoryDisk());
  wal.appendGroup(shard(1), replicaId(1), snapshotAt(4, 1));
  t.throws(() => wal.appendEntries(shard(1), entriesOf(6, ['a'])), assertion(/in order/));
  wal.appendEntries(shard(1), entriesOf(5, ['a']));
  t.throws(() => wal.appendEntries(shard(1), entriesOf(7, ['b'])), assertion(/in order/));
});

test('a second vote in one term is not written, but the vote may be cleared', async (t) => {
  const wal = await openLog(new MemoryDisk());
  const voteFor = (id: number) => () =>
    wal.appendHardState(shard(1), { currentTerm: 2, votedFor: id as ReplicaId, commitIndex: 0 });
  wal.appendGroup(shard(1), replicaId(1), snapshotAt(0, 0));
  t.notThrows(voteFor(2));
  t.throws(voteFor(3), assertion(/vote on disk/));
  t.notThrows(voteFor(noReplica));
});

test('a segment that a group needs is not removed', async (t) => {
  const wal = await openLog(new MemoryDisk());
  wal.appendGroup(shard(1), replicaId(1), snapshotAt(0, 0));
  for (const index of [1, 2, 3]) {
    wal.appendEntries(shard(1), entriesOf(index, ['x'.repeat(3000)]));
    await commitLog(wal);
  }
  const { sequence } = Reflect.get(wal, 'currentSegment');
  t.throws(() => Reflect.get(wal, 'removeOldSegments').call(wal, sequence), assertion(/that a group needs/));
});
