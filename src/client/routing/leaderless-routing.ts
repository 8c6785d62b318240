/**
 * Routes an operation on a leaderless bucket, which any node can coordinate. Such buckets do not deduplicate, so an
 * increment that may have been executed is not resent.
 */
import type { NodeId, RingraftError } from '../../base/index.js';
import type { LocalChannel } from '../../protocol/transport/index.js';
import type { OperationResult } from '../../protocol/wire/index.js';
import { attemptTimeout, maxHops, nodesPerBackoffStep } from '../core/index.js';
import { AnyNode } from './any-node.js';
import type { LinkBacklog } from './link-backlog.js';
import { type NodeLink, silentMs } from './node-link.js';
import { errorOfDeadline, whyNoNode } from './operation-errors.js';
import type { PendingOperation, Refusal } from './pending-operation.js';
import type { Presence } from './presence.js';
import type { RoutingStrategy } from './routing-strategy.js';
import type { RoutingTable, ShardRoute } from './routing-table.js';

/** The share of its timeout, and at most one attempt's, for which an operation may hold up later calls on its key. */
const patienceShare = 1 / 4;

export type LeaderlessRoutingDeps = {
  readonly routes: RoutingTable;
  /** The channel to the node in this process, if there is one. */
  readonly door: LocalChannel | undefined;
  /** If set, all operations on leaderless buckets go to this node. */
  readonly node: NodeId | undefined;
  readonly presence: Presence;
  readonly backlog: LinkBacklog;
  /** Returns the nearest replicas of a read's key. Called only in a cluster with regions. */
  readonly nearestFor: (read: PendingOperation, route: ShardRoute) => readonly NodeLink[];
};

export class LeaderlessRouting implements RoutingStrategy {
  private readonly anyNode: AnyNode;

  constructor(private readonly deps: LeaderlessRoutingDeps) {
    this.anyNode = new AnyNode(deps.routes, deps.door?.nodeId, deps.node);
  }

  isLocal(): boolean {
    return false;
  }

  choose(pending: PendingOperation, nowMs: number): NodeLink | undefined {
    const { routes, presence, node, nearestFor } = this.deps;
    const route = routes.mergingRouteAt(pending.ringPosition);
    const isByDistance = routes.hasRegions && node === undefined && !pending.isWrite && pending.link === undefined;
    const near = isByDistance ? this.anyNode.chooseAmong(route, nearestFor(pending, route)) : undefined;
    const link = near ?? this.anyNode.choose(route, pending.link, nowMs, !pending.isRepeatable);
    if (link === undefined || pending.isRepeatable || node !== undefined || !presence.hasRoutes) return link;
    const mayWait = pending.deadlineMs - nowMs > pending.timeoutMs / 2;
    return presence.proven(link, route, nowMs) ?? (mayWait ? undefined : link);
  }

  onAttempt(pending: PendingOperation): void {
    pending.link?.noteTrial(pending.sentMs);
    // The node refuses an operation that arrives after `dueMs`, so that time must allow for a slow uplink.
    pending.dueMs += 2 * this.deps.backlog.uplinkDelayMs(pending.sentMs);
  }

  /** The response time includes the wait for other replicas, so it says little about the node. */
  onSuccess(): void {}

  verdictOn(pending: PendingOperation, refusal: Refusal, result: OperationResult, nowMs: number) {
    if (result.maybeHappened && !pending.isRepeatable) return 'fail';
    if (refusal !== 'noQuorum') return 'retry';
    // A read that reached no replica has an empty result, which the caller gets if there is no other node to try.
    if (!pending.isWrite && result.merged.length > 0 && !this.hasOtherNode(pending, nowMs)) return 'succeed';
    // Several nodes in a row have found no quorum, which is unlikely to change soon.
    return pending.hops >= maxHops ? 'fail' : 'retry';
  }

  private hasOtherNode(pending: PendingOperation, nowMs: number): boolean {
    if (pending.hops >= maxHops) return false;
    const other = this.choose(pending, nowMs);
    return other !== undefined && other !== pending.link && !other.isDown(nowMs) && !other.isSilent(nowMs);
  }

  redirects(pending: PendingOperation, refusal: Refusal): boolean {
    // BUSY may mean that the request arrived after its deadline, so the next attempt gets more time.
    if (refusal === 'busy') pending.silences++;
    return refusal !== 'busy';
  }

  /** It does not wait for a slow node, because another node can serve it. */
  attemptTimeoutMs({ silences }: PendingOperation): number {
    return attemptTimeout.delayMs(silences);
  }

  onAttemptTimeout(pending: PendingOperation, isNodeSilent: boolean, nowMs: number): void {
    // The node may be waiting for other replicas, so its silence does not invalidate the cached leader.
    if (isNodeSilent) (pending.link as NodeLink).silentUntilMs = nowMs + silentMs;
    // Several nodes are tried before the timeout grows.
    if (pending.attempts % nodesPerBackoffStep === 0) pending.silences++;
  }

  onSweep({ sentMs, timeoutMs, attempts, backOffs, link, sink }: PendingOperation, nowMs: number): void {
    const patienceMs = Math.min(patienceShare * timeoutMs, attemptTimeout.delayMs(0));
    if (attempts > 1 || backOffs > maxHops || (link !== undefined && nowMs - sentMs >= patienceMs)) sink.onDelay?.();
  }

  deadlineError(pending: PendingOperation, isConnected: boolean): RingraftError {
    return errorOfDeadline(pending, isConnected, whyNoNode);
  }
}
