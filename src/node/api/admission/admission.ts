/**
 * Admission control for one kind of request. A window of requests is in progress, and further ones wait in a queue that
 * is limited in bytes and, under overload, in age.
 *
 * Invariants:
 * 1. A submitted request is either started or refused, once. It is not started after its own timeout.
 * 2. The requests of a flow start in arrival order (`FairQueue`).
 * 3. A client with no waiting request passes the queue through a small reserve, so neither another client's burst nor
 *    its requests to a shard that is down delay it.
 * 4. There is no timer while no request waits and there is no overload.
 * 5. While a shard is down, a limited number of requests that take long leave the window, so that they do not hold up
 *    the requests for other shards.
 */
import { type Clock, minUsefulTimeMs, RingraftError, type Timer } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { maxTimeoutMs } from '../requests/options.js';
import { AdmissionWindow, type WindowSample } from './admission-window.js';
import { FairQueue, sharedFlow } from './fair-queue.js';
import { OverloadDetector, targetWaitMs } from './overload-detector.js';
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

/** The memory of the waiting requests, which all queues of a node share. */
export class QueueBudget {
  requests = 0;
  bytes = 0;
  timeouts = 0;
  /** When the node began to stop. */
  stoppingSinceMs = Number.POSITIVE_INFINITY;

  constructor(readonly maxBytes: number) {}
}

export type AdmittedRequestHandler = QueueHandler<AdmissionTicket>;

export const queueTimeoutError = new RingraftError(
  'TIMEOUT',
  'the request timed out in the queue of this node; raise the timeout, or send fewer requests at once',
);

const tickMs = 100;
const maxTickLagMs = 50;
/** The TypeScript clients resend a request after 400 ms unless they have seen slow responses lately. */
const overloadWaitMs = 250;
const maxOverloadWaitMs = 2 * targetWaitMs;
/** A stopping node then refuses what still waits. Its supervisor would soon kill it, and those requests would vanish. */
const maxStoppingMs = 8000;
/** Refusing or starting a whole queue at once would block the event loop. */
const maxRefusalsPerTurn = 2048;
const maxStartsPerTurn = 512;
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
    /** Set only for a request that has waited, so that the others read no clock. */
    readonly dequeuedMs: number | undefined,
    readonly sample: WindowSample | undefined,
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

/** A client is identified by its reply subject without the last token. */
const flowOf = ({ isOrdered }: AdmittedRequestHandler, { replyTo }: BusMessage): string =>
  isOrdered === true || replyTo === undefined ? sharedFlow : replyTo.slice(0, replyTo.lastIndexOf('.') + 1);

export class AdmissionController {
  private readonly queue = new FairQueue<QueuedRequest<AdmissionTicket>>();
  private readonly window: AdmissionWindow;
  private readonly bypassReserve: LoadPool = { load: 0 };
  private readonly stalledPool: LoadPool = { load: 0 };
  private youngGeneration = newGeneration();
  private oldGeneration = newGeneration();
  private bytes = 0;
  private overloadDetector = new OverloadDetector();
  private timer: Timer | undefined;
  private nextTickAtMs = 0;
  private ticks = 0;
  private isStartDeferred = false;
  /** No waiting request expires before this time. */
  private nextExpiryMs = Number.POSITIVE_INFINITY;
  /** When the request that was queued last expires. */
  private newestExpiryMs = 0;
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
    this.window = new AdmissionWindow(Math.min(minRequests, maxRequests), maxRequests, minSaturatedRequests);
    this.errors = {
      full: new RingraftError('BUSY', `too many ${name} are waiting on this node; send fewer at once`),
      overloaded: new RingraftError('BUSY', `${name} arrive faster than this node completes them; retry later`),
    };
  }

  /** The weight of the requests in progress. */
  get load(): number {
    return this.window.load + this.bypassReserve.load + this.stalledPool.load;
  }

  /** `waiting` is a gauge. `refused` counts BUSY, and `dropped` TIMEOUT. */
  get stats(): Readonly<Record<'waiting' | 'refused' | 'dropped', number>> {
    return { waiting: this.queue.length, refused: this.refused, dropped: this.dropped };
  }

  /** Starts, queues or refuses the request. The handler may be called before this returns. */
  submit(handler: AdmittedRequestHandler, message: BusMessage): void {
    const bytes = message.payload.length;
    const { queue } = this;
    if (queue.length === 0 && this.window.load < this.window.size && this.fitsByteLimit(bytes)) {
      handler.start(message, this.admit(this.window, bytes, undefined), 0);
      return;
    }
    const flow = flowOf(handler, message);
    const queuedAhead = queue.lengthOf(flow);
    if (queuedAhead === 0 && this.canBypassQueue(bytes))
      handler.start(message, this.admit(this.bypassReserve, bytes, undefined), 0);
    else this.enqueue(handler, message, flow, queuedAhead);
  }

  /** Moves an admitted request into this window if there is room, and returns its new ticket. */
  transfer(ticket: AdmissionTicket): AdmissionTicket | undefined {
    const { window } = this;
    if (ticket.pool === window || window.load >= window.size || !this.fitsByteLimit(ticket.bytes)) return undefined;
    ticket.release();
    return this.admit(window, ticket.bytes, undefined);
  }

  /** A request of any size is admitted if no other has a body. */
  private fitsByteLimit(bytes: number): boolean {
    return this.bytes + bytes <= this.limits.maxBytes || this.bytes === 0;
  }

  /** A passing request leaves the bytes that the next waiting one needs, which could otherwise wait forever. */
  private canBypassQueue(bytes: number): boolean {
    const nextRequest = this.queue.peek();
    const { size, baseSize } = this.window;
    // The request that begins a backlog is most likely part of a burst, which must not use up the reserve.
    if ((nextRequest === undefined && size === baseSize) || this.bypassReserve.load + 1 > baseSize / 4) return false;
    return bytes === 0 || this.fitsByteLimit(bytes + (nextRequest?.payloadBytes ?? 0));
  }

  private admit(pool: LoadPool, bytes: number, dequeuedMs: number | undefined): AdmissionTicket {
    const ticket = new AdmissionTicket(
      this,
      pool,
      pool === this.window ? this.youngGeneration : undefined,
      bytes,
      dequeuedMs,
      pool === this.window ? this.window.beginSample(this.clock) : undefined,
    );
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
  private moveStalledOutOfWindow(isLoopLagging: boolean): void {
    const [oldGeneration, stalledPool] = [this.oldGeneration, this.stalledPool];
    if (
      oldGeneration.load > 0 &&
      (stalledPool.load >= maxStalledWindowMultiple * this.limits.maxRequests || !this.isShardDown())
    )
      return;
    oldGeneration.isStalled = true;
    stalledPool.load += oldGeneration.load;
    this.window.removeStalled(oldGeneration.load, isLoopLagging);
    this.oldGeneration = this.youngGeneration;
    this.youngGeneration = newGeneration();
  }

  private enqueue(handler: AdmittedRequestHandler, message: BusMessage, flow: string, queuedAhead: number): void {
    const { budget, clock } = this;
    const bytes = queuedBytesOf(message) + (queuedAhead === 0 ? flowOverheadBytes : 0);
    if (this.timer !== undefined) this.overloadDetector.intervalCounts.arrived++;
    const isFull = budget.bytes + bytes > budget.maxBytes;
    if (isFull || this.wouldWaitTooLong(flow, queuedAhead)) {
      this.refuse(handler, message, isFull ? this.errors.full : this.errors.overloaded, 0);
      return;
    }
    const nowMs = clock.nowMs();
    const timeoutMs = handler.timeoutOf?.(message) ?? maxTimeoutMs;
    this.queue.push(flow, new QueuedRequest(handler, message, bytes, nowMs, timeoutMs));
    this.nextExpiryMs = Math.min(this.nextExpiryMs, nowMs + timeoutMs);
    this.newestExpiryMs = nowMs + timeoutMs;
    budget.requests++;
    budget.bytes += bytes;
    if (this.timer === undefined) this.scheduleTick(nowMs);
  }

  private scheduleTick(nowMs: number): void {
    this.nextTickAtMs = nowMs + tickMs;
    this.timer = this.clock.after(tickMs, this.tick);
  }

  /** Under overload, a flow may hold its share of the requests that start within `overloadWaitMs`. */
  private wouldWaitTooLong(flow: string, queuedAhead: number): boolean {
    const { isOverloaded, drainRate } = this.overloadDetector;
    if (!isOverloaded) return false;
    const maxWaiting = Math.max((drainRate * overloadWaitMs) / targetWaitMs, this.window.minSize / 4);
    return queuedAhead + 1 > maxWaiting * this.queue.turnShareOf(flow);
  }

  private refuse(handler: AdmittedRequestHandler, message: BusMessage, error: RingraftError, waitedMs: number): void {
    this.overloadDetector.intervalCounts.refused++;
    if (error === queueTimeoutError) {
      this.dropped++;
      this.budget.timeouts++;
    } else this.refused++;
    handler.refuse(message, error, waitedMs);
  }

  /** Called only by `AdmissionTicket`. */
  release(ticket: AdmissionTicket, weight: number, bytes: number): void {
    const { pool, dequeuedMs, sample } = ticket;
    this.addLoad(ticket, -weight);
    this.bytes -= bytes;
    if (pool === this.window) this.window.completedWeight += weight;
    if (sample !== undefined) this.window.endSample(sample, this.clock.nowMs(), this.isShardDown, weight);
    if (this.queue.length === 0) {
      if (this.window.load === 0) this.window.reset();
      return;
    }
    if (pool === this.window) this.overloadDetector.intervalCounts.completedWeight += weight;
    if (dequeuedMs !== undefined) this.window.recordDuration(this.clock.nowMs() - dequeuedMs);
    else if (pool === this.window) this.window.recordUntimed();
    this.deferStartWaiting();
  }

  /** Requests that end without I/O would otherwise drain the whole queue in one turn of the event loop. */
  private deferStartWaiting(): void {
    if (this.isStartDeferred) return;
    this.isStartDeferred = true;
    this.clock.defer(this.startWaiting);
  }

  private readonly startWaiting = (): void => {
    this.isStartDeferred = false;
    // Requests that time out have their own limit, or they could use up every turn.
    const { intervalCounts } = this.overloadDetector;
    const [maxStarted, maxRefused] = [
      intervalCounts.started + maxStartsPerTurn,
      intervalCounts.refused + maxRefusalsPerTurn,
    ];
    while (this.window.load < this.window.size) {
      const request = this.queue.peek();
      if (request === undefined || !this.fitsByteLimit(request.payloadBytes)) break;
      if (intervalCounts.started >= maxStarted || intervalCounts.refused >= maxRefused) {
        this.deferStartWaiting();
        break;
      }
      this.queue.shift();
      this.startOrRefuse(request, this.isTooLate(request) ? queueTimeoutError : undefined);
    }
    if (this.queue.length > 0 || this.overloadDetector.isOverloaded) return;
    this.timer?.cancel();
    this.timer = undefined;
    this.ticks = 0;
    this.window.resetDurations();
    this.overloadDetector = new OverloadDetector();
  };

  /**
   * Whether the request would probably time out in progress, and take the place of one that would not. Under lasting
   * overload, every request would otherwise start just before its timeout.
   */
  private isTooLate({ arrivedMs, timeoutMs }: QueuedRequest<AdmissionTicket>): boolean {
    const { hasLastingArrivals, outgrownTimeoutMs } = this.overloadDetector;
    if (!hasLastingArrivals) return false;
    // If many such requests fail anyway, the others get enough time to outlast a stall.
    const neededMs =
      timeoutMs <= outgrownTimeoutMs ? timeoutMs / 2 : minUsefulTimeMs(timeoutMs, this.window.meanDurationMs);
    const minEndMs = this.clock.nowMs() + neededMs;
    return arrivedMs + timeoutMs < minEndMs && minEndMs <= this.newestExpiryMs;
  }

  /** Starts a request that has left the queue, unless it has expired or there is a `refusal`. */
  private startOrRefuse(request: QueuedRequest<AdmissionTicket>, refusal: RingraftError | undefined): void {
    const { handler, arrivedMs } = request;
    const nowMs = this.clock.nowMs();
    this.budget.requests--;
    this.budget.bytes -= request.queuedBytes;
    const error = request.isExpired(nowMs) ? queueTimeoutError : refusal;
    const { intervalCounts } = this.overloadDetector;
    if (error === queueTimeoutError)
      intervalCounts.maxExpiredTimeoutMs = Math.max(intervalCounts.maxExpiredTimeoutMs, request.timeoutMs);
    if (error !== undefined) {
      this.refuse(handler, request.toMessage(), error, nowMs - arrivedMs);
      return;
    }
    intervalCounts.started++;
    handler.start(request.toMessage(), this.admit(this.window, request.payloadBytes, nowMs), nowMs - arrivedMs);
  }

  /** Intervals are counted in ticks, so that a pause of the whole process does not look like overload. */
  private readonly tick = (): void => {
    const nowMs = this.clock.nowMs();
    const isLoopLagging = nowMs - this.nextTickAtMs > maxTickLagMs;
    this.scheduleTick(nowMs);
    let longestWaitMs = 0;
    for (const { arrivedMs } of this.queue.oldestItemPerFlow())
      longestWaitMs = Math.max(longestWaitMs, nowMs - arrivedMs);
    if (++this.ticks % (targetWaitMs / tickMs) === 0) this.overloadDetector.endInterval(longestWaitMs);
    const normalMaxWaitMs = this.overloadDetector.isOverloaded ? maxOverloadWaitMs : maxTimeoutMs;
    const maxWaitMs = nowMs - this.budget.stoppingSinceMs >= maxStoppingMs ? 0 : normalMaxWaitMs;
    if (longestWaitMs > maxWaitMs || nowMs >= this.nextExpiryMs) this.refuseOverdueRequests(nowMs, maxWaitMs);
    if (this.queue.length > 0) this.window.resize(isLoopLagging);
    this.moveStalledOutOfWindow(isLoopLagging);
    this.deferStartWaiting();
  };

  private refuseOverdueRequests(nowMs: number, maxWaitMs: number): void {
    let nextExpiryMs = Number.POSITIVE_INFINITY;
    const shedRequests = this.queue.remove((request) => {
      nextExpiryMs = Math.min(nextExpiryMs, request.arrivedMs + request.timeoutMs);
      return request.isExpired(nowMs) || nowMs - request.arrivedMs > maxWaitMs;
    }, maxRefusalsPerTurn);
    this.nextExpiryMs = shedRequests.length === maxRefusalsPerTurn ? nowMs : nextExpiryMs;
    for (const request of shedRequests) this.startOrRefuse(request, this.errors.overloaded);
  }
}
