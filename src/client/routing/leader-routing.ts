/** Routes an operation to the leader of its key's shard. That leader executes a write once, however often it is sent. */
import type { RingraftError } from '../../base/index.js';
import type { LocalChannel } from '../../protocol/transport/index.js';
import { attemptTimeoutAt } from '../core/index.js';
import type { Attempts } from './attempts.js';
import type { NodeLink } from './node-link.js';
import { errorOfDeadline, errorOfLostRange, whyNoLeader } from './operation-errors.js';
import type { PendingOperation, Refusal } from './pending-operation.js';
import type { RoutingStrategy } from './routing-strategy.js';
import type { RoutingTable } from './routing-table.js';

export class LeaderRouting implements RoutingStrategy {
  constructor(
    private readonly routes: RoutingTable,
    private readonly local: LocalChannel | undefined,
    private readonly attempts: Attempts,
  ) {}

  isLocal(pending: PendingOperation): boolean {
    return this.local !== undefined && this.routes.routeAt(pending.ringPosition).leader?.id === this.local.nodeId;
  }

  choose(pending: PendingOperation, nowMs: number): NodeLink | undefined {
    const { routes, local } = this;
    const shard = routes.routeAt(pending.ringPosition);
    // Only the first attempt goes to a local follower. It redirects what it cannot serve.
    const isLocal = pending.attempts === 0 && local?.isOpen && local.servesAsFollower?.(pending.operation, shard.id);
    return isLocal ? routes.link(local.nodeId) : routes.choose(shard, pending.link, nowMs);
  }

  onAttempt(): void {}

  onSuccess(pending: PendingOperation, requestId: number, nowMs: number): void {
    this.attempts.noteAnswer(pending, requestId, nowMs);
  }

  verdictOn(): 'retry' {
    return 'retry';
  }

  redirects({ ringPosition, link }: PendingOperation, refusal: Refusal, leaderHint: string, nowMs: number): boolean {
    const { routes } = this;
    const route = routes.routeAt(ringPosition);
    if (refusal === 'wrongShard') routes.onSilent(route, link as NodeLink);
    return refusal === 'noLeader' && routes.onNotLeader(route, link as NodeLink, leaderHint, nowMs);
  }

  attemptTimeoutMs({ silences, link, timeoutMs }: PendingOperation): number {
    return attemptTimeoutAt(silences, (link as NodeLink).answerMs, timeoutMs);
  }

  onAttemptTimeout(pending: PendingOperation, isNodeSilent: boolean): void {
    if (isNodeSilent) this.routes.onSilent(this.routes.routeAt(pending.ringPosition), pending.link as NodeLink);
    // The timeout grows to suit a slow leader.
    pending.silences++;
  }

  onSweep(): void {}

  deadlineError(pending: PendingOperation, isConnected: boolean): RingraftError {
    const { id } = this.routes.routeAt(pending.ringPosition);
    const isLost = pending.refusal === 'wrongShard' && this.routes.isRangeLost(id);
    return isLost ? errorOfLostRange(pending, id) : errorOfDeadline(pending, isConnected, whyNoLeader);
  }
}
