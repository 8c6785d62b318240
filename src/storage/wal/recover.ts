/**
 * Crash recovery of the log: reads every segment in order, classifies tails and gaps, and truncates a torn,
 * unacknowledged write.
 */
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { emptyBytes, RingraftError, type ShardId } from '../../base/index.js';
import type { Disk } from './disk.js';
import { loadEntries, type ScannedSegment } from './entry-loader.js';
import { WalReplay } from './replay.js';
import { scanSegment } from './scan.js';
import type { RecoveredGroup } from './types.js';

const segmentNamePattern = /^wal-([0-9a-f]{16})\.log$/;
const spareNamePattern = /^spare-[0-9a-f]{16}\.log$/;
const damageAdvice = 'the affected replicas are rebuilt if other nodes have their data. Check the disk';
const toHex = (sequence: number): string => sequence.toString(16).padStart(16, '0');

export const segmentPath = (directory: string, sequence: number): string =>
  join(directory, `wal-${toHex(sequence)}.log`);

/** The path of a segment file that recovery does not need. It waits to be recycled, or for a reader. */
export const sparePath = (directory: string, sequence: number): string =>
  join(directory, `spare-${toHex(sequence)}.log`);

export type RecoveredSegment = {
  readonly sequence: number;
  readonly path: string;
  readonly bytes: number;
  /** Whether part of the segment is unreadable. Such a file is kept for inspection once no group needs it. */
  readonly isDamaged: boolean;
};

export type WalRecovery = {
  readonly groups: ReadonlyMap<ShardId, RecoveredGroup>;
  /** Describes the unreadable part of the log, if any. */
  readonly damage: string | undefined;
  /** The segments in use, in ascending order. */
  readonly segments: readonly RecoveredSegment[];
  readonly nextSequence: number;
  readonly nextBatchNumber: number;
  /** What recovery found and did, for the operator. */
  readonly notes: readonly string[];
  /** For each shard, the segment of the oldest record that its group needs. */
  readonly oldestSegmentByShard: ReadonlyMap<ShardId, number>;
};

export async function recoverWal(disk: Disk, directory: string): Promise<WalRecovery> {
  const sequences = await listSegments(disk, directory);
  const replay = new WalReplay();
  const notes: string[] = [];
  const keptSegments: RecoveredSegment[] = [];
  const oldestSegmentByShard = new Map<ShardId, number>();
  const { scannedSegments, lastBatchNumber } = await scanSegments(disk, directory, sequences);
  // A preallocated segment at the end holds nothing yet. An empty segment before used ones was skipped, because the
  // first write after a start was too large for it. It is kept, since segment numbers must have no gaps.
  const isUnused = ({ scan }: ScannedSegment): boolean =>
    scan.batches.length === 0 && (scan.isHeaderValid ? scan.tail === 'clean' : scan.tail === 'torn');
  const usedCount = scannedSegments.findLastIndex((segment) => !isUnused(segment)) + 1;
  const usedSegments = scannedSegments.slice(0, usedCount);
  for (const [i, { sequence, path, scan }] of usedSegments.entries()) {
    const previousSegment = usedSegments[i - 1];
    if (previousSegment !== undefined && previousSegment.sequence + 1 !== sequence) {
      notes.push(`log segments between ${previousSegment.sequence} and ${sequence} are missing; ${damageAdvice}`);
      replay.markDamaged(`segments of the log between ${previousSegment.sequence} and ${sequence} are missing`);
    }
    if (scan.followsGap) {
      notes.push(`log batches before ${path} are missing; ${damageAdvice}`);
      replay.markDamaged(`batches of the log before segment ${sequence} are missing`);
    }
    for (const { records } of scan.batches) {
      for (const record of records) {
        replay.apply(record);
        if (!oldestSegmentByShard.has(record.shardId)) oldestSegmentByShard.set(record.shardId, sequence);
      }
    }
    const isLast = i === usedSegments.length - 1;
    if (scan.tail === 'torn' && isLast && scan.batches.length === 0) {
      // If only truncated, the segment would be empty, and the next start would delete it and leave a gap in the
      // numbers.
      notes.push(`deleted ${path}, which contained only a torn write from a crash; no action is required`);
      await disk.remove(path);
      usedSegments.pop();
      break;
    }
    if (scan.tail === 'torn' && isLast && scan.isHeaderValid) {
      notes.push(`truncated a torn write in ${path} at byte ${scan.validEnd}, left by a crash; no action is required`);
      const file = await disk.open(path);
      await file.truncate(scan.validEnd);
      await file.close();
    } else if (scan.tail !== 'clean') {
      notes.push(`${path} is unreadable from byte ${scan.validEnd}; the file is left unchanged, and ${damageAdvice}`);
      replay.markDamaged(`log segment ${sequence} is unreadable from byte ${scan.validEnd}`);
    }
    const isDamaged = scan.tail !== 'clean' && !(scan.tail === 'torn' && isLast);
    keptSegments.push({ sequence, path, bytes: scan.validEnd, isDamaged });
  }
  for (const { path } of scannedSegments.slice(usedCount)) await disk.remove(path);
  const nextSequence = (sequences[sequences.length - 1] ?? 0) + 1;
  if (nextSequence > Number.MAX_SAFE_INTEGER)
    throw new RingraftError('CORRUPT', 'the write-ahead log has an invalid segment number');
  return {
    groups: await loadEntries(disk, usedSegments, replay.result()),
    damage: replay.damage,
    segments: keptSegments,
    // The number of an unused segment is used again, so that the numbers have no gaps.
    nextSequence: (usedSegments[usedSegments.length - 1]?.sequence ?? 0) + 1,
    nextBatchNumber: (lastBatchNumber ?? 0) + 1,
    notes,
    oldestSegmentByShard,
  };
}

/** Returns the numbers of the segments in ascending order. It also creates the directory and removes spare files. */
async function listSegments(disk: Disk, directory: string): Promise<readonly number[]> {
  await disk.makeDirectory(directory);
  const files = await disk.list(directory);
  for (const name of files.filter((fileName) => spareNamePattern.test(fileName)))
    await disk.remove(join(directory, name));
  const names = files.filter((name) => segmentNamePattern.test(name));
  return names.map((name) => Number.parseInt(segmentNamePattern.exec(name)?.[1] ?? '', 16)).sort((a, b) => a - b);
}

/** All segments share one buffer, so the data of their entries is not valid before `loadEntries`. */
async function scanSegments(disk: Disk, directory: string, sequences: readonly number[]) {
  let lastBatchNumber: number | undefined;
  const scannedSegments: ScannedSegment[] = [];
  let buffer = emptyBytes;
  for (const sequence of sequences) {
    const path = segmentPath(directory, sequence);
    const file = await disk.open(path);
    const sizeBytes = await file.sizeBytes();
    if (sizeBytes > buffer.length) buffer = Buffer.allocUnsafeSlow(sizeBytes);
    const bytes = await file.read(0, sizeBytes, buffer);
    await file.close();
    const scan = scanSegment(bytes, sequence, lastBatchNumber);
    lastBatchNumber = scan.batches[scan.batches.length - 1]?.number ?? lastBatchNumber;
    const memory = bytes.subarray(0, scan.validEnd);
    scannedSegments.push({ sequence, path, scan, memory, checksum: crc32(memory) });
  }
  return { scannedSegments, lastBatchNumber };
}
