/**
 * Reads the entries of one group and term back from the segments of the open log, in order. It scans the log from the
 * position at which it was created, so appends need no index.
 *
 * Invariants:
 * 1. The segments from `sequence` on stay on disk until the reader is closed.
 * 2. Every returned record has a valid checksum. The records of other groups are skipped unverified: damage that hides a
 *    record of this group shows as a gap in the indexes.
 */
import { assert, RingraftError, type ShardId } from '../../base/index.js';
import type { RaftEntry } from '../../raft/index.js';
import {
  batchHeaderBytes,
  decodeBatchHeader,
  decodeRecord,
  peekRecord,
  recordCrcSeed,
  recordHeaderBytes,
  segmentHeaderBytes,
} from './record.js';
import type { WalSegments } from './segments.js';
import type { LogReader } from './types.js';

export type LogPosition = { readonly sequence: number; readonly offset: number };

/** All entries after `lastIndex` lie at or after this position. */
type Bookmark = LogPosition & { readonly lastIndex: number };

export class SegmentReader implements LogReader {
  sequence: number;
  private offset: number;
  /** The batch that is being read. At or after its end, a batch header comes next. */
  private batch = { end: 0, seed: 0 };
  /** The size of the next record, if it did not fit in the last read. */
  private nextRecordBytes = 0;
  /** At most one for each segment after the current one, in ascending order. */
  private readonly bookmarks: Bookmark[] = [];

  constructor(
    private readonly segments: WalSegments,
    private readonly durableEnd: () => LogPosition,
    private readonly shardId: ShardId,
    private readonly term: number,
  ) {
    ({ sequence: this.sequence, offset: this.offset } = durableEnd());
    segments.addReader(this);
  }

  close(): void {
    this.segments.removeReader(this);
  }

  skipTo(index: number, lastIndex: number): void {
    const bookmarks = this.bookmarks;
    const endPosition = this.durableEnd();
    if (endPosition.sequence > (bookmarks.at(-1) ?? this).sequence) bookmarks.push({ ...endPosition, lastIndex });
    while (bookmarks[0] !== undefined && bookmarks[0].lastIndex <= index) {
      const bookmark = bookmarks.shift() as Bookmark;
      if (bookmark.sequence > this.sequence) this.moveTo(bookmark);
    }
  }

  private moveTo({ sequence, offset }: LogPosition): void {
    assert(sequence > this.sequence, 'a reader only moves forward, because earlier segments may be gone');
    this.sequence = sequence;
    this.offset = offset;
    this.batch = { end: 0, seed: 0 };
    this.nextRecordBytes = 0;
    void this.segments.removeUnneededRetained();
  }

  async read(fromIndex: number, maxBytes: number): Promise<readonly RaftEntry[]> {
    const { segments, sequence, offset } = this;
    const endPosition = this.durableEnd();
    const remainingBytes =
      (sequence === endPosition.sequence ? endPosition.offset : segments.sizeOf(sequence)) - offset;
    if (remainingBytes === 0 && sequence < endPosition.sequence) {
      this.moveTo({ sequence: sequence + 1, offset: segmentHeaderBytes });
      return [];
    }
    const length = Math.min(remainingBytes, Math.max(maxBytes, this.nextRecordBytes, batchHeaderBytes));
    const neededBytes = this.nextRecordBytes;
    const entries = length > 0 ? this.parse(await segments.read(sequence, offset, length), fromIndex) : [];
    if (this.offset === offset && this.nextRecordBytes <= neededBytes)
      throw this.corruptionError(`entry ${fromIndex} is missing`);
    return entries;
  }

  /** Consumes the complete headers and records of a page that begins at `offset`. */
  private parse(page: Buffer, fromIndex: number): readonly RaftEntry[] {
    const start = this.offset;
    const entries: RaftEntry[] = [];
    this.nextRecordBytes = 0;
    for (;;) {
      const offset = this.offset - start;
      const isBetweenBatches = this.offset >= this.batch.end;
      if (offset + (isBetweenBatches ? batchHeaderBytes : recordHeaderBytes) > page.length) return entries;
      if (isBetweenBatches) {
        this.enterBatch(page, offset);
        continue;
      }
      const { shardId, bytes } = peekRecord(page, offset);
      if (this.offset + bytes > this.batch.end) throw this.corruptionError('a record exceeds its batch');
      if (shardId === this.shardId) {
        if (offset + bytes > page.length) {
          this.nextRecordBytes = bytes;
          return entries;
        }
        this.collectEntries(page.subarray(offset, offset + bytes), fromIndex, entries);
      }
      this.offset += bytes;
    }
  }

  private enterBatch(page: Buffer, offset: number): void {
    const header = decodeBatchHeader(page, offset);
    if (header === undefined) throw this.corruptionError('a batch header is invalid');
    this.offset += batchHeaderBytes;
    this.batch = { end: this.offset + header.bytes, seed: recordCrcSeed(header.number) };
  }

  /** Adds the record's entries to `entries`, which begin at index `from`. */
  private collectEntries(bytes: Buffer, fromIndex: number, entries: RaftEntry[]): void {
    // The record is copied, or its entries would keep the whole page in memory.
    const record = decodeRecord(Buffer.from(bytes), 0, bytes.length, this.batch.seed)?.record;
    if (record === undefined) throw this.corruptionError('a record has a wrong checksum');
    if (record.type !== 'Entries') return;
    for (const entry of record.entries) {
      const nextIndex = fromIndex + entries.length;
      if (entry.term !== this.term || entry.index < nextIndex) continue;
      if (entry.index > nextIndex) throw this.corruptionError(`entry ${nextIndex} is missing`);
      entries.push(entry);
    }
  }

  private corruptionError(problem: string): RingraftError {
    return new RingraftError('CORRUPT', `log segment ${this.sequence} is damaged at byte ${this.offset}: ${problem}`);
  }
}
