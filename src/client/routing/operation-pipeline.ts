/**
 * The request pipeline of the direct client: admission, batching per node, responses, retries and deadlines.
 *
 * Invariants:
 * 1. An operation is settled exactly once. A write keeps its sequence over all attempts; a read has none.
 * 2. Only a write whose shard's sequence window is full waits, and only for writes to that shard.
 * 3. There is no timer per operation. One sweep runs while any operation is live or waiting.
 * 4. A shard's leader executes a write once, however often it is sent. Leaderless buckets do not deduplicate, so an
 *    increment that may have been executed there is not resent.
 * 5. Once the client learns that the cluster was rolled back or bootstrapped again, it sends no operation that was
 *    submitted before.
 */
import { type Clock, type Happened, type NodeId, type Random, RingraftError, withItem } from '../../base/index.js';
import type { Bus, BusMessage, LocalChannel } from '../../protocol/transport/index.js';
import {
  decodeResultBatch,
  isStampRefusal,
  type OperationResult,
  okCode,
  type ResultBatch,
} from '../../protocol/wire/index.js';
import {
  attemptTimeout,
  attemptTimeoutAt,
  downMs,
  maxHops,
  maxResendSpanMs,
  nodesPerBackoffStep,
  probeAfterMs,
  RequestQueue,
  refusalBackoff,
} from '../core/index.js';
import { AnyNode } from './any-node.js';
import { Attempts } from './attempts.js';
import { BatchRouter } from './batch-router.js';
import { BatchSender } from './batch-sender.js';
import { type NodeLink, silentMs } from './node-link.js';
import {
  errorOfAge,
  errorOfDeadline,
  errorOfLostHistory,
  errorOfLostRange,
  errorOfResult,
  happenedSoFar,
  refusalOf,
} from './operation-errors.js';
import { OperationState, type PendingOperation, type Refusal } from './pending-operation.js';
import type { Presence } from './presence.js';
import type { RoutingTable, ShardRoute } from './routing-table.js';
import type { SeenIndexes } from './seen-indexes.js';
import { SendPacing } from './send-pacing.js';
import { SequenceWindow } from './sequence-window.js';
import { WindowQueues } from './window-queues.js';

export type PipelineParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly routes: RoutingTable;
  /** 8 random bytes as a latin1 string. */
  readonly clientId: string;
  /** The channel to the node in this process, if there is one. */
  readonly door: LocalChannel | undefined;
  /** If set, all operations on leaderless buckets go to this node. */
  readonly node: NodeId | undefined;
  readonly seen: SeenIndexes;
  readonly presence: Presence;
  /** Returns the nearest replicas of a read's key. Called only in a cluster with regions. */
  readonly nearestFor: (read: PendingOperation, route: ShardRoute) => readonly NodeLink[];
  /** Called when the map or its leaders seem out of date. It is called often and must be cheap. */
  readonly onMapDoubted: () => void;
  /** Called when a node reports a different map epoch. It is called often and must be cheap. */
  readonly onMapOutdated: () => void;
};

export class OperationPipeline {
  private readonly queue: RequestQueue<PendingOperation>;
  private readonly attempts = new Attempts();
  private readonly sequences = new SequenceWindow();
  private readonly waiting = new WindowQueues();
  private onSent: (() => void)[] = [];
  private readonly sender: BatchSender;
  private readonly pacing: SendPacing;
  private readonly anyNode: AnyNode;
  private outgoing: PendingOperation[] = [];
  /**
   * The operations that were live when the client learned of a rollback or a new bootstrap of the cluster; undefined if
   * it never has.
   */
  private stranded: WeakSet<PendingOperation> | undefined;
  private readonly noteSent = (pending: PendingOperation): void => this.attempts.begin(pending);

  constructor(private readonly parts: PipelineParts) {
    this.queue = new RequestQueue(parts.clock, (nowMs) => this.sweep(nowMs));
    parts.routes.onNewArcs = (halves) => {
      this.sequences.noteNewArcs();
      for (const pending of this.waiting.takeAll()) this.submit(pending);
      // After a split, the new shard's log indexes continue from those of its parent.
      for (const [half, whole] of halves) parts.seen.note(half, parts.seen.at(whole));
    };
    this.anyNode = new AnyNode(parts.routes, parts.door?.nodeId, parts.node);
    const post = new BatchRouter(parts, (link, batch) => {
      if (this.queue.isClosed) return;
      link.hear(parts.clock.nowMs());
      this.onResults(batch, link.lastHeardMs);
    });
    this.sender = new BatchSender(parts.bus, post, this.sequences, (id, error) => this.onTooLarge(id, error));
    const load = () => ({ toSend: this.outgoing.length, inFlight: this.queue.live.size });
    this.pacing = new SendPacing(parts.clock, load, () => this.flush(), parts.door);
  }

  /** The number of live and waiting operations. */
  get unsettled(): number {
    return this.queue.size;
  }

  /** Ignores an operation that has been cancelled. */
  submit(pending: PendingOperation): void {
    if (pending.state === OperationState.Settled) return;
    if (pending.takesSequence) pending.shard = this.parts.routes.routeAt(pending.ringPosition).sessionShard;
    if ((pending.takesSequence && this.waiting.has(pending.shard)) || !this.tryAdmit(pending))
      this.waiting.add(pending);
  }

  /** Ends the operation without calling its sink. Returns whether it may take effect. */
  cancel(pending: PendingOperation): Happened {
    const happened = happenedSoFar(pending);
    this.settle(pending);
    return happened;
  }

  /** Resolves when the operations that are queued for the next messages have been published. */
  untilSent(): Promise<void> {
    return this.outgoing.length === 0 ? Promise.resolve() : new Promise((resolve) => this.onSent.push(resolve));
  }

  private admitWaiting(): void {
    this.waiting.admit(this.tryAdmit);
  }

  private readonly tryAdmit = (pending: PendingOperation): boolean => {
    if (pending.takesSequence) {
      if (!this.sequences.hasCapacity(pending.shard)) return false;
      pending.operation.sequence = this.sequences.take(pending.shard);
    }
    this.queue.live.add(pending);
    this.queue.scheduleSweep();
    this.sendSoon(pending);
    return true;
  };

  private sendSoon(pending: PendingOperation): void {
    pending.state = OperationState.Outgoing;
    this.outgoing = withItem(this.outgoing, pending);
    const { door, routes } = this.parts;
    const mayBeLocal = door !== undefined && !pending.isMerging;
    this.pacing.request(mayBeLocal && routes.routeAt(pending.ringPosition).leader?.id === door.nodeId);
  }

  private flush(): void {
    const { outgoing } = this;
    if (outgoing.length === 0 || this.queue.isClosed) return;
    this.outgoing = [];
    const { routes, bus, clock } = this.parts;
    const nowMs = clock.nowMs();
    const wallMs = clock.wallMs();
    const isConnected = bus.isConnected('client');
    for (let at = 0; at < outgoing.length; at++) {
      const pending = outgoing[at] as PendingOperation;
      if (pending.state !== OperationState.Outgoing) continue;
      if (this.stranded?.has(pending)) {
        this.fail(pending, errorOfLostHistory(happenedSoFar(pending)));
        continue;
      }
      if (pending.attempts === 0) pending.firstSentWallMs = wallMs;
      else if (pending.isUncertain && pending.isRemembered && wallMs - pending.firstSentWallMs > maxResendSpanMs) {
        this.fail(pending, errorOfAge(pending));
        continue;
      }
      const link = isConnected ? this.choose(pending, nowMs) : undefined;
      if (link === undefined) this.backOff(pending);
      else {
        link.outgoing = withItem(link.outgoing, pending);
        if (pending.isMerging) link.noteTrial(nowMs);
      }
      pending.sentMs = nowMs;
      pending.link = link ?? pending.link;
    }
    for (const link of routes.allLinks) if (link.outgoing.length > 0) this.sender.send(link, this.noteSent);
    while (this.onSent.length > 0) this.onSent.pop()?.();
  }

  private onTooLarge(requestId: number, { code, message }: RingraftError): void {
    const pending = this.attempts.operationOf(requestId);
    if (pending === undefined) return;
    this.attempts.end(pending, requestId);
    this.fail(pending, new RingraftError(code, message, { happened: happenedSoFar(pending) }));
  }

  private choose(pending: PendingOperation, nowMs: number): NodeLink | undefined {
    const { routes, door } = this.parts;
    if (!pending.isMerging) {
      const shard = routes.routeAt(pending.ringPosition);
      // Only the first attempt goes to a local follower. It redirects what it cannot serve.
      const isLocal = pending.attempts === 0 && door?.isOpen && door.servesAsFollower?.(pending.operation, shard.id);
      return isLocal ? routes.link(door.nodeId) : routes.choose(shard, pending.link, nowMs);
    }
    const route = routes.mergingRouteAt(pending.ringPosition);
    const isByDistance =
      routes.hasRegions && this.parts.node === undefined && !pending.isWrite && pending.link === undefined;
    const near = isByDistance ? this.anyNode.chooseAmong(route, this.parts.nearestFor(pending, route)) : undefined;
    const link = near ?? this.anyNode.choose(route, pending.link, nowMs, !pending.isRepeatable);
    const { presence, node } = this.parts;
    if (link === undefined || pending.isRepeatable || node !== undefined || !presence.hasRoutes) return link;
    const mayWait = pending.deadlineMs - nowMs > pending.timeoutMs / 2;
    return presence.proven(link, route, nowMs) ?? (mayWait ? undefined : link);
  }

  /** A node answered a ping, so the increments that were waiting for a reachable node can be sent. */
  private onPong(): void {
    for (const pending of this.queue.live.all) {
      if (pending.state === OperationState.BackingOff && pending.attempts === 0) this.sendSoon(pending);
    }
  }

  /** Handles a message on the reply subject of a `NodeLink`. */
  onMessage(token: string, message: BusMessage): void {
    const link = this.parts.routes.linkOfToken(token);
    if (link === undefined || this.queue.isClosed) return;
    if (message.noResponders) {
      if (link.isProbe(token)) {
        this.onNoResponders(link, false);
        return;
      }
      const allRefused = link.onNoResponders(token);
      if (allRefused !== undefined) this.onNoResponders(link, allRefused);
      return;
    }
    link.hear(this.parts.clock.nowMs());
    if (link.isProbe(token)) {
      this.onPong();
      return;
    }
    let batch: ResultBatch;
    try {
      batch = decodeResultBatch(message.payload);
    } catch {
      // The message is not from a node. If it was meant as a response, the attempts time out.
      return;
    }
    if (batch.wallMs) link.noteWall(batch.wallMs, link.lastHeardMs);
    this.onResults(batch, link.lastHeardMs);
  }

  private onResults({ results, mapEpoch }: ResultBatch, nowMs: number): void {
    if (mapEpoch !== this.parts.routes.map.epoch) this.parts.onMapOutdated();
    for (const result of results) this.onResult(result, nowMs);
    this.admitWaiting();
  }

  private onResult(result: OperationResult, nowMs: number): void {
    const pending = this.attempts.operationOf(result.requestId);
    if (pending === undefined) return;
    if (result.code === okCode && !pending.isMerging) this.attempts.noteAnswer(pending, result.requestId, nowMs);
    const isCurrent = this.attempts.end(pending, result.requestId);
    if (result.code === okCode || isStampRefusal(result.code)) {
      const { sink } = pending;
      if (isCurrent) this.pacing.noteAnswer(nowMs - pending.sentMs);
      if (result.appliedIndex > 0)
        this.parts.seen.note(this.parts.routes.routeAt(pending.ringPosition).id, result.appliedIndex);
      this.settle(pending);
      sink.succeed(pending, result);
      return;
    }
    const refusal = refusalOf(result);
    if (refusal === 'noQuorum' && isNothing(pending, result) && !this.hasOther(pending, nowMs)) {
      this.settle(pending);
      pending.sink.succeed(pending, { ...result, code: okCode, message: '' });
      return;
    }
    if (refusal === undefined || (pending.isMerging && this.isFinal(pending, refusal, result))) {
      const error = errorOfResult(pending, result);
      this.fail(pending, this.stranded?.has(pending) ? errorOfLostHistory(error.happened) : error);
      return;
    }
    if (result.maybeHappened) pending.maybeHappened = true;
    pending.refusal = refusal;
    pending.refusalMessage = result.message;
    if (isCurrent) this.retry(pending, refusal, result.leaderHint);
  }

  /**
   * Whether a leaderless operation must fail now: it may have happened and cannot be repeated, or several nodes in a
   * row have reported that there is no quorum, which is unlikely to change soon.
   */
  private isFinal(pending: PendingOperation, refusal: Refusal, { maybeHappened }: OperationResult): boolean {
    return (maybeHappened && !pending.isRepeatable) || (refusal === 'noQuorum' && pending.hops >= maxHops);
  }

  /** Whether there is another node to try, which might reach more replicas. */
  private hasOther(pending: PendingOperation, nowMs: number): boolean {
    if (pending.hops >= maxHops) return false;
    const other = this.choose(pending, nowMs);
    return other !== undefined && other !== pending.link && !other.isDown(nowMs) && !other.isSilent(nowMs);
  }

  private retry(pending: PendingOperation, refusal: Refusal, hint: string): void {
    const { routes, clock, onMapDoubted } = this.parts;
    const link = pending.link as NodeLink;
    if (pending.isMerging) {
      // BUSY may mean that the request arrived after its deadline, so the next attempt gets more time.
      if (refusal === 'busy') pending.silences++;
      if (refusal === 'wrongShard') onMapDoubted();
      this.sendElsewhere(pending, refusal !== 'busy');
      return;
    }
    if (refusal === 'noLeader') {
      const hasLeader = routes.onNotLeader(routes.routeAt(pending.ringPosition), link, hint, clock.nowMs());
      if (hasLeader && pending.hops < maxHops) {
        pending.hops++;
        this.sendSoon(pending);
        return;
      }
    }
    if (refusal === 'wrongShard') {
      routes.onSilent(routes.routeAt(pending.ringPosition), link);
      onMapDoubted();
    }
    this.backOff(pending);
  }

  /** Retries at once if `isFree` and the hop limit allow it, and otherwise after a backoff. */
  private sendElsewhere(pending: PendingOperation, isFree: boolean): void {
    if (!isFree || pending.hops >= maxHops) {
      this.backOff(pending);
      return;
    }
    pending.hops++;
    this.sendSoon(pending);
  }

  private backOff(pending: PendingOperation): void {
    const { random, clock } = this.parts;
    pending.hops = 0;
    pending.state = OperationState.BackingOff;
    pending.dueMs = clock.nowMs() + refusalBackoff.equalJitterMs(random, pending.backOffs++);
  }

  /** The node's subject has no responders, so its outstanding attempts are retried elsewhere at once. */
  private onNoResponders(link: NodeLink, allRefused: boolean): void {
    const { routes, clock, onMapDoubted } = this.parts;
    const nowMs = clock.nowMs();
    routes.onUnreachable(link, nowMs + downMs);
    onMapDoubted();
    for (const pending of this.queue.live.all) {
      if (allRefused) this.attempts.endLost(pending, link);
      if (pending.state !== OperationState.Sent || pending.link !== link) continue;
      if (!allRefused && !pending.isRepeatable) continue;
      if (allRefused) this.attempts.end(pending, pending.operation.requestId);
      else this.attempts.lose(pending);
      pending.refusal = 'unreachable';
      const next = this.choose(pending, nowMs);
      this.sendElsewhere(pending, next !== undefined && !next.isDown(nowMs));
    }
  }

  private deadlineError(pending: PendingOperation, isConnected: boolean): RingraftError {
    const { routes } = this.parts;
    const { id } = routes.routeAt(pending.ringPosition);
    const isLost = pending.refusal === 'wrongShard' && !pending.isMerging && routes.isRangeLost(id);
    return isLost ? errorOfLostRange(pending, id) : errorOfDeadline(pending, isConnected);
  }

  private sweep(nowMs: number): void {
    const isConnected = this.parts.bus.isConnected('client');
    this.queue.live.forEach((pending) => {
      if (nowMs >= pending.deadlineMs) this.fail(pending, this.deadlineError(pending, isConnected));
      else if (nowMs >= pending.dueMs) this.onDue(pending, nowMs);
    });
    if (isConnected) this.probeSilentNodes(nowMs);
    for (const pending of this.waiting.takeExpired(nowMs)) this.fail(pending, this.deadlineError(pending, isConnected));
    this.admitWaiting();
  }

  /** Probes the nodes that have outstanding attempts and have been silent. */
  private probeSilentNodes(nowMs: number): void {
    for (const link of this.parts.routes.allLinks) {
      if (link.outstanding === 0 || nowMs - link.lastHeardMs < probeAfterMs) continue;
      if (nowMs - link.lastProbedMs < probeAfterMs) continue;
      link.lastProbedMs = nowMs;
      this.sender.probe(link);
    }
  }

  private onDue(pending: PendingOperation, nowMs: number): void {
    if (pending.state === OperationState.BackingOff) {
      this.sendSoon(pending);
    } else if (pending.state === OperationState.Sent) {
      this.onSilence(pending, nowMs);
    }
  }

  private onSilence(pending: PendingOperation, nowMs: number): void {
    const link = pending.link as NodeLink;
    if (!pending.isRepeatable) {
      pending.dueMs = Number.POSITIVE_INFINITY;
      if (link.lastHeardMs < pending.sentMs) link.silentUntilMs = nowMs + silentMs;
      return;
    }
    const ageMs = nowMs - pending.sentMs;
    // A leaderless operation does not wait for a slow node, because another node can serve it.
    const answerMs = pending.isMerging ? 0 : link.answerMs;
    const timeoutMs = attemptTimeoutAt(pending.silences, answerMs, pending.timeoutMs);
    // A slow node may have frozen after its last response. It would otherwise get three of its long timeouts.
    const hasFrozen = timeoutMs > attemptTimeout.delayMs(pending.silences) && nowMs - link.lastHeardMs >= timeoutMs;
    const wasHeard = link.lastHeardMs >= pending.sentMs && !hasFrozen;
    // A node that answers other requests is busy rather than down, so it gets twice the time.
    if (ageMs < (wasHeard ? 2 : 1) * timeoutMs) return;
    const { routes, onMapDoubted } = this.parts;
    if (!wasHeard) {
      // A leaderless operation may be waiting for other replicas, so its silence does not invalidate the cached leader.
      if (pending.isMerging) link.silentUntilMs = nowMs + silentMs;
      else routes.onSilent(routes.routeAt(pending.ringPosition), link);
      onMapDoubted();
    }
    this.attempts.lose(pending);
    // The timeout grows to suit a slow leader. A leaderless operation tries several nodes before its timeout grows.
    if (!pending.isMerging || pending.attempts % nodesPerBackoffStep === 0) pending.silences++;
    pending.refusal = 'none';
    this.sendSoon(pending);
  }

  /** Retries after a reconnect, because responses may have been lost with the old connection. */
  onConnected(): void {
    for (const pending of this.queue.live.all) {
      if (pending.state === OperationState.Sent && pending.isRepeatable) this.attempts.lose(pending);
      if (pending.state === OperationState.BackingOff) this.sendSoon(pending);
    }
  }

  /**
   * Fails the operations from before a rollback or a new bootstrap of the cluster. A live operation fails only when it
   * is next due to be sent, because its outstanding attempt may still be refused, which proves that it has not
   * happened.
   */
  onNewHistory(): void {
    this.stranded = new WeakSet(this.queue.live.all);
    this.sequences.noteNewArcs();
    for (const pending of this.waiting.takeAll()) this.fail(pending, errorOfLostHistory('no'));
    for (const pending of this.queue.live.all) if (pending.state === OperationState.BackingOff) this.sendSoon(pending);
  }

  private fail(pending: PendingOperation, error: RingraftError): void {
    const { sink } = pending;
    this.settle(pending);
    sink.fail(pending, error);
  }

  private settle(pending: PendingOperation): void {
    const { operation } = pending;
    const isLive = this.queue.live.has(pending);
    if (isLive) this.attempts.abandon(pending);
    pending.state = OperationState.Settled;
    if (!isLive) return;
    if (operation.sequence > 0 && pending.takesSequence) this.sequences.settle(pending.shard, operation.sequence);
    this.queue.live.remove(pending);
  }

  /** Fails everything with CLOSED; nothing may be submitted afterwards. */
  close(): void {
    this.queue.isClosed = true;
    this.pacing.stop();
    const closedError = (pending: PendingOperation): RingraftError =>
      new RingraftError('CLOSED', 'the client was closed', { happened: happenedSoFar(pending) });
    this.queue.live.forEach((pending) => {
      this.fail(pending, closedError(pending));
    });
    for (const pending of this.waiting.takeAll()) this.fail(pending, closedError(pending));
  }
}

/**
 * Whether a refusal carries the empty result of a leaderless read that reached no replica. The caller gets that result
 * if there is no other node to try.
 */
const isNothing = ({ isMerging, isWrite }: PendingOperation, { merged }: OperationResult): boolean =>
  isMerging && !isWrite && merged.length > 0;
