/**
 * Gives the calls on each key their turns, in the order in which they were made.
 *
 * Invariants:
 * 1. On each key, either any number of reads have their turn, or one call or batch that writes. While an abandoned
 *    write can still land between two reads, a multi-key call has the key to itself even if it only reads it.
 * 2. A call joins the queues of all its keys at once. So all queues agree on the order, and there is no deadlock.
 * 3. A key has a queue only while it has a call or is reserved (`MixedBatches`).
 */
import type { Clock } from '../../../base/index.js';
import {
  type Call,
  CallState,
  type CallTurn,
  type CurrentGet,
  Fifo,
  isMultiKey,
  isReady,
  type KeyAccess,
  OverlappingGets,
} from '../../../protocol/calls/index.js';
import type { AbandonedWrites } from './abandoned-writes.js';
import { KeyQueue, maxBatchBytes, maxBatchCalls, queuesOf, writesKeyOf } from './key-queue.js';
import { KeyTable } from './key-table.js';
import { MixedBatches, type MixedBatchSupport, maxReservationMs } from './mixed-batches.js';

/** Whether the queue was created for the call that is being added. */
const isNew = ({ waiting }: KeyQueue): boolean => waiting === undefined;

export class KeyQueues {
  private readonly queuesByKey: KeyTable<KeyQueue>;
  /** The queues in which a waiting call may now have its turn. */
  private readonly changedQueues: KeyQueue[] = [];
  /** The position of the key that last held a multi-key call back. The next check starts there, to keep the work linear. */
  private readonly blockedKeyIndex = new WeakMap<Call, number>();
  private readonly unexecutedWrites = new WeakSet<Call>();
  private mixedBatches: MixedBatches | undefined;

  /** `onTurn` is called a second time, with `hasWaitingSingleCall`, if a single call starts to wait for a bulk call's turn. */
  constructor(
    seed: number,
    private readonly abandonedWrites: Pick<AbandonedWrites, 'has'>,
    private readonly onTurn: (turn: CallTurn, hasWaitingSingleCall: boolean) => void,
  ) {
    this.queuesByKey = new KeyTable(seed);
  }

  /** `onChange` is called when a reservation has ended, which happens outside of the other methods. */
  enableMixedBatches(support: MixedBatchSupport, clock: Clock, onChange: () => void): void {
    this.mixedBatches = new MixedBatches({
      ...support,
      clock,
      isExclusive: (access) => this.isExclusive(access),
      onPrepared: (queues, batch) => {
        for (const queue of queues) this.changedQueues.push(queue);
        if (batch.length > 0) this.onTurn(batch, true);
        onChange();
      },
    });
  }

  get needsAdvance(): boolean {
    return this.changedQueues.length > 0;
  }

  /** The number of keys with calls. */
  get size(): number {
    return this.queuesByKey.size;
  }

  add(call: Call): void {
    const { access } = call;
    if (isMultiKey(access)) {
      // A closure here would cost every call an allocation.
      const queues = access.map(this.queueOf, this);
      call.keyQueues = queues;
      if (queues.every(isNew)) {
        this.grantTurnOnAllKeys(call, call);
        this.onTurn(call, false);
        return;
      }
      for (const queue of queues) {
        queue.lastMultiKeySequence = call.sequence;
        this.enqueue(queue, call);
      }
      if (this.tryGrantTurnOnAllKeys(call, call)) this.onTurn(call, false);
      return;
    }
    const queue = this.queueOf(access);
    call.keyQueues = queue;
    const awaitsAdvance = queue.waiting !== undefined && (queue.activeCount === 0 || queue.isReserved);
    if (awaitsAdvance || queue.head !== undefined || !queue.permits(access.isWrite)) this.enqueue(queue, call);
    else this.startAlone(queue, call, access.isWrite);
  }

  /** Takes a call out of its queues. One that has not had its turn must be settled before the next `startUnblockedTurns`. */
  remove(call: Call): void {
    const wasActive = call.state !== CallState.Queued;
    if (call.keyQueues instanceof KeyQueue) this.leaveQueue(call.keyQueues, wasActive);
    else for (const queue of queuesOf(call)) this.leaveQueue(queue, wasActive);
    call.keyQueues = undefined;
  }

  /** Called before `remove`. A write that drops out of a batch no longer keeps the gets around it from overlapping. */
  onUnexecuted(call: Call): void {
    const batch = call.keyQueues instanceof KeyQueue ? call.keyQueues.exclusiveTurn : undefined;
    if (!Array.isArray(batch) || call.state === CallState.Queued || !(call.access as KeyAccess).isWrite) return;
    if (call.isInMixedBatch) return;
    this.unexecutedWrites.add(call);
    const index = batch.indexOf(call);
    const [earlierGet] = this.pendingGets(batch, index, -1);
    if (earlierGet === undefined) return;
    for (const laterGet of this.pendingGets(batch, index, 1)) OverlappingGets.link(earlierGet, laterGet, true);
  }

  /** The unsettled gets of a batch in one direction, up to a write that may be executed. */
  private *pendingGets(batch: readonly Call[], startIndex: number, step: 1 | -1): Generator<CurrentGet<unknown>> {
    for (let index = startIndex; index >= 0 && index < batch.length; index += step) {
      const call = batch[index] as Call;
      if ((call.access as KeyAccess).isWrite && !this.unexecutedWrites.has(call)) return;
      const currentGet = call.isSettled ? undefined : call.asCurrentGet;
      if (currentGet !== undefined) yield currentGet;
    }
  }

  hasSuccessor(call: Call): boolean {
    return queuesOf(call).some((queue) => queue.head !== undefined);
  }

  /** Whether a read waits for calls that have been in flight since `sinceMs`, or for a call that must wait itself. */
  isStuck(read: Call, sinceMs: number): boolean {
    // A reservation ends by itself, and is no sign of a fault.
    const outlastsReservation = read.deadlineMs - sinceMs > maxReservationMs;
    return queuesOf(read).some(({ activeCount, exclusiveTurn, isReserved }) => {
      if (activeCount === 0 || exclusiveTurn === undefined)
        return !(isReserved && outlastsReservation) && read.state === CallState.Queued;
      const firstCall = Array.isArray(exclusiveTurn) ? exclusiveTurn.find((call) => !call.isSettled) : exclusiveTurn;
      return firstCall?.state === CallState.Dispatched && firstCall.admittedMs <= sinceMs;
    });
  }

  /** Starts the turns that `remove` has made possible. */
  startUnblockedTurns(): void {
    while (this.changedQueues.length > 0) {
      const queue = this.changedQueues.pop() as KeyQueue;
      let { head } = queue;
      if (head !== undefined && this.mayBeginMixedBatch(queue, head)) this.mixedBatches?.reserveAround(queue);
      if (queue.isReserved) continue;
      while (head !== undefined && this.start(queue, head)) head = queue.head;
      if (head === undefined && queue.activeCount === 0) this.queuesByKey.remove(queue);
    }
  }

  /** Planning waits until the first call could start, so that a blocked queue is not planned again and again. */
  private mayBeginMixedBatch(queue: KeyQueue, head: Call): boolean {
    if (head.sequence > queue.lastMultiKeySequence || queue.activeCount > 0 || queue.isReserved) return false;
    return !isMultiKey(head.access) || this.isNextOnAllKeys(head, head);
  }

  private queueOf({ bucket, key }: KeyAccess): KeyQueue {
    const hash = this.queuesByKey.hashOf(key);
    let queue = this.queuesByKey.find(bucket, key, hash);
    if (queue === undefined) {
      queue = new KeyQueue(bucket, key, hash);
      this.queuesByKey.add(queue);
    } else if (queue.waiting === undefined) {
      // The queue may outlive its first call, whose key may be borrowed from the caller.
      queue.key = Buffer.from(key);
      queue.waiting = new Fifo();
    }
    return queue;
  }

  private enqueue(queue: KeyQueue, call: Call): void {
    queue.waiting ??= new Fifo();
    queue.waiting.push(call);
    if (call.bulkGroup !== undefined) return;
    const { bulkTurns } = queue;
    queue.hasWaitingSingleCall = true;
    queue.bulkTurns = undefined;
    if (bulkTurns !== undefined) for (const turn of bulkTurns) this.onTurn(turn, true);
  }

  private leaveQueue(queue: KeyQueue, wasActive: boolean): void {
    if (wasActive && --queue.activeCount > 0) return;
    if (wasActive) queue.onIdle?.();
    if (queue.waiting === undefined) this.queuesByKey.remove(queue);
    else this.changedQueues.push(queue);
  }

  /** Returns false if the first waiting call must go on waiting. */
  private start(queue: KeyQueue, head: Call): boolean {
    const { access } = head;
    if (isMultiKey(access)) return this.startTransactions(queue, head);
    if (!queue.permits(access.isWrite)) return false;
    const calls = this.takeSingleKeyCalls(queue);
    if (calls.length === 1 || !calls.some((call) => (call.access as KeyAccess).isWrite)) {
      for (const call of calls) this.startAlone(queue, call, access.isWrite);
      return true;
    }
    for (const call of calls) {
      call.state = CallState.Ready;
      queue.grantTurn(call, (call.access as KeyAccess).isWrite, calls);
    }
    this.announceTurn(queue, calls, head);
    return true;
  }

  private takeSingleKeyCalls(queue: KeyQueue): Call[] {
    const calls: Call[] = [];
    let bytes = 0;
    for (let call = queue.head; call !== undefined && calls.length < maxBatchCalls; call = queue.head) {
      const { access } = call;
      bytes += call.bytes;
      if (isMultiKey(access) || !queue.permits(access.isWrite) || (bytes > maxBatchBytes && calls.length > 0)) break;
      queue.waiting?.shift();
      calls.push(call);
    }
    return calls;
  }

  private startAlone(queue: KeyQueue, call: Call, isWrite: boolean): void {
    call.state = CallState.Ready;
    queue.grantTurn(call, isWrite, isWrite ? call : undefined);
    this.announceTurn(queue, call, call);
  }

  private announceTurn(queue: KeyQueue, turn: CallTurn, firstCall: Call): void {
    if (firstCall.bulkGroup !== undefined && !queue.hasWaitingSingleCall) {
      if (queue.bulkTurns === undefined) queue.bulkTurns = [turn];
      else if (queue.bulkTurns.push(turn) > 2 * queue.activeCount) queue.bulkTurns = queue.bulkTurns.filter(isReady);
    }
    this.onTurn(turn, queue.hasWaitingSingleCall);
  }

  /** Consecutive multi-key calls that write this key form a batch, as far as their other keys permit. */
  private startTransactions(queue: KeyQueue, head: Call): boolean {
    const writesKey = (call: Call | undefined): call is Call =>
      call !== undefined && isMultiKey(call.access) && writesKeyOf(call, queue);
    const batch = [head];
    if (!this.tryGrantTurnOnAllKeys(head, batch)) return false;
    let { bytes } = head;
    for (let call = writesKey(head) ? queue.head : undefined; writesKey(call); call = queue.head) {
      bytes += call.bytes;
      if (batch.length === maxBatchCalls || bytes > maxBatchBytes || !this.tryGrantTurnOnAllKeys(call, batch)) break;
      batch.push(call);
    }
    this.onTurn(batch.length === 1 ? head : batch, false);
    return true;
  }

  /** Gives a multi-key call its turn, if it is next on all its keys. */
  private tryGrantTurnOnAllKeys(call: Call, turn: CallTurn): boolean {
    if (!this.isNextOnAllKeys(call, turn)) return false;
    this.grantTurnOnAllKeys(call, turn);
    return true;
  }

  private isNextOnAllKeys(call: Call, turn: CallTurn): boolean {
    const queues = queuesOf(call);
    const access = call.access as readonly KeyAccess[];
    const isNext = (queue: KeyQueue, index: number): boolean =>
      queue.head === call &&
      !queue.isReserved &&
      (queue.permits(this.isExclusive(access[index] as KeyAccess)) || queue.exclusiveTurn === turn);
    const startIndex = this.blockedKeyIndex.get(call) ?? 0;
    for (let checkedCount = 0; checkedCount < queues.length; checkedCount++) {
      const index = (startIndex + checkedCount) % queues.length;
      if (isNext(queues[index] as KeyQueue, index)) continue;
      if (index !== startIndex) this.blockedKeyIndex.set(call, index);
      return false;
    }
    return true;
  }

  private grantTurnOnAllKeys(call: Call, turn: CallTurn): void {
    const queues = queuesOf(call);
    call.state = CallState.Ready;
    for (let index = 0; index < queues.length; index++) {
      const queue = queues[index] as KeyQueue;
      const access = (call.access as readonly KeyAccess[])[index] as KeyAccess;
      if (call.bulkGroup === undefined) queue.hasWaitingSingleCall = true;
      queue.waiting?.shift();
      queue.grantTurn(call, access.isWrite, this.isExclusive(access) ? turn : undefined);
      if (queue.head !== undefined) this.changedQueues.push(queue);
    }
  }

  private isExclusive(access: KeyAccess): boolean {
    return access.isWrite || this.abandonedWrites.has(access);
  }
}
