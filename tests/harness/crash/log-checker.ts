/**
 * Judges what recovery makes of a cut or damaged log.
 *
 * Rules:
 * 1. A log cut anywhere reads back as what was acknowledged up to there, or with the batch that was cut if what is
 *    missing of it stood there before; no damage is reported.
 * 2. After one flipped bit every group reads back as acknowledged, or damage is reported: by the group, or by the log
 *    when the group is not there.
 * 3. The exception: the last batch of the log, which nothing follows, cannot be told from a torn write ("Protocol-Aware
 *    Recovery", FAST'18, section 3.3). It may be absent as a whole, except for a group of which the rest of the log
 *    knows that the lost entries are committed: that one must report damage.
 */
import { systemClock } from '../../../src/base/index.js';
import { openWal, type Wal } from '../../../src/storage/wal/index.js';
import { MemoryDisk } from '../../support/storage/memory-disk.js';
import { type BatchLocation, batchesIn, type CommitState, type LogImage, segmentBytes } from './log-history.js';
import { type GroupState, isSameGroupState, type LogState, lastIndexOf, stateOf } from './log-model.js';

const directory = '/log';

export function recoverFrom(image: LogImage): ReturnType<typeof openWal> {
  const disk = MemoryDisk.fromImage(new Map([...image].map(([name, bytes]) => [`${directory}/${name}`, bytes])));
  return openWal(disk, { directory, segmentBytes, clock: systemClock });
}

/** How the log differs from the state; undefined when it does not. */
export function describeDifference(wal: Wal, state: LogState): string | undefined {
  if (wal.damage !== undefined) return `the log reports ${wal.damage}`;
  for (const [shardId, group] of wal.recoveredGroups) {
    if (group.damage !== undefined) return `shard ${shardId} reports ${group.damage}`;
    if (!isSameGroupState(stateOf(group), state.get(shardId)))
      return `shard ${shardId} is ${describeGroup(stateOf(group))}`;
  }
  for (const shardId of state.keys()) if (!wal.recoveredGroups.has(shardId)) return `shard ${shardId} is missing`;
  return undefined;
}

const describeGroup = ({ base, hardState, entries }: GroupState): string =>
  `after ${base.index} ${entries.length} entries, term ${hardState.currentTerm}, vote ${hardState.votedFor}`;

/** The last batch of an image. */
export function lastBatch(image: LogImage): BatchLocation {
  const batches = batchesIn(image);
  return batches.reduce(
    (last, batch) => (batch.batchNumber > last.batchNumber ? batch : last),
    batches[0] as BatchLocation,
  );
}

/**
 * The files after a power cut in which the milestone's batch reached the disk up to byte `truncateOffset` of its segment. The rest is what
 * the disk held when the write began. The previous commit cannot tell that: a restart may have replaced a file under the same name.
 */
export function truncatedImage({ beforeWrite, image }: CommitState, truncateOffset: number): LogImage {
  const { name, start } = lastBatch(image);
  const file = Buffer.from(beforeWrite.get(name) as Buffer);
  (image.get(name) as Buffer).copy(file, start, start, truncateOffset);
  return new Map(beforeWrite).set(name, file);
}

/** Describes what is wrong after recovery from that cut, or returns undefined. */
export async function checkTruncation(
  previousCommit: CommitState | undefined,
  commitState: CommitState,
  truncateOffset: number,
): Promise<string | undefined> {
  const { name, end } = lastBatch(commitState.image);
  const files = truncatedImage(commitState, truncateOffset);
  const isBatchComplete = hasSamePrefix(files, commitState.image, name, end);
  const expected = isBatchComplete ? commitState.state : (previousCommit?.state ?? new Map());
  const problem = describeDifference(await recoverFrom(files), expected);
  return problem === undefined ? undefined : `${name} cut at ${truncateOffset}: ${problem}`;
}

/** Whether the first bytes of the file are the same in both. */
export const hasSamePrefix = (a: LogImage, b: LogImage, name: string, end: number): boolean =>
  a
    .get(name)
    ?.subarray(0, end)
    .equals(b.get(name)?.subarray(0, end) ?? Buffer.alloc(0)) ?? false;

export type DamageVerdict =
  /** Everything is as acknowledged and nothing is reported. */
  | 'exact'
  /** Something is lost, and every group that lost something says so. */
  | 'reported'
  /** Nothing is lost, but damage is reported. */
  | 'false alarm'
  /** Rule 3. */
  | 'last batch cut'
  | { readonly violation: string };

const knownCommitIndex = ({ base, hardState }: GroupState): number => Math.max(base.index, hardState.commitIndex);

/** `bit` counts from the first bit of the file. */
export async function checkBitFlip(
  previousCommit: CommitState | undefined,
  commitState: CommitState,
  name: string,
  bit: number,
): Promise<DamageVerdict> {
  const damagedFile = Buffer.from(commitState.image.get(name) as Buffer);
  const byteOffset = bit >>> 3;
  damagedFile[byteOffset] = (damagedFile[byteOffset] as number) ^ (1 << (bit & 7));
  const wal = await recoverFrom(new Map(commitState.image).set(name, damagedFile));
  const last = lastBatch(commitState.image);
  const isInLastBatch = name === last.name && byteOffset >= last.start && byteOffset < last.end;
  const violation = (description: string): DamageVerdict => ({
    violation: `bit ${bit & 7} of byte ${byteOffset} of ${name}: ${description}`,
  });
  let [reportedGroups, groupsWithLoss, truncatedGroups, appliedGroups] = [wal.damage === undefined ? 0 : 1, 0, 0, 0];
  for (const shardId of new Set([...commitState.state.keys(), ...wal.recoveredGroups.keys()])) {
    const expectedState = commitState.state.get(shardId);
    const group = wal.recoveredGroups.get(shardId);
    const recoveredState = group === undefined ? undefined : stateOf(group);
    const isSame = isSameGroupState(recoveredState, expectedState);
    const isReported = group === undefined ? wal.damage !== undefined : group.damage !== undefined;
    if (isReported) {
      reportedGroups++;
      if (!isSame) groupsWithLoss++;
      continue;
    }
    const previousState = previousCommit?.state.get(shardId);
    if (isSame) {
      if (!isSameGroupState(expectedState, previousState)) appliedGroups++;
      continue;
    }
    if (!isInLastBatch || !isSameGroupState(recoveredState, previousState)) {
      return violation(
        `shard ${shardId} reads back as ${recoveredState === undefined ? 'nothing' : describeGroup(recoveredState)}`,
      );
    }
    if (recoveredState !== undefined && lastIndexOf(recoveredState) < knownCommitIndex(recoveredState)) {
      return violation(`shard ${shardId} lost entries that the log knows to be committed`);
    }
    truncatedGroups++;
  }
  if (truncatedGroups > 0 && appliedGroups > 0) return violation('a part of the last batch is there');
  if (truncatedGroups > 0) return 'last batch cut';
  if (reportedGroups === 0) return 'exact';
  return groupsWithLoss > 0 ? 'reported' : 'false alarm';
}
