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
 * 4. A session that is evicted for capacity is passed to a callback that parks it on disk (`parked-sessions.ts`). At
 *    the first feature level it is forgotten.
 * 5. Applications' sessions have limits of their own, so they never evict those of nodes and direct clients.
 */
import { lowerBound, pushOrCreate, withoutFirst } from '../../../base/index.js';
import { codeNumber, isApplicationSession, maxSessionValueBytes } from '../../../protocol/wire/index.js';
import { clientIdBytes } from '../records/deduplication-keys.js';
import { writeU48 } from '../records/numbers.js';
import { type Outcome, outcomeBytesOf, readSessionOutcome, writeOutcome } from './outcome.js';
import { type NumberedOutcome, type Paging, pagingAsOutcome, pagingIn } from './outcome-pages.js';

export type SessionLimits = {
  readonly maxSessions: number;
  readonly maxOutcomes: number;
  readonly idleMs: number;
  /** Only simulations set this. */
  readonly sequencesPerPage?: number;
};

export const defaultSessionLimits: SessionLimits = { maxSessions: 10_000, maxOutcomes: 4096, idleMs: 3_600_000 };

export const sessionExpiredOutcome: Outcome = { code: codeNumber('SESSION_EXPIRED'), revision: 0, found: false };

/** A separate function, so that its caller allocates no closure in the common case of a sequence at the end. */
const firstIndexAtLeast = (sequences: readonly number[], sequence: number): number =>
  lowerBound(sequences, (candidate) => candidate < sequence);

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
  /** Undefined if all its outcomes are in memory. */
  paging: Paging | undefined = undefined;
  private sequences: number[] = [];
  private outcomes: Outcome[] = [];

  constructor(
    readonly clientId: string,
    public lastUsedMs: number,
  ) {}

  /** The copy shares the outcomes, which never change. */
  clone(): Session {
    const copy = new Session(this.clientId, this.lastUsedMs);
    copy.ackedBelow = this.ackedBelow;
    copy.valueBytes = this.valueBytes;
    copy.paging = this.paging;
    copy.sequences = this.sequences.slice();
    copy.outcomes = this.outcomes.slice();
    return copy;
  }

  /** Notes that the client has the responses to all writes below `ackedBelow`. */
  acknowledge(ackedBelow: number): void {
    if (ackedBelow <= this.ackedBelow) return;
    this.ackedBelow = ackedBelow;
    this.dropFirst(this.indexOf(ackedBelow));
  }

  /** The outcomes below this sequence number are in pages, and the others in memory. */
  get pagedBelow(): number {
    return this.paging?.runs.at(-1)?.below ?? 0;
  }

  /** Whether only a page can tell if this write is new. */
  isPaged(sequence: number): boolean {
    return sequence < this.pagedBelow && sequence >= this.ackedBelow;
  }

  /**
   * The earlier outcome of this write, or SESSION_EXPIRED for a stale duplicate. Undefined if the write is new, or
   * `isPaged`.
   */
  recall(sequence: number): Outcome | undefined {
    if (sequence < this.ackedBelow) return sessionExpiredOutcome;
    const index = this.indexOf(sequence);
    return this.sequences[index] === sequence ? this.outcomes[index] : undefined;
  }

  remember(sequence: number, outcome: Outcome, maxOutcomes: number): void {
    const paging = sequence === 0 ? pagingIn(outcome) : undefined;
    if (paging !== undefined) {
      this.paging = paging;
      return;
    }
    const { sequences, outcomes } = this;
    const index = this.indexOf(sequence);
    this.valueBytes += valueBytesOf(outcome);
    if (index === sequences.length) {
      this.sequences = pushOrCreate(sequences, sequence);
      this.outcomes = pushOrCreate(outcomes, outcome);
    } else {
      const replacedCount = sequences[index] === sequence ? 1 : 0;
      sequences.splice(index, replacedCount, sequence);
      this.valueBytes -= valueBytesOf(outcomes.splice(index, replacedCount, outcome)[0]);
    }
    while (this.sequences.length > maxOutcomes) {
      this.ackedBelow = Math.max(this.ackedBelow, (this.sequences[0] as number) + 1);
      this.dropFirst(1);
    }
  }

  /** The index at which the sequence number is, or would be inserted. */
  private indexOf(sequence: number): number {
    const { sequences } = this;
    const lastSequence = sequences[sequences.length - 1];
    if (lastSequence === undefined || lastSequence < sequence) return sequences.length;
    return firstIndexAtLeast(sequences, sequence);
  }

  private dropFirst(count: number): void {
    if (count === 0) return;
    for (let i = 0; i < count && this.valueBytes > 0; i++) this.valueBytes -= valueBytesOf(this.outcomes[i]);
    this.sequences = withoutFirst(this.sequences, count);
    this.outcomes = withoutFirst(this.outcomes, count);
  }

  /** Removes outcomes from memory without acknowledging them. */
  takeOutcomesBelow(sequence: number): readonly NumberedOutcome[] {
    const count = this.indexOf(sequence);
    const taken = this.outcomes.slice(0, count).map((outcome, i) => [this.sequences[i] as number, outcome] as const);
    this.dropFirst(count);
    return taken;
  }

  /** What `remember` must be given to rebuild the session: its paging, and the outcomes in memory in sequence order. */
  *rememberedOutcomes(): Generator<NumberedOutcome> {
    if (this.paging !== undefined) yield pagingAsOutcome(this.paging);
    for (const [i, outcome] of this.outcomes.entries()) yield [this.sequences[i] as number, outcome];
  }

  /** The highest sequence number in memory, or 0. */
  get lastSequence(): number {
    return this.sequences.at(-1) ?? 0;
  }

  /** The number of outcomes in memory. */
  get rememberedCount(): number {
    return this.outcomes.length;
  }

  get encodedBytes(): number {
    let bytes = sessionHeadBytes + (this.paging === undefined ? 0 : outcomeBytesOf(pagingAsOutcome(this.paging)[1]));
    for (const outcome of this.outcomes) bytes += outcomeBytesOf(outcome);
    return bytes;
  }

  /** The format is client id, ackedBelow:u48, lastUsed:u48, count:u32, outcomes. */
  encodeTo(bytes: Buffer, start: number): number {
    let offset = start + bytes.write(this.clientId, start, clientIdBytes, 'latin1');
    offset = writeU48(bytes, this.ackedBelow, offset);
    offset = writeU48(bytes, this.lastUsedMs, offset);
    offset = bytes.writeUInt32BE(this.outcomes.length + (this.paging === undefined ? 0 : 1), offset);
    if (this.paging !== undefined) offset = writeOutcome(bytes, offset, ...pagingAsOutcome(this.paging));
    for (const [i, outcome] of this.outcomes.entries()) {
      offset = writeOutcome(bytes, offset, this.sequences[i] as number, outcome);
    }
    return offset;
  }
}

/** Applications' sessions together keep as many outcomes in memory as this many full sessions. */
const maxFullApplicationSessions = 16;

/** The sessions of one kind of client, which are evicted in the order of their last use. */
class SessionList {
  /** Least recently used first. */
  readonly sessions = new Map<string, Session>();
  /** The most recently used session. Most entries are from the same client as the previous one. */
  private mostRecentSession: Session | undefined;
  /** No session can time out before session time passes this value. */
  private earliestTimeoutMs = 0;
  /** The sums over its sessions. */
  valueBytes = 0;
  private outcomeCount = 0;

  constructor(
    private readonly limits: SessionLimits,
    private readonly maxTotalOutcomes = Number.POSITIVE_INFINITY,
    private readonly maxValueBytes = Number.POSITIVE_INFINITY,
  ) {}

  find(clientId: string): Session | undefined {
    return this.mostRecentSession?.clientId === clientId ? this.mostRecentSession : this.sessions.get(clientId);
  }

  /** Adds the session if it is new. */
  moveToEnd(session: Session): void {
    if (session === this.mostRecentSession) return;
    if (!this.sessions.delete(session.clientId)) this.count(session, 1);
    this.sessions.set(session.clientId, session);
    this.mostRecentSession = session;
  }

  /** Called with -1 before a session of the list changes, and with 1 afterwards. */
  count(session: Session, sign: 1 | -1): void {
    this.valueBytes += sign * session.valueBytes;
    this.outcomeCount += sign * session.rememberedCount;
  }

  remove(session: Session): void {
    this.sessions.delete(session.clientId);
    this.count(session, -1);
    if (session === this.mostRecentSession) this.mostRecentSession = undefined;
  }

  private get isWithinLimits(): boolean {
    const { size } = this.sessions;
    const fits = this.outcomeCount <= this.maxTotalOutcomes && this.valueBytes <= this.maxValueBytes;
    return size <= this.limits.maxSessions && (fits || size === 1);
  }

  evict(nowMs: number, park: ((session: Session) => void) | undefined): void {
    if (this.sessions.size === 0 || (nowMs <= this.earliestTimeoutMs && this.isWithinLimits)) return;
    for (const session of this.sessions.values()) {
      this.earliestTimeoutMs = session.lastUsedMs + this.limits.idleMs;
      if (nowMs <= this.earliestTimeoutMs && this.isWithinLimits) return;
      this.remove(session);
      if (nowMs <= this.earliestTimeoutMs) park?.(session);
    }
  }

  clear(): void {
    for (const session of this.sessions.values()) this.remove(session);
    this.earliestTimeoutMs = 0;
  }
}

export class SessionTable {
  /** The sessions of nodes and direct clients. */
  private readonly direct: SessionList;
  private readonly applications: SessionList;

  constructor(private readonly limits: SessionLimits = defaultSessionLimits) {
    this.direct = new SessionList(limits);
    this.applications = new SessionList(
      limits,
      maxFullApplicationSessions * limits.maxOutcomes,
      maxSessionValueBytes / 2,
    );
  }

  get size(): number {
    return this.direct.sessions.size + this.applications.sessions.size;
  }

  /** The sum of its sessions' `valueBytes`. */
  get valueBytes(): number {
    return this.direct.valueBytes + this.applications.valueBytes;
  }

  find(clientId: string): Session | undefined {
    return this.direct.find(clientId) ?? this.applications.find(clientId);
  }

  private listOf(session: Session): SessionList {
    return isApplicationSession(session) ? this.applications : this.direct;
  }

  /**
   * Notes that an entry has commands of this client at session time `nowMs`, which never decreases. `parkedSession` is the
   * client's parked session, if any. The caller must call `evictSessions` afterwards.
   */
  touch(clientId: string, ackedBelow: number, nowMs: number, parkedSession?: Session): void {
    const session = this.find(clientId) ?? parkedSession ?? new Session(clientId, nowMs);
    const list = this.listOf(session);
    list.moveToEnd(session);
    list.count(session, -1);
    session.lastUsedMs = nowMs;
    session.acknowledge(ackedBelow);
    this.onChanged(session, list);
  }

  /** The session must be in the table. */
  remember(session: Session, sequence: number, outcome: Outcome): void {
    const list = this.listOf(session);
    list.count(session, -1);
    session.remember(sequence, outcome, this.limits.maxOutcomes);
    this.onChanged(session, list);
  }

  /** A new session shows its kind with its first acknowledgement. */
  private onChanged(session: Session, list: SessionList): void {
    list.count(session, 1);
    if (list === this.listOf(session)) return;
    list.remove(session);
    this.listOf(session).moveToEnd(session);
  }

  /** Drops sessions that have timed out, and evicts those beyond the limits. `park` is called for the evicted ones. */
  evictSessions(nowMs: number, park?: (session: Session) => void): void {
    this.direct.evict(nowMs, park);
    this.applications.evict(nowMs, park);
  }

  clone(): SessionTable {
    const copy = new SessionTable(this.limits);
    for (const session of this.direct.sessions.values()) copy.direct.moveToEnd(session.clone());
    for (const session of this.applications.sessions.values()) copy.applications.moveToEnd(session.clone());
    return copy;
  }

  /** The format is the count, then the sessions of each kind in order of use. */
  encode(): Buffer {
    const sessions = [...this.direct.sessions.values(), ...this.applications.sessions.values()];
    const encoded = Buffer.allocUnsafe(sessions.reduce((bytes, session) => bytes + session.encodedBytes, 4));
    let offset = encoded.writeUInt32BE(sessions.length, 0);
    for (const session of sessions) offset = session.encodeTo(encoded, offset);
    return encoded;
  }

  /** Replaces the table by an encoded one. */
  decode(encoded: Buffer): void {
    this.direct.clear();
    this.applications.clear();
    const count = encoded.readUInt32BE(0);
    let offset = 4;
    for (let i = 0; i < count; i++) {
      const { session, end } = decodeSession(encoded, offset);
      this.listOf(session).moveToEnd(session);
      offset = end;
    }
  }
}

/** Decodes what `Session.encodeTo` wrote at `start`, and returns it with its end offset. */
export function decodeSession(encoded: Buffer, start: number): { readonly session: Session; readonly end: number } {
  const clientId = encoded.toString('latin1', start, start + clientIdBytes);
  const session = new Session(clientId, encoded.readUIntBE(start + 14, 6));
  session.ackedBelow = encoded.readUIntBE(start + 8, 6);
  const outcomeCount = encoded.readUInt32BE(start + 20);
  let offset = start + sessionHeadBytes;
  for (let i = 0; i < outcomeCount; i++) {
    const outcome = readSessionOutcome(encoded, offset);
    session.remember(encoded.readUIntBE(offset, 6), outcome, outcomeCount);
    offset += outcomeBytesOf(outcome);
  }
  return { session, end: offset };
}

/** Encodes the session table as of the entry at this index. */
export function encodeSessionRecord(index: number, sessions: SessionTable): Buffer {
  const header = Buffer.allocUnsafe(6);
  writeU48(header, index, 0);
  return Buffer.concat([header, sessions.encode()]);
}
