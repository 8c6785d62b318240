/**
 * The request pipeline of the routing layer: sequences, batching per node, responses, retries and deadlines.
 *
 * Invariants:
 * 1. An operation is settled exactly once. A write keeps its sequence over all attempts; a read has none.
 * 2. Only a write whose shard's sequence window is full waits, and only for writes to that shard.
 * 3. There is no timer per operation. One sweep runs while any operation is live or waiting.
 * 4. An attempt is not lost while it, or its response, may still be queued on the link to the NATS server.
 * 5. Once the client learns that the cluster was rolled back or bootstrapped again, it sends no operation that was
 *    submitted before.
 */
import { type Clock, type Happened, type Random, RingraftError, withItem } from '../../base/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';
import {
  decodeResultBatch,
  isStampRefusal,
  OperationKind,
  type OperationResult,
  OrderRefusal,
  okCode,
  type ResultBatch,
} from '../../protocol/wire/index.js';
import {
  attemptTimeout,
  downMs,
  LiveRequests,
  maxHops,
  maxResendSpanMs,
  probeAfterMs,
  refusalBackoff,
} from '../core/index.js';
import { Attempts } from './attempts.js';
import { BatchRouter } from './batch-router.js';
import { BatchSender } from './batch-sender.js';
import { LeaderRouting } from './leader-routing.js';
import { LeaderlessRouting, type LeaderlessRoutingDeps } from './leaderless-routing.js';
import { type NodeLink, silentMs } from './node-link.js';
import { errorOfAge, errorOfLostHistory, errorOfResult, happenedSoFar, refusalOf } from './operation-errors.js';
import { OperationState, type PendingOperation } from './pending-operation.js';
import type { RoutingStrategy } from './routing-strategy.js';
import type { SeenIndexes } from './seen-indexes.js';
import { SendPacing } from './send-pacing.js';
import { SequenceWindow } from './sequence-window.js';
import { WindowQueues } from './window-queues.js';

export type PipelineParts = LeaderlessRoutingDeps & {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  /** 8 random bytes as a latin1 string. */
  readonly clientId: string;
  readonly seen: SeenIndexes;
  /** Called when the map or its leaders seem out of date. It is called often and must be cheap. */
  readonly onMapDoubted: () => void;
  /** Called when a node reports a different map epoch. It is called often and must be cheap. */
  readonly onMapOutdated: () => void;
};

/** With more operations, each pauses longer, so that retries for a shard that is down do not use up the processor. */
const maxRetriesPerBackoff = 4096;

export class OperationPipeline {
  private readonly live: LiveRequests<PendingOperation>;
  private readonly attempts = new Attempts();
  private readonly sequences = new SequenceWindow();
  private readonly waiting = new WindowQueues();
  private onSent: (() => void)[] = [];
  private readonly sender: BatchSender;
  private readonly pacing: SendPacing;
  private readonly withLeader: RoutingStrategy;
  private readonly leaderless: RoutingStrategy;
  private outgoing: PendingOperation[] = [];
  /**
   * The operations that were live when the client learned of a rollback or a new bootstrap of the cluster; undefined if
   * it never has.
   */
  private stranded: WeakSet<PendingOperation> | undefined;
  private readonly noteSent = (pending: PendingOperation): void => this.attempts.begin(pending);

  constructor(private readonly parts: PipelineParts) {
    this.live = new LiveRequests(parts.clock, (nowMs) => this.sweep(nowMs));
    parts.routes.onNewArcs = (halves, changed) => {
      this.sequences.noteNewArcs(changed);
      for (const pending of this.waiting.takeAll()) this.submit(pending);
      // After a split, the new shard's log indexes continue from those of its parent.
      for (const [half, whole] of halves) parts.seen.note(half, parts.seen.at(whole));
    };
    this.withLeader = new LeaderRouting(parts.routes, parts.door, this.attempts);
    this.leaderless = new LeaderlessRouting(parts);
    const post = new BatchRouter(parts, (link, batch) => {
      if (this.live.isClosed) return;
      link.hear(parts.clock.nowMs());
      this.onResults(batch, link.lastHeardMs);
    });
    this.sender = new BatchSender(parts.bus, post, this.sequences, (id, error) => this.onTooLarge(id, error));
    const load = () => ({ toSend: this.outgoing.length, inFlight: this.live.size });
    this.pacing = new SendPacing(parts.clock, load, () => this.flush(), parts.door);
  }

  /** Ignores an operation that has been cancelled. */
  submit(pending: PendingOperation): void {
    if (pending.state === OperationState.Settled) return;
    if (pending.takesSequence) pending.shard = this.parts.routes.routeAt(pending.ringPosition).sessionShard;
    if ((this.waiting.has(pending.shard) && needsCapacity(pending)) || !this.tryAdmit(pending))
      this.waiting.add(pending);
  }

  /** Ends the operation without calling its sink. Returns whether it may take effect. */
  cancel(pending: PendingOperation): Happened {
    const happened = happenedSoFar(pending);
    this.settle(pending, happened);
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
      if (!this.sequences.hasCapacity(pending.shard) && needsCapacity(pending)) return false;
      pending.operation.sequence = this.sequences.take(pending.shard);
    }
    this.live.add(pending);
    this.live.scheduleSweep();
    this.sendSoon(pending);
    return true;
  };

  private strategyOf({ isMerging }: PendingOperation): RoutingStrategy {
    return isMerging ? this.leaderless : this.withLeader;
  }

  private sendSoon(pending: PendingOperation): void {
    if (pending.chain !== undefined && pending.chain.head !== pending) {
      hold(pending);
      return;
    }
    pending.state = OperationState.Outgoing;
    this.outgoing = withItem(this.outgoing, pending);
    this.pacing.request(this.strategyOf(pending).isLocal(pending));
  }

  private readonly resume = (pending: PendingOperation | undefined): void => {
    if (pending?.state === OperationState.BackingOff && !this.live.isClosed) this.sendSoon(pending);
  };

  private flush(): void {
    const { outgoing } = this;
    if (outgoing.length === 0 || this.live.isClosed) return;
    this.outgoing = [];
    const { routes, bus, clock } = this.parts;
    const nowMs = clock.nowMs();
    const wallMs = clock.wallMs();
    const isConnected = bus.isConnected('client');
    for (let at = 0; at < outgoing.length; at++) {
      const pending = outgoing[at] as PendingOperation;
      if (pending.state !== OperationState.Outgoing) continue;
      const error = this.whyNotSent(pending, wallMs);
      if (error !== undefined) this.fail(pending, error);
      else if (pending.chain?.awaitsFence(pending, this.resume)) hold(pending);
      else {
        const link = isConnected ? this.strategyOf(pending).choose(pending, nowMs) : undefined;
        if (link === undefined) this.backOff(pending);
        else if (pending.chain === undefined) this.assign(pending, link, nowMs, wallMs);
        else this.assignChain(pending, link, nowMs, wallMs);
      }
    }
    for (const link of routes.allLinks) if (link.outgoing.length > 0) this.sendTo(link, nowMs);
    while (this.onSent.length > 0) this.onSent.pop()?.();
  }

  private whyNotSent(pending: PendingOperation, wallMs: number): RingraftError | undefined {
    if (this.stranded?.has(pending)) return errorOfLostHistory(happenedSoFar(pending));
    const isTooOld = pending.isUncertain && pending.isRemembered && wallMs - pending.firstSentWallMs > maxResendSpanMs;
    return isTooOld ? errorOfAge(pending) : undefined;
  }

  private assign(pending: PendingOperation, link: NodeLink, nowMs: number, wallMs: number): void {
    if (pending.attempts === 0) pending.firstSentWallMs = wallMs;
    pending.state = OperationState.Outgoing;
    pending.link = link;
    pending.sentMs = nowMs;
    pending.dueMs = nowMs + attemptTimeout.delayMs(pending.silences);
    link.outgoing = withItem(link.outgoing, pending);
    this.strategyOf(pending).onAttempt(pending);
  }

  private assignChain(head: PendingOperation, link: NodeLink, nowMs: number, wallMs: number): void {
    const followers = head.chain?.takeFollowers(head, (next) => this.whyNotSent(next, wallMs) === undefined) ?? [];
    this.assign(head, link, nowMs, wallMs);
    for (const follower of followers) this.assign(follower, link, nowMs, wallMs);
  }

  private sendTo(link: NodeLink<PendingOperation>, nowMs: number): void {
    const { outgoing } = link;
    this.sender.send(link, this.noteSent);
    const position = link.id === this.parts.door?.nodeId ? 0 : this.parts.backlog.position(nowMs);
    if (position > 0) for (const pending of outgoing) pending.backlog = { position };
  }

  private onTooLarge(requestId: number, { code, message }: RingraftError): void {
    const pending = this.attempts.operationOf(requestId);
    if (pending === undefined) return;
    this.attempts.end(pending, requestId);
    this.fail(pending, new RingraftError(code, message, { happened: happenedSoFar(pending) }));
  }

  /** A node answered a ping, so the increments that were waiting for a reachable node can be sent. */
  private onPong(): void {
    for (const pending of this.live.all) {
      if (pending.state === OperationState.BackingOff && pending.attempts === 0) this.sendSoon(pending);
    }
  }

  /** Handles a message on the reply subject of a `NodeLink`. */
  onMessage(token: string, message: BusMessage): void {
    const link = this.parts.routes.linkOfToken(token);
    if (link === undefined || this.live.isClosed) return;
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
    const { code } = result;
    if (code === okCode) this.strategyOf(pending).onSuccess(pending, result.requestId, nowMs);
    const isCurrent = this.attempts.end(pending, result.requestId);
    // A leader with a full disk refuses a logged read without recording that, so another copy may have been decided.
    const isReadRefused =
      code === OrderRefusal.ReadTooLarge && (result.appliedIndex > 0 || !(pending.isUncertain || result.maybeHappened));
    if (code === okCode || isStampRefusal(code) || isReadRefused) {
      if (isCurrent) this.pacing.noteAnswer(nowMs - pending.sentMs);
      if (result.appliedIndex > 0)
        this.parts.seen.note(this.parts.routes.routeAt(pending.ringPosition).id, result.appliedIndex);
      this.succeed(pending, result);
    } else if (code === OrderRefusal.OutOfOrder && pending.chain !== undefined) {
      if (result.maybeHappened) pending.maybeHappened = true;
      if (isCurrent) this.sendSoon(pending);
    } else this.onRefusal(pending, result, isCurrent, nowMs);
  }

  private onRefusal(pending: PendingOperation, result: OperationResult, isCurrent: boolean, nowMs: number): void {
    const strategy = this.strategyOf(pending);
    const refusal = refusalOf(result);
    const verdict = refusal && strategy.verdictOn(pending, refusal, result, nowMs);
    if (verdict === 'succeed') this.succeed(pending, { ...result, code: okCode, message: '' });
    else if (refusal === undefined || verdict === 'fail') {
      const error = errorOfResult(pending, result);
      this.fail(pending, this.stranded?.has(pending) ? errorOfLostHistory(error.happened) : error);
    } else {
      if (result.maybeHappened) pending.maybeHappened = true;
      pending.refusal = refusal;
      pending.refusalMessage = result.message;
      if (!isCurrent) return;
      if (refusal === 'wrongShard') this.parts.onMapDoubted();
      this.sendElsewhere(pending, strategy.redirects(pending, refusal, result.leaderHint, nowMs));
    }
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
    const stretch = Math.max(1, this.live.size / maxRetriesPerBackoff);
    pending.dueMs = clock.nowMs() + stretch * refusalBackoff.equalJitterMs(random, pending.backOffs++);
  }

  get waitsForLeader(): boolean {
    const lacksLeader = ({ refusal, silences, ringPosition }: PendingOperation): boolean =>
      refusal === 'noLeader' ||
      refusal === 'unreachable' ||
      (silences > 0 && !this.parts.routes.routeAt(ringPosition).leader);
    return this.live.all.some((pending) => pending.backOffs + pending.silences > 0 && lacksLeader(pending));
  }

  /** The node's subject has no responders, so its outstanding attempts are retried elsewhere at once. */
  private onNoResponders(link: NodeLink, allRefused: boolean): void {
    const { routes, clock, onMapDoubted } = this.parts;
    const nowMs = clock.nowMs();
    routes.onUnreachable(link, nowMs + downMs);
    onMapDoubted();
    for (const pending of this.live.all) {
      if (allRefused) this.attempts.endLost(pending, link);
      if (pending.state !== OperationState.Sent || pending.link !== link) continue;
      if (!allRefused && !pending.isRepeatable) continue;
      if (allRefused) this.attempts.end(pending, pending.operation.requestId);
      else this.attempts.lose(pending);
      pending.refusal = 'unreachable';
      const next = this.strategyOf(pending).choose(pending, nowMs);
      this.sendElsewhere(pending, next !== undefined && !next.isDown(nowMs));
    }
  }

  private sweep(nowMs: number): void {
    const { bus, backlog } = this.parts;
    const isConnected = bus.isConnected('client');
    const expire = (pending: PendingOperation): void =>
      this.fail(pending, this.strategyOf(pending).deadlineError(pending, isConnected));
    backlog.measure(nowMs);
    this.live.forEach((pending) => {
      if (nowMs >= pending.deadlineMs && !this.outlastsDeadline(pending, nowMs)) {
        expire(pending);
        return;
      }
      if (pending.backlog !== undefined) this.restartTimeout(pending, pending.backlog.position, nowMs);
      if (nowMs >= pending.dueMs) this.onDue(pending, nowMs);
      this.strategyOf(pending).onSweep(pending, nowMs);
    });
    if (isConnected && backlog.hasLeft()) this.probeSilentNodes(nowMs);
    for (const pending of this.waiting.takeExpired(nowMs)) expire(pending);
    this.admitWaiting();
  }

  /** The size of responses is not known in advance, so a bulk read may request more than the link carries in time. */
  private outlastsDeadline({ sink, state, isWrite, dueMs, timeoutMs }: PendingOperation, nowMs: number): boolean {
    const isBulkRead = sink.isBulk === true && !isWrite && state === OperationState.Sent;
    return isBulkRead && this.parts.backlog.isBehindData(dueMs, nowMs, timeoutMs);
  }

  /** The timeout of an attempt starts when it has left the uplink. */
  private restartTimeout(pending: PendingOperation, position: number, nowMs: number): void {
    if (pending.state !== OperationState.Sent || this.parts.backlog.hasLeft(position)) pending.backlog = undefined;
    else {
      pending.sentMs = nowMs;
      pending.dueMs = Math.max(pending.dueMs, nowMs + attemptTimeout.delayMs(pending.silences));
    }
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
    if (!this.parts.backlog.isDrained(pending.dueMs)) return;
    if (!pending.isRepeatable) {
      pending.dueMs = Number.POSITIVE_INFINITY;
      if (link.lastHeardMs < pending.sentMs) link.silentUntilMs = nowMs + silentMs;
      return;
    }
    const ageMs = nowMs - pending.sentMs;
    const strategy = this.strategyOf(pending);
    const timeoutMs = strategy.attemptTimeoutMs(pending);
    // A slow node may have frozen after its last response. It would otherwise get three of its long timeouts.
    const hasFrozen = timeoutMs > attemptTimeout.delayMs(pending.silences) && nowMs - link.lastHeardMs >= timeoutMs;
    const wasHeard = link.lastHeardMs >= pending.sentMs && !hasFrozen;
    // A node that answers other requests is busy rather than down, so it gets twice the time.
    if (ageMs < (wasHeard ? 2 : 1) * timeoutMs) return;
    strategy.onAttemptTimeout(pending, !wasHeard, nowMs);
    if (!wasHeard) this.parts.onMapDoubted();
    this.attempts.lose(pending);
    pending.refusal = 'none';
    this.sendSoon(pending);
  }

  /** Retries after a reconnect, because responses may have been lost with the old connection. */
  onConnected(): void {
    for (const pending of this.live.all) {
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
    this.stranded = new WeakSet(this.live.all);
    this.sequences.noteNewArcs();
    for (const pending of this.waiting.takeAll()) this.fail(pending, errorOfLostHistory('no'));
    for (const pending of this.live.all) if (pending.state === OperationState.BackingOff) this.sendSoon(pending);
  }

  private succeed(pending: PendingOperation, result: OperationResult): void {
    this.settle(pending, 'no');
    pending.sink.succeed(pending, result);
  }

  private fail(pending: PendingOperation, error: RingraftError): void {
    if (pending.state === OperationState.Settled) return;
    // Another node may have a copy of a write with a request id, and a transient refusal is not recorded.
    this.settle(pending, error.mayRetry && pending.operation.clientId.length > 0 ? 'unknown' : error.happened);
    pending.sink.fail(pending, error);
  }

  /** `lateEffect` says whether the operation may still take effect. */
  private settle(pending: PendingOperation, lateEffect: Happened): void {
    const { operation } = pending;
    const isLive = this.live.has(pending);
    if (isLive) this.attempts.abandon(pending);
    pending.state = OperationState.Settled;
    if (pending.chain !== undefined) this.resume(pending.chain.onSettled(pending, lateEffect === 'unknown'));
    if (!isLive) return;
    if (operation.sequence > 0 && pending.takesSequence) this.sequences.settle(pending.shard, operation.sequence);
    this.live.remove(pending);
  }

  /** Fails everything with CLOSED; nothing may be submitted afterwards. */
  close(): void {
    this.live.close();
    this.pacing.stop();
    const closedError = (pending: PendingOperation): RingraftError =>
      new RingraftError('CLOSED', 'the client was closed', { happened: happenedSoFar(pending) });
    this.live.forEach((pending) => {
      this.fail(pending, closedError(pending));
    });
    for (const pending of this.waiting.takeAll()) this.fail(pending, closedError(pending));
  }
}

/** A lease renewal does not go through the log, so no session keeps its response. */
const needsCapacity = (pending: PendingOperation): boolean =>
  pending.takesSequence && pending.operation.kind !== OperationKind.RenewLease;

/** The operation waits for its chain. */
function hold(pending: PendingOperation): void {
  pending.state = OperationState.BackingOff;
  pending.dueMs = Number.POSITIVE_INFINITY;
}
