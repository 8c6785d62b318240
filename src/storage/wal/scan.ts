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
  recordSeed,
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
  readonly headerReadable: boolean;
};

type Batch = { readonly number: number; readonly records: DecodedRecord[]; readonly next: number };

function readBatch(bytes: Buffer, at: number, { from: minNumber, isNumbered }: SegmentHeader): Batch | undefined {
  const header = decodeBatchHeader(bytes, at);
  if (header === undefined || header.number < minNumber) return undefined;
  const seed = isNumbered ? recordSeed(header.number) : 0;
  const next = at + batchHeaderBytes + header.bytes;
  if (next > bytes.length) return undefined;
  const records: DecodedRecord[] = [];
  let from = at + batchHeaderBytes;
  while (from < next) {
    const decoded = decodeRecord(bytes, from, next, seed);
    if (decoded === undefined) return undefined;
    records.push(decoded.record);
    from = decoded.next;
  }
  return records.length === header.records ? { number: header.number, records, next } : undefined;
}

/** The highest batch number in any valid header from offset `from` on, or 0 if there is none. */
function newestBatch(bytes: Buffer, from: number): number {
  let newest = 0;
  const magic = Buffer.from('BTCH', 'latin1');
  for (let at = bytes.indexOf(magic, from); at >= 0; at = bytes.indexOf(magic, at + 1)) {
    const header = decodeBatchHeader(bytes, at);
    if (header !== undefined) newest = Math.max(newest, header.number);
  }
  return newest;
}

/**
 * Classifies non-zero bytes after the last readable batch. `newest` is the highest batch number found in them, and
 * `torn` is the number that the next batch would have.
 */
function classifyTail(newest: number, torn: number, { from }: SegmentHeader): SegmentScan['tail'] {
  if (newest > torn) return 'damaged';
  // A recycled file always has stale bytes after its last batch, so they do not indicate a torn write.
  return from > 0 && newest < torn ? 'clean' : 'torn';
}

const zeros = Buffer.alloc(64 * 1024);

/** Preallocated segments are mostly zeros, so this compares large pieces in native code. */
function isZero(bytes: Buffer): boolean {
  for (let at = 0; at < bytes.length; at += zeros.length) {
    const piece = bytes.subarray(at, at + zeros.length);
    if (zeros.compare(piece, 0, piece.length, 0, piece.length) !== 0) return false;
  }
  return true;
}

/**
 * `previousNumber` is the number of the last batch read before this segment. Batch numbers are consecutive, but a
 * segment after a gap is still read: only its records show which replicas were recreated since the damage.
 */
export function scanSegment(bytes: Buffer, sequence: number, previousNumber: number | undefined): SegmentScan {
  const header = decodeSegmentHeader(bytes);
  const headerReadable = header?.sequence === sequence;
  if (header === undefined || !headerReadable) {
    // If the rest is all zeros, the crash happened while the segment was being created, before any batch.
    const isEmpty = isZero(bytes.subarray(segmentHeaderBytes));
    return { batches: [], validEnd: 0, tail: isEmpty ? 'torn' : 'damaged', followsGap: false, headerReadable };
  }
  const batches: { number: number; records: DecodedRecord[] }[] = [];
  let at = header.bytes;
  let last = previousNumber;
  let batch = readBatch(bytes, at, header);
  const followsGap = batch !== undefined && last !== undefined && batch.number > last + 1;
  while (batch !== undefined) {
    const isNext = last === undefined || batch.number === last + 1 || (batches.length === 0 && followsGap);
    // An intact batch with the wrong number cannot be a torn write.
    if (!isNext) return { batches, validEnd: at, tail: 'damaged', followsGap, headerReadable };
    batches.push(batch);
    last = batch.number;
    at = batch.next;
    batch = readBatch(bytes, at, header);
  }
  if (isZero(bytes.subarray(at))) return { batches, validEnd: at, tail: 'clean', followsGap, headerReadable };
  // The unreadable batch would have the next number. A batch with a higher number proves that it was once complete.
  const torn = last === undefined ? Math.max(header.from, decodeBatchHeader(bytes, at)?.number ?? 0) : last + 1;
  return {
    batches,
    validEnd: at,
    tail: classifyTail(newestBatch(bytes, at), torn, header),
    followsGap,
    headerReadable,
  };
}
