/** Routes an operation to the leader of its key's shard. That leader executes a write once, however often it is sent. */
import type { NodeId, RingraftError, ShardId } from '../../base/index.js';
import { attemptTimeoutBackoff, attemptTimeoutMsFor } from '../../protocol/calls/index.js';
import type { LocalChannel } from '../../protocol/transport/index.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import type { NodeLink } from '../links/node-link.js';
import { deadlineExceededError, lostRangeError, raftDeadlineCauses } from './operation-errors.js';
import type { PendingOperation, Refusal } from './pending-operation.js';
import type { RoutingStrategy } from './routing-strategy.js';

export class LeaderRouting implements RoutingStrategy {
  private readonly localLeaders = new Map<ShardId, NodeId>();

  constructor(
    private readonly routes: RoutingTable,
    private readonly localChannel: LocalChannel | undefined,
  ) {}

  isLocal(pending: PendingOperation): boolean {
    return (
      this.localChannel !== undefined &&
      this.routes.routeAt(pending.ringPosition).leader?.id === this.localChannel.nodeId
    );
  }

  choose(pending: PendingOperation, nowMs: number): NodeLink | undefined {
    const { routes, localChannel } = this;
    const shard = routes.routeAt(pending.ringPosition);
    // The local replica learns of an election at once. A frozen former leader would redirect nothing.
    const leader = localChannel?.leaderOf?.(shard.id);
    if (leader !== undefined && leader !== this.localLeaders.get(shard.id)) {
      this.localLeaders.set(shard.id, leader);
      shard.leader = routes.link(leader);
    }
    // Only the first attempt goes to a local follower. It redirects what it cannot serve.
    const isLocal =
      pending.attempts === 0 && localChannel?.isOpen && localChannel.servesAsFollower?.(pending.operation, shard.id);
    return isLocal ? routes.link(localChannel.nodeId) : routes.choose(shard, pending.link, nowMs);
  }

  /** A retry at a silent leader is checked again soon, because the leader may be about to leave a broken path. */
  onAttempt(pending: PendingOperation): void {
    if (pending.silences === 0) return;
    const link = pending.link as NodeLink;
    const firstTimeoutMs = attemptTimeoutBackoff.delayMs(0);
    pending.isSentIntoSilence = link.outstanding > 0 && pending.sentMs - link.lastHeardMs >= firstTimeoutMs;
    if (pending.isSentIntoSilence) pending.dueMs = pending.sentMs + firstTimeoutMs;
  }

  mayBeQueued(): boolean {
    return false;
  }

  classifyRefusal(): 'retry' {
    return 'retry';
  }

  shouldRedirect(
    { ringPosition, link }: PendingOperation,
    refusal: Refusal,
    leaderHint: string,
    nowMs: number,
  ): boolean {
    const { routes } = this;
    const route = routes.routeAt(ringPosition);
    if (refusal === 'wrongShard') routes.onSilent(route, link as NodeLink);
    return refusal === 'noLeader' && routes.onNotLeader(route, link as NodeLink, leaderHint, nowMs);
  }

  attemptTimeoutMs({ silences: timedOutAttempts, link, timeoutMs }: PendingOperation): number {
    return attemptTimeoutMsFor(timedOutAttempts, (link as NodeLink).answerMs, timeoutMs);
  }

  onAttemptTimeout(pending: PendingOperation, isNodeSilent: boolean): void {
    if (isNodeSilent) this.routes.onSilent(this.routes.routeAt(pending.ringPosition), pending.link as NodeLink);
    // The timeout grows to suit a slow leader.
    pending.silences++;
  }

  /** Only a leader executes a write. It may have been taken for silent, because its response was slow. */
  onLateSuccess(pending: PendingOperation, link: NodeLink | undefined): void {
    if (pending.isWrite) this.routes.routeAt(pending.ringPosition).leader ??= link;
  }

  onSweep(): void {}

  deadlineError(pending: PendingOperation, isConnected: boolean): RingraftError {
    const { id } = this.routes.routeAt(pending.ringPosition);
    const isLost = pending.refusal === 'wrongShard' && this.routes.isRangeLost(id);
    return isLost ? lostRangeError(pending, id) : deadlineExceededError(pending, isConnected, raftDeadlineCauses);
  }
}
