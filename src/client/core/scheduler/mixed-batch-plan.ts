/**
 * Selects the waiting calls that can run as one batch of transactions, although they are of several kinds or have no
 * common key. It changes no queue.
 *
 * Invariants:
 * 1. With each call, a plan has all calls that wait before it on its keys.
 * 2. The work is proportional to the plan, not to the queues.
 */
import { accessesOf, type Call, isMultiKey, type KeyAccess } from '../../../protocol/calls/index.js';
import { type KeyQueue, maxBatchBytes, maxBatchCalls, queuesOf } from './key-queue.js';

export type MixedBatchPlan = {
  /** In the order in which they were made. */
  readonly calls: Call[];
  /** The number of consecutive turns that the calls would take if only single-key calls formed batches. */
  readonly turnCount: number;
};

/** How far the plan has come in one queue, and the turn that its last call there would have without the batch. */
class QueueCursor {
  private index = 0;
  private turn = 0;
  private hasWrite = true;
  private hasMultiKeyCall = true;

  constructor(private readonly queue: KeyQueue) {}

  get next(): Call | undefined {
    const { waiting } = this.queue;
    while (waiting?.at(this.index)?.isSettled) this.index++;
    return waiting?.at(this.index);
  }

  earliestTurnFor(call: Call, { isWrite }: KeyAccess): number {
    return this.turn + Number((this.hasWrite || isWrite) && (this.hasMultiKeyCall || isMultiKey(call.access)));
  }

  advance(call: Call, { isWrite }: KeyAccess, turn: number): void {
    const isSameTurn = turn === this.turn;
    this.hasWrite = isWrite || (isSameTurn && this.hasWrite);
    this.hasMultiKeyCall = isMultiKey(call.access) || (isSameTurn && this.hasMultiKeyCall);
    this.turn = turn;
    this.index++;
  }
}

/** Follows the calls that `mayJoin` from the given queues into those of their other keys. */
export function planMixedBatch(firstQueues: Iterable<KeyQueue>, mayJoin: (call: Call) => boolean): MixedBatchPlan {
  const cursors = new Map<KeyQueue, QueueCursor>();
  const dueCursors: QueueCursor[] = [];
  const visit = (queue: KeyQueue): void => {
    if (cursors.has(queue)) return;
    const cursor = new QueueCursor(queue);
    cursors.set(queue, cursor);
    dueCursors.push(cursor);
  };
  for (const queue of firstQueues) visit(queue);
  /** The number of queues in which a call is not yet next. It is infinite for a call that may not join. */
  const missingCounts = new Map<Call, number>();
  const calls: Call[] = [];
  let bytes = 0;
  let turnCount = 0;
  for (const { next: call } of dueCursors) {
    if (call === undefined) continue;
    const queues = queuesOf(call);
    const missingCount = missingCounts.get(call) ?? (mayJoin(call) ? queues.length : Number.POSITIVE_INFINITY);
    missingCounts.set(call, missingCount - 1);
    if (missingCount === queues.length) queues.forEach(visit);
    if (missingCount > 1) continue;
    bytes += call.bytes;
    if (calls.length === maxBatchCalls || bytes > maxBatchBytes) break;
    calls.push(call);
    const places = accessesOf(call).map((access, index) => ({
      access,
      cursor: cursors.get(queues[index] as KeyQueue) as QueueCursor,
    }));
    const turn = places.reduce((max, { access, cursor }) => Math.max(max, cursor.earliestTurnFor(call, access)), 0);
    turnCount = Math.max(turnCount, turn);
    for (const { access, cursor } of places) {
      cursor.advance(call, access, turn);
      dueCursors.push(cursor);
    }
  }
  return { calls: calls.sort((left, right) => left.sequence - right.sequence), turnCount };
}
