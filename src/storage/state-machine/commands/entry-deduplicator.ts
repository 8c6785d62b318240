/**
 * Deduplication for the commands of one entry: recalls the outcomes of retried commands, and records those of new ones.
 * Clients that number their writes have sessions. Requests with their own id are remembered individually.
 *
 * Invariant: at the first feature level both kinds are sessions, and the shard forgets sessions beyond its limit. From
 * the second level on, outcomes are forgotten only by age (`request-records.ts`).
 */
import { mapKey, supports } from '../../../base/index.js';
import { type Command, StepKind, type TransactionStep } from '../../../protocol/wire/index.js';
import { parkedKey, requestKey } from '../records/remembered-keys.js';
import { type Outcome, reusedIdOutcome } from '../sessions/outcome.js';
import type { SessionTouch } from '../sessions/outcome-record.js';
import {
  decodeOutcome,
  decodeParked,
  encodeOutcome,
  encodeParked,
  isRequest,
  requestKindOf,
  slotsThatCount,
  storedRequestKind,
  unknownRequestKind,
} from '../sessions/request-records.js';
import type { Session } from '../sessions/sessions.js';
import type { PendingWrites } from '../shards/pending-writes.js';
import type { ShardState } from '../shards/shard-state.js';

/** Prefetched request records and parked sessions (`request-records.ts`), by engine key as a string. */
export type KnownRecords = ReadonlyMap<string, Buffer>;

export class EntryDeduplicator {
  private readonly isLasting: boolean;
  /** The callers that number their writes. */
  private readonly clients: readonly SessionTouch[];
  /** The caller of the command that was last passed to `recall`. */
  private last: SessionTouch | undefined;
  private session: Session | undefined;
  private placeInRecord = -1;

  constructor(
    private readonly shard: ShardState,
    /** The clients and requests whose commands the entry contains. */
    private readonly callers: readonly SessionTouch[],
    commands: number,
    private readonly known: KnownRecords,
    private readonly pendingOf: (shard: ShardState) => PendingWrites,
  ) {
    this.isLasting = supports(shard.featureLevel, 'durableOutcomes');
    this.clients = this.isLasting && callers.some(isRequest) ? callers.filter((caller) => !isRequest(caller)) : callers;
    const { sessions, sessionTimeMs, outcomes } = shard;
    const parked = this.isLasting ? this.parkedSessions() : undefined;
    // Indexed, because `for...of` allocates when it sees lists of several kinds.
    for (let at = 0; at < this.clients.length; at++) {
      const { clientId, ackedBelow } = this.clients[at] as SessionTouch;
      sessions.touch(clientId, ackedBelow, sessionTimeMs, parked?.get(clientId));
      if (!this.isLasting) sessions.makeSpace(sessionTimeMs);
    }
    if (this.clients.length === 0) return;
    if (parked === undefined) outcomes.begin(sessionTimeMs, this.clients, commands);
    else this.beginWith(parked, commands);
  }

  /** The sessions of this entry's clients that were evicted from memory to disk. Undefined if there are none. */
  private parkedSessions(): ReadonlyMap<string, Session> | undefined {
    const { shard } = this;
    let parked: Map<string, Session> | undefined;
    for (let at = 0; at < this.clients.length; at++) {
      const { clientId } = this.clients[at] as SessionTouch;
      if (shard.sessions.find(clientId) !== undefined) continue;
      for (const slot of slotsThatCount(shard.slot)) {
        const bytes = this.lookUp(parkedKey(shard.shardId, clientId, slot));
        if (bytes === undefined) continue;
        parked ??= new Map();
        parked.set(clientId, decodeParked(bytes));
        break;
      }
    }
    return parked;
  }

  /**
   * Includes the outcomes of reloaded sessions in the outcome record, because startup rebuilds the session table
   * without reading parked sessions.
   */
  private beginWith(parked: ReadonlyMap<string, Session>, commands: number): void {
    const { outcomes, sessions, sessionTimeMs } = this.shard;
    const touched = this.clients.map(({ clientId, ackedBelow }) => ({
      clientId,
      ackedBelow: Math.max(ackedBelow, parked.get(clientId)?.ackedBelow ?? 0),
    }));
    const back = this.clients.map(({ clientId }) => (parked.has(clientId) ? sessions.find(clientId) : undefined));
    const more = back.reduce((sum, session) => sum + (session?.rememberedCount ?? 0), 0);
    outcomes.begin(sessionTimeMs, touched, commands + more);
    for (const [place, session] of back.entries()) {
      for (const [sequence, outcome] of session?.remembered() ?? []) outcomes.add(place, sequence, outcome);
    }
  }

  private lookUp(key: Buffer): Buffer | undefined {
    const name = mapKey(key);
    return this.shard.recall(name) ?? this.known.get(name);
  }

  private keep(key: Buffer, value: Buffer): void {
    this.pendingOf(this.shard).putRecallable(key, value);
  }

  /** Returns the outcome of the command's first execution. Undefined if the command is new, or cannot be retried. */
  recall(command: Command): Outcome | undefined {
    const caller = this.callers[command.session - 1];
    if (caller !== this.last) this.lookAt(caller);
    if (caller === undefined) return undefined;
    if (this.isLasting && isRequest(caller)) return this.recallRequest(command, caller.clientId);
    return this.session?.recall(command.sequence);
  }

  private lookAt(caller: SessionTouch | undefined): void {
    this.last = caller;
    this.session = caller === undefined ? undefined : this.shard.sessions.find(caller.clientId);
    this.placeInRecord = caller === undefined ? -1 : this.clients.indexOf(caller);
  }

  private recallRequest(command: Command, clientId: string): Outcome | undefined {
    const known = this.recallFor(command, clientId, command.sequence);
    if (known !== undefined) return known;
    // The outcome may be in a session, from before the shard reached the second feature level.
    const outcome = this.session?.recall(command.sequence);
    if (outcome !== undefined) this.rememberFor(command, clientId, command.sequence, outcome);
    return outcome;
  }

  /**
   * Returns the remembered outcome of a request id on the command's key, which an earlier attempt of the same request
   * may have left.
   */
  recallFor(command: Command, clientId: string, sequence: number): Outcome | undefined {
    const { slot } = this.shard;
    for (const written of slotsThatCount(slot)) {
      const bytes = this.lookUp(requestKey(command, clientId, written));
      const outcome = bytes === undefined ? undefined : decodeOutcome(bytes, sequence);
      if (bytes === undefined || outcome === undefined) continue;
      const [stored, asked] = [storedRequestKind(bytes), requestKindOf(command)];
      if (stored !== asked && stored !== unknownRequestKind && asked !== unknownRequestKind) return reusedIdOutcome;
      // A retry renews the record, so that it is kept from the time of the last retry.
      if (written !== slot) this.keep(requestKey(command, clientId, slot), encodeOutcome(sequence, outcome, stored));
      return outcome;
    }
    return undefined;
  }

  /** Returns the outcome with which an earlier attempt has decided the step's request id. */
  recallDecision(command: Command, step: TransactionStep | undefined): Outcome | undefined {
    if (step?.kind !== StepKind.Decide || step.requestClient.length === 0) return undefined;
    return this.recallFor(command, mapKey(step.requestClient), step.requestSequence);
  }

  rememberFor(command: Command, clientId: string, sequence: number, outcome: Outcome): void {
    const { slot, featureLevel } = this.shard;
    const kind = supports(featureLevel, 'requestKinds') ? requestKindOf(command) : unknownRequestKind;
    this.keep(requestKey(command, clientId, slot), encodeOutcome(sequence, outcome, kind));
  }

  /** Records the outcome of the command for which `recall` just returned undefined. */
  remember(command: Command, outcome: Outcome): void {
    const { last, session, shard } = this;
    if (last === undefined) return;
    if (this.isLasting && isRequest(last)) {
      this.rememberFor(command, last.clientId, command.sequence, outcome);
      return;
    }
    if (session !== undefined) shard.sessions.remember(session, command.sequence, outcome);
    shard.outcomes.add(this.placeInRecord, command.sequence, outcome);
  }

  /** Called once the entry at this index is applied. */
  finish(index: number): void {
    const { shard } = this;
    if (this.clients.length > 0) shard.outcomes.finish(index);
    if (!this.isLasting) return;
    shard.sessions.makeSpace(shard.sessionTimeMs, (session) =>
      this.keep(parkedKey(shard.shardId, session.clientId, shard.slot), encodeParked(session)),
    );
  }
}
