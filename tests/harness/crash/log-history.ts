/**
 * Writes a log with every kind of record on a real disk, and keeps, for every commit, what was acknowledged by then and
 * the bytes of its files before and after the write. The log's background work ends between commits, so a seed decides every byte.
 */
import { appendFileSync, readdirSync, readFileSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { type Random, randomBetween, replicaId, type ShardId, shardId, systemClock } from '../../../src/base/index.js';
import { EntryType, type RaftEntry } from '../../../src/raft/index.js';
import { type Disk, type DiskFile, nodeDisk, openWal } from '../../../src/storage/wal/index.js';
import { commitLog, snapshotAt } from '../../support/storage/wal-calls.js';
import { inDirectory } from '../../support/temporary-directory.js';
import { type GroupState, type LogState, lastIndexOf, ModeledLog } from './log-model.js';

export const segmentBytes = 4096;
const shardIds = [1, 2, 3, 4, 5].map(shardId);

/** File name to bytes. */
export type LogImage = ReadonlyMap<string, Buffer>;
/** One commit. */
export type CommitState = {
  /** The files at the moment when the write of its batch began. */
  readonly beforeWrite: LogImage;
  /** The files after the write, and after the removal of the segments that it freed. */
  readonly image: LogImage;
  readonly state: LogState;
};

/** A batch in an image; found by the lengths and magic numbers in the bytes alone. */
export type BatchLocation = {
  readonly name: string;
  readonly start: number;
  readonly end: number;
  readonly batchNumber: number;
};

export const segmentHeaderBytes = 32;
export const batchHeaderBytes = 24;
export const recordHeaderBytes = 13;

/** The batches of an image. Bytes after them are left from an earlier use of the file. */
export function batchesIn(image: LogImage): readonly BatchLocation[] {
  const batches: BatchLocation[] = [];
  for (const [name, bytes] of [...image].sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (!name.startsWith('wal-')) continue;
    const firstBatchNumber = bytes.length < segmentHeaderBytes ? 0 : Number(bytes.readBigUInt64BE(16));
    let start = segmentHeaderBytes;
    while (start + batchHeaderBytes <= bytes.length && bytes.toString('latin1', start, start + 4) === 'BTCH') {
      const batchNumber = Number(bytes.readBigUInt64BE(start + 8));
      if (batchNumber < firstBatchNumber) break;
      const end = start + batchHeaderBytes + bytes.readUInt32BE(start + 16);
      batches.push({ name, start, end, batchNumber });
      start = end;
    }
  }
  return batches;
}

const readImage = (directory: string): LogImage =>
  new Map(readdirSync(directory).map((name) => [name, readFileSync(join(directory, name))] as const));

const randomByteBuffer = (random: Random, length: number): Buffer =>
  Buffer.from(Array.from({ length }, () => random.nextU32() & 0xff));

/** Entries from `firstIndex` on; now and then none has data, rarely one is larger than a segment. */
function randomEntries(random: Random, firstIndex: number, term: number, isLarge: boolean): RaftEntry[] {
  return Array.from({ length: randomBetween(random, 1, 4) }, (_, offset) => {
    const length = isLarge && offset === 0 ? segmentBytes + 100 : Math.max(0, randomBetween(random, -40, 160));
    return { index: firstIndex + offset, term, type: EntryType.Normal, data: randomByteBuffer(random, length) };
  });
}

/** One operation that Raft could ask for in this state: nothing committed is replaced, no term falls. */
function applyRandomOperation(modeledLog: ModeledLog, random: Random, id: ShardId, group: GroupState): void {
  const { base, hardState, entries } = group;
  const lastIndex = lastIndexOf(group);
  const term = Math.max(hardState.currentTerm, 1);
  const commitIndex = Math.max(hardState.commitIndex, base.index);
  const roll = randomBetween(random, 1, 100);
  if (roll <= 45) modeledLog.append(id, randomEntries(random, lastIndex + 1, term, roll === 1));
  else if (roll <= 58) {
    modeledLog.appendHardState(id, {
      ...hardState,
      currentTerm: term + 1,
      votedFor: replicaId(randomBetween(random, 1, 3)),
    });
    // The new leader's entries replace the uncommitted ones.
    if (commitIndex < lastIndex)
      modeledLog.append(id, randomEntries(random, randomBetween(random, commitIndex + 1, lastIndex), term + 1, false));
  } else if (roll <= 76)
    modeledLog.appendHardState(id, { ...hardState, commitIndex: randomBetween(random, commitIndex, lastIndex) });
  else if (roll <= 90) {
    const releasedEntry = entries.filter(({ index }) => index <= commitIndex).at(-1);
    if (releasedEntry !== undefined) modeledLog.release(id, snapshotAt(releasedEntry.index, releasedEntry.term));
  } else if (roll <= 96) {
    // Also one whose entry the log holds, with others after it.
    const storedEntry = roll <= 93 ? entries.find(({ index }) => index > commitIndex) : undefined;
    const snapshot =
      storedEntry === undefined ? snapshotAt(lastIndex + 5, term) : snapshotAt(storedEntry.index, storedEntry.term);
    modeledLog.appendSnapshot(id, snapshot);
    modeledLog.appendHardState(id, { ...hardState, commitIndex: Math.max(snapshot.index, hardState.commitIndex) });
  } else if (roll <= 98) modeledLog.remove(id);
  else modeledLog.addGroup(id, replicaId(randomBetween(random, 1, 3)), snapshotAt(0, 0));
}

/** Adds a torn write after the last batch of a stopped log. */
function tearTail(directory: string): void {
  const lastBatch = batchesIn(readImage(directory)).at(-1);
  if (lastBatch === undefined) return;
  const path = join(directory, lastBatch.name);
  truncateSync(path, lastBatch.end);
  appendFileSync(path, Buffer.from('BTCH unfinished'));
}

/** The real disk. `waitUntilIdle` waits until the log has no operation in flight on it. */
function trackedDisk(onBatchWrite: () => void): { readonly disk: Disk; readonly waitUntilIdle: () => Promise<void> } {
  const realDisk = nodeDisk();
  const inFlight = new Set<Promise<unknown>>();
  const track = <T>(work: Promise<T>): Promise<T> => {
    inFlight.add(work);
    const untrack = (): void => void inFlight.delete(work);
    work.then(untrack, untrack);
    return work;
  };
  const trackedFile = (file: DiskFile): DiskFile => ({
    path: file.path,
    writeDurably(chunks, position, callback) {
      if (position >= segmentHeaderBytes) onBatchWrite();
      const written = new Promise<Error | undefined>((resolve) => file.writeDurably(chunks, position, resolve));
      void track(written).then(callback);
    },
    read: (position, length) => file.read(position, length),
    sizeBytes: () => file.sizeBytes(),
    truncate: (sizeBytes) => file.truncate(sizeBytes),
    close: () => track(file.close()),
  });
  return {
    disk: {
      ...realDisk,
      create: (path, sizeBytes) => track(realDisk.create(path, sizeBytes).then(trackedFile)),
      open: (path) => track(realDisk.open(path).then(trackedFile)),
      remove: (path) => track(realDisk.remove(path)),
      rename: (from, to) => track(realDisk.rename(from, to)),
    },
    async waitUntilIdle() {
      do {
        await Promise.allSettled(inFlight);
        await new Promise((resolve) => setImmediate(resolve));
      } while (inFlight.size > 0);
    },
  };
}

/** What a script does with a log that is being recorded. */
export type LogRecording = {
  readonly modeledLog: ModeledLog;
  /** Needs at least one record since the last commit. */
  commit(): Promise<CommitState>;
  restart(tail: 'clean' | 'torn'): Promise<void>;
};

/** Runs the script on a new log, and returns its commits. */
export function recordHistory(script: (recording: LogRecording) => Promise<void>): Promise<readonly CommitState[]> {
  return inDirectory('log', async (directory) => {
    let beforeWrite: LogImage = new Map();
    const { disk, waitUntilIdle } = trackedDisk(() => {
      beforeWrite = readImage(directory);
    });
    const open = () => openWal(disk, { directory, segmentBytes, clock: systemClock });
    let wal = await open();
    const modeledLog = new ModeledLog(wal);
    const commitStates: CommitState[] = [];
    await script({
      modeledLog,
      async commit() {
        await commitLog(wal);
        await waitUntilIdle();
        const commitState = { beforeWrite, image: readImage(directory), state: modeledLog.state };
        commitStates.push(commitState);
        return commitState;
      },
      async restart(tail) {
        await wal.close();
        if (tail === 'torn') tearTail(directory);
        wal = await open();
        modeledLog.attachReopened(wal);
      },
    });
    await wal.close();
    return commitStates;
  });
}

/** `commitCount` batches; about every twentieth is followed by a restart, every other of these over a torn tail. */
export function writeHistory(random: Random, commitCount: number): Promise<readonly CommitState[]> {
  return recordHistory(async ({ modeledLog, commit, restart }) => {
    for (const id of shardIds) modeledLog.addGroup(id, replicaId(1), snapshotAt(0, 0));
    for (let count = 0; count < commitCount; count++) {
      for (let step = randomBetween(random, 1, 3); step > 0; step--) {
        const id = shardIds[randomBetween(random, 0, shardIds.length - 1)] as ShardId;
        const group = modeledLog.groupOf(id);
        if (group === undefined) modeledLog.addGroup(id, replicaId(2), snapshotAt(0, 0));
        else applyRandomOperation(modeledLog, random, id, group);
      }
      // A commit without a record writes no batch, so add at least this record.
      const [firstGroup] = modeledLog.state;
      if (firstGroup !== undefined) modeledLog.appendHardState(firstGroup[0], firstGroup[1].hardState);
      await commit();
      if (randomBetween(random, 1, 20) === 1) await restart(randomBetween(random, 1, 2) === 1 ? 'torn' : 'clean');
    }
  });
}
