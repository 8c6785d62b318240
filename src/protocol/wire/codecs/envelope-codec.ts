/**
 * Envelopes carry the Raft messages of many groups from one node to another in one payload. Decoded entry data are
 * views of the input.
 *
 * Invariant: an envelope ends with a checksum of all preceding bytes. Raft tolerates lost messages but not corrupted
 * ones, and a client library can corrupt them by interleaving two byte streams.
 */
import { crc32 } from 'node:zlib';
import { type NodeId, RingraftError, type ShardId } from '../../../base/index.js';
import type { RaftMessage } from '../../../raft/index.js';
import { type EnvelopeOf, type RaftMessageFields, readEnvelope, WireWriter, writeEnvelope } from '../../proto/index.js';
import { fieldsOfMessage, messageOfFields } from './raft-message-fields.js';

export type EnvelopeItem = { readonly shardId: ShardId; readonly message: RaftMessage };
export type Envelope = EnvelopeOf<EnvelopeItem>;

/** The sender's disk speed. Only some envelopes carry it. */
export type DiskReport = Pick<Envelope, 'diskWriteMs' | 'diskState'>;

export const DiskState = { Untold: 0, Well: 1, Slow: 2, Stalled: 3 } as const;
const emptyDiskReport: DiskReport = { diskWriteMs: 0, diskState: DiskState.Untold };

/** Counters that reveal a disk that was rolled back (see raft.proto). 0: not sent. */
export type LogCounters = Pick<Envelope, 'logMark' | 'heardLogMark' | 'earlierLogMark'>;
const noLogMarks: LogCounters = { logMark: 0, heardLogMark: 0, earlierLogMark: 0 };

/** The start ids of the sender and the receiver (see raft.proto). 0: not sent. */
export type EnvelopeStarts = Pick<Envelope, 'fromStart' | 'toStart'>;
const noStarts: EnvelopeStarts = { fromStart: 0, toStart: 0 };

/** Upper bounds for the tags and numeric fields of one message, and of one entry in it. */
const messageOverheadBytes = 96;
const entryOverheadBytes = 24;

/** An upper bound for the bytes that an item adds to an envelope. */
export function envelopeItemBytes({ message }: EnvelopeItem): number {
  if (message.type !== 'AppendRequest') return messageOverheadBytes;
  let bytes = messageOverheadBytes;
  for (const entry of message.entries) bytes += entry.data.length + entryOverheadBytes;
  return bytes;
}

/** Entry data of at least this size are not copied into the envelope's buffer. */
const minZeroCopyBytes = 4096;

function addZeroCopyBytes(sum: number, { message }: EnvelopeItem): number {
  let bytes = sum;
  if (message.type !== 'AppendRequest') return bytes;
  for (const { data } of message.entries) if (data.length >= minZeroCopyBytes) bytes += data.length;
  return bytes;
}

const fieldsOfItem = ({ shardId, message }: EnvelopeItem): RaftMessageFields => fieldsOfMessage(shardId, message);

function itemOfFields(fields: RaftMessageFields): EnvelopeItem | undefined {
  const message = messageOfFields(fields);
  return message && { shardId: fields.shard, message };
}

/**
 * Encodes an envelope as consecutive buffers. The data of each large entry is a buffer of its own, which avoids a copy.
 */
export function encodeEnvelopeChunks(
  fromNode: NodeId,
  fromIncarnation: number,
  toIncarnation: number,
  items: readonly EnvelopeItem[],
  { diskWriteMs, diskState }: DiskReport = emptyDiskReport,
  { logMark, heardLogMark, earlierLogMark }: LogCounters = noLogMarks,
  { fromStart, toStart }: EnvelopeStarts = noStarts,
): readonly Buffer[] {
  const zeroCopyBytes = items.reduce(addZeroCopyBytes, 0);
  const writer = writeEnvelope(
    {
      fromNode,
      fromIncarnation,
      toIncarnation,
      items,
      diskWriteMs,
      diskState,
      logMark,
      heardLogMark,
      earlierLogMark,
      fromStart,
      toStart,
    },
    (size) => new WireWriter(Buffer.allocUnsafe(size - zeroCopyBytes + 1 + checksumBytes), minZeroCopyBytes),
    fieldsOfItem,
  );
  writer.varint(checksumTag);
  writer.fixed32(writer.writtenPieces.reduce(addToChecksum, 0));
  const envelopeBuffer = writer.finish();
  return zeroCopyBytes === 0 ? [envelopeBuffer] : writer.writtenPieces;
}

const addToChecksum = (crc: number, chunk: Buffer): number => crc32(chunk, crc);

/** The checksum is protobuf field 15, a `fixed32`. */
const checksumTag = (15 << 3) | 5;
const checksumBytes = 4;
/** The CRC-32 of any bytes that end with their own CRC-32, least significant byte first. */
const crcResidue = 0x2144df1c;

function hasValidChecksum(payload: Buffer): boolean {
  const checksumOffset = payload.length - checksumBytes;
  if (checksumOffset < 1 || payload[checksumOffset - 1] !== checksumTag) return false;
  return crc32(payload) === crcResidue;
}

/** Throws BAD_REQUEST for a malformed or corrupted envelope. Skips messages of unknown types. */
export function decodeEnvelope(payload: Buffer): Envelope {
  if (!hasValidChecksum(payload))
    throw new RingraftError('BAD_REQUEST', 'malformed Raft message: the checksum does not match');
  return readEnvelope(payload, itemOfFields);
}
