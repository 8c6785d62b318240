/**
 * Loads the data of the entries that a recovery has found to be needed. Most of a log is released entries, and the whole
 * may not fit into the memory limit. So recovery reads all segments into one buffer, each over the one before, and this
 * second pass reads again those that hold needed entries.
 *
 * Invariant: no returned entry shares memory with a segment.
 */
import { crc32 } from 'node:zlib';
import { RingraftError, type ShardId } from '../../base/index.js';
import type { RaftEntry } from '../../raft/index.js';
import type { Disk } from './disk.js';
import type { SegmentScan } from './scan.js';
import type { RecoveredGroup } from './types.js';

export type ScannedSegment = {
  readonly sequence: number;
  readonly path: string;
  /** The data of its entries points into `memory`. */
  readonly scan: SegmentScan;
  /** Where the segment's readable batches were read to. Later segments have overwritten it. */
  readonly memory: Buffer;
  /** The CRC-32 of `memory` when it was scanned. */
  readonly checksum: number;
};

/** More than the replicas of a node keep of their applied entries: together, and each at least. */
const tailBytes = 16 * 1024 * 1024;
const minTailBytesPerGroup = 256 * 1024;

type RecoveredGroups = ReadonlyMap<ShardId, RecoveredGroup>;

/** Returns the groups with valid data in their entries. Rejects with CORRUPT if a segment differs from its scan. */
export async function loadEntries(
  disk: Disk,
  segments: readonly ScannedSegment[],
  groups: RecoveredGroups,
): Promise<RecoveredGroups> {
  const copies = new Map<RaftEntry, RaftEntry>();
  const neededEntries = new Set([...groups.values()].flatMap(({ entries }) => entries));
  const tailEntries = tailEntriesOf(groups);
  for (const segment of segments) {
    const entries = entriesIn(segment.scan).filter((entry) => neededEntries.has(entry));
    if (entries.length === 0) continue;
    await readAgain(disk, segment);
    // The C library does not return small allocations to the system, so entries that are soon discarded share a large one.
    const sharedMemory = Buffer.concat(entries.flatMap((entry) => (tailEntries.has(entry) ? [] : [entry.data])));
    let offset = 0;
    for (const entry of entries) {
      const isTail = tailEntries.has(entry);
      const data = isTail ? Buffer.from(entry.data) : sharedMemory.subarray(offset, offset + entry.data.length);
      if (!isTail) offset += data.length;
      copies.set(entry, { ...entry, data });
    }
  }
  return new Map(
    Array.from(groups, ([shardId, group]) => [
      shardId,
      { ...group, entries: group.entries.map((entry) => copies.get(entry) as RaftEntry) },
    ]),
  );
}

/** The last entries of each group. An idle replica keeps them indefinitely, so they must keep no other entries alive. */
function tailEntriesOf(groups: RecoveredGroups): ReadonlySet<RaftEntry> {
  const tailEntries = new Set<RaftEntry>();
  for (const { entries } of groups.values()) {
    let remainingBytes = Math.max(minTailBytesPerGroup, tailBytes / groups.size);
    for (let i = entries.length - 1; i >= 0 && remainingBytes >= 0; i--) {
      const entry = entries[i] as RaftEntry;
      tailEntries.add(entry);
      remainingBytes -= entry.data.length;
    }
  }
  return tailEntries;
}

const entriesIn = ({ batches }: SegmentScan): readonly RaftEntry[] =>
  batches.flatMap(({ records }) => records.flatMap((record) => (record.type === 'Entries' ? record.entries : [])));

/** Makes the data of the segment's entries valid, until the next segment is read. */
async function readAgain(disk: Disk, { path, memory, checksum }: ScannedSegment): Promise<void> {
  const file = await disk.open(path);
  const bytes = await file.read(0, memory.length, memory);
  await file.close();
  if (bytes.buffer !== memory.buffer) bytes.copy(memory);
  if (crc32(memory) !== checksum)
    throw new RingraftError('CORRUPT', `two reads of ${path} returned different data. Check the disk`);
}
