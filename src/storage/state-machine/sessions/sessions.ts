/**
 * Client sessions: the outcomes of each client's writes, so that a retried write takes effect exactly once (Raft thesis
 * §6.3).
 *
 * Invariants:
 * 1. Everything here follows from the log alone (its order and timestamps), so replicas agree. Time here is the shard's
 *    session time, which a leader's wrong clock cannot make jump ahead.
 * 2. A sequence number below the session's `ackedBelow` is never applied. Its client has the response and will not
 *    retry, so it is a stale duplicate of a message.
 * 3. Sessions are bounded by count and idle time, and outcomes by count per session. Dropping an outcome raises
 *    `ackedBelow` past it, so a retry is refused and never applied again.
 * 4. A session that is evicted for capacity is passed to a callback that parks it on disk (`request-records.ts`). At
 *    the first feature level it is forgotten.
 */
import { lowerBound, withItem, withoutFirst } from '../../../base/index.js';
import { codeNumber } from '../../../protocol/wire/index.js';
import { writeU48 } from '../records/numbers.js';
import { clientIdBytes } from '../records/remembered-keys.js';
import { type Outcome, outcomeBytesOf, readOutcome, writeOutcome } from './outcome.js';

export type SessionLimits = { readonly maxSessions: number; readonly maxOutcomes: number; readonly idleMs: number };

export const defaultSessionLimits: SessionLimits = { maxSessions: 10_000, maxOutcomes: 4096, idleMs: 3_600_000 };

export const expiredOutcome: Outcome = { code: codeNumber('SESSION_EXPIRED'), revision: 0, found: false };

/** A separate function, so that its caller allocates no closure in the common case of a sequence at the end. */
const firstFrom = (sequences: readonly number[], sequence: number): number =>
  lowerBound(sequences, (other) => other < sequence);

const valueBytesOf = (outcome: Outcome | undefined): number => outcome?.oldValue?.length ?? 0;

const sessionHeadBytes = clientIdBytes + 16;

/**
 * The outcomes of one client's writes. Hot path: the arrays are sorted by sequence number, which is nearly the order of
 * arrival.
 */
export class Session {
  ackedBelow = 0;
  /** The total size of the values in its outcomes. */
  valueBytes = 0;
  private sequences: number[] = [];
  private outcomes: Outcome[] = [];

  constructor(
    readonly clientId: string,
    public lastUsedMs: number,
  ) {}

  /** Notes that the client has the responses to all writes below `ackedBelow`. */
  acknowledge(ackedBelow: number): void {
    if (ackedBelow <= this.ackedBelow) return;
    this.ackedBelow = ackedBelow;
    this.dropFirst(this.placeOf(ackedBelow));
  }

  /** The earlier outcome of this write, or SESSION_EXPIRED for a stale duplicate. Undefined if the write is new. */
  recall(sequence: number): Outcome | undefined {
    if (sequence < this.ackedBelow) return expiredOutcome;
    const at = this.placeOf(sequence);
    return this.sequences[at] === sequence ? this.outcomes[at] : undefined;
  }

  remember(sequence: number, outcome: Outcome, maxOutcomes: number): void {
    const { sequences, outcomes } = this;
    const at = this.placeOf(sequence);
    this.valueBytes += valueBytesOf(outcome);
    if (at === sequences.length) {
      this.sequences = withItem(sequences, sequence);
      this.outcomes = withItem(outcomes, outcome);
    } else {
      const replaced = sequences[at] === sequence ? 1 : 0;
      sequences.splice(at, replaced, sequence);
      this.valueBytes -= valueBytesOf(outcomes.splice(at, replaced, outcome)[0]);
    }
    while (this.sequences.length > maxOutcomes) {
      this.ackedBelow = Math.max(this.ackedBelow, (this.sequences[0] as number) + 1);
      this.dropFirst(1);
    }
  }

  /** The index at which the sequence number is, or would be inserted. */
  private placeOf(sequence: number): number {
    const { sequences } = this;
    const last = sequences[sequences.length - 1];
    if (last === undefined || last < sequence) return sequences.length;
    return firstFrom(sequences, sequence);
  }

  private dropFirst(count: number): void {
    if (count === 0) return;
    for (let at = 0; at < count && this.valueBytes > 0; at++) this.valueBytes -= valueBytesOf(this.outcomes[at]);
    this.sequences = withoutFirst(this.sequences, count);
    this.outcomes = withoutFirst(this.outcomes, count);
  }

  /** The remembered outcomes, in sequence order. */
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

  /** The format is client id, ackedBelow:u48, lastUsed:u48, count:u32, outcomes. */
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
  /** The most recently used session. Most entries are from the same client as the previous one. */
  private newest: Session | undefined;
  /** No session can time out before session time passes this value. */
  private noneIdleUntilMs = 0;
  /** The sum of its sessions' `valueBytes`. */
  valueBytes = 0;

  constructor(private readonly limits: SessionLimits = defaultSessionLimits) {}

  get size(): number {
    return this.sessions.size;
  }

  find(clientId: string): Session | undefined {
    return this.newest?.clientId === clientId ? this.newest : this.sessions.get(clientId);
  }

  /**
   * Notes that an entry has commands of this client at session time `nowMs`, which never decreases. `known` is the
   * client's parked session, if any. The caller must call `makeSpace` afterwards.
   */
  touch(clientId: string, ackedBelow: number, nowMs: number, known?: Session): void {
    const present = this.find(clientId);
    const session = present ?? known ?? new Session(clientId, nowMs);
    this.valueBytes -= present?.valueBytes ?? 0;
    if (session !== this.newest) {
      this.sessions.delete(clientId);
      this.sessions.set(clientId, session);
      this.newest = session;
    }
    session.lastUsedMs = nowMs;
    session.acknowledge(ackedBelow);
    this.valueBytes += session.valueBytes;
  }

  /** Drops sessions that have timed out, and evicts those beyond the limit. `park` is called for the evicted ones. */
  makeSpace(nowMs: number, park?: (session: Session) => void): void {
    const { maxSessions, idleMs } = this.limits;
    if (nowMs <= this.noneIdleUntilMs && this.sessions.size <= maxSessions) return;
    for (const session of this.sessions.values()) {
      this.noneIdleUntilMs = session.lastUsedMs + idleMs;
      if (nowMs <= this.noneIdleUntilMs && this.sessions.size <= maxSessions) return;
      if (nowMs <= this.noneIdleUntilMs) park?.(session);
      this.sessions.delete(session.clientId);
      this.valueBytes -= session.valueBytes;
      if (session === this.newest) this.newest = undefined;
    }
  }

  /** The session must be in the table. */
  remember(session: Session, sequence: number, outcome: Outcome): void {
    this.valueBytes -= session.valueBytes;
    session.remember(sequence, outcome, this.limits.maxOutcomes);
    this.valueBytes += session.valueBytes;
  }

  /** The format is the count, then the sessions in order of use. */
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
    this.valueBytes = 0;
    const count = encoded.readUInt32BE(0);
    let at = 4;
    for (let i = 0; i < count; i++) {
      const { session, end } = decodeSession(encoded, at);
      this.sessions.set(session.clientId, session);
      this.valueBytes += session.valueBytes;
      at = end;
    }
  }
}

/** Decodes what `Session.encodeTo` wrote at `start`, and returns it with its end offset. */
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

/** Encodes the session table as of the entry at this index. */
export function encodeSessionRecord(index: number, sessions: SessionTable): Buffer {
  const head = Buffer.allocUnsafe(6);
  writeU48(head, index, 0);
  return Buffer.concat([head, sessions.encode()]);
}
