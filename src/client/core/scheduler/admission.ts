/**
 * Limits the calls in flight, so that no call starves another.
 *
 * Invariants:
 * 1. Small single calls have one pool of slots. Bulk groups and large calls take turns in another. A key's batch
 *    occupies one slot, and an urgent call none.
 * 2. A call that takes much longer than usual has stalled, for example on a shard that is down, and gives its slot back.
 *    It still counts against its own bulk group, whose further calls would otherwise start their timeouts.
 * 3. No more small calls are in flight than the cluster completes in a fraction of their timeout. The excess waits here,
 *    where it costs the nodes nothing, and is refused under overload (`flow-control.ts`).
 * 4. A call that has waited until it can hardly succeed yields to the others. In strict order, the calls after an outage
 *    would all be sent just before their deadlines, and the nodes would work only for calls that time out.
 */
import { type Clock, FlowWindow, highest, OverloadDetector } from '../../../base/index.js';
import {
  type BulkGroup,
  type Call,
  type CallTurn,
  Fifo,
  InFlightList,
  isReady,
} from '../../../protocol/calls/index.js';
import { LinkWindow } from './link-window.js';

const largeCallBytes = 16 * 1024;
const minStallMs = 100;
const maxStallMs = 1000;
/** A call has stalled after this multiple of the mean response time. */
const stallResponseTimeFactor = 4;
/** Stalled single calls are bounded at this multiple of the limit. */
const maxStalledPerSlot = 64;
/** The window of small calls aims at a response time of this fraction of their timeout. */
const targetTimeoutFraction = 1 / 5;
const minTargetResponseMs = 500;
/** A node refuses operations that have waited long, so a longer backlog would be sent many times. */
const maxTargetResponseMs = 2500;
const minWindow = 32;
const burstWindow = 1024;
/** This many calls in flight keep a nearby cluster busy. It is an application's default. */
const minSaturatingLimit = 256;
/** The limit may be infinite, and the window's arithmetic needs a finite size. */
const maxFiniteWindow = 2 ** 30;

export type AdmissionDeps = {
  readonly clock: Clock;
  readonly maxInFlight: number;
  /** The limit for the calls of bulk groups. */
  readonly maxBulkInFlight: number;
  /** Resolves when all that was dispatched has reached the NATS server. */
  readonly flush: () => Promise<void>;
  readonly isConnected: () => boolean;
};

class SlotPool {
  /** The admitted calls that have not stalled. */
  readonly admittedCalls = new InFlightList<Call>();
  /** The lanes with a waiting turn and a free slot of their own, in round-robin order. */
  readonly readyLanes = new Fifo<AdmissionLane>();
  /** Includes stalled calls. */
  inFlight = 0;
  meanResponseMs = 0;
  lastSampleMs = Number.NEGATIVE_INFINITY;
  /** The number of slots that may be used, up to `limit`. */
  readonly window: FlowWindow;

  constructor(
    readonly limit: number,
    readonly linkWindow: LinkWindow,
  ) {
    this.window = new FlowWindow(Math.min(minWindow, limit), Math.min(burstWindow, limit), limit);
    this.window.size = Math.min(limit, maxFiniteWindow);
  }

  restoreWindowIfIdle(): void {
    const { window } = this;
    if (this.inFlight === 0 && this.readyLanes.length === 0) window.size = Math.max(window.size, window.burstSize);
  }

  get hasCapacity(): boolean {
    return this.admittedCalls.size < this.window.size && this.linkWindow.hasCapacity;
  }
}

/** The latest call of a turn has the most time left. */
const latestCallOf = (turn: CallTurn): Call => (Array.isArray(turn) ? (turn.at(-1) as Call) : turn);

/** The calls of a bulk group have no deadline until they are dispatched, and an urgent call keeps a lease alive. */
const isRefusable = (turn: CallTurn): boolean =>
  Array.isArray(turn) ? turn.every(isRefusable) : turn.bulkGroup === undefined && !turn.isUrgent;

const longestTimeoutOf = (turn: CallTurn): number =>
  Array.isArray(turn) ? highest(turn.map(({ timeoutMs }) => timeoutMs)) : turn.timeoutMs;

export class AdmissionLane {
  readonly turns = new Fifo<CallTurn>();
  /** The turns that have yielded (invariant 4). */
  readonly lateTurns = new Fifo<CallTurn>();
  /** The next sweep fails these. A program that retried an immediate refusal would never let the event loop run. */
  private readonly refusedTurns: CallTurn[] = [];
  readonly overload = new OverloadDetector();
  inFlight = 0;
  isInReadyList = false;

  constructor(
    readonly pool: SlotPool,
    readonly limit: number,
  ) {}

  add(turn: CallTurn, clock: Clock): void {
    const isRefused = !this.pool.hasCapacity && isRefusable(turn) && this.refusesArrival(turn, clock.nowMs());
    (isRefused ? this.refusedTurns : this.turns).push(turn);
  }

  private refusesArrival(turn: CallTurn, nowMs: number): boolean {
    const oldestCall = latestCallOf(this.lateTurns.peek() ?? this.turns.peek() ?? turn);
    const { deadlineMs } = oldestCall;
    const waitMs = Number.isFinite(deadlineMs) ? nowMs - (deadlineMs - oldestCall.timeoutMs) : 0;
    const timeoutMs = longestTimeoutOf(turn);
    const length = this.turns.length + this.lateTurns.length;
    return this.overload.refusesArrival({ nowMs, waitMs, length, timeoutMs, isAssumed: false });
  }

  takeTurn(nowMs: number): CallTurn | undefined {
    for (let turn = this.turns.shift(); turn !== undefined; turn = this.turns.shift()) {
      const { deadlineMs, timeoutMs } = latestCallOf(turn);
      if (deadlineMs - nowMs >= Math.min(timeoutMs / 2, timeoutMs / 20 + 2 * this.pool.meanResponseMs)) return turn;
      this.lateTurns.push(turn);
    }
    return this.lateTurns.shift();
  }

  /** Under overload, the turns that have yielded would never get another. */
  takeRefusedTurns(nowMs: number): readonly CallTurn[] {
    const { lateTurns, refusedTurns, overload } = this;
    const isHopeless = (turn: CallTurn | undefined): boolean =>
      turn !== undefined && isRefusable(turn) && overload.isOverloaded(nowMs, longestTimeoutOf(turn));
    while (isHopeless(lateTurns.peek())) refusedTurns.push(lateTurns.shift() as CallTurn);
    return refusedTurns.splice(0);
  }

  markReadyIfEligible(): void {
    if (this.isInReadyList || this.turns.length + this.lateTurns.length === 0 || this.inFlight >= this.limit) return;
    this.isInReadyList = true;
    this.pool.readyLanes.push(this);
  }
}

export const bytesOf = (turn: CallTurn): number =>
  Array.isArray(turn) ? turn.reduce((sum, call) => sum + call.bytes, 0) : turn.bytes;

export class CallAdmission {
  private readonly urgentLane: AdmissionLane;
  private readonly smallLane: AdmissionLane;
  private readonly largeLane: AdmissionLane;
  private readonly pools: readonly SlotPool[];
  private readonly bulkLanes = new WeakMap<BulkGroup, AdmissionLane>();

  constructor(
    private readonly deps: AdmissionDeps,
    onCapacity: () => void,
  ) {
    const { clock, flush, isConnected, maxInFlight, maxBulkInFlight } = deps;
    const createLane = (limit: number): AdmissionLane =>
      new AdmissionLane(
        new SlotPool(limit, new LinkWindow(clock, flush, isConnected, onCapacity)),
        maxStalledPerSlot * limit,
      );
    this.urgentLane = createLane(Number.POSITIVE_INFINITY);
    this.smallLane = createLane(maxInFlight);
    this.largeLane = createLane(maxBulkInFlight);
    this.pools = [this.urgentLane.pool, this.smallLane.pool, this.largeLane.pool];
  }

  get inFlight(): number {
    return this.pools.reduce((sum, pool) => sum + pool.inFlight, 0);
  }

  /** Whether the program has allowed so few calls in flight that they wait here even for an idle cluster. */
  get isHeldBackBySmallLimit(): boolean {
    const { limit, window } = this.smallLane.pool;
    return limit < minSaturatingLimit && window.size === limit;
  }

  get hasWaitingTurns(): boolean {
    return (
      this.urgentLane.pool.readyLanes.length +
        this.smallLane.pool.readyLanes.length +
        this.largeLane.pool.readyLanes.length >
      0
    );
  }

  /** `hasWaitingSingleCall`: a single call waits for this turn, so it must not wait for the rest of its bulk group. */
  laneOf(turn: CallTurn, hasWaitingSingleCall: boolean): AdmissionLane {
    if (Array.isArray(turn) ? turn.some((call) => call.isUrgent) : turn.isUrgent) return this.urgentLane;
    const { bulkGroup } = Array.isArray(turn) ? (turn[0] as Call) : turn;
    if (bulkGroup === undefined || hasWaitingSingleCall)
      return bytesOf(turn) < largeCallBytes ? this.smallLane : this.largeLane;
    let lane = this.bulkLanes.get(bulkGroup);
    if (lane === undefined) {
      lane = new AdmissionLane(this.largeLane.pool, this.largeLane.pool.limit);
      this.bulkLanes.set(bulkGroup, lane);
    }
    return lane;
  }

  /** Whether a turn may be dispatched without queueing. */
  canDispatchNow(lane: AdmissionLane): boolean {
    return lane.pool.readyLanes.length === 0 && lane.pool.hasCapacity && lane.inFlight < lane.limit;
  }

  enqueue(lane: AdmissionLane, turn: CallTurn): void {
    lane.add(turn, this.deps.clock);
    lane.markReadyIfEligible();
  }

  /** Passes the next turn that may be dispatched to `dispatch`. Returns false if there is none. */
  admitNext(dispatch: (lane: AdmissionLane, turn: CallTurn, nowMs: number) => void): boolean {
    for (const pool of this.pools) {
      if (pool.readyLanes.length === 0 || !pool.hasCapacity) continue;
      const lane = pool.readyLanes.shift() as AdmissionLane;
      const nowMs = this.deps.clock.nowMs();
      const turn = lane.takeTurn(nowMs);
      if (turn !== undefined) dispatch(lane, turn, nowMs);
      lane.isInReadyList = false;
      lane.markReadyIfEligible();
      pool.restoreWindowIfIdle();
      return true;
    }
    return false;
  }

  occupySlot(lane: AdmissionLane, call: Call): void {
    call.lane = lane;
    call.earlierSuccesses = lane.pool.window.completed;
    lane.inFlight++;
    lane.pool.inFlight++;
    lane.pool.admittedCalls.add(call);
  }

  /** Frees the slot of a dispatched call, if it has one. */
  release(call: Call, hasSucceeded: boolean): void {
    const lane = call.lane as AdmissionLane | undefined;
    if (lane === undefined) return;
    const { pool } = lane;
    call.lane = undefined;
    lane.inFlight--;
    lane.markReadyIfEligible();
    if (--pool.inFlight === 0) pool.linkWindow.reset(!hasSucceeded);
    if (pool.admittedCalls.has(call)) pool.admittedCalls.remove(call);
    if (hasSucceeded) this.recordSuccess(pool, call);
    lane.overload.onServed(pool.lastSampleMs);
    pool.restoreWindowIfIdle();
  }

  private recordSuccess(pool: SlotPool, call: Call): void {
    // Of fast calls a sample suffices, and saves reading the clock.
    if (pool.window.completed++ % 16 !== 0 && pool.meanResponseMs < minStallMs) return;
    pool.lastSampleMs = this.deps.clock.nowMs();
    const responseMs = pool.lastSampleMs - call.admittedMs;
    pool.meanResponseMs += (responseMs - pool.meanResponseMs) / 8;
    // A call without bytes may have needed no request.
    if (call.bytes === 0) return;
    if (pool === this.smallLane.pool) {
      const targetMs = Math.max(
        minTargetResponseMs,
        Math.min(maxTargetResponseMs, targetTimeoutFraction * call.timeoutMs),
      );
      const sample = {
        startedMs: call.admittedMs,
        completedAtStart: call.earlierSuccesses,
        loadAtStart: pool.inFlight,
      };
      pool.window.onSample(sample, pool.lastSampleMs, targetMs);
    }
    // A window's own round trips wait behind its bytes, so on a slow link they overstate the latency.
    for (const { linkWindow } of this.pools) linkWindow.estimate.recordRoundTrip(responseMs);
  }

  /** The calls that overload has displaced since the last sweep. */
  takeRefusedCalls(nowMs: number): readonly Call[] {
    return [this.smallLane, this.largeLane].flatMap((lane) => lane.takeRefusedTurns(nowMs)).flat();
  }

  /** Frees the slots of stalled calls, and drops waiting calls that have ended. Called periodically while calls wait. */
  freeStalledSlots(nowMs: number): void {
    for (const { admittedCalls, meanResponseMs, lastSampleMs } of this.pools) {
      // While calls succeed, a long response time means overload, which further calls would deepen.
      const maxMs = nowMs - lastSampleMs < maxStallMs ? Number.POSITIVE_INFINITY : maxStallMs;
      const stallMs = Math.min(maxMs, Math.max(minStallMs, stallResponseTimeFactor * meanResponseMs));
      admittedCalls.forEach((call) => {
        if (nowMs - call.admittedMs >= stallMs) admittedCalls.remove(call);
      });
    }
    for (const turns of [this.smallLane, this.largeLane].flatMap((lane) => [lane.turns, lane.lateTurns])) {
      while (turns.length > 0 && !isReady(turns.peek() as CallTurn)) turns.shift();
    }
  }
}
