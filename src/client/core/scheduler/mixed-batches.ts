/**
 * Gives calls of several kinds, or on several keys, one turn as a batch of transactions. A batch first reserves its
 * queues, and waits for the turns that are in flight on them. Otherwise small batches would keep blocking each other.
 *
 * Invariants:
 * 1. Either all keys of a batch are in one shard, or its calls wait for each other on one key anyway. So a shard that is
 *    down holds up only the calls that depend on it.
 * 2. No turn begins on a reserved queue. Its calls remain queued, where they time out and are aborted as usual.
 */

import { assert, bytesToMapKey, type Clock, lowest } from '../../../base/index.js';
import type { ShardLabeler } from '../../../protocol/calls/index.js';
import {
  accessesOf,
  type Call,
  CallState,
  type CallTurn,
  isMultiKey,
  type KeyAccess,
} from '../../../protocol/calls/index.js';
import { placementBytes } from '../../../protocol/ring/index.js';
import { type KeyQueue, queuesOf, writesKeyOf } from './key-queue.js';
import { type MixedBatchPlan, planMixedBatch } from './mixed-batch-plan.js';

/** A batch takes two round trips, and costs a shard more than plain calls do. */
const minReplacedTurns = 4;
const maxTurnWaitMs = 500;
/** Calls that arrive during the probe wait for it too, whatever their timeouts. */
const maxProbeMs = 1000;
export const maxReservationMs = maxTurnWaitMs + maxProbeMs;
const minProbePauseMs = 250;
/** The share of the time until the earliest deadline that each step before the batch may take. */
const preparationFraction = 1 / 3;

export const hashTagLabelOf = (bucket: string, key: Buffer): string =>
  `${bucket} ${bytesToMapKey(placementBytes(key))}`;

export type MixedBatchSupport = {
  readonly shardLabelOf: ShardLabeler;
  /** Resolves with the calls that must not run as transactions. Rejects if a probe fails. */
  readonly findUnfitCalls: (calls: readonly Call[], timeoutMs: number) => Promise<readonly Call[]>;
};

export type MixedBatchesDeps = MixedBatchSupport & {
  readonly clock: Clock;
  /** Whether a transaction needs the key to itself. */
  readonly isExclusive: (access: KeyAccess) => boolean;
  /** The queues are no longer reserved, and the calls, if any, have their turn. */
  readonly onPrepared: (queues: Iterable<KeyQueue>, batch: Call[]) => void;
};

export class MixedBatches {
  private readonly unfitUntilMs = new WeakMap<Call, number>();

  constructor(private readonly deps: MixedBatchesDeps) {}

  /** Prepares a batch of the calls around an idle queue, if that saves round trips. */
  reserveAround(queue: KeyQueue): void {
    const { calls, turnCount } = this.planFrom(queue);
    if (turnCount < minReplacedTurns) return;
    // Such transactions form a batch without preparation.
    if (calls.every((call) => call.isTransaction && writesKeyOf(call, queue))) return;
    void this.prepare(calls);
  }

  private planFrom(firstQueue: KeyQueue): MixedBatchPlan {
    const { shardLabelOf } = this.deps;
    const label = shardLabelOf(firstQueue.bucket, firstQueue.key);
    if (label === undefined) return { calls: [], turnCount: 0 };
    const isInShard = (call: Call): boolean =>
      queuesOf(call).every((queue) => queue === firstQueue || shardLabelOf(queue.bucket, queue.key) === label);
    const verdicts = new Map<CallTurn, boolean>();
    const endsSoon = ({ isStalled, exclusiveTurn: turn }: KeyQueue): boolean => {
      if (isStalled || turn === undefined) return !isStalled;
      if (!verdicts.has(turn)) verdicts.set(turn, [turn].flat().every(isInShard));
      return verdicts.get(turn) === true;
    };
    const ofShard = planMixedBatch([firstQueue], (call) => isInShard(call) && this.mayJoin(call, endsSoon));
    const waitsOnKey = (call: Call): boolean =>
      writesKeyOf(call, firstQueue) || queuesOf(call).every((queue) => queue === firstQueue);
    const ofKey = planMixedBatch([firstQueue], (call) => waitsOnKey(call) && this.mayJoin(call));
    return ofKey.turnCount > ofShard.turnCount ? ofKey : ofShard;
  }

  private mayJoin(call: Call, mayWaitFor?: (queue: KeyQueue) => boolean): boolean {
    return (
      !queuesOf(call).some((queue) => queue.isReserved) && this.isReady(call, mayWaitFor) && call.canRunAsTransaction
    );
  }

  private isReady(call: Call, mayWaitFor?: (queue: KeyQueue) => boolean): boolean {
    const unfitUntilMs = this.unfitUntilMs.get(call);
    return (
      (unfitUntilMs === undefined || this.deps.clock.nowMs() >= unfitUntilMs) &&
      queuesOf(call).every((queue, index) => queue.permits(this.isExclusive(call, index)) || mayWaitFor?.(queue))
    );
  }

  /** A get has its key to itself, because `OverlappingGets` cannot order it against gets outside its batch. */
  private isExclusive({ access }: Call, keyIndex: number): boolean {
    return !isMultiKey(access) || this.deps.isExclusive(access[keyIndex] as KeyAccess);
  }

  private async prepare(calls: readonly Call[]): Promise<void> {
    const { clock, onPrepared } = this.deps;
    const queues = new Set(calls.flatMap(queuesOf));
    const busyQueues = new Set(
      calls.flatMap((call) => queuesOf(call).filter((queue, index) => !queue.permits(this.isExclusive(call, index)))),
    );
    const stepMs = (maxMs: number): number => {
      const nowMs = clock.nowMs();
      const timesLeftMs = calls
        .filter((call) => !call.isSettled)
        .map((call) => Math.min(call.timeoutMs, call.deadlineMs - nowMs));
      return Math.max(1, Math.min(maxMs, Math.floor(preparationFraction * lowest(timesLeftMs))));
    };
    for (const queue of queues) queue.isReserved = true;
    await this.waitUntilIdle(busyQueues, stepMs(maxTurnWaitMs));
    const readyCalls = this.readyCallsAmong(calls, queues);
    const isProbed = readyCalls.length > 0 && (await this.probe(readyCalls, stepMs(maxProbeMs)));
    const batch = isProbed ? this.readyCallsAmong(readyCalls, queues) : [];
    for (const queue of queues) queue.isReserved = false;
    for (const call of batch) this.grantTurn(call, batch);
    onPrepared(queues, batch);
  }

  /** Returns whether the probe has succeeded. If not, the calls take their usual turns for a while. */
  private async probe(calls: readonly Call[], timeoutMs: number): Promise<boolean> {
    const { clock, findUnfitCalls } = this.deps;
    try {
      for (const call of await findUnfitCalls(calls, timeoutMs)) this.unfitUntilMs.set(call, Number.POSITIVE_INFINITY);
      return true;
    } catch {
      const retryMs = clock.nowMs() + Math.max(minProbePauseMs, 2 * timeoutMs);
      for (const call of calls) this.unfitUntilMs.set(call, retryMs);
      return false;
    }
  }

  private readyCallsAmong(calls: readonly Call[], queues: Iterable<KeyQueue>): Call[] {
    const candidates = new Set(calls);
    return planMixedBatch(queues, (call) => candidates.has(call) && this.isReady(call)).calls;
  }

  /** Marks the queues that are still busy after the timeout as stalled. */
  private waitUntilIdle(busyQueues: Set<KeyQueue>, timeoutMs: number): Promise<void> | undefined {
    if (busyQueues.size === 0) return undefined;
    return new Promise((resolve) => {
      const timer = this.deps.clock.after(timeoutMs, () => {
        for (const queue of busyQueues) queue.isStalled = true;
        resolve();
      });
      for (const queue of busyQueues) {
        queue.onIdle = () => {
          queue.onIdle = undefined;
          queue.isStalled = false;
          busyQueues.delete(queue);
          if (busyQueues.size > 0) return;
          timer.cancel();
          resolve();
        };
      }
    });
  }

  private grantTurn(call: Call, batch: Call[]): void {
    call.state = CallState.Ready;
    call.isInMixedBatch = true;
    for (const [index, queue] of queuesOf(call).entries()) {
      assert(queue.head === call, 'a call of a batch must be next on all its keys');
      queue.waiting?.shift();
      const { isWrite } = accessesOf(call)[index] as KeyAccess;
      queue.grantTurn(call, isWrite, this.isExclusive(call, index) ? batch : undefined);
    }
  }
}
