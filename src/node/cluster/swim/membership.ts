/**
 * The membership view, including this node. It merges updates, queues them for gossip, and notifies listeners.
 *
 * Invariant: this node never accepts gossip about itself. It refutes it instead.
 */
import type { NodeId } from '../../../base/index.js';
import type { NodeFacts } from '../../../protocol/wire/index.js';
import type { GossipContext } from './context.js';
import type { GossipHeartbeat, GossipType } from './message.js';
import { isDeadOrLeft, type MemberRecord, type MemberState } from './record.js';
import type { RosterMergeResult } from './roster.js';

export type GossipMember = {
  readonly nodeId: NodeId;
  readonly state: MemberState;
  readonly incarnation: number;
  readonly refutation: number;
  readonly heartbeat: number;
  /**
   * The monotonic time of the last direct or indirect evidence that the member is running, or -Infinity if there is
   * none.
   */
  readonly lastSeenMs: number;
  /** The monotonic time at which the member entered its state. */
  readonly sinceMs: number;
  readonly metadata: NodeFacts | undefined;
};

export type MemberListener = (member: GossipMember, previousState: MemberState | undefined) => void;

export class GossipMembership {
  private readonly listeners: MemberListener[] = [];
  private readonly startedMs: number;
  private hasSeenNameConflict = false;

  constructor(private readonly deps: GossipContext) {
    this.startedMs = deps.clock.nowMs();
  }

  /** All members, sorted by id. */
  all(): readonly GossipMember[] {
    const otherMembers = this.deps.roster.all().map((entry) => memberOf(entry.record, entry.lastSeenMs, entry.sinceMs));
    return [this.self, ...otherMembers].sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1));
  }

  private get self(): GossipMember {
    return memberOf(this.deps.ownRecord.record, this.deps.clock.nowMs(), this.startedMs);
  }

  isSelf(nodeId: NodeId): boolean {
    return nodeId === this.deps.ownRecord.record.nodeId;
  }

  /** Undefined if the node is not known. */
  get(nodeId: NodeId): GossipMember | undefined {
    if (this.isSelf(nodeId)) return this.self;
    const entry = this.deps.roster.get(nodeId);
    return entry === undefined ? undefined : memberOf(entry.record, entry.lastSeenMs, entry.sinceMs);
  }

  /** Undefined if the node is not known. */
  stateOf(nodeId: NodeId): MemberState | undefined {
    return this.isSelf(nodeId) ? this.deps.ownRecord.record.state : this.deps.roster.get(nodeId)?.record.state;
  }

  onChange(listener: MemberListener): void {
    this.listeners.push(listener);
  }

  remove(nodeId: NodeId): void {
    if (this.isSelf(nodeId)) return;
    this.deps.roster.remove(nodeId);
    this.deps.gossipSender.dropQueuedUpdates(nodeId);
  }

  addExpectedMembers(nodeIds: readonly NodeId[]): void {
    const { roster, clock, prober } = this.deps;
    for (const nodeId of nodeIds) {
      if (!this.isSelf(nodeId) && roster.addExpectedMember(nodeId, clock.nowMs())) prober.addProbeTarget(nodeId);
    }
  }

  /** `messageType` is the type of the message that carried the update, or undefined if it is this node's own finding. */
  merge(update: MemberRecord, nowMs: number, messageType?: GossipType): void {
    if (this.isSelf(update.nodeId)) this.handleGossipAboutSelf(update);
    else this.onMerged(this.deps.roster.merge(update, nowMs), messageType);
  }

  mergeHeartbeat(heartbeat: GossipHeartbeat, nowMs: number, messageType: GossipType): void {
    if (!this.isSelf(heartbeat.nodeId)) this.onMerged(this.deps.roster.mergeHeartbeat(heartbeat, nowMs), messageType);
  }

  /** Queues new information for gossip and notifies the listeners. */
  private onMerged(mergeResult: RosterMergeResult | undefined, messageType: GossipType | undefined): void {
    if (mergeResult === undefined) return;
    const { gossipSender, prober, logger } = this.deps;
    const { entry, previousState, isNewIncarnation } = mergeResult;
    const { record } = entry;
    // A routine update from these messages needs no further gossip: all nodes receive a `hello`, many get a full state
    // exchange, and heartbeats also show that a member is alive. A member with a refutation may have been cut off.
    const isWidelyKnown = messageType === 'hello' || messageType === 'sync' || messageType === 'state';
    const isRoutineAlive = record.state === 'alive' && record.refutation === 0;
    if (!(isWidelyKnown && isRoutineAlive)) {
      if (mergeResult.hasStateChange) gossipSender.stateUpdates.add(record.nodeId);
      if (mergeResult.hasNewMetadata) gossipSender.metadataUpdates.add(record.nodeId);
    }
    if (record.state === previousState && !isNewIncarnation) return;
    if (!isDeadOrLeft(record.state) && (previousState === undefined || isDeadOrLeft(previousState)))
      prober.addProbeTarget(record.nodeId);
    const fields = { nodeId: record.nodeId, state: record.state, before: previousState, life: record.life };
    if (record.state === 'suspect') logger.debug(fields, 'a node is suspected to have failed');
    else logger.info(fields, 'the liveness of a node changed');
    const member = memberOf(record, entry.lastSeenMs, entry.sinceMs);
    for (const listener of this.listeners) listener(member, previousState);
  }

  private handleGossipAboutSelf(update: MemberRecord): void {
    const { ownRecord, logger, counters } = this.deps;
    if (update.life > ownRecord.record.life) {
      if (!this.hasSeenNameConflict)
        logger.error({ life: update.life }, 'another process is using the name of this node: stop one of the two');
      this.hasSeenNameConflict = true;
      return;
    }
    if (ownRecord.refute(update)) counters.refutations++;
  }
}

const memberOf = (record: MemberRecord, lastSeenMs: number, sinceMs: number): GossipMember => {
  const { nodeId, state, life: incarnation, refutation, heartbeat, facts: metadata } = record;
  return { nodeId, state, incarnation, refutation, heartbeat, lastSeenMs, sinceMs, metadata };
};
