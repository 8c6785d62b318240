/**
 * Client sessions: what became of each client's writes, so that a repeated one takes effect once (thesis §6.3).
 *
 * Invariants:
 * 1. Everything here follows from the log alone (its order, its time stamps), so replicas agree. Time here is the shard's
 *    session time, which a leader's wrong clock cannot drive ahead.
 * 2. A sequence below the session's `ackedBelow` is never applied: its client has its answer and will not ask again, so
 *    it is a stale copy of a message.
 * 3. Bounded: sessions by number and idle time, remembered outcomes by number a session. An outcome that must go takes
 *    `ackedBelow` with it: its repetition is refused, never applied again.
 * 4. Who is told of sessions that go for want of room keeps them (`write-memory.ts`); by the rules of the first feature level they
 *    are forgotten.
 */
import { lowerBound } from '../../../base/index.js';
import { codeNumber } from '../../../protocol/wire/index.js';
import { writeU48 } from '../records/numbers.js';
import { clientIdBytes } from '../records/remembered-keys.js';
import { type Outcome, outcomeBytesOf, readOutcome, writeOutcome } from './outcome.js';

export type SessionLimits = { readonly maxSessions: number; readonly maxOutcomes: number; readonly idleMs: number };

export const defaultSessionLimits: SessionLimits = { maxSessions: 10_000, maxOutcomes: 4096, idleMs: 3_600_000 };

export const expiredOutcome: Outcome = { code: codeNumber('SESSION_EXPIRED'), revision: 0, found: false };

/** Apart from its caller, which then makes no closure for what it almost always finds at the end. */
const firstFrom = (sequences: readonly number[], sequence: number): number =>
  lowerBound(sequences, (other) => other < sequence);

const sessionHeadBytes = clientIdBytes + 16;

/** What became of one client's writes. Hot: arrays in the order of sequences, which is nearly that of arrival. */
export class Session {
  ackedBelow = 0;
  private readonly sequences: number[] = [];
  private readonly outcomes: Outcome[] = [];

  constructor(
    readonly clientId: string,
    public lastUsedMs: number,
  ) {}

  /** The client has its answers to what is below. */
  acknowledge(ackedBelow: number): void {
    if (ackedBelow <= this.ackedBelow) return;
    this.ackedBelow = ackedBelow;
    this.dropFirst(this.placeOf(ackedBelow));
  }

  /** The answer this write got before, or SESSION_EXPIRED for a stale copy; undefined: it is new. */
  recall(sequence: number): Outcome | undefined {
    if (sequence < this.ackedBelow) return expiredOutcome;
    const at = this.placeOf(sequence);
    return this.sequences[at] === sequence ? this.outcomes[at] : undefined;
  }

  remember(sequence: number, outcome: Outcome, maxOutcomes: number): void {
    const { sequences, outcomes } = this;
    const at = this.placeOf(sequence);
    if (at === sequences.length) {
      sequences.push(sequence);
      outcomes.push(outcome);
    } else {
      const replaced = sequences[at] === sequence ? 1 : 0;
      sequences.splice(at, replaced, sequence);
      outcomes.splice(at, replaced, outcome);
    }
    while (sequences.length > maxOutcomes) {
      this.ackedBelow = Math.max(this.ackedBelow, (sequences[0] as number) + 1);
      this.dropFirst(1);
    }
  }

  /** Where the sequence is, or would be. */
  private placeOf(sequence: number): number {
    const { sequences } = this;
    const last = sequences[sequences.length - 1];
    if (last === undefined || last < sequence) return sequences.length;
    return firstFrom(sequences, sequence);
  }

  private dropFirst(count: number): void {
    if (count === 0) return;
    this.sequences.splice(0, count);
    this.outcomes.splice(0, count);
  }

  /** What is remembered, in the order of sequences. */
  *remembered(): Generator<readonly [sequence: number, outcome: Outcome]> {
    for (const [at, outcome] of this.outcomes.entries()) yield [this.sequences[at] as number, outcome];
  }

  get rememberedCount(): number {
    return this.outcomes.length;
  }

  get encodedBytes(): number {
    let bytes = sessionHeadBytes;
    for (const outcome of this.outcomes) bytes += outcomeBytesOf(outcome);
    return bytes;
  }

  /** Client id, ackedBelow:u48, lastUsed:u48, count:u32, outcomes. */
  encodeTo(bytes: Buffer, start: number): number {
    let at = start + bytes.write(this.clientId, start, clientIdBytes, 'latin1');
    at = writeU48(bytes, this.ackedBelow, at);
    at = writeU48(bytes, this.lastUsedMs, at);
    at = bytes.writeUInt32BE(this.outcomes.length, at);
    for (const [place, outcome] of this.outcomes.entries()) {
      at = writeOutcome(bytes, at, this.sequences[place] as number, outcome);
    }
    return at;
  }
}

export class SessionTable {
  /** Least recently used first. */
  private sessions = new Map<string, Session>();
  /** The last of them: most entries speak for the client that the one before spoke for. */
  private newest: Session | undefined;
  /** No session is idle for too long before session time passes this. */
  private noneIdleUntilMs = 0;

  constructor(private readonly limits: SessionLimits = defaultSessionLimits) {}

  get size(): number {
    return this.sessions.size;
  }

  find(clientId: string): Session | undefined {
    return this.newest?.clientId === clientId ? this.newest : this.sessions.get(clientId);
  }

  /**
   * An entry speaks for this client at session time `nowMs`, which never falls. `known`: its session, which had gone for want of room.
   * The caller makes room afterwards.
   */
  touch(clientId: string, ackedBelow: number, nowMs: number, known?: Session): void {
    const session = this.find(clientId) ?? known ?? new Session(clientId, nowMs);
    if (session !== this.newest) {
      this.sessions.delete(clientId);
      this.sessions.set(clientId, session);
      this.newest = session;
    }
    session.lastUsedMs = nowMs;
    session.acknowledge(ackedBelow);
  }

  /** Lets sessions go that were idle for too long, and those that are too many: `park` is told of these. */
  makeRoom(nowMs: number, park?: (session: Session) => void): void {
    const { maxSessions, idleMs } = this.limits;
    if (nowMs <= this.noneIdleUntilMs && this.sessions.size <= maxSessions) return;
    for (const session of this.sessions.values()) {
      this.noneIdleUntilMs = session.lastUsedMs + idleMs;
      if (nowMs <= this.noneIdleUntilMs && this.sessions.size <= maxSessions) return;
      if (nowMs <= this.noneIdleUntilMs) park?.(session);
      this.sessions.delete(session.clientId);
      if (session === this.newest) this.newest = undefined;
    }
  }

  /** Of a session that is in the table. */
  remember(session: Session, sequence: number, outcome: Outcome): void {
    session.remember(sequence, outcome, this.limits.maxOutcomes);
  }

  /** count, then the sessions in order of use. */
  encode(): Buffer {
    let bytes = 4;
    for (const session of this.sessions.values()) bytes += session.encodedBytes;
    const encoded = Buffer.allocUnsafe(bytes);
    let at = encoded.writeUInt32BE(this.sessions.size, 0);
    for (const session of this.sessions.values()) at = session.encodeTo(encoded, at);
    return encoded;
  }

  /** Replaces the table by an encoded one. */
  decode(encoded: Buffer): void {
    this.sessions = new Map();
    this.newest = undefined;
    this.noneIdleUntilMs = 0;
    const count = encoded.readUInt32BE(0);
    let at = 4;
    for (let i = 0; i < count; i++) {
      const { session, end } = decodeSession(encoded, at);
      this.sessions.set(session.clientId, session);
      at = end;
    }
  }
}

/** What `Session.encodeTo` wrote there, and where it ends. */
export function decodeSession(encoded: Buffer, start: number): { readonly session: Session; readonly end: number } {
  const clientId = encoded.toString('latin1', start, start + clientIdBytes);
  const session = new Session(clientId, encoded.readUIntBE(start + 14, 6));
  session.ackedBelow = encoded.readUIntBE(start + 8, 6);
  const held = encoded.readUInt32BE(start + 20);
  let at = start + sessionHeadBytes;
  for (let i = 0; i < held; i++) {
    const outcome = readOutcome(encoded, at);
    session.remember(encoded.readUIntBE(at, 6), outcome, held);
    at += outcomeBytesOf(outcome);
  }
  return { session, end: at };
}

/** The table as it is after the entry of this index. */
export function encodeSessionRecord(index: number, sessions: SessionTable): Buffer {
  const head = Buffer.allocUnsafe(6);
  writeU48(head, index, 0);
  return Buffer.concat([head, sessions.encode()]);
}
