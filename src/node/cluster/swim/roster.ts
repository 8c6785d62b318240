/**
 * This node's table of the other members.
 *
 * Invariants:
 * 1. A record only grows in the order of `mergeRecords`.
 * 2. The heartbeat of a dead or departed member stays at its value when the verdict was made, so a death report shows
 *    how recently its accusers had seen the member. Only a refutation advances it.
 * 3. A death report is believed only if its heartbeat is at least the one that this node has seen. A node that has seen
 *    a later heartbeat was not behind the failed link. It relies on its own probes, and forwards the report to the
 *    member, which refutes it. So when a partition heals, neither side takes its own members for dead or suspect
 *    because the other side did.
 * 4. A forgotten member stays forgotten until it appears with a higher incarnation.
 */
import type { NodeId } from '../../../base/index.js';
import type { GossipCounters } from './counters.js';
import type { Heartbeat } from './message.js';
import { compareStanding, isGone, type MemberRecord, type MemberState, mergeRecords } from './record.js';

export type Row = {
  record: MemberRecord;
  /**
   * The monotonic time of the last direct or indirect evidence that the member's heartbeat advanced, or -Infinity if
   * there is none.
   */
  lastHeardMs: number;
  /** When the member entered its state. */
  sinceMs: number;
  /** The start of the suspicion timeout. */
  suspectedMs: number;
  /** This node's own probe of the member failed, and the member has not refuted that yet. */
  isAccusedHere: boolean;
  /** A death report about the member that this node did not believe. */
  doubted: MemberRecord | undefined;
};

export type Learned = {
  readonly row: Row;
  readonly before: MemberState | undefined;
  readonly isNewIncarnation: boolean;
  /** Something other than the heartbeat and the facts changed. */
  readonly isNews: boolean;
  readonly hasNewFacts: boolean;
};

/** The roster refuses members beyond this number. */
export const maxMembers = 1024;

export class Roster {
  private readonly rows = new Map<NodeId, Row>();
  /** The last incarnation of each removed member. */
  private readonly forgotten = new Map<NodeId, number>();

  constructor(private readonly counters: GossipCounters) {}

  get(nodeId: NodeId): Row | undefined {
    return this.rows.get(nodeId);
  }

  all(): readonly Row[] {
    return [...this.rows.values()];
  }

  /** The number of members that have not left, including this node. */
  get nodes(): number {
    let count = 1;
    for (const { record } of this.rows.values()) if (record.state !== 'left') count++;
    return count;
  }

  inState(isWanted: (state: MemberState) => boolean): readonly NodeId[] {
    return this.all()
      .filter(({ record }) => isWanted(record.state))
      .map(({ record }) => record.nodeId);
  }

  /** Adds an expected member in state `unknown`. Returns false if it was already known or the roster is full. */
  expect(nodeId: NodeId, nowMs: number): boolean {
    if (this.rows.has(nodeId)) return false;
    const nothing = { life: 0, refutation: 0, accusers: [], heartbeat: 0, factsVersion: 0, facts: undefined };
    return this.insert({ nodeId, state: 'unknown', ...nothing }, nowMs) !== undefined;
  }

  forget(nodeId: NodeId): void {
    const life = Math.max(this.rows.get(nodeId)?.record.life ?? 0, this.forgotten.get(nodeId) ?? 0);
    this.rows.delete(nodeId);
    this.forgotten.delete(nodeId);
    this.forgotten.set(nodeId, life);
    const [oldest] = this.forgotten.keys();
    if (oldest !== undefined && this.forgotten.size > maxMembers) this.forgotten.delete(oldest);
  }

  /** Whether the record is of a superseded or removed incarnation. */
  isPast({ nodeId, life }: MemberRecord): boolean {
    return life < (this.rows.get(nodeId)?.record.life ?? 0) || life <= (this.forgotten.get(nodeId) ?? -1);
  }

  /** Merges a record. Returns undefined if it adds nothing. */
  learn(news: MemberRecord, nowMs: number): Learned | undefined {
    if (this.isPast(news)) return undefined;
    const row = this.rows.get(news.nodeId);
    if (row === undefined) return this.learnOfNewMember(news, nowMs);
    const old = row.record;
    const merged = mergeRecords(old, this.believable(row, news));
    if (merged === old) return undefined;
    const isNewIncarnation = merged.life > old.life;
    const isNewStanding = compareStanding(merged, old) > 0;
    row.record = merged;
    if (isNewIncarnation ? merged.state === 'alive' : merged.heartbeat > old.heartbeat) row.lastHeardMs = nowMs;
    if (isNewStanding) {
      if (merged.state !== old.state || isNewIncarnation) row.sinceMs = nowMs;
      row.suspectedMs = nowMs;
      row.isAccusedHere = false;
    }
    return {
      row,
      before: old.state,
      isNewIncarnation,
      isNews: isNewStanding || merged.accusers !== old.accusers,
      hasNewFacts: merged.facts !== undefined && merged.facts !== old.facts,
    };
  }

  /**
   * Merges a bare heartbeat. One of an unknown incarnation implies the weakest possible record: alive, with no
   * refutation.
   */
  learnHeartbeat({ nodeId, life, heartbeat }: Heartbeat, nowMs: number): Learned | undefined {
    const row = this.rows.get(nodeId);
    if (row === undefined || row.record.life < life) {
      const nothing = { refutation: 0, accusers: [], factsVersion: 0, facts: undefined };
      return this.learn({ nodeId, life, state: 'alive', heartbeat, ...nothing }, nowMs);
    }
    if (row.record.life > life || isGone(row.record.state) || heartbeat <= row.record.heartbeat) return undefined;
    row.record = { ...row.record, heartbeat };
    row.lastHeardMs = nowMs;
    return undefined;
  }

  private learnOfNewMember(news: MemberRecord, nowMs: number): Learned | undefined {
    const row = this.insert(news, nowMs);
    if (row === undefined) return undefined;
    return { row, before: undefined, isNewIncarnation: true, isNews: true, hasNewFacts: news.facts !== undefined };
  }

  private insert(record: MemberRecord, nowMs: number): Row | undefined {
    if (this.rows.size >= maxMembers) {
      this.counters.membersRefused++;
      return undefined;
    }
    const lastHeardMs = record.state === 'alive' ? nowMs : Number.NEGATIVE_INFINITY;
    const row: Row = {
      record,
      lastHeardMs,
      sinceMs: nowMs,
      suspectedMs: nowMs,
      isAccusedHere: false,
      doubted: undefined,
    };
    this.rows.set(record.nodeId, row);
    return row;
  }

  /** Returns as much of the update as this node can believe (invariants 2 and 3). */
  private believable(row: Row, news: MemberRecord): MemberRecord {
    const own = row.record;
    if (news.life !== own.life) return news;
    const order = compareStanding(news, own);
    if (isGone(own.state)) return order >= 0 ? news : { ...news, heartbeat: Math.min(news.heartbeat, own.heartbeat) };
    if (news.state !== 'dead' || order <= 0 || news.heartbeat >= own.heartbeat) return news;
    this.counters.deathsDoubted++;
    row.doubted = news;
    // It is at least certain that the member was alive at its last refutation.
    return { ...news, state: 'alive', accusers: [] };
  }
}
