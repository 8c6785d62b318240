/**
 * The outcome record: the changes to a shard's sessions made by the entries of one engine batch, entry by entry
 * (docs/internals/data-format.md). Hot path: bytes are written as commands are applied, and nothing else is kept.
 *
 *   record = entry*
 *   entry  = session time:u48 count:u16 (client id, ackedBelow:u48)* count:u32 (client id, outcome)*
 *
 * Invariant: bytes returned by `take` belong to the engine, and are never written again.
 */
import { emptyBytes } from '../../../base/index.js';
import { clientIdBytes } from '../records/deduplication-keys.js';
import { writeU48 } from '../records/numbers.js';
import { maxOutcomeBytes, type Outcome, outcomeBytesOf, readSessionOutcome, writeOutcome } from './outcome.js';
import type { SessionTable } from './sessions.js';

const entryHeaderBytes = 8;
const sessionTouchBytes = clientIdBytes + 6;
const countBytes = 4;

export type SessionTouch = { readonly clientId: string; readonly ackedBelow: number };

export class OutcomeRecord {
  private bytes = emptyBytes;
  private endOffset = 0;
  /** Offsets within the entry that is being written. */
  private touchesOffset = 0;
  private countOffset = 0;
  private outcomeCount = 0;
  /** The space reserved for the outcomes of that entry. */
  private reservedBytes = 0;
  /** The index of the last entry in the record. */
  private lastIndex = 0;
  /** The size of the previous record, which is the initial capacity of the next one. */
  private previousRecordBytes = 0;

  /** The bytes written since the last `take`. */
  get size(): number {
    return this.endOffset;
  }

  /**
   * Starts an entry with its session time, the sessions that it touches, and the maximum number of outcomes to follow.
   */
  beginEntry(timeMs: number, touches: readonly SessionTouch[], maxOutcomes: number): void {
    const headerBytes = entryHeaderBytes + touches.length * sessionTouchBytes + countBytes;
    this.reservedBytes = maxOutcomes * (clientIdBytes + maxOutcomeBytes);
    this.reserve(headerBytes + this.reservedBytes);
    const { bytes } = this;
    let offset = bytes.writeUInt16BE(touches.length, writeU48(bytes, timeMs, this.endOffset));
    this.touchesOffset = offset;
    for (const { clientId, ackedBelow } of touches) {
      offset += bytes.write(clientId, offset, clientIdBytes, 'latin1');
      offset = writeU48(bytes, ackedBelow, offset);
    }
    this.countOffset = offset;
    this.outcomeCount = 0;
    this.endOffset = offset + countBytes;
  }

  /** Adds the outcome of a write. `sessionIndex` is the index of its session among those passed to `beginEntry`. */
  add(sessionIndex: number, sequence: number, outcome: Outcome): void {
    // `beginEntry` reserved space only for outcomes without an old value or an origin.
    if (outcome.oldValue !== undefined || outcome.origin !== undefined)
      this.reserve(clientIdBytes + outcomeBytesOf(outcome) + this.reservedBytes);
    const { bytes } = this;
    const sourceOffset = this.touchesOffset + sessionIndex * sessionTouchBytes;
    for (let i = 0; i < clientIdBytes; i++) bytes[this.endOffset + i] = bytes[sourceOffset + i] as number;
    this.endOffset = writeOutcome(bytes, this.endOffset + clientIdBytes, sequence, outcome);
    this.outcomeCount++;
  }

  finishEntry(index: number): void {
    this.bytes.writeUInt32BE(this.outcomeCount, this.countOffset);
    this.lastIndex = index;
  }

  private reserve(extraBytes: number): void {
    if (this.endOffset + extraBytes <= this.bytes.length) return;
    const grownBuffer = Buffer.allocUnsafe(
      Math.max(this.previousRecordBytes, 2 * this.bytes.length, this.endOffset + extraBytes),
    );
    this.bytes.copy(grownBuffer, 0, 0, this.endOffset);
    this.bytes = grownBuffer;
  }

  /** Returns the record and the index of its last entry, and starts an empty one. Undefined if no entry was written. */
  take(): { readonly index: number; readonly bytes: Buffer } | undefined {
    if (this.endOffset === 0) return undefined;
    const record = { index: this.lastIndex, bytes: this.bytes.subarray(0, this.endOffset) };
    this.previousRecordBytes = this.endOffset;
    this.clear();
    return record;
  }

  clear(): void {
    this.bytes = emptyBytes;
    this.endOffset = 0;
  }
}

/**
 * Replays the entries of an `OutcomeRecord` on the session table, in order. It evicts sessions when `EntryDeduplicator`
 * does: after each entry if outcomes are durable, and otherwise after each session.
 */
export function replayOutcomes(table: SessionTable, record: Buffer, hasDurableOutcomes: boolean): void {
  for (let offset = 0; offset < record.length;) offset = replayEntry(table, record, offset, hasDurableOutcomes);
}

function replayEntry(table: SessionTable, bytes: Buffer, start: number, hasDurableOutcomes: boolean): number {
  const timeMs = bytes.readUIntBE(start, 6);
  const touchCount = bytes.readUInt16BE(start + 6);
  let offset = start + 8;
  for (let i = 0; i < touchCount; i++, offset += clientIdBytes + 6) {
    const clientId = bytes.toString('latin1', offset, offset + clientIdBytes);
    table.touch(clientId, bytes.readUIntBE(offset + clientIdBytes, 6), timeMs);
    if (!hasDurableOutcomes) table.evictSessions(timeMs);
  }
  const outcomeCount = bytes.readUInt32BE(offset);
  offset += 4;
  for (let i = 0; i < outcomeCount; i++) {
    const session = table.find(bytes.toString('latin1', offset, offset + clientIdBytes));
    const sourceOffset = offset + clientIdBytes;
    const outcome = readSessionOutcome(bytes, sourceOffset);
    if (session !== undefined) table.remember(session, bytes.readUIntBE(sourceOffset, 6), outcome);
    offset = sourceOffset + outcomeBytesOf(outcome);
  }
  table.evictSessions(timeMs);
  return offset;
}
