/**
 * Goal: a bug that breaks an invariant of the log stops the node before anything wrong reaches the disk.
 * Method: each test misuses a component, or corrupts its state, as such a bug would.
 */
import test from '#ava';
import { AssertionError, replicaId } from '../../../../src/base/index.js';
import { BatchWriter } from '../../../../src/storage/wal/batch-writer.js';
import { RecordType } from '../../../../src/storage/wal/record.js';
import { MemoryDisk } from '../../../support/storage/memory-disk.js';
import { entriesOf, openLog, shard, snapshotAt } from '../../../support/storage/wal-calls.js';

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
