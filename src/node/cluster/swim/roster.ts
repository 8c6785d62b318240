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
import type { GossipHeartbeat } from './message.js';
import { comparePrecedence, isDeadOrLeft, type MemberRecord, type MemberState, mergeRecords } from './record.js';

export type RosterEntry = {
  record: MemberRecord;
  /**
   * The monotonic time of the last direct or indirect evidence that the member's heartbeat advanced, or -Infinity if
   * there is none.
   */
  lastSeenMs: number;
  /** When the member entered its state. */
  sinceMs: number;
  /** The start of the suspicion timeout. */
  suspectedMs: number;
  /** This node's own probe of the member failed, and the member has not refuted that yet. */
  isSuspectedLocally: boolean;
  /** A death report about the member that this node did not believe. */
  rejectedDeathReport: MemberRecord | undefined;
};

export type RosterMergeResult = {
  readonly entry: RosterEntry;
  readonly previousState: MemberState | undefined;
  readonly isNewIncarnation: boolean;
  /** Something other than the heartbeat and the facts changed. */
  readonly hasStateChange: boolean;
  readonly hasNewMetadata: boolean;
};

/** The roster refuses members beyond this number. */
export const maxMembers = 1024;

export class Roster {
  private readonly entries = new Map<NodeId, RosterEntry>();
  /** The last incarnation of each removed member. */
  private readonly removedIncarnations = new Map<NodeId, number>();

  constructor(private readonly counters: GossipCounters) {}

  get(nodeId: NodeId): RosterEntry | undefined {
    return this.entries.get(nodeId);
  }

  all(): readonly RosterEntry[] {
    return [...this.entries.values()];
  }

  /** The number of members that have not left, including this node. */
  get nodeCount(): number {
    let count = 1;
    for (const { record } of this.entries.values()) if (record.state !== 'left') count++;
    return count;
  }

  nodeIdsInState(predicate: (state: MemberState) => boolean): readonly NodeId[] {
    return this.all()
      .filter(({ record }) => predicate(record.state))
      .map(({ record }) => record.nodeId);
  }

  /** Adds an expected member in state `unknown`. Returns false if it was already known or the roster is full. */
  addExpectedMember(nodeId: NodeId, nowMs: number): boolean {
    if (this.entries.has(nodeId)) return false;
    const emptyFields = { life: 0, refutation: 0, accusers: [], heartbeat: 0, factsVersion: 0, facts: undefined };
    return this.insert({ nodeId, state: 'unknown', ...emptyFields }, nowMs) !== undefined;
  }

  remove(nodeId: NodeId): void {
    const life = Math.max(this.entries.get(nodeId)?.record.life ?? 0, this.removedIncarnations.get(nodeId) ?? 0);
    this.entries.delete(nodeId);
    this.removedIncarnations.delete(nodeId);
    this.removedIncarnations.set(nodeId, life);
    const [oldestNodeId] = this.removedIncarnations.keys();
    if (oldestNodeId !== undefined && this.removedIncarnations.size > maxMembers)
      this.removedIncarnations.delete(oldestNodeId);
  }

  /** Whether the record is of a superseded or removed incarnation. */
  isStaleIncarnation({ nodeId, life }: MemberRecord): boolean {
    return life < (this.entries.get(nodeId)?.record.life ?? 0) || life <= (this.removedIncarnations.get(nodeId) ?? -1);
  }

  /** Merges a record. Returns undefined if it adds nothing. */
  merge(update: MemberRecord, nowMs: number): RosterMergeResult | undefined {
    if (this.isStaleIncarnation(update)) return undefined;
    const entry = this.entries.get(update.nodeId);
    if (entry === undefined) return this.addNewMember(update, nowMs);
    const oldRecord = entry.record;
    const merged = mergeRecords(oldRecord, this.credibleUpdate(entry, update));
    if (merged === oldRecord) return undefined;
    const isNewIncarnation = merged.life > oldRecord.life;
    const hasHigherPrecedence = comparePrecedence(merged, oldRecord) > 0;
    entry.record = merged;
    if (isNewIncarnation ? merged.state === 'alive' : merged.heartbeat > oldRecord.heartbeat) entry.lastSeenMs = nowMs;
    if (hasHigherPrecedence) {
      if (merged.state !== oldRecord.state || isNewIncarnation) entry.sinceMs = nowMs;
      entry.suspectedMs = nowMs;
      entry.isSuspectedLocally = false;
    }
    return {
      entry,
      previousState: oldRecord.state,
      isNewIncarnation,
      hasStateChange: hasHigherPrecedence || merged.accusers !== oldRecord.accusers,
      hasNewMetadata: merged.facts !== undefined && merged.facts !== oldRecord.facts,
    };
  }

  /**
   * Merges a bare heartbeat. One of an unknown incarnation implies the weakest possible record: alive, with no
   * refutation.
   */
  mergeHeartbeat({ nodeId, life, heartbeat }: GossipHeartbeat, nowMs: number): RosterMergeResult | undefined {
    const entry = this.entries.get(nodeId);
    if (entry === undefined || entry.record.life < life) {
      const emptyFields = { refutation: 0, accusers: [], factsVersion: 0, facts: undefined };
      return this.merge({ nodeId, life, state: 'alive', heartbeat, ...emptyFields }, nowMs);
    }
    if (entry.record.life > life || isDeadOrLeft(entry.record.state) || heartbeat <= entry.record.heartbeat)
      return undefined;
    entry.record = { ...entry.record, heartbeat };
    entry.lastSeenMs = nowMs;
    return undefined;
  }

  private addNewMember(update: MemberRecord, nowMs: number): RosterMergeResult | undefined {
    const entry = this.insert(update, nowMs);
    if (entry === undefined) return undefined;
    return {
      entry,
      previousState: undefined,
      isNewIncarnation: true,
      hasStateChange: true,
      hasNewMetadata: update.facts !== undefined,
    };
  }

  private insert(record: MemberRecord, nowMs: number): RosterEntry | undefined {
    if (this.entries.size >= maxMembers) {
      this.counters.membersRefused++;
      return undefined;
    }
    const lastSeenMs = record.state === 'alive' ? nowMs : Number.NEGATIVE_INFINITY;
    const entry: RosterEntry = {
      record,
      lastSeenMs,
      sinceMs: nowMs,
      suspectedMs: nowMs,
      isSuspectedLocally: false,
      rejectedDeathReport: undefined,
    };
    this.entries.set(record.nodeId, entry);
    return entry;
  }

  /** Returns as much of the update as this node can believe (invariants 2 and 3). */
  private credibleUpdate(entry: RosterEntry, update: MemberRecord): MemberRecord {
    const localRecord = entry.record;
    if (update.life !== localRecord.life) return update;
    const precedence = comparePrecedence(update, localRecord);
    if (isDeadOrLeft(localRecord.state))
      return precedence >= 0 ? update : { ...update, heartbeat: Math.min(update.heartbeat, localRecord.heartbeat) };
    if (update.state !== 'dead' || precedence <= 0 || update.heartbeat >= localRecord.heartbeat) return update;
    this.counters.deathsDoubted++;
    entry.rejectedDeathReport = update;
    // It is at least certain that the member was alive at its last refutation.
    return { ...update, state: 'alive', accusers: [] };
  }
}
