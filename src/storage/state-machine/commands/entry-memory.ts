/**
 * What the commands of one entry came to before, and what they come to now, for whoever asks again: clients that number their writes
 * have sessions, requests with an id of their own are remembered one by one.
 *
 * Invariant: by the rules of the first feature level all of them are sessions, and the shard forgets those it has no room for. From the
 * second on nothing is forgotten but by time (`write-memory.ts`).
 */
import { mapKey, supports } from '../../../base/index.js';
import type { Command } from '../../../protocol/wire/index.js';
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

/** Records of `write-memory.ts` that the engine was asked for, by their keys as map keys. */
export type KnownRecords = ReadonlyMap<string, Buffer>;

export class EntryMemory {
  private readonly isLasting: boolean;
  /** Those that number their writes. */
  private readonly clients: readonly SessionTouch[];
  /** Whose command was looked at last. */
  private last: SessionTouch | undefined;
  private session: Session | undefined;
  private placeInRecord = -1;

  constructor(
    private readonly shard: ShardState,
    /** Whom the entry speaks for. */
    private readonly callers: readonly SessionTouch[],
    commands: number,
    private readonly known: KnownRecords,
    private readonly pendingOf: (shard: ShardState) => PendingWrites,
  ) {
    this.isLasting = supports(shard.featureLevel, 'durableOutcomes');
    this.clients = this.isLasting && callers.some(isRequest) ? callers.filter((caller) => !isRequest(caller)) : callers;
    const { sessions, sessionTimeMs, outcomes } = shard;
    const parked = this.isLasting ? this.parkedSessions() : undefined;
    for (const { clientId, ackedBelow } of this.clients) {
      sessions.touch(clientId, ackedBelow, sessionTimeMs, parked?.get(clientId));
      if (!this.isLasting) sessions.makeRoom(sessionTimeMs);
    }
    if (this.clients.length === 0) return;
    if (parked === undefined) outcomes.begin(sessionTimeMs, this.clients, commands);
    else this.beginWith(parked, commands);
  }

  /** Sessions of this entry's clients that had to leave memory; undefined: there are none. */
  private parkedSessions(): ReadonlyMap<string, Session> | undefined {
    const { shard } = this;
    let parked: Map<string, Session> | undefined;
    for (const { clientId } of this.clients) {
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

  /** What a session is brought back with is part of the record: a start reads the sessions from records alone. */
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

  /** The command's first outcome; undefined: it is new, or nobody will ask again. */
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
    // From before the shard had these rules.
    const outcome = this.session?.recall(command.sequence);
    if (outcome !== undefined) this.rememberFor(command, clientId, command.sequence, outcome);
    return outcome;
  }

  /** What a request came to that others may have made, too, on the same key. */
  recallFor(command: Command, clientId: string, sequence: number): Outcome | undefined {
    const { slot } = this.shard;
    for (const written of slotsThatCount(slot)) {
      const bytes = this.lookUp(requestKey(command, clientId, written));
      const outcome = bytes === undefined ? undefined : decodeOutcome(bytes, sequence);
      if (bytes === undefined || outcome === undefined) continue;
      const [stored, asked] = [storedRequestKind(bytes), requestKindOf(command)];
      if (stored !== asked && stored !== unknownRequestKind && asked !== unknownRequestKind) return reusedIdOutcome;
      // It counts from when it was last asked for.
      if (written !== slot) this.keep(requestKey(command, clientId, slot), encodeOutcome(sequence, outcome, stored));
      return outcome;
    }
    return undefined;
  }

  rememberFor(command: Command, clientId: string, sequence: number, outcome: Outcome): void {
    const { slot, featureLevel } = this.shard;
    const kind = supports(featureLevel, 'requestKinds') ? requestKindOf(command) : unknownRequestKind;
    this.keep(requestKey(command, clientId, slot), encodeOutcome(sequence, outcome, kind));
  }

  /** What a command came to that `recall` was just asked about, and did not know. */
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

  /** The entry at this index is applied. */
  finish(index: number): void {
    const { shard } = this;
    if (this.clients.length > 0) shard.outcomes.finish(index);
    if (!this.isLasting) return;
    shard.sessions.makeRoom(shard.sessionTimeMs, (session) =>
      this.keep(parkedKey(shard.shardId, session.clientId, shard.slot), encodeParked(session)),
    );
  }
}
