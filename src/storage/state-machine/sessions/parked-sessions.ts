/**
 * Parks the sessions that do not fit in memory, and reads them and their outcome pages while an entry is applied.
 *
 * Invariants:
 * 1. A record is written only under the shard's current epoch, and the newest live epoch that has it counts. A split
 *    begins a new epoch, so the records that the child inherits never change (`inherited-sessions.ts`).
 * 2. From the format of `outcomePages` on, a session is in memory or parked, never both. Otherwise an old record would
 *    reappear when the session times out, and only on replicas that have prefetched it.
 * 3. For the same reason, a page from before the slot of its run does not count. A session that has timed out left it.
 */
import { bytesToMapKey, emptyBytes } from '../../../base/index.js';
import { followsRule } from '../formats/entry-rules.js';
import { epochOf, outcomePageKey, parkedSessionKey } from '../records/deduplication-keys.js';
import { placeholderValue } from '../records/keys.js';
import type { PendingWrites } from '../shards/pending-writes.js';
import type { ShardState } from '../shards/shard-state.js';
import type { Outcome } from './outcome.js';
import { encodePage, expiredBelow, findInPage, type NumberedOutcome } from './outcome-pages.js';
import { liveSessionSlots } from './request-records.js';
import { decodeSession, type Session, sessionExpiredOutcome } from './sessions.js';

/** Covers the sequence numbers that a client may have open. Further pages are left to expire. */
const maxDeletedPages = 128;

export const pageStartOf = ({ sequencesPerPage }: ShardState, sequence: number): number =>
  sequence - (sequence % sequencesPerPage);

const splitsIn = ({ storedArc }: ShardState, slot: number): number =>
  storedArc?.splitSlots?.filter((splitSlot) => splitSlot === slot).length ?? 0;

export const currentEpochOf = (shard: ShardState): number =>
  epochOf(shard.sessionSlot, splitsIn(shard, shard.sessionSlot));

/** The epochs whose records are valid, newest first. */
export function liveEpochsOf(shard: ShardState): readonly number[] {
  const epochs: number[] = [];
  for (const slot of liveSessionSlots(shard.sessionSlot))
    for (let splits = splitsIn(shard, slot); splits >= 0; splits--) epochs.push(epochOf(slot, splits));
  return epochs;
}

export class ParkedSessions {
  constructor(
    private readonly shard: ShardState,
    private readonly prefetchedRecords: ReadonlyMap<string, Buffer>,
    private readonly pendingWritesOf: (shard: ShardState) => PendingWrites,
  ) {}

  private get hasPages(): boolean {
    return followsRule(this.shard.featureLevel, 'outcomePages');
  }

  /** Returns the client's parked session, if any. The caller must put it into the session table. */
  take(clientId: string): Session | undefined {
    const bytes = this.readNewest((epoch) => parkedSessionKey(this.shard.shardId, clientId, epoch));
    if (bytes === undefined || bytes.equals(placeholderValue)) return undefined;
    if (this.hasPages) this.writeSession(clientId, placeholderValue);
    return decodeSession(bytes, 0).session;
  }

  /** The session must have left the session table. */
  park(session: Session): void {
    if (this.hasPages) this.moveOutcomesToPages(session);
    const bytes = Buffer.allocUnsafe(session.encodedBytes);
    session.encodeTo(bytes, 0);
    this.writeSession(session.clientId, bytes);
  }

  /** Like `Session.recall`, for a sequence number of which `Session.isPaged` holds. */
  recall(session: Session, sequence: number): Outcome | undefined {
    if (sequence < expiredBelow(session.paging, this.shard.sessionSlot)) return sessionExpiredOutcome;
    return findInPage(this.readPage(session, sequence), sequence);
  }

  /** Records the outcome of a write that arrived after its page was written. */
  remember(session: Session, sequence: number, outcome: Outcome): void {
    const page = Buffer.concat([this.readPage(session, sequence), encodePage([[sequence, outcome]])]);
    this.pendingWritesOf(this.shard).putReadable(this.currentPageKey(session.clientId, sequence), page);
  }

  private moveOutcomesToPages(session: Session): void {
    const { sessionSlot } = this.shard;
    session.acknowledge(expiredBelow(session.paging, sessionSlot));
    this.deleteAcknowledgedPages(session);
    let runs = session.paging?.runs.filter(({ below }) => below > session.ackedBelow) ?? [];
    if (session.rememberedCount > this.shard.sequencesPerPage) {
      const below = pageStartOf(this.shard, session.lastSequence);
      this.writePages(session.clientId, session.takeOutcomesBelow(below));
      runs = [...runs.filter(({ slot }) => slot !== sessionSlot), { slot: sessionSlot, below }];
    }
    session.paging =
      runs.length === 0 ? undefined : { firstSequence: pageStartOf(this.shard, session.ackedBelow), runs };
  }

  /** The pages of earlier epochs are left to expire. */
  private deleteAcknowledgedPages({ clientId, paging, pagedBelow, ackedBelow }: Session): void {
    if (paging === undefined) return;
    const { firstSequence } = paging;
    const { sequencesPerPage } = this.shard;
    const end = Math.min(
      pagedBelow,
      pageStartOf(this.shard, ackedBelow),
      firstSequence + maxDeletedPages * sequencesPerPage,
    );
    for (let start = firstSequence; start < end; start += sequencesPerPage)
      this.pendingWritesOf(this.shard).delete(this.currentPageKey(clientId, start));
  }

  /** `outcomes` must be in sequence order. */
  private writePages(clientId: string, outcomes: readonly NumberedOutcome[]): void {
    const pending = this.pendingWritesOf(this.shard);
    let firstIndex = 0;
    for (const [i, [sequence]] of outcomes.entries()) {
      const next = outcomes[i + 1];
      if (next !== undefined && pageStartOf(this.shard, next[0]) === pageStartOf(this.shard, sequence)) continue;
      pending.putReadable(this.currentPageKey(clientId, sequence), encodePage(outcomes.slice(firstIndex, i + 1)));
      firstIndex = i + 1;
    }
  }

  private writeSession(clientId: string, bytes: Buffer): void {
    const { shard } = this;
    this.pendingWritesOf(shard).putReadable(parkedSessionKey(shard.shardId, clientId, currentEpochOf(shard)), bytes);
  }

  private currentPageKey(clientId: string, sequence: number): Buffer {
    return outcomePageKey(this.shard.shardId, clientId, pageStartOf(this.shard, sequence), currentEpochOf(this.shard));
  }

  private readPage({ clientId, paging }: Session, sequence: number): Buffer {
    const { shard } = this;
    const keyOf = (epoch: number): Buffer =>
      outcomePageKey(shard.shardId, clientId, pageStartOf(shard, sequence), epoch);
    return this.readNewest(keyOf, paging?.runs.find(({ below }) => sequence < below)?.slot) ?? emptyBytes;
  }

  private readNewest(keyOf: (epoch: number) => Buffer, oldestSlot = 0): Buffer | undefined {
    for (const epoch of liveEpochsOf(this.shard)) {
      if (epoch < epochOf(oldestSlot, 0)) break;
      const name = bytesToMapKey(keyOf(epoch));
      const bytes = this.shard.readPending(name) ?? this.prefetchedRecords.get(name);
      if (bytes !== undefined) return bytes;
    }
    return undefined;
  }
}
