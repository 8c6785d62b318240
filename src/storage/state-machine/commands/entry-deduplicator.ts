/**
 * Deduplication for the commands of one entry: recalls the outcomes of retried commands, and records those of new ones.
 * Clients that number their writes have sessions. Requests with their own id are remembered individually.
 *
 * Invariant: at the first feature level both kinds are sessions, and the shard forgets sessions beyond its limit. From
 * the second level on, outcomes are forgotten only by age (`request-records.ts`).
 */

import { createHash } from 'node:crypto';
import { assert, bytesToMapKey, supports } from '../../../base/index.js';
import { isApplicationSession, type LogCommand, StepKind, type TransactionStep } from '../../../protocol/wire/index.js';
import { followsRule } from '../formats/entry-rules.js';
import { requestRecordKey } from '../records/deduplication-keys.js';
import { atAnchor, decodeAnchorRecord, encodeAnchorRecord } from '../sessions/anchor-records.js';
import { type Outcome, reusedIdOutcome } from '../sessions/outcome.js';
import type { SessionTouch } from '../sessions/outcome-record.js';
import { ParkedSessions } from '../sessions/parked-sessions.js';
import {
  decodeOutcome,
  encodeOutcome,
  isOfOtherKey,
  isRequestIdCaller,
  liveSessionSlots,
  ownerOf,
  requestKindOf,
  storedRequestKind,
  unknownRequestKind,
} from '../sessions/request-records.js';
import type { Session } from '../sessions/sessions.js';
import type { PendingWrites } from '../shards/pending-writes.js';
import type { ShardState } from '../shards/shard-state.js';
import { droppedBucketOutcome } from './effect.js';

/** Prefetched request records and parked sessions (`request-records.ts`), by engine key as a string. */
export type PrefetchedRecords = ReadonlyMap<string, Buffer>;

/** A longer key is replaced by its SHA-512 in hex, which is longer than this and so equals no key. */
const maxOriginKeyBytes = 127;

/** Logins for different keys of a bucket can name the same session, so its outcomes record whose they are. */
const originOf = ({ kind, key }: LogCommand): string =>
  String.fromCharCode(kind) +
  (key.length > maxOriginKeyBytes ? createHash('sha512').update(key).digest('hex') : bytesToMapKey(key));

const withOrigin = ({ code, revision, found, number, oldValue }: Outcome, command: LogCommand): Outcome => ({
  code,
  revision,
  found,
  number,
  oldValue,
  origin: originOf(command),
});

export class EntryDeduplicator {
  private readonly hasDurableOutcomes: boolean;
  private parkedSessionsOfEntry: ParkedSessions | undefined;
  /** The callers that number their writes. */
  private readonly sessionClients: readonly SessionTouch[];
  /** The caller of the command that was last passed to `recall`. */
  private lastCaller: SessionTouch | undefined;
  private session: Session | undefined;
  private clientIndexInRecord = -1;

  constructor(
    private readonly shard: ShardState,
    /** The clients and requests whose commands the entry contains. */
    private readonly callers: readonly SessionTouch[],
    commandCount: number,
    private readonly prefetchedRecords: PrefetchedRecords,
    private readonly pendingWritesOf: (shard: ShardState) => PendingWrites,
  ) {
    this.hasDurableOutcomes = followsRule(shard.featureLevel, 'durableOutcomes');
    this.sessionClients =
      this.hasDurableOutcomes && callers.some(isRequestIdCaller)
        ? callers.filter((caller) => !isRequestIdCaller(caller))
        : callers;
    const { sessions, sessionTimeMs, outcomeRecord } = shard;
    const parkedByClient = this.hasDurableOutcomes ? this.parkedSessions() : undefined;
    // Indexed, because `for...of` allocates when it sees lists of several kinds.
    for (let i = 0; i < this.sessionClients.length; i++) {
      const { clientId, ackedBelow } = this.sessionClients[i] as SessionTouch;
      sessions.touch(clientId, ackedBelow, sessionTimeMs, parkedByClient?.get(clientId));
      if (!this.hasDurableOutcomes) sessions.evictSessions(sessionTimeMs);
    }
    if (this.sessionClients.length === 0) return;
    if (parkedByClient === undefined) outcomeRecord.beginEntry(sessionTimeMs, this.sessionClients, commandCount);
    else this.beginOutcomeRecord(parkedByClient, commandCount);
  }

  /** Most entries never need it. */
  private get parked(): ParkedSessions {
    this.parkedSessionsOfEntry ??= new ParkedSessions(this.shard, this.prefetchedRecords, this.pendingWritesOf);
    return this.parkedSessionsOfEntry;
  }

  /** The sessions of this entry's clients that were evicted from memory to disk. Undefined if there are none. */
  private parkedSessions(): ReadonlyMap<string, Session> | undefined {
    const { shard } = this;
    let parkedByClient: Map<string, Session> | undefined;
    for (let i = 0; i < this.sessionClients.length; i++) {
      const { clientId } = this.sessionClients[i] as SessionTouch;
      if (shard.sessions.find(clientId) !== undefined) continue;
      const session = this.parked.take(clientId);
      if (session !== undefined) parkedByClient = (parkedByClient ?? new Map()).set(clientId, session);
    }
    return parkedByClient;
  }

  /**
   * Includes the outcomes of reloaded sessions in the outcome record, because startup rebuilds the session table
   * without reading parked sessions.
   */
  private beginOutcomeRecord(parkedByClient: ReadonlyMap<string, Session>, commandCount: number): void {
    const { outcomeRecord, sessions, sessionTimeMs } = this.shard;
    const sessionTouches = this.sessionClients.map(({ clientId, ackedBelow }) => ({
      clientId,
      ackedBelow: Math.max(ackedBelow, parkedByClient.get(clientId)?.ackedBelow ?? 0),
    }));
    const reloadedSessions = this.sessionClients.map(({ clientId }) =>
      parkedByClient.has(clientId) ? sessions.find(clientId) : undefined,
    );
    const reloadedOutcomeCount = reloadedSessions.reduce((sum, session) => sum + (session?.rememberedCount ?? 0), 0);
    outcomeRecord.beginEntry(sessionTimeMs, sessionTouches, commandCount + reloadedOutcomeCount);
    for (const [clientIndex, session] of reloadedSessions.entries()) {
      for (const [sequence, outcome] of session?.rememberedOutcomes() ?? [])
        outcomeRecord.add(clientIndex, sequence, outcome);
    }
  }

  private readRecord(key: Buffer): Buffer | undefined {
    const name = bytesToMapKey(key);
    return this.shard.readPending(name) ?? this.prefetchedRecords.get(name);
  }

  private writeRecord(key: Buffer, value: Buffer): void {
    this.pendingWritesOf(this.shard).putReadable(key, value);
  }

  /** Returns the outcome of the command's first execution. Undefined if the command is new, or cannot be retried. */
  recallOutcome(command: LogCommand): Outcome | undefined {
    const caller = this.callers[command.session - 1];
    if (caller !== this.lastCaller) this.selectCaller(caller);
    if (caller === undefined) return undefined;
    if (this.hasDurableOutcomes && isRequestIdCaller(caller)) return this.recallRequest(command, caller.clientId);
    return this.recallInSession(this.session, command, command.sequence);
  }

  private recallInSession(session: Session | undefined, command: LogCommand, sequence: number): Outcome | undefined {
    const outcome = session?.isPaged(sequence) ? this.parked.recall(session, sequence) : session?.recall(sequence);
    return outcome?.origin === undefined || outcome.origin === originOf(command) ? outcome : reusedIdOutcome;
  }

  private selectCaller(caller: SessionTouch | undefined): void {
    this.lastCaller = caller;
    this.session = caller === undefined ? undefined : this.shard.sessions.find(caller.clientId);
    this.clientIndexInRecord = caller === undefined ? -1 : this.sessionClients.indexOf(caller);
  }

  private recallRequest(command: LogCommand, clientId: string): Outcome | undefined {
    const rememberedOutcome = this.recallByRequestId(command, clientId, command.sequence);
    if (rememberedOutcome !== undefined) return rememberedOutcome;
    // The outcome may be in a session, from before the shard reached the second feature level.
    const outcome = this.session?.recall(command.sequence);
    if (outcome !== undefined) this.rememberByRequestId(command, clientId, command.sequence, outcome);
    return outcome;
  }

  /**
   * Returns the remembered outcome of a request id on the command's key, which an earlier attempt of the same request
   * may have left.
   */
  private recallByRequestId(command: LogCommand, clientId: string, sequence: number): Outcome | undefined {
    const { sessionSlot } = this.shard;
    for (const writtenSlot of liveSessionSlots(sessionSlot)) {
      const bytes = this.readRecord(requestRecordKey(command, clientId, writtenSlot));
      const outcome = bytes === undefined ? undefined : decodeOutcome(bytes, sequence);
      if (bytes === undefined || outcome === undefined) continue;
      if (isOfOtherKey(bytes, command.key)) return reusedIdOutcome;
      const [storedKind, requestedKind] = [storedRequestKind(bytes), requestKindOf(command)];
      if (storedKind !== requestedKind && storedKind !== unknownRequestKind && requestedKind !== unknownRequestKind)
        return reusedIdOutcome;
      // A retry renews the record, so that it is kept from the time of the last retry.
      if (writtenSlot !== sessionSlot) this.writeRecord(requestRecordKey(command, clientId, sessionSlot), bytes);
      return outcome;
    }
    return undefined;
  }

  /** Returns the outcome with which an earlier attempt has decided the step's request. */
  recallDecision(command: LogCommand, step: TransactionStep | undefined): Outcome | undefined {
    if (step?.kind !== StepKind.Decide) return undefined;
    // A retry renews both records.
    const anchorOutcome = step.anchorClient?.length ? this.recallAtAnchor(command, step, step.anchorClient) : undefined;
    if (step.requestClient.length === 0) return anchorOutcome;
    const { requestSequence: sequence } = step;
    const clientId = bytesToMapKey(step.requestClient);
    if (!step.requestAckedBelow) return this.recallByRequestId(command, clientId, sequence) ?? anchorOutcome;
    // The command's own outcome could be recorded under the same sequence.
    if (clientId === this.lastCaller?.clientId) return reusedIdOutcome;
    return this.recallInSession(this.shard.sessions.find(clientId), command, sequence);
  }

  private recallAtAnchor(command: LogCommand, step: TransactionStep, anchorClient: Buffer): Outcome | undefined {
    const stored = this.recallByRequestId(atAnchor(command), bytesToMapKey(anchorClient), step.requestSequence);
    if (stored === undefined) return undefined;
    const { bucketIds, outcome } = decodeAnchorRecord(stored);
    return bucketIds.every((bucketId) => this.shard.hasDropped(bucketId)) ? undefined : outcome;
  }

  /** Records the outcome of a Decide step for which `recallDecision` returned undefined. */
  rememberDecision(command: LogCommand, step: TransactionStep, outcome: Outcome): void {
    const { requestSequence: sequence, anchorClient, anchorBuckets } = step;
    if (anchorClient?.length && anchorBuckets?.length) {
      const record = encodeAnchorRecord(anchorBuckets, outcome);
      if (record !== undefined)
        this.rememberByRequestId(atAnchor(command), bytesToMapKey(anchorClient), sequence, record);
    }
    if (step.requestClient.length === 0) return;
    const clientId = bytesToMapKey(step.requestClient);
    if (!step.requestAckedBelow) {
      this.rememberByRequestId(command, clientId, sequence, outcome);
      return;
    }
    const clientIndex = this.sessionClients.findIndex((client) => client.clientId === clientId);
    assert(clientIndex >= 0, 'an entry must list the sessions of its transactions');
    this.rememberInSession(this.shard.sessions.find(clientId), clientIndex, sequence, withOrigin(outcome, command));
  }

  private rememberByRequestId(command: LogCommand, clientId: string, sequence: number, outcome: Outcome): void {
    const { sessionSlot, featureLevel } = this.shard;
    const kind = followsRule(featureLevel, 'requestKinds') ? requestKindOf(command) : unknownRequestKind;
    const owner = supports(featureLevel, 'outcomeOwners') ? ownerOf(command.key) : undefined;
    this.writeRecord(requestRecordKey(command, clientId, sessionSlot), encodeOutcome(sequence, outcome, kind, owner));
  }

  /** Records the outcome of the command for which `recall` just returned undefined. */
  rememberOutcome(command: LogCommand, outcome: Outcome): void {
    const { lastCaller, session } = this;
    if (lastCaller === undefined) return;
    if (this.hasDurableOutcomes && isRequestIdCaller(lastCaller)) {
      this.rememberByRequestId(command, lastCaller.clientId, command.sequence, outcome);
      return;
    }
    this.assertFirstExecution(command);
    // The node sends the same sequence to the bucket that has the name now.
    if (outcome === droppedBucketOutcome && isApplicationSession(lastCaller)) return;
    const stored = isApplicationSession(lastCaller) ? withOrigin(outcome, command) : outcome;
    this.rememberInSession(session, this.clientIndexInRecord, command.sequence, stored);
  }

  private rememberInSession(
    session: Session | undefined,
    clientIndex: number,
    sequence: number,
    outcome: Outcome,
  ): void {
    if (session?.isPaged(sequence)) {
      this.parked.remember(session, sequence, outcome);
      return;
    }
    if (session !== undefined) this.shard.sessions.remember(session, sequence, outcome);
    this.shard.outcomeRecord.add(clientIndex, sequence, outcome);
  }

  private assertFirstExecution({ sequence }: LogCommand): void {
    assert(this.session?.recall(sequence) === undefined, 'a repeated or acknowledged command must not be executed');
  }

  /** Called once the entry at this index is applied. */
  finish(index: number): void {
    const { shard } = this;
    if (this.sessionClients.length > 0) shard.outcomeRecord.finishEntry(index);
    if (!this.hasDurableOutcomes) return;
    // A restart replays only the entries that have sessions, and must evict the same sessions at the same entries.
    if (this.sessionClients.length === 0 && followsRule(shard.featureLevel, 'outcomePages')) return;
    shard.sessions.evictSessions(shard.sessionTimeMs, (session) => this.parked.park(session));
  }
}
