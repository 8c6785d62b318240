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
import { type Clock, lowest, RingraftError } from '../../base/index.js';
import type { Bus, BusMessage, LocalChannel } from '../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  codeOf,
  decodeResultBatch,
  type Operation,
  type OperationResult,
  okCode,
  type ResultBatch,
} from '../../protocol/wire/index.js';
import type { Listed } from '../core/index.js';
import { LiveRequests, NumberedTable, sweepIntervalMs } from '../core/index.js';
import { BatchRouter } from './batch-router.js';
import { inBatches } from './batch-sender.js';
import { type CallScope, cancelledError } from './call-scope.js';
import type { LinkBacklog } from './link-backlog.js';
import { NodeLatency } from './node-latency.js';
import type { NodeLink } from './node-link.js';
import { errorOfLostHistory } from './operation-errors.js';
import { judge } from './quorum-proof.js';
import type { RoutingTable, ShardRoute } from './routing-table.js';
import type { SeenIndexes } from './seen-indexes.js';
import { SendPacing } from './send-pacing.js';

/** The sweep interval while a hedged request is about to be due. */
const secondSweepMs = 2;
/**
 * Delay of the next round of a quorum read when a majority has responded, but has yet to apply log entries that touch
 * the key.
 */
const askAgainMs = 10;
/** Delay of the next round when the replicas were unreachable or refused. */
const retryMs = 40;
/** Timeout of a round. At level `one` the next replica is tried after it. */
const responseTimeoutMs = 250;
/** How long a replica is avoided after a timeout, if other replicas respond. */
const silentMs = 2000;
/** The maximum of tracked requests per read, since a read may retry for days. Older requests count as lost. */
const maxQuestions = 64;
const nobody: ReadonlySet<NodeLink> = new Set();
const noLinks: readonly NodeLink[] = [];
/** The first letter of reply tokens, which distinguishes these responses from those to the pipeline's batches. */
export const replicaToken = 'q';

export type ReplicaReadsParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly routes: RoutingTable;
  readonly clientId: string;
  /** The channel to the node in this process, if there is one. */
  readonly door: LocalChannel | undefined;
  readonly seen: SeenIndexes;
  readonly backlog: LinkBacklog;
  /** The reply subject for a token. */
  readonly replySubject: (token: string) => string;
  /** Called when the map seems out of date. Must be cheap. */
  readonly onMapDoubted: () => void;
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

type Live = Listed & {
  readonly read: ReplicaRead;
  readonly deadlineMs: number;
  readonly resolve: (result: OperationResult) => void;
  readonly reject: (error: RingraftError) => void;
  /** The responses of this round; `null` while a response is outstanding. */
  readonly round: Map<NodeLink, OperationResult | null>;
  /** The request ids of recent rounds, because a response may take longer than a round. */
  readonly asked: number[];
  /** Level `one`: the round-robin counter that selects the next replica. */
  turn: number;
  /** Level `one` with regions: the replicas already tried. */
  tried: readonly NodeLink[];
  /** When the next round begins; Infinity if none is scheduled. */
  dueMs: number;
  /** Level `one`: when to send a hedged request to a second replica because the first is slower than usual. */
  secondDueMs: number;
  /** The last refusal from a replica. */
  refusal: OperationResult | undefined;
  /** The replicas that reported the key as corrupt. The other replicas may have it intact. */
  damaged: ReadonlySet<NodeLink>;
};

/** One request to one replica for a read. */
type ReadAttempt = { readonly live: Live; readonly link: NodeLink; readonly operation: Operation; sentMs: number };

export class ReplicaReads {
  private readonly live: LiveRequests<Live>;
  /**
   * Requests by request id. Only those of live reads are kept, because a request retains its read and its responses.
   */
  private readonly asked = new NumberedTable<ReadAttempt>();
  private outgoing = new Map<NodeLink, Operation[]>();
  private toSend: ReadAttempt[] = [];
  private readonly post: BatchRouter;
  private readonly pacing: SendPacing;
  private readonly nearness = new NodeLatency();
  private turns = 0;

  constructor(private readonly parts: ReplicaReadsParts) {
    this.live = new LiveRequests(parts.clock, (nowMs) => this.sweep(nowMs));
    this.post = new BatchRouter(parts, (_, batch) => this.onResults(batch));
    const load = () => ({ toSend: this.toSend.length, inFlight: this.asked.size });
    this.pacing = new SendPacing(parts.clock, load, () => this.flush());
  }

  /**
   * Rejects with NO_QUORUM, TOO_STALE or TIMEOUT if the replicas cannot serve the read in time, and at once with
   * BAD_REQUEST or another final error from a node.
   */
  read(read: ReplicaRead): Promise<OperationResult> {
    if (this.live.isClosed) return Promise.reject(new RingraftError('CLOSED', 'the client is closed'));
    return new Promise((resolve, reject) => {
      read.scope.check();
      const deadlineMs = this.parts.clock.nowMs() + read.timeoutMs;
      const live: Live = {
        read,
        deadlineMs,
        resolve,
        reject,
        round: new Map(),
        asked: [],
        turn: this.turns++,
        tried: noLinks,
        dueMs: Number.POSITIVE_INFINITY,
        secondDueMs: Number.POSITIVE_INFINITY,
        refusal: undefined,
        damaged: nobody,
        slot: -1,
      };
      this.live.add(live);
      read.scope.add(() => {
        if (this.live.has(live)) this.fail(live, cancelledError('no'));
      });
      this.begin(live);
      this.live.scheduleSweep();
    });
  }

  private route({ read }: Live): ShardRoute {
    return this.parts.routes.routeAt(read.ringPosition);
  }

  private begin(live: Live): void {
    const nowMs = this.parts.clock.nowMs();
    live.dueMs = Number.POSITIVE_INFINITY;
    const { replicas } = this.route(live);
    if (live.read.operation.level === ConsistencyLevel.Quorum) {
      live.round.clear();
      for (const link of replicas) this.ask(live, link);
      // If the read is undecided by then, all replicas are asked again.
      live.dueMs = nowMs + responseTimeoutMs;
      return;
    }
    for (const [link, answer] of live.round) if (answer === null) link.silentUntilMs = nowMs + silentMs;
    const there = replicas.filter((link) => !link.isDown(nowMs));
    const answering = there.filter((link) => !link.isSilent(nowMs));
    const candidates = [answering, there].find((links) => links.length > 0) ?? replicas;
    const link = this.next(live, candidates);
    live.round.clear();
    this.ask(live, link);
    if (this.parts.routes.hasRegions)
      this.probe(
        live.read.operation,
        answering.filter((other) => other !== link),
        nowMs,
      );
    live.dueMs = nowMs + responseTimeoutMs;
    // Hedge after the usual latency of the fastest replica, so that a replica that is always slow does not set the
    // standard.
    live.secondDueMs =
      answering.length > 1 ? nowMs + lowest(answering.map(({ readTime }) => readTime.ms)) : Number.POSITIVE_INFINITY;
  }

  /** Chooses a replica round-robin. With regions, it chooses among the nearest that this read has not tried yet. */
  private next(live: Live, links: readonly NodeLink[]): NodeLink {
    let open = links;
    if (this.parts.routes.hasRegions) {
      const untried = links.filter((link) => !live.tried.includes(link));
      if (untried.length > 0) open = this.nearness.nearest(untried);
    }
    const link = open[live.turn++ % open.length] as NodeLink;
    if (open !== links) live.tried = [...live.tried, link];
    return link;
  }

  /** Sends a copy of the read to the nodes whose latency is unknown or outdated. Returns whether there were any. */
  private probe(operation: Operation, links: readonly NodeLink[], nowMs: number): boolean {
    const due = links.filter((link) => this.nearness.isProbeDue(link, nowMs));
    for (const link of due) {
      const requestId = this.asked.nextNumber();
      this.nearness.noteProbe(link, requestId, nowMs);
      this.enqueue(link, { ...operation, level: ConsistencyLevel.One, requestId });
    }
    return due.length > 0;
  }

  /** The nearest replicas for a read of a leaderless bucket, which `OperationPipeline` sends. */
  nearestFor(operation: Operation, { replicas }: ShardRoute): readonly NodeLink[] {
    const nowMs = this.parts.clock.nowMs();
    const there = replicas.filter((link) => !link.isDown(nowMs) && !link.isSilent(nowMs));
    if (this.probe(operation, there, nowMs)) this.flush();
    return this.nearness.nearest(there);
  }

  /** Sends the hedged request. The first response wins. */
  private askSecond(live: Live, nowMs: number): void {
    live.secondDueMs = Number.POSITIVE_INFINITY;
    const others = this.route(live).replicas.filter(
      (link) => !live.round.has(link) && !link.isDown(nowMs) && !link.isSilent(nowMs),
    );
    if (others.length === 0) return;
    this.ask(live, this.next(live, others));
    live.dueMs = nowMs + responseTimeoutMs;
  }

  private ask(live: Live, link: NodeLink): void {
    live.round.set(link, null);
    const operation = { ...live.read.operation, atLeastIndex: this.parts.seen.at(this.route(live).id) };
    const question: ReadAttempt = { live, link, operation, sentMs: 0 };
    operation.requestId = this.asked.add(question);
    live.asked.push(operation.requestId);
    if (live.asked.length > maxQuestions) this.asked.delete(live.asked.shift() as number);
    this.toSend.push(question);
    this.pacing.request();
  }

  private enqueue(link: NodeLink, operation: Operation): void {
    const batch = this.outgoing.get(link) ?? [];
    batch.push(operation);
    this.outgoing.set(link, batch);
  }

  private flush(): void {
    const { outgoing, toSend } = this;
    for (const { live, link, operation } of toSend) if (this.live.has(live)) this.enqueue(link, operation);
    this.outgoing = new Map();
    this.toSend = [];
    if (this.live.isClosed) return;
    const nowMs = this.parts.clock.nowMs();
    for (const question of toSend) question.sentMs = nowMs;
    for (const [link, operations] of outgoing) {
      for (const batch of inBatches(operations, this.parts.bus.maxPayloadBytes)) this.publish(link, batch);
    }
  }

  private publish(link: NodeLink, operations: Operation[]): void {
    // The reply subject identifies the node, because a "no responders" status carries nothing else.
    const refusal = this.post.send(link, operations, 0, this.parts.replySubject(`${replicaToken}${link.number}`));
    if (refusal === undefined) return;
    for (const operation of operations) {
      const question = this.asked.get(operation.requestId);
      if (operations.length > 1) this.publish(link, [operation]);
      else if (question !== undefined) this.fail(question.live, refusal);
    }
  }

  onMessage(token: string, message: BusMessage): void {
    if (this.live.isClosed) return;
    if (message.noResponders) {
      this.onNobody(token);
      return;
    }
    let batch: ResultBatch;
    try {
      batch = decodeResultBatch(message.payload);
    } catch {
      return;
    }
    this.onResults(batch);
  }

  private onResults({ results, mapEpoch }: ResultBatch): void {
    if (this.live.isClosed) return;
    if (mapEpoch < this.parts.routes.map.epoch) this.parts.onMapOutdated();
    for (const result of results) this.onResult(result);
  }

  /** The node's subject has no responders, so none of the requests to it will be answered. */
  private onNobody(token: string): void {
    const link = this.parts.routes.linkOfToken(token.slice(replicaToken.length));
    if (link === undefined) return;
    const nowMs = this.parts.clock.nowMs();
    this.parts.routes.onUnreachable(link, nowMs + responseTimeoutMs);
    this.parts.onMapDoubted();
    this.live.forEach((live) => {
      if (live.round.get(link) !== null) return;
      live.round.delete(link);
      if (live.read.operation.level === ConsistencyLevel.Quorum) this.weigh(live);
      else if (live.round.size === 0) live.dueMs = nowMs + (this.hasTriedAll(live) ? retryMs : 0);
    });
  }

  private hasTriedAll(live: Live): boolean {
    const { replicas } = this.route(live);
    const nowMs = this.parts.clock.nowMs();
    const isOpen = (link: NodeLink): boolean =>
      !live.tried.includes(link) && !link.isDown(nowMs) && !link.isSilent(nowMs);
    const isLeftOut = live.tried.length > 0 && replicas.some(isOpen);
    return !isLeftOut && live.turn % replicas.length === 0;
  }

  private onResult(result: OperationResult): void {
    const question = this.asked.get(result.requestId);
    if (question === undefined) {
      this.nearness.onAnswer(result.requestId, this.parts.clock.nowMs());
      return;
    }
    this.asked.delete(result.requestId);
    const { live, link, sentMs } = question;
    const isOne = live.read.operation.level === ConsistencyLevel.One;
    // At level `one` the value of any attempt will do. An overloaded replica may never respond within its round.
    if (live.round.get(link) !== null && !(isOne && result.code === okCode)) return;
    link.lastHeardMs = this.parts.clock.nowMs();
    link.silentUntilMs = Number.NEGATIVE_INFINITY;
    this.pacing.noteAnswer(link.lastHeardMs - sentMs);
    if (result.code !== okCode) {
      this.onRefusal(live, link, result);
      return;
    }
    live.round.set(link, result);
    if (isOne) {
      link.readTime.note(link.lastHeardMs - sentMs);
      if (this.parts.routes.hasRegions) this.nearness.note(link, link.lastHeardMs - sentMs, link.lastHeardMs);
      this.settle(live, result);
    } else this.weigh(live);
  }

  private onRefusal(live: Live, link: NodeLink, result: OperationResult): void {
    const code = codeOf(result.code);
    live.round.delete(link);
    if (code === 'CORRUPT') live.damaged = new Set([...live.damaged, link]);
    const isOnAll = code === 'CORRUPT' && this.route(live).replicas.every((replica) => live.damaged.has(replica));
    if (code === 'BAD_REQUEST' || code === 'NOT_FOUND' || isOnAll || code === undefined) {
      this.fail(
        live,
        new RingraftError(code ?? 'BAD_REQUEST', result.message || `the node responded with code ${result.code}`),
      );
      return;
    }
    live.refusal = result;
    if (code === 'WRONG_SHARD') this.parts.onMapDoubted();
    if (live.read.operation.level === ConsistencyLevel.Quorum) {
      this.weigh(live);
      return;
    }
    // A request to another replica is still outstanding and may succeed.
    if (live.round.size > 0) return;
    live.dueMs = this.parts.clock.nowMs() + (this.hasTriedAll(live) ? retryMs : 0);
    this.live.scheduleSweep(0);
  }

  /** Evaluates the responses of a quorum read, and settles it or schedules another round. */
  private weigh(live: Live): void {
    const answers = [...live.round.values()].filter((answer) => answer !== null);
    const wanted = this.wanted(live);
    const open = live.round.size - answers.length;
    if (answers.length >= wanted && answers.length > 0) {
      const verdict = judge(answers);
      if (verdict.isProven) {
        // Modify it in place: a copy would lose the default fields, which a decoded message inherits from its
        // prototype.
        verdict.newest.maybeStale = false;
        this.settle(live, verdict.newest);
        return;
      }
      // The caller asked for fewer than a majority, so waiting for a proof is pointless.
      if (!verdict.hasMajority && wanted < this.route(live).majority) {
        this.settle(live, verdict.newest);
        return;
      }
      // Refresh the map if the shard has more replicas than this client knows of.
      const known = this.route(live).replicas.length;
      if (answers.some(({ replica }) => (replica?.voters.length ?? 0) > known)) this.parts.onMapDoubted();
      if (verdict.hasMajority || open === 0) {
        live.dueMs = this.parts.clock.nowMs() + (verdict.hasMajority ? askAgainMs : retryMs);
      }
      return;
    }
    if (open === 0) live.dueMs = this.parts.clock.nowMs() + retryMs;
  }

  private wanted(live: Live): number {
    const { read } = live;
    return read.readQuorum ?? this.route(live).majority;
  }

  private sweep(nowMs: number): void {
    let isSecondDue = false;
    this.live.forEach((live) => {
      if (nowMs >= live.deadlineMs) this.expire(live);
      else if (nowMs >= live.dueMs) this.onDue(live);
      else if (nowMs >= live.secondDueMs) this.askSecond(live, nowMs);
      else if (nowMs + sweepIntervalMs > live.secondDueMs) isSecondDue = true;
    });
    if (isSecondDue) this.live.scheduleSweep(secondSweepMs);
  }

  /** A response that may be queued on a slow link is not requested again. */
  private onDue(live: Live): void {
    const responses = [...live.round.values()];
    const isSilent = responses.includes(null) && responses.filter(Boolean).length < this.wanted(live);
    if (!isSilent || this.parts.backlog.isDrained(live.dueMs)) this.begin(live);
  }

  /**
   * At the deadline, returns the newest unproven response if enough replicas responded, and otherwise fails the read.
   */
  private expire(live: Live): void {
    const { operation, timeoutMs } = live.read;
    const answers = [...live.round.values()].filter((answer) => answer !== null);
    if (operation.level === ConsistencyLevel.Quorum) {
      const wanted = this.wanted(live);
      if (answers.length >= wanted) {
        this.settle(live, judge(answers).newest);
        return;
      }
      const message = `only ${answers.length} of the ${wanted} required replicas responded within ${timeoutMs} ms`;
      this.fail(live, new RingraftError('NO_QUORUM', message));
      return;
    }
    const refused = live.refusal === undefined ? undefined : codeOf(live.refusal.code);
    const why = live.refusal?.message ?? '';
    if (refused === 'TOO_STALE' || refused === 'CORRUPT') this.fail(live, new RingraftError(refused, why));
    else
      this.fail(live, new RingraftError('TIMEOUT', `no replica responded within ${timeoutMs} ms${why && `: ${why}`}`));
  }

  private settle(live: Live, result: OperationResult): void {
    if (live.read.operation.level === ConsistencyLevel.One) this.noteLate(live);
    this.end(live);
    this.parts.seen.note(this.route(live).id, Math.max(result.appliedIndex, result.shownIndex));
    live.resolve(result);
  }

  /** Records the elapsed time as a lower bound of the latency of each replica that has not responded. */
  private noteLate(live: Live): void {
    for (const requestId of live.asked) {
      const question = this.asked.get(requestId);
      if (question === undefined || question.sentMs <= 0) continue;
      const nowMs = this.parts.clock.nowMs();
      question.link.readTime.note(nowMs - question.sentMs);
      if (this.parts.routes.hasRegions) this.nearness.noteUnanswered(question.link, nowMs - question.sentMs, nowMs);
    }
  }

  private fail(live: Live, error: RingraftError): void {
    this.end(live);
    live.reject(error);
  }

  /** Forgets the read, so that late responses are ignored. */
  private end(live: Live): void {
    this.live.remove(live);
    for (const requestId of live.asked) this.asked.delete(requestId);
  }

  onNewHistory(): void {
    this.outgoing = new Map();
    this.toSend = [];
    this.live.forEach((live) => {
      this.fail(live, errorOfLostHistory('no'));
    });
  }

  close(): void {
    this.live.close();
    this.pacing.stop();
    this.live.forEach((live) => {
      this.fail(live, new RingraftError('CLOSED', 'the client was closed'));
    });
  }
}
