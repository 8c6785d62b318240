/**
 * The request pipeline of the router: sequences, batching per node, responses and redirects.
 *
 * Invariants:
 * 1. An operation is settled exactly once. A write keeps its sequence over all attempts; a read has none.
 * 2. Only a write whose shard's sequence window is full waits, and only for writes to that shard.
 * 3. An attempt is not lost while it, or its response, may still be queued on the link to the NATS server.
 * 4. Once the client learns that the cluster was rolled back or bootstrapped again, it sends no operation that was
 *    submitted before.
 * 5. A batch carries only unsettled operations, and the minimum `ackedBelow` of the shards it writes to at the time it
 *    is filled. So no write in a batch has a sequence below the batch's `ackedBelow`.
 */
import { type Happened, pushOrCreate, RingraftError } from '../../base/index.js';
import {
  attemptTimeoutBackoff,
  avoidDownNodeMs,
  castsDoubt,
  maxImmediateRetries,
  maxResendSpanMs,
  probeAfterSilenceMs,
  Resender,
} from '../../protocol/calls/index.js';
import type { BusMessage, BusRuntime } from '../../protocol/transport/index.js';
import {
  isStampRefusal,
  type OperationBatch,
  OperationKind,
  type OperationResult,
  OrderRefusal,
  okCode,
  type ResultBatch,
} from '../../protocol/wire/index.js';
import { avoidSilentNodeMs, type NodeLink } from '../links/node-link.js';
import type { SeenIndexes } from '../reads/seen-indexes.js';
import { BatchDispatcher, type BatchDispatcherDeps } from './batch-dispatcher.js';
import { LeaderRouting } from './leader-routing.js';
import { LeaderlessRouting, type LeaderlessRoutingDeps } from './leaderless-routing.js';
import { OperationAttempts } from './operation-attempts.js';
import {
  errorOfResult,
  happenedSoFar,
  lostHistoryError,
  retryReasonOf,
  tooOldToRetryError,
} from './operation-errors.js';
import { judgeOverdueAttempt } from './overdue-attempt.js';
import { OperationState, type PendingOperation } from './pending-operation.js';
import type { RoutingStrategy } from './routing-strategy.js';
import { SequenceWindow } from './sequence-window.js';
import { WindowQueues } from './window-queues.js';

export type PipelineDeps = LeaderlessRoutingDeps &
  BatchDispatcherDeps &
  Pick<BusRuntime, 'random'> & {
    readonly seenIndexes: SeenIndexes;
    /** Called when the map or its leaders seem out of date. It is called often and must be cheap. */
    readonly onMapMaybeStale: () => void;
    /** Called when a node reports a different map epoch. It is called often and must be cheap. */
    readonly onMapOutdated: () => void;
  };

export class OperationPipeline {
  private readonly liveOperations: Resender<PendingOperation>;
  private readonly attempts = new OperationAttempts();
  private readonly sequenceWindow = new SequenceWindow();
  private readonly windowQueues = new WindowQueues();
  private sentListeners: (() => void)[] = [];
  private readonly dispatcher: BatchDispatcher<PendingOperation>;
  private readonly leaderRouting: RoutingStrategy;
  private readonly leaderlessRouting: LeaderlessRouting;
  /**
   * The operations that were live when the client learned of a rollback or a new bootstrap of the cluster; undefined if
   * it never has.
   */
  private preRollbackOperations: WeakSet<PendingOperation> | undefined;

  constructor(private readonly deps: PipelineDeps) {
    this.liveOperations = new Resender(deps, {
      send: (pending) => {
        if (this.strategyOf(pending).mayBeQueued(pending, deps.clock.nowMs())) return;
        if (pending.state === OperationState.Sent) this.attempts.markLost(pending);
        this.sendSoon(pending);
      },
      isSilent: (pending, nowMs) => this.isSilent(pending, nowMs),
      onDeadline: (pending, nowMs) => this.mayExceedDeadline(pending, nowMs) || this.expire(pending),
      beforeSweep: (nowMs) => this.beforeSweep(nowMs),
      afterSweep: (nowMs) => this.afterSweep(nowMs),
    });
    deps.routes.onNewArcs = (childShards, changedShards) => {
      this.sequenceWindow.onArcsChanged(changedShards);
      for (const pending of this.windowQueues.takeAll()) this.submit(pending);
      // After a split, the new shard's log indexes continue from those of its parent.
      for (const [childShard, parentShard] of childShards)
        deps.seenIndexes.record(childShard, deps.seenIndexes.get(parentShard));
    };
    this.leaderRouting = new LeaderRouting(deps.routes, deps.localChannel);
    this.leaderlessRouting = new LeaderlessRouting(deps);
    this.dispatcher = new BatchDispatcher(deps, {
      followsLocalNode: true,
      inFlight: () => this.liveOperations.size,
      route: (outgoing) => this.route(outgoing),
      beginBatch: (link) => {
        link.beginBatch();
        return link.replyTo;
      },
      cancelBatch: (link) => link.cancelBatch(),
      fill: (batch, outgoing, link) => this.fill(batch, outgoing, link),
      onTooLarge: (requestId, error) => this.onTooLarge(requestId, error),
      onResults: (batch, link, isLocal) => {
        if (isLocal) link.hear(deps.clock.nowMs());
        else if (batch.wallMs) link.noteWall(batch.wallMs, link.lastHeardMs);
        this.onResults(batch, link.lastHeardMs);
      },
    });
  }

  /** Ignores an operation that has been cancelled. */
  submit(pending: PendingOperation): void {
    if (pending.state === OperationState.Settled) return;
    if (pending.takesSequence) pending.shard = this.deps.routes.routeAt(pending.ringPosition).sessionShard;
    if ((this.windowQueues.has(pending.shard) && needsSequenceWindowSlot(pending)) || !this.tryAdmit(pending))
      this.windowQueues.add(pending);
  }

  /** Ends the operation without calling its sink. Returns whether it may take effect. */
  cancel(pending: PendingOperation): Happened {
    const happened = happenedSoFar(pending);
    this.settle(pending, happened);
    return happened;
  }

  /** Resolves when the operations that are queued for the next messages have been published. */
  waitUntilSent(): Promise<void> {
    return this.dispatcher.hasQueued ? new Promise((resolve) => this.sentListeners.push(resolve)) : Promise.resolve();
  }

  private admitWaiting(): void {
    this.windowQueues.admit(this.tryAdmit);
  }

  private readonly tryAdmit = (pending: PendingOperation): boolean => {
    if (pending.takesSequence) {
      if (!this.sequenceWindow.hasCapacity(pending.shard) && needsSequenceWindowSlot(pending)) return false;
      pending.operation.sequence = this.sequenceWindow.allocate(pending.shard);
    }
    this.liveOperations.add(pending);
    this.sendSoon(pending);
    return true;
  };

  private strategyOf({ isMerging }: PendingOperation): RoutingStrategy {
    return isMerging ? this.leaderlessRouting : this.leaderRouting;
  }

  private sendSoon(pending: PendingOperation): void {
    if (pending.chain !== undefined && pending.chain.head !== pending) {
      waitForChain(pending);
      return;
    }
    pending.state = OperationState.Outgoing;
    this.dispatcher.enqueue(pending, this.strategyOf(pending).isLocal(pending));
  }

  private readonly resume = (pending: PendingOperation | undefined): void => {
    if (pending?.state === OperationState.BackingOff && !this.liveOperations.isClosed) this.sendSoon(pending);
  };

  private route(outgoing: readonly PendingOperation[]): void {
    const { routes, bus, clock } = this.deps;
    const nowMs = clock.nowMs();
    const wallMs = clock.wallMs();
    const isConnected = bus.isConnected('client');
    for (let index = 0; index < outgoing.length; index++) {
      const pending = outgoing[index] as PendingOperation;
      if (pending.state !== OperationState.Outgoing) continue;
      const error = this.reasonNotToSend(pending, wallMs);
      if (error !== undefined) this.fail(pending, error);
      else if (pending.chain?.awaitsFence(pending, this.resume)) waitForChain(pending);
      else {
        const link = isConnected ? this.strategyOf(pending).choose(pending, nowMs) : undefined;
        if (link === undefined) this.liveOperations.backOff(pending);
        else if (pending.chain === undefined) this.assignToLink(pending, link, nowMs, wallMs);
        else this.assignChainToLink(pending, link, nowMs, wallMs);
      }
    }
    for (const link of routes.allLinks) if (link.outgoing.length > 0) this.sendTo(link, nowMs);
    while (this.sentListeners.length > 0) this.sentListeners.pop()?.();
  }

  private reasonNotToSend(pending: PendingOperation, wallMs: number): RingraftError | undefined {
    if (this.preRollbackOperations?.has(pending)) return lostHistoryError(happenedSoFar(pending));
    const isTooOld = pending.isUncertain && pending.isRemembered && wallMs - pending.firstSentWallMs > maxResendSpanMs;
    return isTooOld ? tooOldToRetryError(pending) : undefined;
  }

  private assignToLink(pending: PendingOperation, link: NodeLink, nowMs: number, wallMs: number): void {
    if (pending.attempts === 0) pending.firstSentWallMs = wallMs;
    pending.state = OperationState.Outgoing;
    pending.link = link;
    pending.sentMs = nowMs;
    pending.dueMs = nowMs + attemptTimeoutBackoff.delayMs(pending.silences);
    link.outgoing = pushOrCreate(link.outgoing, pending);
    this.strategyOf(pending).onAttempt(pending);
  }

  private assignChainToLink(head: PendingOperation, link: NodeLink, nowMs: number, wallMs: number): void {
    const successors =
      head.chain?.takeSuccessors(head, (next) => this.reasonNotToSend(next, wallMs) === undefined) ?? [];
    this.assignToLink(head, link, nowMs, wallMs);
    for (const successor of successors) this.assignToLink(successor, link, nowMs, wallMs);
  }

  private sendTo(link: NodeLink<PendingOperation>, nowMs: number): void {
    const { outgoing } = link;
    link.outgoing = [];
    this.dispatcher.send(link, outgoing);
    const position = link.id === this.deps.localChannel?.nodeId ? 0 : this.deps.backlog.trackUplinkPosition(nowMs);
    if (position > 0) for (const pending of outgoing) pending.backlog = { position };
  }

  /** Begins the attempts of the operations. */
  private fill(batch: OperationBatch, outgoing: readonly PendingOperation[], link: NodeLink): void {
    // A node in this process gets copies: a leader completes its operation in place, and a retry changes the request id.
    const isLocal = this.dispatcher.isLocal(link);
    let ackedBelow = this.sequenceWindow.nextSequence;
    let hasLeaderless = false;
    for (const pending of outgoing) {
      // The failure of another operation may have cancelled it.
      if (pending.state === OperationState.Settled) continue;
      this.attempts.begin(pending);
      batch.operations = pushOrCreate(batch.operations, isLocal ? { ...pending.operation } : pending.operation);
      hasLeaderless ||= pending.isMerging;
      if (pending.takesSequence) ackedBelow = Math.min(ackedBelow, this.sequenceWindow.ackedBelow(pending.shard));
    }
    batch.ackedBelow = ackedBelow;
    if (hasLeaderless) batch.notAfterMs = this.leaderlessRouting.notAfterMsOf(outgoing, link);
  }

  private onTooLarge(requestId: number, { code, message }: RingraftError): void {
    const pending = this.attempts.operationOf(requestId);
    if (pending === undefined) return;
    this.attempts.end(pending, requestId);
    this.fail(pending, new RingraftError(code, message, { happened: happenedSoFar(pending) }));
  }

  /** A node answered a ping, so the increments that were waiting for a reachable node can be sent. */
  private onPong(): void {
    for (const pending of this.liveOperations.all) {
      if (pending.state === OperationState.BackingOff && pending.attempts === 0) this.sendSoon(pending);
    }
  }

  /** Handles a message on the reply subject of a `NodeLink`. */
  onMessage(token: string, message: BusMessage): void {
    const link = this.deps.routes.linkOfToken(token);
    if (link === undefined || this.liveOperations.isClosed) return;
    if (message.noResponders) {
      if (link.isProbe(token)) {
        this.onNoResponders(link, false);
        return;
      }
      const allRefused = link.onNoResponders(token);
      if (allRefused !== undefined) this.onNoResponders(link, allRefused);
      return;
    }
    link.hear(this.deps.clock.nowMs());
    if (link.isProbe(token)) this.onPong();
    else this.dispatcher.onResponse(link, message.payload);
  }

  private onResults({ results, mapEpoch }: ResultBatch, nowMs: number): void {
    if (mapEpoch !== this.deps.routes.map.epoch) this.deps.onMapOutdated();
    for (const result of results) this.onResult(result, nowMs);
    this.admitWaiting();
  }

  private onResult(result: OperationResult, nowMs: number): void {
    const pending = this.attempts.operationOf(result.requestId);
    if (pending === undefined) return;
    const { code } = result;
    // A node that refuses operations because they have waited too long shows its delay in those refusals.
    if (code === okCode || retryReasonOf(result) === 'busy') this.attempts.recordResponseTime(pending, result, nowMs);
    if (code === okCode && pending.lost !== undefined)
      this.strategyOf(pending).onLateSuccess(pending, this.attempts.linkOf(pending, result.requestId));
    const isCurrent = this.attempts.end(pending, result.requestId);
    // A leader with a full disk refuses a logged read without recording that, so another copy may have been decided.
    const isReadRefused =
      code === OrderRefusal.ReadTooLarge && (result.appliedIndex > 0 || !(pending.isUncertain || result.maybeHappened));
    if (code === okCode || isStampRefusal(code) || isReadRefused) {
      if (isCurrent) this.dispatcher.pacing.recordResponseTime(nowMs - pending.sentMs);
      if (result.appliedIndex > 0)
        this.deps.seenIndexes.record(this.deps.routes.routeAt(pending.ringPosition).id, result.appliedIndex);
      this.succeed(pending, result);
    } else if (code === OrderRefusal.OutOfOrder && pending.chain !== undefined) {
      if (result.maybeHappened) pending.maybeHappened = true;
      if (isCurrent) this.sendSoon(pending);
    } else this.onRefusal(pending, result, isCurrent, nowMs);
  }

  private onRefusal(pending: PendingOperation, result: OperationResult, isCurrent: boolean, nowMs: number): void {
    const strategy = this.strategyOf(pending);
    const refusal = retryReasonOf(result);
    const verdict = refusal && strategy.classifyRefusal(pending, refusal, result, nowMs);
    if (verdict === 'succeed') this.succeed(pending, { ...result, code: okCode, message: '' });
    else if (refusal === undefined || verdict === 'fail') {
      const error = errorOfResult(pending, result);
      this.fail(pending, this.preRollbackOperations?.has(pending) ? lostHistoryError(error.happened) : error);
    } else {
      if (result.maybeHappened) pending.maybeHappened = true;
      pending.refusal = refusal;
      pending.refusalMessage = result.message;
      if (!isCurrent) return;
      if (refusal === 'wrongShard') this.deps.onMapMaybeStale();
      this.retryOrBackOff(pending, strategy.shouldRedirect(pending, refusal, result.leaderHint, nowMs));
    }
  }

  /** Retries at once if `mayRetryAtOnce` and the hop limit allow it, and otherwise after a backoff. */
  private retryOrBackOff(pending: PendingOperation, mayRetryAtOnce: boolean): void {
    if (!mayRetryAtOnce || pending.hops >= maxImmediateRetries) {
      this.liveOperations.backOff(pending);
      return;
    }
    pending.hops++;
    this.sendSoon(pending);
  }

  get waitsForLeader(): boolean {
    const lacksLeader = ({ refusal, silences: timedOutAttempts, ringPosition }: PendingOperation): boolean =>
      refusal === 'noLeader' ||
      refusal === 'unreachable' ||
      (timedOutAttempts > 0 && !this.deps.routes.routeAt(ringPosition).leader);
    const isQueuedAtLeader = ({ state, link, sentMs, ringPosition }: PendingOperation): boolean =>
      state === OperationState.Sent &&
      link === this.deps.routes.routeAt(ringPosition).leader &&
      (link as NodeLink).lastHeardMs > sentMs;
    return this.liveOperations.all.some(
      (pending) => pending.backOffs + pending.silences > 0 && lacksLeader(pending) && !isQueuedAtLeader(pending),
    );
  }

  /** The node's subject has no responders, so its outstanding attempts are retried elsewhere at once. */
  private onNoResponders(link: NodeLink, allRefused: boolean): void {
    const { routes, clock, onMapMaybeStale } = this.deps;
    const nowMs = clock.nowMs();
    routes.onUnreachable(link, nowMs + avoidDownNodeMs);
    onMapMaybeStale();
    for (const pending of this.liveOperations.all) {
      if (allRefused) this.attempts.endLostAttempts(pending, link);
      if (pending.state !== OperationState.Sent || pending.link !== link) continue;
      const strategy = this.strategyOf(pending);
      if (!allRefused && (!pending.isRepeatable || strategy.mayBeQueued(pending, nowMs))) continue;
      if (allRefused) this.attempts.end(pending, pending.operation.requestId);
      else this.attempts.markLost(pending);
      pending.refusal = 'unreachable';
      const nextLink = strategy.choose(pending, nowMs);
      this.retryOrBackOff(pending, nextLink !== undefined && !nextLink.isDown(nowMs));
    }
  }

  private expire(pending: PendingOperation): void {
    this.fail(pending, this.strategyOf(pending).deadlineError(pending, this.deps.bus.isConnected('client')));
  }

  private beforeSweep(nowMs: number): void {
    this.deps.backlog.sampleUplinkDelay(nowMs);
    for (const pending of this.liveOperations.all)
      if (pending.backlog !== undefined) this.restartTimeout(pending, pending.backlog.position, nowMs);
  }

  private afterSweep(nowMs: number): void {
    const { bus, backlog } = this.deps;
    this.liveOperations.forEach((pending) => void this.strategyOf(pending).onSweep(pending, nowMs));
    if (bus.isConnected('client') && backlog.hasLeftUplink()) this.probeSilentNodes(nowMs);
    if (bus.placer && this.liveOperations.all.some((pending) => castsDoubt(pending, pending.isMerging, nowMs)))
      void bus.placer.review();
    for (const pending of this.windowQueues.takeExpired(nowMs)) this.expire(pending);
    this.admitWaiting();
  }

  /** The size of responses is not known in advance, so a bulk read may request more than the link carries in time. */
  private mayExceedDeadline({ sink, state, isWrite, dueMs, timeoutMs }: PendingOperation, nowMs: number): boolean {
    const isBulkRead = sink.isBulk === true && !isWrite && state === OperationState.Sent;
    return isBulkRead && this.deps.backlog.mayBeQueuedBehindData(dueMs, nowMs, timeoutMs);
  }

  /** The timeout of an attempt starts when it has left the uplink. */
  private restartTimeout(pending: PendingOperation, position: number, nowMs: number): void {
    if (pending.state !== OperationState.Sent || this.deps.backlog.hasLeftUplink(position)) pending.backlog = undefined;
    else {
      pending.sentMs = nowMs;
      pending.dueMs = Math.max(pending.dueMs, nowMs + attemptTimeoutBackoff.delayMs(pending.silences));
    }
  }

  /** Probes the nodes that have outstanding attempts and have been silent. */
  private probeSilentNodes(nowMs: number): void {
    for (const link of this.deps.routes.allLinks) {
      if (link.outstanding === 0) continue;
      // A node with a queue is often silent towards each of its clients, whose probes would add to its load.
      const queuedMs = Math.max(link.queueDelay.delayMs(0, nowMs), link.queueDelay.delayMs(1, nowMs));
      // A node that owed no response had no reason to send anything. In a large cluster, that holds for most nodes.
      const silentMs = nowMs - Math.max(link.lastHeardMs, link.owesSinceMs, link.lastProbedMs);
      if (silentMs < Math.max(probeAfterSilenceMs, queuedMs / 4)) continue;
      link.lastProbedMs = nowMs;
      this.dispatcher.probe(link);
    }
  }

  private isSilent(pending: PendingOperation, nowMs: number): boolean {
    const { backlog, localChannel, onMapMaybeStale } = this.deps;
    if (!backlog.isDownlinkDrained(pending.dueMs)) return false;
    const link = pending.link as NodeLink;
    const strategy = this.strategyOf(pending);
    const timeoutMs = strategy.attemptTimeoutMs(pending);
    const verdict = judgeOverdueAttempt(pending, link, timeoutMs, localChannel !== undefined, nowMs);
    if (verdict === 'wait') return false;
    const isNodeSilent = verdict === 'nodeSilent';
    if (pending.isRepeatable) {
      strategy.onAttemptTimeout(pending, isNodeSilent, nowMs);
      if (isNodeSilent) onMapMaybeStale();
      pending.refusal = 'none';
    } else {
      pending.dueMs = Number.POSITIVE_INFINITY;
      if (isNodeSilent) link.silentUntilMs = nowMs + avoidSilentNodeMs;
    }
    return true;
  }

  onConnected(): void {
    this.liveOperations.onConnected();
  }

  /**
   * Fails the operations from before a rollback or a new bootstrap of the cluster. A live operation fails only when it
   * is next due to be sent, because its outstanding attempt may still be refused, which proves that it has not
   * happened.
   */
  onNewHistory(): void {
    this.preRollbackOperations = new WeakSet(this.liveOperations.all);
    this.sequenceWindow.onArcsChanged();
    for (const pending of this.windowQueues.takeAll()) this.fail(pending, lostHistoryError('no'));
    for (const pending of this.liveOperations.all)
      if (pending.state === OperationState.BackingOff) this.sendSoon(pending);
  }

  private succeed(pending: PendingOperation, result: OperationResult): void {
    this.settle(pending, 'no');
    pending.sink.succeed(pending, result);
  }

  private fail(pending: PendingOperation, error: RingraftError): void {
    if (pending.state === OperationState.Settled) return;
    // Another node may have a copy of a write with its own client id, and a transient refusal is not recorded.
    this.settle(pending, error.mayRetry && pending.operation.clientId.length > 0 ? 'unknown' : error.happened);
    pending.sink.fail(pending, error);
  }

  /** `lateEffect` says whether the operation may still take effect. */
  private settle(pending: PendingOperation, lateEffect: Happened): void {
    const { operation } = pending;
    const isLive = this.liveOperations.has(pending);
    if (isLive) this.attempts.abandon(pending);
    pending.state = OperationState.Settled;
    if (pending.chain !== undefined) this.resume(pending.chain.onSettled(pending, lateEffect === 'unknown'));
    if (!isLive) return;
    if (operation.sequence > 0 && pending.takesSequence) this.sequenceWindow.settle(pending.shard, operation.sequence);
    this.liveOperations.remove(pending);
  }

  /** Fails everything with CLOSED; nothing may be submitted afterwards. */
  close(): void {
    this.liveOperations.close();
    this.dispatcher.close();
    const closedError = (pending: PendingOperation): RingraftError =>
      new RingraftError('CLOSED', 'the client was closed', { happened: happenedSoFar(pending) });
    this.liveOperations.forEach((pending) => {
      this.fail(pending, closedError(pending));
    });
    for (const pending of this.windowQueues.takeAll()) this.fail(pending, closedError(pending));
  }
}

/** A lease renewal does not go through the log, so no session keeps its response. */
const needsSequenceWindowSlot = (pending: PendingOperation): boolean =>
  pending.takesSequence && pending.operation.kind !== OperationKind.RenewLease;

/** The operation waits for its chain. */
function waitForChain(pending: PendingOperation): void {
  pending.state = OperationState.BackingOff;
  pending.dueMs = Number.POSITIVE_INFINITY;
}
