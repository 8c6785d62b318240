/**
 * Reads a segment and tells a torn write from corruption (docs/internals/data-format.md; "Protocol-Aware Recovery",
 * FAST'18).
 *
 * Only one write is ever in flight, so only the last batch of the log can be torn, and that batch was never
 * acknowledged. An unreadable batch that is followed by a later one is damage.
 */
import {
  batchHeaderBytes,
  type DecodedRecord,
  decodeBatchHeader,
  decodeRecord,
  decodeSegmentHeader,
  recordCrcSeed,
  type SegmentHeader,
  segmentHeaderBytes,
} from './record.js';

export type SegmentScan = {
  readonly batches: readonly { readonly number: number; readonly records: readonly DecodedRecord[] }[];
  /** The offset at which the last readable batch ends. */
  readonly validEnd: number;
  /** What follows the last readable batch: nothing, a torn write, or damage. */
  readonly tail: 'clean' | 'torn' | 'damaged';
  /** Whether batches between the previous segment and this one are missing, because they were in unreadable bytes. */
  readonly followsGap: boolean;
  /** Whether the segment header is valid. If it is not, nothing in the file can be trusted to belong here. */
  readonly isHeaderValid: boolean;
};

type ScannedBatch = { readonly number: number; readonly records: DecodedRecord[]; readonly nextOffset: number };

function readBatch(
  bytes: Buffer,
  offset: number,
  { minBatchNumber: minNumber, hasSeededChecksums }: SegmentHeader,
): ScannedBatch | undefined {
  const header = decodeBatchHeader(bytes, offset);
  if (header === undefined || header.number < minNumber) return undefined;
  const seed = hasSeededChecksums ? recordCrcSeed(header.number) : 0;
  const nextOffset = offset + batchHeaderBytes + header.bytes;
  if (nextOffset > bytes.length) return undefined;
  const records: DecodedRecord[] = [];
  let recordOffset = offset + batchHeaderBytes;
  while (recordOffset < nextOffset) {
    const decoded = decodeRecord(bytes, recordOffset, nextOffset, seed);
    if (decoded === undefined) return undefined;
    records.push(decoded.record);
    recordOffset = decoded.nextOffset;
  }
  return records.length === header.recordCount ? { number: header.number, records, nextOffset } : undefined;
}

/** The highest batch number in any valid header from offset `from` on, or 0 if there is none. */
function highestBatchNumber(bytes: Buffer, startOffset: number): number {
  let highestNumber = 0;
  const magic = Buffer.from('BTCH', 'latin1');
  for (let offset = bytes.indexOf(magic, startOffset); offset >= 0; offset = bytes.indexOf(magic, offset + 1)) {
    const header = decodeBatchHeader(bytes, offset);
    if (header !== undefined) highestNumber = Math.max(highestNumber, header.number);
  }
  return highestNumber;
}

/**
 * Classifies non-zero bytes after the last readable batch. `highestNumber` is the highest batch number found in them, and
 * `tornBatchNumber` is the number that the next batch would have.
 */
function classifyTail(
  highestNumber: number,
  tornBatchNumber: number,
  { minBatchNumber }: SegmentHeader,
): SegmentScan['tail'] {
  if (highestNumber > tornBatchNumber) return 'damaged';
  // A recycled file always has stale bytes after its last batch, so they do not indicate a torn write.
  return minBatchNumber > 0 && highestNumber < tornBatchNumber ? 'clean' : 'torn';
}

const zeros = Buffer.alloc(64 * 1024);

/** Preallocated segments are mostly zeros, so this compares large pieces in native code. */
function isZero(bytes: Buffer): boolean {
  for (let offset = 0; offset < bytes.length; offset += zeros.length) {
    const chunk = bytes.subarray(offset, offset + zeros.length);
    if (zeros.compare(chunk, 0, chunk.length, 0, chunk.length) !== 0) return false;
  }
  return true;
}

/**
 * `previousNumber` is the number of the last batch read before this segment. Batch numbers are consecutive, but a
 * segment after a gap is still read: only its records show which replicas were recreated since the damage.
 */
export function scanSegment(bytes: Buffer, sequence: number, previousNumber: number | undefined): SegmentScan {
  const header = decodeSegmentHeader(bytes);
  const isHeaderValid = header?.sequence === sequence;
  if (header === undefined || !isHeaderValid) {
    // If the rest is all zeros, the crash happened while the segment was being created, before any batch.
    const isEmpty = isZero(bytes.subarray(segmentHeaderBytes));
    return { batches: [], validEnd: 0, tail: isEmpty ? 'torn' : 'damaged', followsGap: false, isHeaderValid };
  }
  const batches: { number: number; records: DecodedRecord[] }[] = [];
  let offset = header.bytes;
  let lastBatchNumber = previousNumber;
  let batch = readBatch(bytes, offset, header);
  const followsGap = batch !== undefined && lastBatchNumber !== undefined && batch.number > lastBatchNumber + 1;
  while (batch !== undefined) {
    const isNext =
      lastBatchNumber === undefined || batch.number === lastBatchNumber + 1 || (batches.length === 0 && followsGap);
    // An intact batch with the wrong number cannot be a torn write.
    if (!isNext) return { batches, validEnd: offset, tail: 'damaged', followsGap, isHeaderValid };
    batches.push(batch);
    lastBatchNumber = batch.number;
    offset = batch.nextOffset;
    batch = readBatch(bytes, offset, header);
  }
  if (isZero(bytes.subarray(offset))) return { batches, validEnd: offset, tail: 'clean', followsGap, isHeaderValid };
  // The unreadable batch would have the next number. A batch with a higher number proves that it was once complete.
  const tornBatchNumber =
    lastBatchNumber === undefined
      ? Math.max(header.minBatchNumber, decodeBatchHeader(bytes, offset)?.number ?? 0)
      : lastBatchNumber + 1;
  return {
    batches,
    validEnd: offset,
    tail: classifyTail(highestBatchNumber(bytes, offset), tornBatchNumber, header),
    followsGap,
    isHeaderValid,
  };
}
