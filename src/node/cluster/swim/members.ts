/**
 * The membership view, including this node. It merges updates, queues them for gossip, and notifies listeners.
 *
 * Invariant: this node never accepts gossip about itself. It refutes it instead.
 */
import type { Clock, Logger, NodeId } from '../../../base/index.js';
import type { NodeFacts } from '../../../protocol/wire/index.js';
import type { GossipCounters } from './counters.js';
import type { GossipSender } from './gossip-sender.js';
import type { GossipType, Heartbeat } from './message.js';
import type { OwnRecord } from './own-record.js';
import type { Prober } from './prober.js';
import { isGone, type MemberRecord, type MemberState } from './record.js';
import type { Learned, Roster } from './roster.js';

export type Member = {
  readonly nodeId: NodeId;
  readonly state: MemberState;
  readonly life: number;
  readonly refutation: number;
  readonly heartbeat: number;
  /**
   * The monotonic time of the last direct or indirect evidence that the member is running, or -Infinity if there is
   * none.
   */
  readonly lastHeardMs: number;
  /** The monotonic time at which the member entered its state. */
  readonly sinceMs: number;
  readonly facts: NodeFacts | undefined;
};

export type MemberListener = (member: Member, before: MemberState | undefined) => void;

export type MembersParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly own: OwnRecord;
  readonly roster: Roster;
  readonly courier: GossipSender;
  readonly prober: Prober;
  readonly counters: GossipCounters;
};

export class Members {
  private readonly listeners: MemberListener[] = [];
  private readonly startedMs: number;
  private hasRival = false;

  constructor(private readonly parts: MembersParts) {
    this.startedMs = parts.clock.nowMs();
  }

  /** All members, sorted by id. */
  all(): readonly Member[] {
    const others = this.parts.roster.all().map((row) => memberOf(row.record, row.lastHeardMs, row.sinceMs));
    return [this.self, ...others].sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1));
  }

  private get self(): Member {
    return memberOf(this.parts.own.record, this.parts.clock.nowMs(), this.startedMs);
  }

  isSelf(nodeId: NodeId): boolean {
    return nodeId === this.parts.own.record.nodeId;
  }

  /** Undefined if the node is not known. */
  get(nodeId: NodeId): Member | undefined {
    if (this.isSelf(nodeId)) return this.self;
    const row = this.parts.roster.get(nodeId);
    return row === undefined ? undefined : memberOf(row.record, row.lastHeardMs, row.sinceMs);
  }

  /** Undefined if the node is not known. */
  stateOf(nodeId: NodeId): MemberState | undefined {
    return this.isSelf(nodeId) ? this.parts.own.record.state : this.parts.roster.get(nodeId)?.record.state;
  }

  onChange(listener: MemberListener): void {
    this.listeners.push(listener);
  }

  forget(nodeId: NodeId): void {
    if (this.isSelf(nodeId)) return;
    this.parts.roster.forget(nodeId);
    this.parts.courier.forget(nodeId);
  }

  expect(nodeIds: readonly NodeId[]): void {
    const { roster, clock, prober } = this.parts;
    for (const nodeId of nodeIds) {
      if (!this.isSelf(nodeId) && roster.expect(nodeId, clock.nowMs())) prober.add(nodeId);
    }
  }

  /** `from` is the type of the message that carried the update, or undefined if it is this node's own finding. */
  learn(news: MemberRecord, nowMs: number, from?: GossipType): void {
    if (this.isSelf(news.nodeId)) this.handleGossipAboutSelf(news);
    else this.took(this.parts.roster.learn(news, nowMs), from);
  }

  learnHeartbeat(heartbeat: Heartbeat, nowMs: number, from: GossipType): void {
    if (!this.isSelf(heartbeat.nodeId)) this.took(this.parts.roster.learnHeartbeat(heartbeat, nowMs), from);
  }

  /** Queues new information for gossip and notifies the listeners. */
  private took(learned: Learned | undefined, from: GossipType | undefined): void {
    if (learned === undefined) return;
    const { courier, prober, logger } = this.parts;
    const { row, before, isNewIncarnation } = learned;
    const { record } = row;
    // An update from these messages needs no further gossip: all nodes receive a `hello`, many get a full state
    // exchange, and heartbeats also show that a member is alive.
    const isWidelyKnown = from === 'hello' || from === 'sync' || from === 'state';
    const isPlain = record.state === 'alive' && record.refutation === 0;
    if (learned.isNews && !(isWidelyKnown && isPlain)) courier.standings.add(record.nodeId);
    if (learned.hasNewFacts && !isWidelyKnown) courier.facts.add(record.nodeId);
    if (record.state === before && !isNewIncarnation) return;
    if (!isGone(record.state) && (before === undefined || isGone(before))) prober.add(record.nodeId);
    const fields = { nodeId: record.nodeId, state: record.state, before, life: record.life };
    if (record.state === 'suspect') logger.debug(fields, 'a node is suspected to have failed');
    else logger.info(fields, 'the liveness of a node changed');
    const member = memberOf(record, row.lastHeardMs, row.sinceMs);
    for (const listener of this.listeners) listener(member, before);
  }

  private handleGossipAboutSelf(news: MemberRecord): void {
    const { own, logger, counters } = this.parts;
    if (news.life > own.record.life) {
      if (!this.hasRival)
        logger.error({ life: news.life }, 'another process is using the name of this node: stop one of the two');
      this.hasRival = true;
      return;
    }
    if (own.answer(news)) counters.refutations++;
  }
}

const memberOf = (record: MemberRecord, lastHeardMs: number, sinceMs: number): Member => {
  const { nodeId, state, life, refutation, heartbeat, facts } = record;
  return { nodeId, state, life, refutation, heartbeat, lastHeardMs, sinceMs, facts };
};
