/**
 * Goal: a power cut in the first write after a restart is no damage, also where the restart replaced a reused segment by a new file
 * of the same name. Method: a scripted log on a real disk, cut at every byte of that write.
 */
import test from '#ava';
import { replicaId } from '../../../../src/base/index.js';
import {
  checkTruncation,
  describeDifference,
  lastBatch,
  recoverFrom,
  truncatedImage,
} from '../../../harness/crash/log-checker.js';
import {
  type CommitState,
  type LogImage,
  recordHistory,
  segmentHeaderBytes,
} from '../../../harness/crash/log-history.js';
import { entriesOf, shard, snapshotAt } from '../../../support/storage/wal-calls.js';

const one = shard(1);
const holdsBatches = (segment: Buffer): boolean => segment.includes('BTCH');

/** The preallocated segment, if it is a reused file with the batches of its earlier use. */
function reusedAhead(image: LogImage): string | undefined {
  const current = lastBatch(image).name;
  return [...image].find(([name, bytes]) => name > current && holdsBatches(bytes))?.[0];
}

let before: CommitState;
let after: CommitState;

test.before(async () => {
  await recordHistory(async ({ modeledLog, commit, restart }) => {
    modeledLog.addGroup(one, replicaId(1), snapshotAt(0, 0));
    before = await commit();
    for (let index = 1; index <= 50 && reusedAhead(before.image) === undefined; index++) {
      modeledLog.append(one, entriesOf(index, ['x'.repeat(400)]));
      modeledLog.release(one, snapshotAt(index));
      before = await commit();
    }
    await restart('clean');
    modeledLog.appendHardState(one, { currentTerm: 2, votedFor: replicaId(1), commitIndex: 0 });
    after = await commit();
  });
});

test('a restart replaces a reused segment that holds no write by a file of zeros', (t) => {
  const { name, start } = lastBatch(after.image);
  t.is(name, reusedAhead(before.image) as string);
  t.is(start, segmentHeaderBytes);
  t.true((after.beforeWrite.get(name) as Buffer).subarray(segmentHeaderBytes).every((byte) => byte === 0));
});

test('a power cut at any byte of the first write to that file is no damage', async (t) => {
  const { start, end } = lastBatch(after.image);
  for (let cut = start; cut <= end; cut++) t.is(await checkTruncation(before, after, cut), undefined);
});

test('old batches behind the header of a new file, which no power cut leaves, are reported as damage', async (t) => {
  const { name } = lastBatch(after.image);
  const files = truncatedImage(after, segmentHeaderBytes);
  (before.image.get(name) as Buffer).copy(files.get(name) as Buffer, segmentHeaderBytes, segmentHeaderBytes);
  t.regex(describeDifference(await recoverFrom(files), before.state) ?? '', /segment \d+ is unreadable from byte 32/);
});
