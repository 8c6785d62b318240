/**
 * Reads that need no leader: level `one` asks replicas in turn until one answers (where there are regions, the nearest first), level `quorum` asks all of a shard's
 * replicas and puts their answers together (`quorum-proof.ts`).
 *
 * Invariants:
 * 1. Level `one` never goes back within this client: each question names what the client has seen of the shard, in
 *    whatever way it saw it.
 * 2. Every answer counted was given after the read began; that is all the proof asks of it.
 * 3. There is no timer per read: one sweep runs while any is live.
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
import { BatchRouter } from './batch-router.js';
import { inBatches } from './batch-sender.js';
import { type Listed, LiveList } from './live-list.js';
import { NodeLatency } from './node-latency.js';
import type { NodeLink } from './node-link.js';
import { NumberedTable } from './numbered-table.js';
import { errorOfLostHistory } from './outcome.js';
import { judge } from './quorum-proof.js';
import type { RoutingTable, ShardRoute } from './routing-table.js';
import type { SeenIndexes } from './seen-indexes.js';
import { SendPacing } from './send-pacing.js';

const sweepMs = 10;
/** While a read waits that another replica is soon asked for. */
const secondSweepMs = 2;
/** Entries that were not applied yet may be by then. */
const askAgainMs = 10;
/** Replicas that did not answer, or not usefully. */
const retryMs = 40;
/** A replica that does not answer is passed over for the next one after so long. */
const patienceMs = 250;
/** ... and is asked again only then, while others answer. */
const silentMs = 2000;
/** Of one read, beyond which the oldest count as lost: a read may go on for days. */
const maxQuestions = 64;
const nobody: ReadonlySet<NodeLink> = new Set();
const noLinks: readonly NodeLink[] = [];
/** First letter of reply tokens: they tell these answers from those to batches of the pipeline. */
export const replicaToken = 'q';

export type ReplicaReadsParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly routes: RoutingTable;
  readonly clientId: string;
  /** To the node of this process, where there is one. */
  readonly door: LocalChannel | undefined;
  readonly seen: SeenIndexes;
  /** Where answers come to that carry this token. */
  readonly replySubject: (token: string) => string;
  /** The map looks out of date. Cheap. */
  readonly onMapDoubted: () => void;
  /** A node has an older map: it lags, or the cluster was rolled back. Cheap. */
  readonly onMapOutdated: () => void;
};

export type ReplicaRead = {
  readonly operation: Operation;
  readonly ringPosition: number;
  readonly timeoutMs: number;
  /** Level `quorum`: how many replicas must answer; undefined: a majority of them. */
  readonly readQuorum: number | undefined;
};

type Live = Listed & {
  readonly read: ReplicaRead;
  readonly deadlineMs: number;
  readonly resolve: (result: OperationResult) => void;
  readonly reject: (error: RingraftError) => void;
  /** Answers of this round; `null`: asked and not answered yet. */
  readonly round: Map<NodeLink, OperationResult | null>;
  /** Request ids of its latest rounds: an answer may take longer than a round. */
  readonly asked: number[];
  /** Level `one`: whom to ask next. */
  turn: number;
  /** Level `one`, where there are regions: who was asked. */
  tried: readonly NodeLink[];
  /** The next round begins; Infinity while one is under way. */
  dueMs: number;
  /** Level `one`: another replica is asked as well, since the first takes longer than usual. */
  secondDueMs: number;
  /** Why replicas did not answer usefully, last. */
  refusal: OperationResult | undefined;
  /** Who says that what it holds of the key does not read. The others may have it. */
  damaged: ReadonlySet<NodeLink>;
};

/** One replica asked for one read. */
type Question = { readonly live: Live; readonly link: NodeLink; sentMs: number };

export class ReplicaReads {
  private readonly live = new LiveList<Live>();
  /** Of live reads alone, by request id: a question holds its read, which holds answers. */
  private readonly asked = new NumberedTable<Question>();
  private outgoing = new Map<NodeLink, Operation[]>();
  private toSend: Question[] = [];
  private readonly post: BatchRouter;
  private readonly pacing: SendPacing;
  private readonly nearness = new NodeLatency();
  private sweepScheduled = false;
  private turns = 0;
  private closed = false;

  constructor(private readonly parts: ReplicaReadsParts) {
    this.post = new BatchRouter(parts, (_, batch) => this.onResults(batch));
    const load = () => ({ toSend: this.toSend.length, inFlight: this.asked.size });
    this.pacing = new SendPacing(parts.clock, load, () => this.flush());
  }

  /**
   * Rejects with NO_QUORUM, TOO_STALE or TIMEOUT when the replicas do not allow an answer in time, BAD_REQUEST or another
   * final error of a node at once.
   */
  read(read: ReplicaRead): Promise<OperationResult> {
    if (this.closed) return Promise.reject(new RingraftError('CLOSED', 'the client is closed'));
    return new Promise((resolve, reject) => {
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
      this.begin(live);
      this.scheduleSweep();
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
      // Whoever has not answered by then is asked again, and so are the others.
      live.dueMs = nowMs + patienceMs;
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
    live.dueMs = nowMs + patienceMs;
    // Of the quickest: one that is always slow is no measure.
    live.secondDueMs =
      answering.length > 1 ? nowMs + lowest(answering.map(({ readTime }) => readTime.ms)) : Number.POSITIVE_INFINITY;
  }

  /** In turn; where there are regions, of the nearest that this read has not asked yet. */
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

  /** Asks those as well whose distance is not known, or not any more; whether there were any. */
  private probe(operation: Operation, links: readonly NodeLink[], nowMs: number): boolean {
    const due = links.filter((link) => this.nearness.isProbeDue(link, nowMs));
    for (const link of due) {
      const requestId = this.asked.nextNumber();
      this.nearness.noteProbe(link, requestId, nowMs);
      this.enqueue(link, { ...operation, level: ConsistencyLevel.One, requestId });
    }
    return due.length > 0;
  }

  /** For a read of a leaderless bucket, which goes another way: the replicas that are nearest. */
  nearestFor(operation: Operation, { replicas }: ShardRoute): readonly NodeLink[] {
    const nowMs = this.parts.clock.nowMs();
    const there = replicas.filter((link) => !link.isDown(nowMs) && !link.isSilent(nowMs));
    if (this.probe(operation, there, nowMs)) this.flush();
    return this.nearness.nearest(there);
  }

  /** The first to answer counts. */
  private askSecond(live: Live, nowMs: number): void {
    live.secondDueMs = Number.POSITIVE_INFINITY;
    const others = this.route(live).replicas.filter(
      (link) => !live.round.has(link) && !link.isDown(nowMs) && !link.isSilent(nowMs),
    );
    if (others.length === 0) return;
    this.ask(live, this.next(live, others));
    live.dueMs = nowMs + patienceMs;
  }

  private ask(live: Live, link: NodeLink): void {
    live.round.set(link, null);
    const question: Question = { live, link, sentMs: 0 };
    const requestId = this.asked.add(question);
    live.asked.push(requestId);
    if (live.asked.length > maxQuestions) this.asked.delete(live.asked.shift() as number);
    const atLeastIndex = this.parts.seen.at(this.route(live).id);
    this.enqueue(link, { ...live.read.operation, requestId, atLeastIndex });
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
    this.outgoing = new Map();
    this.toSend = [];
    if (this.closed) return;
    const nowMs = this.parts.clock.nowMs();
    for (const question of toSend) question.sentMs = nowMs;
    for (const [link, operations] of outgoing) {
      for (const batch of inBatches(operations, this.parts.bus.maxPayloadBytes)) this.publish(link, batch);
    }
  }

  private publish(link: NodeLink, operations: Operation[]): void {
    // What nobody listens to comes back under the reply subject: it names the node.
    const refusal = this.post.send(link, operations, 0, this.parts.replySubject(`${replicaToken}${link.number}`));
    if (refusal === undefined) return;
    for (const operation of operations) {
      const question = this.asked.get(operation.requestId);
      if (operations.length > 1) this.publish(link, [operation]);
      else if (question !== undefined) this.fail(question.live, refusal);
    }
  }

  onMessage(token: string, message: BusMessage): void {
    if (this.closed) return;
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
    if (this.closed) return;
    if (mapEpoch < this.parts.routes.map.epoch) this.parts.onMapOutdated();
    for (const result of results) this.onResult(result);
  }

  /** Nobody listens on the node's subject: it has none of the questions. */
  private onNobody(token: string): void {
    const link = this.parts.routes.linkOfToken(token.slice(replicaToken.length));
    if (link === undefined) return;
    const nowMs = this.parts.clock.nowMs();
    this.parts.routes.onUnreachable(link, nowMs + patienceMs);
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
    if (live.round.get(link) !== null) return;
    link.lastHeardMs = this.parts.clock.nowMs();
    link.silentUntilMs = Number.NEGATIVE_INFINITY;
    this.pacing.noteAnswer(link.lastHeardMs - sentMs);
    const isOne = live.read.operation.level === ConsistencyLevel.One;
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
      this.fail(live, new RingraftError(code ?? 'BAD_REQUEST', result.message || `the node answered ${result.code}`));
      return;
    }
    live.refusal = result;
    if (code === 'WRONG_SHARD') this.parts.onMapDoubted();
    if (live.read.operation.level === ConsistencyLevel.Quorum) {
      this.weigh(live);
      return;
    }
    // Another one was asked as well, and may know more.
    if (live.round.size > 0) return;
    live.dueMs = this.parts.clock.nowMs() + (this.hasTriedAll(live) ? retryMs : 0);
    this.scheduleSweep(0);
  }

  /** What the answers to a quorum read come to. */
  private weigh(live: Live): void {
    const answers = [...live.round.values()].filter((answer) => answer !== null);
    const wanted = this.wanted(live);
    const open = live.round.size - answers.length;
    if (answers.length >= wanted && answers.length > 0) {
      const verdict = judge(answers);
      if (verdict.isProven) {
        // No copy: what a message leaves out stands in its prototype.
        verdict.newest.maybeStale = false;
        this.settle(live, verdict.newest);
        return;
      }
      // Fewer than a majority were asked for: they prove nothing, however long one waits.
      if (!verdict.hasMajority && wanted < this.route(live).majority) {
        this.settle(live, verdict.newest);
        return;
      }
      // The shard has got more replicas than this client knows of.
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

  private scheduleSweep(afterMs = sweepMs): void {
    if (this.sweepScheduled || this.closed || this.live.size === 0) return;
    this.sweepScheduled = true;
    this.parts.clock.after(afterMs, () => {
      this.sweepScheduled = false;
      if (this.closed) return;
      const nowMs = this.parts.clock.nowMs();
      let isSecondDue = false;
      this.live.forEach((live) => {
        if (nowMs >= live.deadlineMs) this.expire(live);
        else if (nowMs >= live.dueMs) this.begin(live);
        else if (nowMs >= live.secondDueMs) this.askSecond(live, nowMs);
        else if (nowMs + sweepMs > live.secondDueMs) isSecondDue = true;
      });
      this.scheduleSweep(isSecondDue ? secondSweepMs : sweepMs);
    });
  }

  /** Time is out: the best there is, where it may be given, or the reason why there is nothing. */
  private expire(live: Live): void {
    const { operation, timeoutMs } = live.read;
    const answers = [...live.round.values()].filter((answer) => answer !== null);
    if (operation.level === ConsistencyLevel.Quorum) {
      const wanted = this.wanted(live);
      if (answers.length >= wanted) {
        this.settle(live, judge(answers).newest);
        return;
      }
      const message = `${answers.length} of the ${wanted} replicas wanted answered within ${timeoutMs} ms`;
      this.fail(live, new RingraftError('NO_QUORUM', message));
      return;
    }
    const refused = live.refusal === undefined ? undefined : codeOf(live.refusal.code);
    const why = live.refusal?.message ?? '';
    if (refused === 'TOO_STALE' || refused === 'CORRUPT') this.fail(live, new RingraftError(refused, why));
    else
      this.fail(live, new RingraftError('TIMEOUT', `no replica answered within ${timeoutMs} ms${why && `: ${why}`}`));
  }

  private settle(live: Live, result: OperationResult): void {
    if (live.read.operation.level === ConsistencyLevel.One) this.noteLate(live);
    this.end(live);
    this.parts.seen.note(this.route(live).id, Math.max(result.appliedIndex, result.shownIndex));
    live.resolve(result);
  }

  /** Whoever was asked as well and was not the first: it took so long at least. */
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

  /** Nobody waits for its answers any more: those that are still to come say nothing. */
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
    this.closed = true;
    this.pacing.stop();
    this.live.forEach((live) => {
      this.fail(live, new RingraftError('CLOSED', 'the client was closed'));
    });
  }
}
