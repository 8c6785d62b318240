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
import { writeU48 } from '../records/numbers.js';
import { clientIdBytes } from '../records/remembered-keys.js';
import { maxOutcomeBytes, type Outcome, outcomeBytesOf, readOutcome, writeOutcome } from './outcome.js';
import type { SessionTable } from './sessions.js';

const headBytes = 8;
const touchBytes = clientIdBytes + 6;
const countBytes = 4;

export type SessionTouch = { readonly clientId: string; readonly ackedBelow: number };

export class OutcomeRecord {
  private bytes = emptyBytes;
  private end = 0;
  /** Offsets within the entry that is being written. */
  private touchesAt = 0;
  private countAt = 0;
  private count = 0;
  /** The space reserved for the outcomes of that entry. */
  private reservedBytes = 0;
  /** The index of the last entry in the record. */
  private lastIndex = 0;
  /** The size of the previous record, which is the initial capacity of the next one. */
  private previousBytes = 0;

  /** The bytes written since the last `take`. */
  get size(): number {
    return this.end;
  }

  /**
   * Starts an entry with its session time, the sessions that it touches, and the maximum number of outcomes to follow.
   */
  begin(timeMs: number, touched: readonly SessionTouch[], maxOutcomes: number): void {
    const headEnd = headBytes + touched.length * touchBytes + countBytes;
    this.reservedBytes = maxOutcomes * (clientIdBytes + maxOutcomeBytes);
    this.reserve(headEnd + this.reservedBytes);
    const { bytes } = this;
    let at = bytes.writeUInt16BE(touched.length, writeU48(bytes, timeMs, this.end));
    this.touchesAt = at;
    for (const { clientId, ackedBelow } of touched) {
      at += bytes.write(clientId, at, clientIdBytes, 'latin1');
      at = writeU48(bytes, ackedBelow, at);
    }
    this.countAt = at;
    this.count = 0;
    this.end = at + countBytes;
  }

  /** Adds the outcome of a write. `place` is the index of its session among those passed to `begin`. */
  add(place: number, sequence: number, outcome: Outcome): void {
    // `begin` reserved space only for outcomes without an old value.
    const { oldValue } = outcome;
    if (oldValue !== undefined) this.reserve(clientIdBytes + outcomeBytesOf(outcome) + this.reservedBytes);
    const { bytes } = this;
    const from = this.touchesAt + place * touchBytes;
    for (let at = 0; at < clientIdBytes; at++) bytes[this.end + at] = bytes[from + at] as number;
    this.end = writeOutcome(bytes, this.end + clientIdBytes, sequence, outcome);
    this.count++;
  }

  finish(index: number): void {
    this.bytes.writeUInt32BE(this.count, this.countAt);
    this.lastIndex = index;
  }

  private reserve(more: number): void {
    if (this.end + more <= this.bytes.length) return;
    const larger = Buffer.allocUnsafe(Math.max(this.previousBytes, 2 * this.bytes.length, this.end + more));
    this.bytes.copy(larger, 0, 0, this.end);
    this.bytes = larger;
  }

  /** Returns the record and the index of its last entry, and starts an empty one. Undefined if no entry was written. */
  take(): { readonly index: number; readonly bytes: Buffer } | undefined {
    if (this.end === 0) return undefined;
    const taken = { index: this.lastIndex, bytes: this.bytes.subarray(0, this.end) };
    this.previousBytes = this.end;
    this.clear();
    return taken;
  }

  clear(): void {
    this.bytes = emptyBytes;
    this.end = 0;
  }
}

/** Replays the entries of an `OutcomeRecord` on the session table, in order. */
export function replayOutcomes(table: SessionTable, record: Buffer): void {
  for (let at = 0; at < record.length; ) at = replayEntry(table, record, at);
}

function replayEntry(table: SessionTable, bytes: Buffer, start: number): number {
  const timeMs = bytes.readUIntBE(start, 6);
  const touched = bytes.readUInt16BE(start + 6);
  let at = start + 8;
  for (let i = 0; i < touched; i++, at += clientIdBytes + 6) {
    const clientId = bytes.toString('latin1', at, at + clientIdBytes);
    table.touch(clientId, bytes.readUIntBE(at + clientIdBytes, 6), timeMs);
    table.makeSpace(timeMs);
  }
  const count = bytes.readUInt32BE(at);
  at += 4;
  for (let i = 0; i < count; i++) {
    const session = table.find(bytes.toString('latin1', at, at + clientIdBytes));
    const from = at + clientIdBytes;
    const outcome = readOutcome(bytes, from);
    if (session !== undefined) table.remember(session, bytes.readUIntBE(from, 6), outcome);
    at = from + outcomeBytesOf(outcome);
  }
  return at;
}
