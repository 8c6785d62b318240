/**
 * Admission control for one kind of request. A window of requests is in progress, and further ones wait in a queue that
 * is limited in bytes and, under overload, in age. `flow-control.ts` has the rules for the window and for overload.
 *
 * Invariants:
 * 1. A submitted request is either started or refused, once. It is not started after its own timeout.
 * 2. The requests of a flow start in arrival order (`FairQueue`).
 * 3. A client with no waiting request passes the queue through a small reserve, so neither another client's burst nor
 *    its requests to a shard that is down delay it.
 * 4. The timer runs from when a request has to wait until none waits and the window has room again.
 * 5. While a shard is down, a limited number of requests that take long leave the window, so that they do not hold up
 *    the requests for other shards.
 */
import {
  type Clock,
  type FlowSample,
  FlowWindow,
  OverloadDetector,
  RingraftError,
  type Timer,
} from '../../../base/index.js';
import { defaultTimeoutMs } from '../../../protocol/calls/index.js';
import { type BusMessage, maxMessagesPerTurn } from '../../../protocol/transport/index.js';
import { maxTimeoutMs } from '../requests/options.js';
import { FairQueue, type QueuedFlow, sharedFlow } from './fair-queue.js';
import { QueuedRequest, type QueueHandler, queuedBytesOf } from './queued-request.js';

export type AdmissionLimits = {
  /**
   * The largest window, counted in single-key requests. A batch or transaction weighs more, according to its number of
   * operations.
   */
  readonly maxRequests: number;
  /** The window at the start of a burst. It defaults to `maxRequests`. */
  readonly minRequests?: number;
  /** The smallest window while the cluster is saturated. It defaults to `minRequests`. */
  readonly minSaturatedRequests?: number;
  /** The total body size of the requests in progress. */
  readonly maxBytes: number;
};

export const defaultLimits: AdmissionLimits = { minRequests: 1024, maxRequests: 3072, maxBytes: 64 * 1024 * 1024 };

export const minSaturatedKeyRequests = 64;

/** The separate limits for long polls. */
export const longPollLimits: AdmissionLimits = { maxRequests: 20_000, maxBytes: 64 * 1024 * 1024 };

export const defaultMaxQueuedBytes = 128 * 1024 * 1024;

/** The memory of the waiting requests, and what else all queues of a node share. */
export class QueueBudget {
  requests = 0;
  bytes = 0;
  timeouts = 0;
  /** When a queue, or a client of this node, last refused a request for overload. */
  lastOverloadMs = Number.NEGATIVE_INFINITY;
  /** When the node began to stop. */
  stoppingSinceMs = Number.POSITIVE_INFINITY;

  constructor(
    readonly maxBytes: number,
    /** How long a caller is assumed to wait if its request states no timeout. */
    readonly assumedTimeoutMs = defaultTimeoutMs,
  ) {}
}

export type AdmittedRequestHandler = QueueHandler<AdmissionTicket>;

export const queueTimeoutError = new RingraftError(
  'TIMEOUT',
  'the request timed out in the queue of this node; raise the timeout, or send fewer requests at once',
);

const tickMs = 100;
/**
 * The window's target time. The node's router would resend slower requests, and they would outlive the young
 * generation of the heap, which makes each of them dearer.
 */
const targetMs = 300;
/** One in this many requests is timed, so that the others read no clock. */
const sampleInterval = 16;
/** A queue is stuck if no request has ended in this many ticks. They pass before timeouts look like progress. */
const maxIdleTicks = 40;
/** Only memory and lasting overload should cost a write without a reply subject, whose sender cannot learn of a refusal. */
const noReplyPatienceFactor = 10;
/** A stopping node then refuses what still waits. Its supervisor would soon kill it, and those requests would vanish. */
const maxStoppingMs = 8000;
/** Starting or refusing a whole queue at once would block the event loop. */
const maxRequestsPerTurn = 512;
/** So would fewer requests on a node that is short of CPU time. Most of their work follows in later turns. */
const maxStartingMsPerTurn = 30;
/**
 * The limit under overload, while requests arrive as fast as the node can read them. Reading then has priority, because
 * requests age unseen in the socket, and delay the responses and probes of other nodes.
 */
const maxRequestsPerFloodedTurn = 64;
/** A refusal costs a fraction of a start, and is of no use once the caller has given up. */
const refusalsPerStart = 4;
const flowOverheadBytes = 160;
/** The weight of the stalled requests is limited to about this multiple of the largest window. */
const maxStalledWindowMultiple = 8;

/** The weight in progress in the window, or in the reserve. */
type LoadPool = { load: number };

/** The requests that entered the window in one period. They stall together, which saves a list of all tickets. */
type AdmissionGeneration = { load: number; isStalled: boolean };

const newGeneration = (): AdmissionGeneration => ({ load: 0, isStalled: false });

/** One admitted request. */
export class AdmissionTicket {
  weight = 1;

  constructor(
    private readonly admission: AdmissionController,
    readonly pool: LoadPool,
    readonly generation: AdmissionGeneration | undefined,
    readonly bytes: number,
    readonly sample: FlowSample | undefined,
  ) {}

  /** Sets the request's weight once it has been parsed. It may exceed the window, which then admits no other. */
  raiseWeight(weight: number): void {
    this.admission.addLoad(this, weight - this.weight);
    this.weight = weight;
  }

  /** Lowers the weight of a request that is partly answered. */
  lowerWeight(weight: number): void {
    this.admission.release(this, this.weight - weight, 0);
    this.weight = weight;
  }

  /** Must be called once, when the response is ready. */
  release(): void {
    this.admission.release(this, this.weight, this.bytes);
  }
}

type WaitingRequest = QueuedRequest<AdmissionTicket>;

export class AdmissionController {
  private readonly queue = new FairQueue<WaitingRequest>();
  /** The requests that have lost their place. A refusal takes time too, so they must not hold up the others. */
  private shedRequests: WaitingRequest[] = [];
  private arrivalsSinceStarts = 0;
  private lastFlowName = sharedFlow;
  private readonly overload = new OverloadDetector();
  private readonly window: FlowWindow;
  private readonly windowPool: LoadPool = { load: 0 };
  private readonly bypassReserve: LoadPool = { load: 0 };
  private readonly stalledPool: LoadPool = { load: 0 };
  private youngGeneration = newGeneration();
  private oldGeneration = newGeneration();
  private bytes = 0;
  private admittedCount = 0;
  private timer: Timer | undefined;
  /** The ticks since the backlog began. Unlike a time, they do not include a pause of the whole process. */
  private ticks = 0;
  private lastEndTick = 0;
  private completedSinceStall = 0;
  private isStartDeferred = false;
  /** No waiting request expires before this time. */
  private nextExpiryMs = Number.POSITIVE_INFINITY;
  private refused = 0;
  private dropped = 0;
  /** Created once, because a stack trace costs more than the rest of a refusal. */
  private readonly errors: Readonly<Record<'full' | 'overloaded', RingraftError>>;

  /** `name` is the plural that errors use, such as "scans". */
  constructor(
    private readonly clock: Clock,
    name: string,
    private readonly limits: AdmissionLimits,
    private readonly budget: QueueBudget,
    private readonly isShardDown = (): boolean => false,
  ) {
    const { maxRequests, minRequests = maxRequests, minSaturatedRequests = minRequests } = limits;
    const burstSize = Math.min(minRequests, maxRequests);
    this.window = new FlowWindow(Math.min(minSaturatedRequests, burstSize), burstSize, maxRequests, isShardDown);
    this.errors = {
      full: new RingraftError('BUSY', `too many ${name} are waiting on this node; send fewer at once`),
      overloaded: new RingraftError('BUSY', `${name} arrive faster than this node completes them; retry later`),
    };
  }

  /** The weight of the requests in progress. */
  get load(): number {
    return this.windowPool.load + this.bypassReserve.load + this.stalledPool.load;
  }

  /** `waiting` is a gauge. `refused` counts BUSY, and `dropped` TIMEOUT. */
  get stats(): Readonly<Record<'waiting' | 'refused' | 'dropped', number>> {
    return { waiting: this.queue.length, refused: this.refused, dropped: this.dropped };
  }

  private get hasRoom(): boolean {
    return this.windowPool.load < this.window.size;
  }

  /** Starts, queues or refuses the request. The handler may be called before this returns. */
  submit(handler: AdmittedRequestHandler, message: BusMessage): void {
    const bytes = message.payload.length;
    if (this.queue.length === 0 && this.hasRoom && this.fitsByteLimit(bytes)) {
      handler.start(message, this.admit(this.windowPool, bytes), 0);
      return;
    }
    this.arrivalsSinceStarts++;
    const flowName = this.flowNameOf(handler, message);
    const flow = this.queue.flow(flowName);
    if (flow === undefined && this.canBypassQueue(bytes))
      handler.start(message, this.admit(this.bypassReserve, bytes), 0);
    else this.enqueue(handler, message, flowName, flow);
  }

  /** A client is identified by its reply subject without the last token. Reusing the last name saves hashing it. */
  private flowNameOf({ isOrdered }: AdmittedRequestHandler, { replyTo }: BusMessage): string {
    if (isOrdered === true || replyTo === undefined) return sharedFlow;
    const name = replyTo.slice(0, replyTo.lastIndexOf('.') + 1);
    if (name !== this.lastFlowName) this.lastFlowName = name;
    return this.lastFlowName;
  }

  /** Moves an admitted request into this window if there is room, and returns its new ticket. */
  transfer(ticket: AdmissionTicket): AdmissionTicket | undefined {
    if (ticket.pool === this.windowPool || !this.hasRoom || !this.fitsByteLimit(ticket.bytes)) return undefined;
    ticket.release();
    return this.admit(this.windowPool, ticket.bytes);
  }

  /** A request of any size is admitted if no other has a body. */
  private fitsByteLimit(bytes: number): boolean {
    return this.bytes + bytes <= this.limits.maxBytes || this.bytes === 0;
  }

  /** A passing request leaves the bytes that the next waiting one needs, which could otherwise wait forever. */
  private canBypassQueue(bytes: number): boolean {
    const nextRequest = this.queue.peek();
    const { burstSize, size } = this.window;
    // The request that begins a backlog is most likely part of a burst, which must not use up the reserve.
    if (this.timer === undefined || this.bypassReserve.load + 1 > Math.min(burstSize, size) / 4) return false;
    return bytes === 0 || this.fitsByteLimit(bytes + (nextRequest?.payloadBytes ?? 0));
  }

  private admit(pool: LoadPool, bytes: number): AdmissionTicket {
    const isInWindow = pool === this.windowPool;
    const sample =
      isInWindow && ++this.admittedCount % sampleInterval === 0
        ? { startedMs: this.clock.nowMs(), completedAtStart: this.window.completed, loadAtStart: pool.load }
        : undefined;
    const ticket = new AdmissionTicket(this, pool, isInWindow ? this.youngGeneration : undefined, bytes, sample);
    this.addLoad(ticket, 1);
    this.bytes += bytes;
    return ticket;
  }

  /** Called only here and by `AdmissionTicket`. */
  addLoad({ pool, generation }: AdmissionTicket, weight: number): void {
    if (generation !== undefined) generation.load += weight;
    (generation?.isStalled ? this.stalledPool : pool).load += weight;
  }

  /** Called once a tick, so the older generation has been in progress for at least that long. */
  private moveStalledOutOfWindow(): void {
    const { stalledPool, window } = this;
    const oldGeneration = this.oldGeneration;
    const { load } = oldGeneration;
    if (load > 0 && (stalledPool.load >= maxStalledWindowMultiple * this.limits.maxRequests || !this.isShardDown()))
      return;
    oldGeneration.isStalled = true;
    stalledPool.load += load;
    this.windowPool.load -= load;
    // If hardly anything else has ended, the node had time to spare, and they count as requests that ended fast.
    if (this.completedSinceStall < load / 8) window.grow(load);
    if (load > 0) this.completedSinceStall = 0;
    this.oldGeneration = this.youngGeneration;
    this.youngGeneration = newGeneration();
  }

  private enqueue(
    handler: AdmittedRequestHandler,
    message: BusMessage,
    flowName: string,
    flow: QueuedFlow<WaitingRequest> | undefined,
  ): void {
    const { budget, clock } = this;
    const nowMs = clock.nowMs();
    const statedMs = handler.timeoutOf?.(message);
    const timeoutMs = statedMs ?? budget.assumedTimeoutMs * (message.replyTo === undefined ? noReplyPatienceFactor : 1);
    const waitMs = this.expectedWaitMs(flow, nowMs, timeoutMs);
    const { length } = this.queue;
    if (this.overload.refusesArrival({ nowMs, waitMs, length, timeoutMs, isAssumed: statedMs === undefined })) {
      budget.lastOverloadMs = nowMs;
      this.refuse(handler, message, this.errors.overloaded, 0);
      return;
    }
    const bytes = queuedBytesOf(message) + (flow === undefined ? flowOverheadBytes : 0);
    if (budget.bytes + bytes > budget.maxBytes) {
      this.refuse(handler, message, this.errors.full, 0);
      return;
    }
    const request = new QueuedRequest(handler, message, bytes, nowMs, timeoutMs, statedMs ?? maxTimeoutMs);
    this.queue.push(flowName, request);
    this.nextExpiryMs = Math.min(this.nextExpiryMs, request.expiresAtMs);
    budget.requests++;
    budget.bytes += bytes;
    this.timer ??= clock.after(tickMs, this.tick);
  }

  /** A request without a flow waits for one turn of every flow, which is only a share of the queue. */
  private expectedWaitMs(flow: QueuedFlow<WaitingRequest> | undefined, nowMs: number, timeoutMs: number): number {
    const { queue } = this;
    const share = flow === undefined ? queue.flowCount / Math.max(1, queue.length) : 1;
    const oldestWaitMs = share * (nowMs - ((flow?.first ?? queue.peek())?.arrivedMs ?? nowMs));
    if (!this.overload.isOverloaded(nowMs, timeoutMs)) return oldestWaitMs;
    // The oldest request shows a short queue too late. A window's worth of requests takes about the target time.
    return Math.max(oldestWaitMs, ((flow?.length ?? queue.flowCount) * targetMs) / this.window.size);
  }

  private refuse(handler: AdmittedRequestHandler, message: BusMessage, error: RingraftError, waitedMs: number): void {
    if (error === queueTimeoutError) {
      this.dropped++;
      this.budget.timeouts++;
    } else this.refused++;
    handler.refuse(message, error, waitedMs);
  }

  /** Called only by `AdmissionTicket`. */
  release(ticket: AdmissionTicket, weight: number, bytes: number): void {
    const { window } = this;
    const { pool, sample } = ticket;
    this.addLoad(ticket, -weight);
    this.bytes -= bytes;
    if (pool === this.windowPool) {
      window.completed += weight;
      this.completedSinceStall += weight;
      this.lastEndTick = this.ticks;
    }
    if (sample !== undefined) window.onSample(sample, this.clock.nowMs(), targetMs);
    if (this.queue.length > 0) this.deferStartWaiting();
    // The next burst may be of a costlier kind of request.
    else if (this.windowPool.load === 0 && this.timer === undefined) window.size = window.burstSize;
  }

  /** Requests that end without I/O would otherwise drain the whole queue in one turn of the event loop. */
  private deferStartWaiting(): void {
    if (this.isStartDeferred) return;
    this.isStartDeferred = true;
    this.clock.defer(this.startWaiting);
  }

  private readonly startWaiting = (): void => {
    const nowMs = this.clock.nowMs();
    const isFlooded = this.arrivalsSinceStarts >= maxMessagesPerTurn && this.overload.affectsAny(nowMs);
    const maxCount = isFlooded ? maxRequestsPerFloodedTurn : maxRequestsPerTurn;
    this.isStartDeferred = false;
    this.arrivalsSinceStarts = 0;
    let startedCount = 0;
    let isTurnFull = false;
    while (!isTurnFull && this.startNext(nowMs)) {
      const isLate = ++startedCount % sampleInterval === 0 && this.clock.nowMs() - nowMs > maxStartingMsPerTurn;
      isTurnFull = isLate || startedCount === maxCount;
    }
    for (const request of this.shedRequests.splice(0, refusalsPerStart * maxCount)) {
      this.releaseMemory(request);
      const error = request.isExpired(nowMs) ? queueTimeoutError : this.errors.overloaded;
      this.refuse(request.handler, request.toMessage(false), error, nowMs - request.arrivedMs);
    }
    if (isTurnFull || this.shedRequests.length > 0) this.deferStartWaiting();
    else if (this.queue.length === 0 && this.hasRoom) {
      this.timer?.cancel();
      this.timer = undefined;
      this.ticks = this.lastEndTick = 0;
    }
  };

  /** Starts the next request that is still worth it, if there is room. */
  private startNext(nowMs: number): boolean {
    for (let request = this.queue.peek(); request !== undefined && this.hasRoom; request = this.queue.peek()) {
      if (!this.fitsByteLimit(request.payloadBytes)) break;
      this.queue.shift();
      const waitedMs = nowMs - request.arrivedMs;
      if (request.isExpired(nowMs) || this.overload.refusesStart(nowMs, waitedMs, request.patienceMs)) {
        this.shedRequests.push(request);
        continue;
      }
      this.overload.onServed(nowMs);
      this.releaseMemory(request);
      request.handler.start(request.toMessage(true), this.admit(this.windowPool, request.payloadBytes), waitedMs);
      return true;
    }
    return false;
  }

  private releaseMemory(request: WaitingRequest): void {
    this.budget.requests--;
    this.budget.bytes -= request.queuedBytes;
  }

  private readonly tick = (): void => {
    const nowMs = this.clock.nowMs();
    this.timer = this.clock.after(tickMs, this.tick);
    if (this.ticks++ === 0) this.completedSinceStall = 0;
    this.shedOverdueRequests(nowMs);
    this.moveStalledOutOfWindow();
    this.deferStartWaiting();
  };

  private shedOverdueRequests(nowMs: number): void {
    const mustStop = nowMs - this.budget.stoppingSinceMs >= maxStoppingMs;
    const idleTicks = this.ticks - this.lastEndTick;
    // Each check takes the whole queue apart, so it is not repeated at every tick.
    const isStuck = idleTicks >= maxIdleTicks && idleTicks % 10 === 0;
    if (!mustStop && !isStuck && nowMs < this.nextExpiryMs) return;
    this.nextExpiryMs = Number.POSITIVE_INFINITY;
    const overdueRequests = this.queue.remove((request) => {
      const isLate = OverloadDetector.isLate(nowMs - request.arrivedMs, request.patienceMs);
      if (mustStop || request.isExpired(nowMs) || (isStuck && isLate)) return true;
      this.nextExpiryMs = Math.min(this.nextExpiryMs, request.expiresAtMs);
      return false;
    });
    this.shedRequests = this.shedRequests.concat(overdueRequests);
  }
}
