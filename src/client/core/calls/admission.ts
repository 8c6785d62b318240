/**
 * Limits the calls in flight, so that no call starves another.
 *
 * Invariants:
 * 1. Small single calls have one pool of slots. Bulk groups and large calls take turns in another. A key's batch
 *    occupies one slot, and an urgent call none.
 * 2. A call that takes much longer than usual has stalled, for example on a shard that is down, and gives its slot back.
 *    It still counts against its own bulk group, whose further calls would otherwise start their timeouts.
 */
import type { Clock } from '../../../base/index.js';
import { InFlightList } from '../collections/live-list.js';
import { type BulkGroup, type Call, type CallTurn, isReady } from './call.js';
import { Fifo } from './fifo.js';
import { LinkWindow } from './link-window.js';

const largeCallBytes = 16 * 1024;
const minStallMs = 100;
const maxStallMs = 1000;
/** A call has stalled after this multiple of the mean response time. */
const stallResponseTimeFactor = 4;
/** Stalled single calls are bounded at this multiple of the limit. */
const maxStalledPerSlot = 64;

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

  constructor(
    readonly limit: number,
    readonly linkWindow: LinkWindow,
  ) {}

  get hasCapacity(): boolean {
    return this.admittedCalls.size < this.limit && this.linkWindow.hasCapacity;
  }
}

export class AdmissionLane {
  readonly turns = new Fifo<CallTurn>();
  inFlight = 0;
  isInReadyList = false;

  constructor(
    readonly pool: SlotPool,
    readonly limit: number,
  ) {}

  markReadyIfEligible(): void {
    if (this.isInReadyList || this.turns.length === 0 || this.inFlight >= this.limit) return;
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
  private releaseCount = 0;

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
    lane.turns.push(turn);
    lane.markReadyIfEligible();
  }

  /** Passes the next turn that may be dispatched to `dispatch`. Returns false if there is none. */
  admitNext(dispatch: (lane: AdmissionLane, turn: CallTurn) => void): boolean {
    for (const pool of this.pools) {
      if (pool.readyLanes.length === 0 || !pool.hasCapacity) continue;
      const lane = pool.readyLanes.shift() as AdmissionLane;
      const turn = lane.turns.shift();
      if (turn !== undefined) dispatch(lane, turn);
      lane.isInReadyList = false;
      lane.markReadyIfEligible();
      return true;
    }
    return false;
  }

  occupySlot(lane: AdmissionLane, call: Call): void {
    call.lane = lane;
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
    // A sample suffices, and saves reading the clock.
    if (!hasSucceeded || this.releaseCount++ % 16 !== 0) return;
    const responseMs = this.deps.clock.nowMs() - call.admittedMs;
    pool.meanResponseMs += (responseMs - pool.meanResponseMs) / 8;
    // A call without bytes may have needed no request.
    if (call.bytes === 0) return;
    // A window's own round trips wait behind its bytes, so on a slow link they overstate the latency.
    for (const { linkWindow } of this.pools) linkWindow.estimate.recordRoundTrip(responseMs);
  }

  /** Frees the slots of stalled calls, and drops waiting calls that have ended. Called periodically while calls wait. */
  freeStalledSlots(nowMs: number): void {
    for (const { admittedCalls, meanResponseMs } of this.pools) {
      const stallMs = Math.min(maxStallMs, Math.max(minStallMs, stallResponseTimeFactor * meanResponseMs));
      admittedCalls.forEach((call) => {
        if (nowMs - call.admittedMs >= stallMs) admittedCalls.remove(call);
      });
    }
    for (const { turns } of [this.smallLane, this.largeLane]) {
      while (turns.length > 0 && !isReady(turns.peek() as CallTurn)) turns.shift();
    }
  }
}
