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
import { LiveList } from '../live-list.js';
import { type BulkGroup, type Call, isReady, type Turn } from './call.js';
import { Fifo } from './fifo.js';
import { LinkWindow } from './link-window.js';

const largeCallBytes = 16 * 1024;
const minStallMs = 100;
const maxStallMs = 1000;
/** A call has stalled after this multiple of the mean response time. */
const stallFactor = 4;
/** Stalled single calls are bounded at this multiple of the limit. */
const stalledPerSlot = 64;

export type AdmissionDeps = {
  readonly clock: Clock;
  readonly maxInFlight: number;
  /** The limit for the calls of bulk groups. */
  readonly maxBulkInFlight: number;
  /** Resolves when all that was dispatched has reached the NATS server. */
  readonly flush: () => Promise<void>;
  readonly isConnected: () => boolean;
};

class Pool {
  /** The admitted calls that have not stalled. */
  readonly admitted = new LiveList<Call>();
  /** The lanes with a waiting turn and a free slot of their own, in round-robin order. */
  readonly lanes = new Fifo<Lane>();
  /** Includes stalled calls. */
  inFlight = 0;
  meanResponseMs = 0;

  constructor(
    readonly limit: number,
    readonly link: LinkWindow,
  ) {}

  get isOpen(): boolean {
    return this.admitted.size < this.limit && this.link.isOpen;
  }
}

export class Lane {
  readonly turns = new Fifo<Turn>();
  inFlight = 0;
  isListed = false;

  constructor(
    readonly pool: Pool,
    readonly limit: number,
  ) {}

  listIfReady(): void {
    if (this.isListed || this.turns.length === 0 || this.inFlight >= this.limit) return;
    this.isListed = true;
    this.pool.lanes.push(this);
  }
}

export const bytesOf = (turn: Turn): number =>
  Array.isArray(turn) ? turn.reduce((sum, call) => sum + call.bytes, 0) : turn.bytes;

export class Admission {
  private readonly urgent: Lane;
  private readonly small: Lane;
  private readonly large: Lane;
  private readonly pools: readonly Pool[];
  private readonly groups = new WeakMap<BulkGroup, Lane>();
  private releases = 0;

  constructor(
    private readonly deps: AdmissionDeps,
    onCapacity: () => void,
  ) {
    const { clock, flush, isConnected, maxInFlight, maxBulkInFlight } = deps;
    const lane = (limit: number): Lane =>
      new Lane(new Pool(limit, new LinkWindow(clock, flush, isConnected, onCapacity)), stalledPerSlot * limit);
    this.urgent = lane(Number.POSITIVE_INFINITY);
    this.small = lane(maxInFlight);
    this.large = lane(maxBulkInFlight);
    this.pools = [this.urgent.pool, this.small.pool, this.large.pool];
  }

  get inFlight(): number {
    return this.pools.reduce((sum, pool) => sum + pool.inFlight, 0);
  }

  get hasTurns(): boolean {
    return this.urgent.pool.lanes.length + this.small.pool.lanes.length + this.large.pool.lanes.length > 0;
  }

  /** `isAwaited`: a single call waits for this turn, so it must not wait for the rest of its bulk group. */
  laneOf(turn: Turn, isAwaited: boolean): Lane {
    if (Array.isArray(turn) ? turn.some((call) => call.isUrgent) : turn.isUrgent) return this.urgent;
    const { bulk } = Array.isArray(turn) ? (turn[0] as Call) : turn;
    if (bulk === undefined || isAwaited) return bytesOf(turn) < largeCallBytes ? this.small : this.large;
    let lane = this.groups.get(bulk);
    if (lane === undefined) {
      lane = new Lane(this.large.pool, this.large.pool.limit);
      this.groups.set(bulk, lane);
    }
    return lane;
  }

  /** Whether a turn may be dispatched without queueing. */
  isFree(lane: Lane): boolean {
    return lane.pool.lanes.length === 0 && lane.pool.isOpen && lane.inFlight < lane.limit;
  }

  enqueue(lane: Lane, turn: Turn): void {
    lane.turns.push(turn);
    lane.listIfReady();
  }

  /** Passes the next turn that may be dispatched to `dispatch`. Returns false if there is none. */
  admitNext(dispatch: (lane: Lane, turn: Turn) => void): boolean {
    for (const pool of this.pools) {
      if (pool.lanes.length === 0 || !pool.isOpen) continue;
      const lane = pool.lanes.shift() as Lane;
      const turn = lane.turns.shift();
      if (turn !== undefined) dispatch(lane, turn);
      lane.isListed = false;
      lane.listIfReady();
      return true;
    }
    return false;
  }

  occupy(lane: Lane, call: Call): void {
    call.lane = lane;
    lane.inFlight++;
    lane.pool.inFlight++;
    lane.pool.admitted.add(call);
  }

  /** Frees the slot of a dispatched call, if it has one. */
  release(call: Call, hasSucceeded: boolean): void {
    const lane = call.lane as Lane | undefined;
    if (lane === undefined) return;
    const { pool } = lane;
    call.lane = undefined;
    lane.inFlight--;
    lane.listIfReady();
    if (--pool.inFlight === 0) pool.link.reset(!hasSucceeded);
    if (pool.admitted.has(call)) pool.admitted.remove(call);
    // A sample suffices, and saves reading the clock.
    if (!hasSucceeded || this.releases++ % 16 !== 0) return;
    pool.meanResponseMs += (this.deps.clock.nowMs() - call.admittedMs - pool.meanResponseMs) / 8;
  }

  /** Frees the slots of stalled calls, and drops waiting calls that have ended. Called periodically while calls wait. */
  sweep(nowMs: number): void {
    for (const { admitted, meanResponseMs } of this.pools) {
      const stallMs = Math.min(maxStallMs, Math.max(minStallMs, stallFactor * meanResponseMs));
      admitted.forEach((call) => {
        if (nowMs - call.admittedMs >= stallMs) admitted.remove(call);
      });
    }
    for (const { turns } of [this.small, this.large]) {
      while (turns.length > 0 && !isReady(turns.peek() as Turn)) turns.shift();
    }
  }
}
