/**
 * Routes an operation on a leaderless bucket, which any node can coordinate. Such buckets do not deduplicate, so an
 * increment that may have been executed is not resent.
 */
import type { Clock, NodeId, RingraftError } from '../../base/index.js';
import { attemptsPerBackoffStep, attemptTimeoutBackoff, maxImmediateRetries } from '../../protocol/calls/index.js';
import type { LocalChannel } from '../../protocol/transport/index.js';
import type { OperationResult } from '../../protocol/wire/index.js';
import type { RoutingTable, ShardRoute } from '../cluster-map/routing-table.js';
import type { LinkBacklog } from '../links/link-backlog.js';
import { avoidSilentNodeMs, type NodeLink } from '../links/node-link.js';
import type { NodeReachability } from '../links/node-reachability.js';
import { CoordinatorChooser } from './coordinator-chooser.js';
import { deadlineExceededError, leaderlessDeadlineCauses } from './operation-errors.js';
import { OperationState, type PendingOperation, type Refusal } from './pending-operation.js';
import type { RoutingStrategy } from './routing-strategy.js';

/** The share of its timeout, and at most one attempt's, for which an operation may hold up later calls on its key. */
const maxBlockingFraction = 1 / 4;

/** A response shows the queue that its request met, which may have grown since. */
const queueGrowthFactor = 3;
const maxQueuedMs = 3200;

export type LeaderlessRoutingDeps = {
  readonly clock: Clock;
  readonly routes: RoutingTable;
  /** The channel to the node in this process, if there is one. */
  readonly localChannel: LocalChannel | undefined;
  /** If set, all operations on leaderless buckets go to this node. */
  readonly node: NodeId | undefined;
  readonly reachability: NodeReachability;
  readonly backlog: LinkBacklog;
  /** Returns the nearest replicas of a read's key. Called only in a cluster with regions. */
  readonly nearestFor: (read: PendingOperation, route: ShardRoute) => readonly NodeLink[];
};

export class LeaderlessRouting implements RoutingStrategy {
  private readonly coordinatorChooser: CoordinatorChooser;

  constructor(private readonly deps: LeaderlessRoutingDeps) {
    this.coordinatorChooser = new CoordinatorChooser(deps.routes, deps.localChannel?.nodeId, deps.node);
  }

  isLocal(): boolean {
    return false;
  }

  choose(pending: PendingOperation, nowMs: number): NodeLink | undefined {
    const { routes, reachability, node, nearestFor } = this.deps;
    const route = routes.routeAt(pending.ringPosition);
    const prefersNearest = routes.hasRegions && node === undefined && !pending.isWrite && pending.link === undefined;
    const nearestLink = prefersNearest
      ? this.coordinatorChooser.chooseNearest(route, nearestFor(pending, route))
      : undefined;
    const link = nearestLink ?? this.coordinatorChooser.choose(route, pending.link, nowMs, !pending.isRepeatable);
    if (link === undefined || pending.isRepeatable || node !== undefined || !reachability.mayCrossRoutes) return link;
    const mayWait = pending.deadlineMs - nowMs > pending.timeoutMs / 2;
    return reachability.chooseProvenLink(link, route, nowMs) ?? (mayWait ? undefined : link);
  }

  onAttempt(pending: PendingOperation): void {
    const { sentMs, deadlineMs, timeoutMs, delayKind } = pending;
    const link = pending.link as NodeLink;
    link.noteTrial(sentMs);
    // The node refuses an operation that arrives after `dueMs`, so that time must allow for its queue and a slow uplink.
    const queuedMs = Math.min(
      queueGrowthFactor * link.queueDelay.delayMs(delayKind, sentMs),
      (deadlineMs - sentMs) / 2,
      timeoutMs / 4,
      maxQueuedMs,
    );
    pending.dueMs = Math.max(pending.dueMs, sentMs + queuedMs) + 2 * this.deps.backlog.uplinkDelayMs(sentMs);
  }

  /**
   * The time on the node's wall clock after which it must refuse the batch's leaderless operations, or 0 if there are
   * none. The node cannot deduplicate them, and by then they may have been retried elsewhere.
   */
  notAfterMsOf(batch: readonly PendingOperation[], link: NodeLink): number {
    let giveUpAtMs = Number.POSITIVE_INFINITY;
    for (const pending of batch)
      if (pending.isMerging && pending.state !== OperationState.Settled)
        giveUpAtMs = Math.min(giveUpAtMs, pending.dueMs);
    const { clock } = this.deps;
    return giveUpAtMs === Number.POSITIVE_INFINITY ? 0 : link.wallAt(giveUpAtMs, clock.wallMs() - clock.nowMs());
  }

  /**
   * Whether `onAttempt` has given the node extra time for a write. A lost connection does not stop the node from
   * executing the write, which would then replace the writes that followed a resend.
   */
  mayBeQueued({ state, isWrite, sentMs, dueMs, silences }: PendingOperation, nowMs: number): boolean {
    const hasExtraTime = dueMs > sentMs + attemptTimeoutBackoff.delayMs(silences);
    return state === OperationState.Sent && isWrite && hasExtraTime && nowMs < dueMs;
  }

  classifyRefusal(pending: PendingOperation, refusal: Refusal, result: OperationResult, nowMs: number) {
    if (result.maybeHappened && !pending.isRepeatable) return 'fail';
    if (refusal !== 'noQuorum') return 'retry';
    // A read that reached no replica has an empty result, which the caller gets if there is no other node to try.
    if (!pending.isWrite && result.merged.length > 0 && !this.hasOtherNode(pending, nowMs)) return 'succeed';
    // Several nodes in a row have found no quorum, which is unlikely to change soon.
    return pending.hops >= maxImmediateRetries ? 'fail' : 'retry';
  }

  private hasOtherNode(pending: PendingOperation, nowMs: number): boolean {
    if (pending.hops >= maxImmediateRetries) return false;
    const otherLink = this.choose(pending, nowMs);
    return (
      otherLink !== undefined && otherLink !== pending.link && !otherLink.isDown(nowMs) && !otherLink.isSilent(nowMs)
    );
  }

  shouldRedirect(pending: PendingOperation, refusal: Refusal): boolean {
    // BUSY may mean that the request arrived after its deadline, so the next attempt gets more time.
    if (refusal === 'busy') pending.silences++;
    return refusal !== 'busy';
  }

  /** It does not wait for a slow node, because another node can serve it. */
  attemptTimeoutMs({ silences: timedOutAttempts }: PendingOperation): number {
    return attemptTimeoutBackoff.delayMs(timedOutAttempts);
  }

  onAttemptTimeout(pending: PendingOperation, isNodeSilent: boolean, nowMs: number): void {
    // The node may be waiting for other replicas, so its silence does not invalidate the cached leader.
    if (isNodeSilent) (pending.link as NodeLink).silentUntilMs = nowMs + avoidSilentNodeMs;
    // Several nodes are tried before the timeout grows.
    if (pending.attempts % attemptsPerBackoffStep === 0) pending.silences++;
  }

  onLateSuccess(): void {}

  onSweep({ sentMs, timeoutMs, attempts, backOffs, link, sink }: PendingOperation, nowMs: number): void {
    const maxBlockingMs = Math.min(maxBlockingFraction * timeoutMs, attemptTimeoutBackoff.delayMs(0));
    if (attempts > 1 || backOffs > maxImmediateRetries || (link !== undefined && nowMs - sentMs >= maxBlockingMs))
      sink.onDelay?.();
  }

  deadlineError(pending: PendingOperation, isConnected: boolean): RingraftError {
    return deadlineExceededError(pending, isConnected, leaderlessDeadlineCauses);
  }
}
