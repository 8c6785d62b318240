/**
 * Reads that need no leader. Level `one` tries replicas in turn until one responds, the nearest first if there are
 * regions, and hedges a slow request. Level `quorum` reads from all replicas of the shard and combines their responses
 * (`quorum-proof.ts`).
 *
 * Invariants:
 * 1. Reads at level `one` are monotonic within this client: each request carries the highest log index that the client
 *    has seen of the shard through any operation.
 * 2. Every response that is counted was given after the read began. The quorum proof needs nothing more.
 * 3. There is no timer per read. One sweep runs while any read is live.
 */
import { lowest, RingraftError } from '../../base/index.js';
import type { InFlightListItem } from '../../protocol/calls/index.js';
import { InFlightRequestList, isUnserved, RequestIdTable, sweepIntervalMs } from '../../protocol/calls/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  errorCodeOf,
  type Operation,
  type OperationResult,
  okCode,
  type ResultBatch,
} from '../../protocol/wire/index.js';
import { type CallScope, cancelledError } from '../call-scope.js';
import type { ShardRoute } from '../cluster-map/routing-table.js';
import type { LinkBacklog } from '../links/link-backlog.js';
import { NodeLatency } from '../links/node-latency.js';
import type { NodeLink } from '../links/node-link.js';
import { BatchDispatcher, type BatchDispatcherDeps } from '../pipeline/batch-dispatcher.js';
import { lostHistoryError } from '../pipeline/operation-errors.js';
import { evaluateQuorum } from './quorum-proof.js';
import type { SeenIndexes } from './seen-indexes.js';

/** The sweep interval while a hedged request is about to be due. */
const hedgeSweepMs = 2;
/**
 * Delay of the next round of a quorum read when a majority has responded, but has yet to apply log entries that touch
 * the key.
 */
const unprovenRetryDelayMs = 10;
/** Delay of the next round when the replicas were unreachable or refused. */
const refusedRetryDelayMs = 40;
/** Timeout of a round. At level `one` the next replica is tried after it. */
const roundTimeoutMs = 250;
/** How long a replica is avoided after a timeout, if other replicas respond. */
const avoidSilentNodeMs = 2000;
/** The maximum of tracked requests per read, since a read may retry for days. Older requests count as lost. */
const maxTrackedRequests = 64;
const emptyLinkSet: ReadonlySet<NodeLink> = new Set();
const noLinks: readonly NodeLink[] = [];
/** The first letter of reply tokens, which distinguishes these responses from those to the pipeline's batches. */
export const replicaTokenPrefix = 'q';

export type ReplicaReadsDeps = BatchDispatcherDeps & {
  readonly seenIndexes: SeenIndexes;
  readonly backlog: LinkBacklog;
  /** The reply subject for a token. */
  readonly replySubject: (token: string) => string;
  /** Called when the map seems out of date. Must be cheap. */
  readonly onMapMaybeStale: () => void;
  /** Called when a node has an older map, because it lags or the cluster was rolled back. Must be cheap. */
  readonly onMapOutdated: () => void;
};

export type ReplicaRead = {
  readonly operation: Operation;
  readonly ringPosition: number;
  readonly timeoutMs: number;
  /** Level `quorum`: the number of replicas that must respond; undefined means a majority. */
  readonly readQuorum: number | undefined;
  readonly scope: CallScope;
};

type LiveRead = InFlightListItem & {
  readonly read: ReplicaRead;
  readonly deadlineMs: number;
  readonly resolve: (result: OperationResult) => void;
  readonly reject: (error: RingraftError) => void;
  /** The responses of this round; `null` while a response is outstanding. */
  readonly roundResponses: Map<NodeLink, OperationResult | null>;
  /** The request ids of recent rounds, because a response may take longer than a round. */
  readonly requestIds: number[];
  /** Level `one`: the round-robin counter that selects the next replica. */
  roundRobinIndex: number;
  /** Level `one` with regions: the replicas already tried. */
  triedLinks: readonly NodeLink[];
  /** When the next round begins; Infinity if none is scheduled. */
  dueMs: number;
  /** Level `one`: when to send a hedged request to a second replica because the first is slower than usual. */
  hedgeDueMs: number;
  /** The last refusal from a replica. */
  refusal: OperationResult | undefined;
  /** The replicas that reported the key as corrupt. The other replicas may have it intact. */
  corruptLinks: ReadonlySet<NodeLink>;
};

/** An attempt or a latency probe. */
type ReplicaRequest = { readonly operation: Operation };

/** One request to one replica for a read. */
type ReadAttempt = ReplicaRequest & {
  readonly liveRead: LiveRead;
  readonly link: NodeLink;
  sentMs: number;
};

export class ReplicaReads {
  private readonly liveReads: InFlightRequestList<LiveRead>;
  /**
   * Requests by request id. Only those of live reads are kept, because a request retains its read and its responses.
   */
  private readonly attempts = new RequestIdTable<ReadAttempt>();
  /** The requests for the next batches. Until the queued attempts join them, these are only latency probes. */
  private requestsByLink = new Map<NodeLink, ReplicaRequest[]>();
  private readonly dispatcher: BatchDispatcher<ReplicaRequest>;
  private readonly nodeLatency = new NodeLatency();
  private roundRobinCounter = 0;

  constructor(private readonly deps: ReplicaReadsDeps) {
    this.liveReads = new InFlightRequestList(deps.clock, (nowMs) => this.sweep(nowMs));
    this.dispatcher = new BatchDispatcher(deps, {
      followsLocalNode: false,
      inFlight: () => this.attempts.size,
      route: (queued) => this.sendAttempts(queued),
      // The reply subject identifies the node, because a "no responders" status carries nothing else.
      beginBatch: (link) => deps.replySubject(`${replicaTokenPrefix}${link.number}`),
      fill: (batch, requests) => {
        batch.operations = requests.map(({ operation }) => operation);
      },
      onTooLarge: (requestId, error) => {
        const attempt = this.attempts.get(requestId);
        if (attempt !== undefined) this.fail(attempt.liveRead, error);
      },
      onResults: (batch) => this.onResults(batch),
    });
  }

  /**
   * Rejects with NO_QUORUM, TOO_STALE or TIMEOUT if the replicas cannot serve the read in time, and at once with
   * BAD_REQUEST or another final error from a node.
   */
  read(read: ReplicaRead): Promise<OperationResult> {
    if (this.liveReads.isClosed) return Promise.reject(new RingraftError('CLOSED', 'the client is closed'));
    return new Promise((resolve, reject) => {
      read.scope.throwIfCancelled();
      const deadlineMs = this.deps.clock.nowMs() + read.timeoutMs;
      const liveRead: LiveRead = {
        read,
        deadlineMs,
        resolve,
        reject,
        roundResponses: new Map(),
        requestIds: [],
        roundRobinIndex: this.roundRobinCounter++,
        triedLinks: noLinks,
        dueMs: Number.POSITIVE_INFINITY,
        hedgeDueMs: Number.POSITIVE_INFINITY,
        refusal: undefined,
        corruptLinks: emptyLinkSet,
        slot: -1,
      };
      this.liveReads.add(liveRead);
      read.scope.addCancelCallback(() => {
        if (this.liveReads.has(liveRead)) this.fail(liveRead, cancelledError('no'));
      });
      this.beginRound(liveRead);
      this.liveReads.scheduleSweep();
    });
  }

  private routeOf({ read }: LiveRead): ShardRoute {
    return this.deps.routes.routeAt(read.ringPosition);
  }

  private beginRound(liveRead: LiveRead): void {
    const nowMs = this.deps.clock.nowMs();
    liveRead.dueMs = Number.POSITIVE_INFINITY;
    const { replicas } = this.routeOf(liveRead);
    if (liveRead.read.operation.level === ConsistencyLevel.Quorum) {
      liveRead.roundResponses.clear();
      for (const link of replicas) this.sendToReplica(liveRead, link);
      // If the read is undecided by then, all replicas are asked again.
      liveRead.dueMs = nowMs + roundTimeoutMs;
      return;
    }
    for (const [link, response] of liveRead.roundResponses)
      if (response === null) link.silentUntilMs = nowMs + avoidSilentNodeMs;
    const reachable = replicas.filter((link) => !link.isDown(nowMs));
    const responsive = reachable.filter((link) => !link.isSilent(nowMs));
    const candidates = [responsive, reachable].find((links) => links.length > 0) ?? replicas;
    const link = this.chooseReplica(liveRead, candidates);
    liveRead.roundResponses.clear();
    this.sendToReplica(liveRead, link);
    if (this.deps.routes.hasRegions)
      this.sendLatencyProbes(
        liveRead.read.operation,
        responsive.filter((otherLink) => otherLink !== link),
        nowMs,
      );
    liveRead.dueMs = nowMs + roundTimeoutMs;
    // Hedge after the usual latency of the fastest replica, so that a replica that is always slow does not set the
    // standard.
    liveRead.hedgeDueMs =
      responsive.length > 1 ? nowMs + lowest(responsive.map(({ readTime }) => readTime.ms)) : Number.POSITIVE_INFINITY;
  }

  /** Chooses a replica round-robin. With regions, it chooses among the nearest that this read has not tried yet. */
  private chooseReplica(liveRead: LiveRead, links: readonly NodeLink[]): NodeLink {
    let candidates = links;
    if (this.deps.routes.hasRegions) {
      const untried = links.filter((link) => !liveRead.triedLinks.includes(link));
      if (untried.length > 0) candidates = this.nodeLatency.nearest(untried);
    }
    const link = candidates[liveRead.roundRobinIndex++ % candidates.length] as NodeLink;
    if (candidates !== links) liveRead.triedLinks = [...liveRead.triedLinks, link];
    return link;
  }

  /** Sends a copy of the read to the nodes whose latency is unknown or outdated. Returns whether there were any. */
  private sendLatencyProbes(operation: Operation, links: readonly NodeLink[], nowMs: number): boolean {
    const dueLinks = links.filter((link) => this.nodeLatency.isProbeDue(link, nowMs));
    for (const link of dueLinks) {
      const requestId = this.attempts.nextId();
      this.nodeLatency.recordProbe(link, requestId, nowMs);
      this.addRequest(link, { operation: { ...operation, level: ConsistencyLevel.One, requestId } });
    }
    return dueLinks.length > 0;
  }

  /** The nearest replicas for a read of a leaderless bucket, which `OperationPipeline` sends. */
  nearestFor(operation: Operation, { replicas }: ShardRoute): readonly NodeLink[] {
    const nowMs = this.deps.clock.nowMs();
    const reachable = replicas.filter((link) => !link.isDown(nowMs) && !link.isSilent(nowMs));
    if (this.sendLatencyProbes(operation, reachable, nowMs)) this.dispatcher.flush();
    return this.nodeLatency.nearest(reachable);
  }

  /** Sends the hedged request. The first response wins. */
  private sendHedgedRequest(liveRead: LiveRead, nowMs: number): void {
    liveRead.hedgeDueMs = Number.POSITIVE_INFINITY;
    const untriedLinks = this.routeOf(liveRead).replicas.filter(
      (link) => !liveRead.roundResponses.has(link) && !link.isDown(nowMs) && !link.isSilent(nowMs),
    );
    if (untriedLinks.length === 0) return;
    this.sendToReplica(liveRead, this.chooseReplica(liveRead, untriedLinks));
    liveRead.dueMs = nowMs + roundTimeoutMs;
  }

  private sendToReplica(liveRead: LiveRead, link: NodeLink): void {
    liveRead.roundResponses.set(link, null);
    const operation = {
      ...liveRead.read.operation,
      atLeastIndex: this.deps.seenIndexes.get(this.routeOf(liveRead).id),
    };
    const attempt: ReadAttempt = { liveRead, link, operation, sentMs: 0 };
    operation.requestId = this.attempts.add(attempt);
    liveRead.requestIds.push(operation.requestId);
    if (liveRead.requestIds.length > maxTrackedRequests) this.attempts.delete(liveRead.requestIds.shift() as number);
    this.dispatcher.enqueue(attempt);
  }

  private addRequest(link: NodeLink, request: ReplicaRequest): void {
    const requests = this.requestsByLink.get(link) ?? [];
    requests.push(request);
    this.requestsByLink.set(link, requests);
  }

  private sendAttempts(queued: readonly ReplicaRequest[]): void {
    const nowMs = this.deps.clock.nowMs();
    for (const { operation } of queued) {
      const attempt = this.attempts.get(operation.requestId);
      if (attempt === undefined) continue;
      attempt.sentMs = nowMs;
      this.addRequest(attempt.link, attempt);
    }
    const { requestsByLink } = this;
    this.requestsByLink = new Map();
    for (const [link, requests] of requestsByLink) this.dispatcher.send(link, requests);
  }

  onMessage(token: string, message: BusMessage): void {
    const link = this.deps.routes.linkOfToken(token.slice(replicaTokenPrefix.length));
    if (link === undefined || this.liveReads.isClosed) return;
    if (message.noResponders) this.onNoResponders(link);
    else this.dispatcher.onResponse(link, message.payload);
  }

  private onResults({ results, mapEpoch }: ResultBatch): void {
    if (mapEpoch < this.deps.routes.map.epoch) this.deps.onMapOutdated();
    for (const result of results) this.onResult(result);
  }

  /** The node's subject has no responders, so none of the requests to it will be answered. */
  private onNoResponders(link: NodeLink): void {
    const nowMs = this.deps.clock.nowMs();
    this.deps.routes.onUnreachable(link, nowMs + roundTimeoutMs);
    this.deps.onMapMaybeStale();
    this.liveReads.forEach((liveRead) => {
      if (liveRead.roundResponses.get(link) !== null) return;
      liveRead.roundResponses.delete(link);
      if (liveRead.read.operation.level === ConsistencyLevel.Quorum) this.evaluateRound(liveRead);
      else if (liveRead.roundResponses.size === 0)
        liveRead.dueMs = nowMs + (this.hasTriedAll(liveRead) ? refusedRetryDelayMs : 0);
    });
  }

  private hasTriedAll(liveRead: LiveRead): boolean {
    const { replicas } = this.routeOf(liveRead);
    const nowMs = this.deps.clock.nowMs();
    const isUntried = (link: NodeLink): boolean =>
      !liveRead.triedLinks.includes(link) && !link.isDown(nowMs) && !link.isSilent(nowMs);
    const hasUntried = liveRead.triedLinks.length > 0 && replicas.some(isUntried);
    return !hasUntried && liveRead.roundRobinIndex % replicas.length === 0;
  }

  private onResult(result: OperationResult): void {
    const attempt = this.attempts.get(result.requestId);
    if (attempt === undefined) {
      this.nodeLatency.onResponse(result.requestId, this.deps.clock.nowMs());
      return;
    }
    this.attempts.delete(result.requestId);
    const { liveRead, link, sentMs } = attempt;
    const isLevelOne = liveRead.read.operation.level === ConsistencyLevel.One;
    // At level `one` the value of any attempt will do. An overloaded replica may never respond within its round.
    if (liveRead.roundResponses.get(link) !== null && !(isLevelOne && result.code === okCode)) return;
    link.lastHeardMs = this.deps.clock.nowMs();
    link.silentUntilMs = Number.NEGATIVE_INFINITY;
    this.dispatcher.pacing.recordResponseTime(link.lastHeardMs - sentMs);
    if (result.code !== okCode) {
      this.onRefusal(liveRead, link, result);
      return;
    }
    liveRead.roundResponses.set(link, result);
    if (isLevelOne) {
      link.readTime.note(link.lastHeardMs - sentMs);
      if (this.deps.routes.hasRegions) this.nodeLatency.record(link, link.lastHeardMs - sentMs, link.lastHeardMs);
      this.settle(liveRead, result);
    } else this.evaluateRound(liveRead);
  }

  private onRefusal(liveRead: LiveRead, link: NodeLink, result: OperationResult): void {
    const code = errorCodeOf(result.code);
    liveRead.roundResponses.delete(link);
    if (code === 'CORRUPT') liveRead.corruptLinks = new Set([...liveRead.corruptLinks, link]);
    const isCorruptOnAll =
      code === 'CORRUPT' && this.routeOf(liveRead).replicas.every((replica) => liveRead.corruptLinks.has(replica));
    if (code === 'BAD_REQUEST' || code === 'NOT_FOUND' || isCorruptOnAll || code === undefined) {
      this.fail(
        liveRead,
        new RingraftError(code ?? 'BAD_REQUEST', result.message || `the node responded with code ${result.code}`),
      );
      return;
    }
    liveRead.refusal = result;
    if (code === 'WRONG_SHARD') this.deps.onMapMaybeStale();
    if (liveRead.read.operation.level === ConsistencyLevel.Quorum) {
      this.evaluateRound(liveRead);
      return;
    }
    // A request to another replica is still outstanding and may succeed.
    if (liveRead.roundResponses.size > 0) return;
    liveRead.dueMs = this.deps.clock.nowMs() + (this.hasTriedAll(liveRead) ? refusedRetryDelayMs : 0);
    this.liveReads.scheduleSweep(0);
  }

  /** Evaluates the responses of a quorum read, and settles it or schedules another round. */
  private evaluateRound(liveRead: LiveRead): void {
    const responses = [...liveRead.roundResponses.values()].filter((response) => response !== null);
    const requiredCount = this.requiredResponses(liveRead);
    const outstandingCount = liveRead.roundResponses.size - responses.length;
    if (responses.length >= requiredCount && responses.length > 0) {
      const verdict = evaluateQuorum(responses);
      if (verdict.isProven) {
        // Modify it in place: a copy would lose the default fields, which a decoded message inherits from its
        // prototype. A mirror responds with level `one`, and its replicas prove nothing about its source.
        verdict.newest.maybeStale = verdict.newest.servedLevel === ConsistencyLevel.One;
        this.settle(liveRead, verdict.newest);
        return;
      }
      // The caller asked for fewer than a majority, so waiting for a proof is pointless.
      if (!verdict.hasMajority && requiredCount < this.routeOf(liveRead).majority) {
        this.settle(liveRead, verdict.newest);
        return;
      }
      // Refresh the map if the shard has more replicas than this client knows of.
      const knownReplicaCount = this.routeOf(liveRead).replicas.length;
      if (responses.some(({ replica }) => (replica?.voters.length ?? 0) > knownReplicaCount))
        this.deps.onMapMaybeStale();
      if (verdict.hasMajority || outstandingCount === 0) {
        liveRead.dueMs = this.deps.clock.nowMs() + (verdict.hasMajority ? unprovenRetryDelayMs : refusedRetryDelayMs);
      }
      return;
    }
    if (outstandingCount === 0) liveRead.dueMs = this.deps.clock.nowMs() + refusedRetryDelayMs;
  }

  private requiredResponses(liveRead: LiveRead): number {
    const { read } = liveRead;
    return read.readQuorum ?? this.routeOf(liveRead).majority;
  }

  private sweep(nowMs: number): void {
    let isHedgeDue = false;
    const { placer } = this.deps.bus;
    this.liveReads.forEach((liveRead) => {
      const { deadlineMs, read } = liveRead;
      if (placer && isUnserved({ deadlineMs, timeoutMs: read.timeoutMs }, nowMs)) void placer.review();
      if (nowMs >= deadlineMs) this.settleAtDeadline(liveRead);
      else if (nowMs >= liveRead.dueMs) this.onDue(liveRead);
      else if (nowMs >= liveRead.hedgeDueMs) this.sendHedgedRequest(liveRead, nowMs);
      else if (nowMs + sweepIntervalMs > liveRead.hedgeDueMs) isHedgeDue = true;
    });
    if (isHedgeDue) this.liveReads.scheduleSweep(hedgeSweepMs);
  }

  /** A response that may be queued on a slow link is not requested again. */
  private onDue(liveRead: LiveRead): void {
    const responses = [...liveRead.roundResponses.values()];
    const isSilent = responses.includes(null) && responses.filter(Boolean).length < this.requiredResponses(liveRead);
    if (!isSilent || this.deps.backlog.isDownlinkDrained(liveRead.dueMs)) this.beginRound(liveRead);
  }

  /**
   * At the deadline, returns the newest unproven response if enough replicas responded, and otherwise fails the read.
   */
  private settleAtDeadline(liveRead: LiveRead): void {
    const { operation, timeoutMs } = liveRead.read;
    const responses = [...liveRead.roundResponses.values()].filter((response) => response !== null);
    if (operation.level === ConsistencyLevel.Quorum) {
      const requiredCount = this.requiredResponses(liveRead);
      if (responses.length >= requiredCount) {
        this.settle(liveRead, evaluateQuorum(responses).newest);
        return;
      }
      const message = `only ${responses.length} of the ${requiredCount} required replicas responded within ${timeoutMs} ms`;
      this.fail(liveRead, new RingraftError('NO_QUORUM', message));
      return;
    }
    const refusalCode = liveRead.refusal === undefined ? undefined : errorCodeOf(liveRead.refusal.code);
    const reason = liveRead.refusal?.message ?? '';
    if (refusalCode === 'TOO_STALE' || refusalCode === 'CORRUPT')
      this.fail(liveRead, new RingraftError(refusalCode, reason));
    else
      this.fail(
        liveRead,
        new RingraftError('TIMEOUT', `no replica responded within ${timeoutMs} ms${reason && `: ${reason}`}`),
      );
  }

  private settle(liveRead: LiveRead, result: OperationResult): void {
    if (liveRead.read.operation.level === ConsistencyLevel.One) this.recordUnanswered(liveRead);
    this.end(liveRead);
    this.deps.seenIndexes.record(this.routeOf(liveRead).id, Math.max(result.appliedIndex, result.shownIndex));
    liveRead.resolve(result);
  }

  /** Records the elapsed time as a lower bound of the latency of each replica that has not responded. */
  private recordUnanswered(liveRead: LiveRead): void {
    for (const requestId of liveRead.requestIds) {
      const attempt = this.attempts.get(requestId);
      if (attempt === undefined || attempt.sentMs <= 0) continue;
      const nowMs = this.deps.clock.nowMs();
      attempt.link.readTime.note(nowMs - attempt.sentMs);
      if (this.deps.routes.hasRegions) this.nodeLatency.recordUnanswered(attempt.link, nowMs - attempt.sentMs, nowMs);
    }
  }

  private fail(liveRead: LiveRead, error: RingraftError): void {
    this.end(liveRead);
    liveRead.reject(error);
  }

  /** Forgets the read, so that late responses are ignored. */
  private end(liveRead: LiveRead): void {
    this.liveReads.remove(liveRead);
    for (const requestId of liveRead.requestIds) this.attempts.delete(requestId);
  }

  onNewHistory(): void {
    this.requestsByLink = new Map();
    this.liveReads.forEach((liveRead) => {
      this.fail(liveRead, lostHistoryError('no'));
    });
  }

  close(): void {
    this.liveReads.close();
    this.dispatcher.close();
    this.liveReads.forEach((liveRead) => {
      this.fail(liveRead, new RingraftError('CLOSED', 'the client was closed'));
    });
  }
}
