/**
 * Gives the calls on each key their turns, in the order in which they were made.
 *
 * Invariants:
 * 1. On each key, either any number of reads have their turn, or one call or batch that writes. While an abandoned
 *    write can still land between two reads, a multi-key call has the key to itself even if it only reads it.
 * 2. A call joins the queues of all its keys at once. So all queues agree on the order, and there is no deadlock.
 * 3. A key has a queue only while it has a call.
 */
import type { AbandonedWrites } from './abandoned-writes.js';
import { type Call, CallState, isList, isReady, type KeyAccess, type Turn } from './call.js';
import { Fifo } from './fifo.js';
import { KeyTable } from './key-table.js';
import { type CurrentGet, OverlappingGets } from './overlapping-gets.js';

export const maxBatchCalls = 1000;
const maxBatchBytes = 256 * 1024;

class KeyQueue {
  next: KeyQueue | undefined = undefined;
  /** The number of calls that have their turn. */
  active = 0;
  /** The call or batch that has the key to itself, if `active` is not 0. */
  exclusive: Turn | undefined = undefined;
  /** May include settled calls. */
  waiting: Fifo<Call> | undefined = undefined;
  /** The turns of bulk calls, which may wait long for admission. */
  bulkTurns: Turn[] | undefined = undefined;
  /** A call that is not part of a bulk group has had to wait. */
  isAwaited = false;
  /** The get that the next one to have its turn would overlap with. */
  private lastGet: CurrentGet<unknown> | undefined = undefined;

  constructor(
    readonly bucket: string,
    public key: Buffer,
    readonly hash: number,
  ) {}

  get head(): Call | undefined {
    const { waiting } = this;
    while (waiting?.peek()?.isSettled) waiting.shift();
    return waiting?.peek();
  }

  permits(isWrite: boolean): boolean {
    return this.active === 0 || (!isWrite && this.exclusive === undefined);
  }

  activate(call: Call, isWrite: boolean, exclusive: Turn | undefined): void {
    if (this.active === 0 || isWrite) this.lastGet = undefined;
    if (this.active++ === 0 || exclusive !== undefined) this.exclusive = exclusive;
    const get = isWrite ? undefined : call.asCurrentGet;
    if (get === undefined) return;
    if (this.lastGet !== undefined) OverlappingGets.link(this.lastGet, get, exclusive !== undefined);
    this.lastGet = get;
  }
}

function queuesOf({ queues }: Call): readonly KeyQueue[] {
  if (queues === undefined) return [];
  return queues instanceof KeyQueue ? [queues] : (queues as KeyQueue[]);
}

export class KeyQueues {
  private readonly table: KeyTable<KeyQueue>;
  /** The queues in which a waiting call may now have its turn. */
  private readonly changed: KeyQueue[] = [];
  /** The position of the key that last held a multi-key call back. The next check starts there, to keep the work linear. */
  private readonly blockedAt = new WeakMap<Call, number>();
  private readonly unexecutedWrites = new WeakSet<Call>();

  /** `onTurn` is called a second time, with `isAwaited`, if a single call starts to wait for a bulk call's turn. */
  constructor(
    seed: number,
    private readonly abandoned: Pick<AbandonedWrites, 'has'>,
    private readonly onTurn: (turn: Turn, isAwaited: boolean) => void,
  ) {
    this.table = new KeyTable(seed);
  }

  get needsAdvance(): boolean {
    return this.changed.length > 0;
  }

  /** The number of keys with calls. */
  get size(): number {
    return this.table.size;
  }

  add(call: Call): void {
    const { access } = call;
    if (isList(access)) {
      const queues = access.map((each) => this.queueOf(each));
      call.queues = queues;
      for (const queue of queues) this.enqueue(queue, call);
      if (this.activateOnAll(call, call)) this.onTurn(call, false);
      return;
    }
    const queue = this.queueOf(access);
    call.queues = queue;
    const awaitsAdvance = queue.active === 0 && queue.waiting !== undefined;
    if (awaitsAdvance || queue.head !== undefined || !queue.permits(access.isWrite)) this.enqueue(queue, call);
    else this.startAlone(queue, call, access.isWrite);
  }

  /** Takes a call out of its queues. One that has not had its turn must be settled before the next `advance`. */
  remove(call: Call): void {
    const wasActive = call.state !== CallState.Queued;
    if (call.queues instanceof KeyQueue) this.leave(call.queues, wasActive);
    else for (const queue of queuesOf(call)) this.leave(queue, wasActive);
    call.queues = undefined;
  }

  /** Called before `remove`. A write that drops out of a batch no longer keeps the gets around it from overlapping. */
  onUnexecuted(call: Call): void {
    const batch = call.queues instanceof KeyQueue ? call.queues.exclusive : undefined;
    if (!Array.isArray(batch) || call.state === CallState.Queued || !(call.access as KeyAccess).isWrite) return;
    this.unexecutedWrites.add(call);
    const at = batch.indexOf(call);
    const [earlier] = this.pendingGets(batch, at, -1);
    if (earlier === undefined) return;
    for (const later of this.pendingGets(batch, at, 1)) OverlappingGets.link(earlier, later, true);
  }

  /** The unsettled gets of a batch in one direction, up to a write that may be executed. */
  private *pendingGets(batch: readonly Call[], from: number, step: 1 | -1): Generator<CurrentGet<unknown>> {
    for (let at = from; at >= 0 && at < batch.length; at += step) {
      const call = batch[at] as Call;
      if ((call.access as KeyAccess).isWrite && !this.unexecutedWrites.has(call)) return;
      const get = call.isSettled ? undefined : call.asCurrentGet;
      if (get !== undefined) yield get;
    }
  }

  hasSuccessor(call: Call): boolean {
    return queuesOf(call).some((queue) => queue.head !== undefined);
  }

  /** Whether a read waits for calls that have been in flight since `sinceMs`, or for a call that must wait itself. */
  isStuck(read: Call, sinceMs: number): boolean {
    return queuesOf(read).some(({ active, exclusive }) => {
      if (active === 0 || exclusive === undefined) return read.state === CallState.Queued;
      const first = Array.isArray(exclusive) ? exclusive.find((call) => !call.isSettled) : exclusive;
      return first?.state === CallState.Dispatched && first.admittedMs <= sinceMs;
    });
  }

  /** Starts the turns that `remove` has made possible. */
  advance(): void {
    while (this.changed.length > 0) {
      const queue = this.changed.pop() as KeyQueue;
      let { head } = queue;
      while (head !== undefined && this.start(queue, head)) head = queue.head;
      if (head === undefined && queue.active === 0) this.table.remove(queue);
    }
  }

  private queueOf({ bucket, key }: KeyAccess): KeyQueue {
    const hash = this.table.hashOf(key);
    let queue = this.table.find(bucket, key, hash);
    if (queue === undefined) {
      queue = new KeyQueue(bucket, key, hash);
      this.table.add(queue);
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
    if (call.bulk !== undefined) return;
    const { bulkTurns } = queue;
    queue.isAwaited = true;
    queue.bulkTurns = undefined;
    if (bulkTurns !== undefined) for (const turn of bulkTurns) this.onTurn(turn, true);
  }

  private leave(queue: KeyQueue, wasActive: boolean): void {
    if (wasActive && --queue.active > 0) return;
    if (queue.waiting === undefined) this.table.remove(queue);
    else this.changed.push(queue);
  }

  /** Returns false if the first waiting call must go on waiting. */
  private start(queue: KeyQueue, head: Call): boolean {
    const { access } = head;
    if (isList(access)) return this.startTransactions(queue, head);
    if (!queue.permits(access.isWrite)) return false;
    const calls = this.takeSingleKeyCalls(queue);
    if (calls.length === 1 || !calls.some((call) => (call.access as KeyAccess).isWrite)) {
      for (const call of calls) this.startAlone(queue, call, access.isWrite);
      return true;
    }
    for (const call of calls) {
      call.state = CallState.Ready;
      queue.activate(call, (call.access as KeyAccess).isWrite, calls);
    }
    this.announce(queue, calls, head);
    return true;
  }

  private takeSingleKeyCalls(queue: KeyQueue): Call[] {
    const calls: Call[] = [];
    let bytes = 0;
    for (let call = queue.head; call !== undefined && calls.length < maxBatchCalls; call = queue.head) {
      const { access } = call;
      bytes += call.bytes;
      if (isList(access) || !queue.permits(access.isWrite) || (bytes > maxBatchBytes && calls.length > 0)) break;
      queue.waiting?.shift();
      calls.push(call);
    }
    return calls;
  }

  private startAlone(queue: KeyQueue, call: Call, isWrite: boolean): void {
    call.state = CallState.Ready;
    queue.activate(call, isWrite, isWrite ? call : undefined);
    this.announce(queue, call, call);
  }

  private announce(queue: KeyQueue, turn: Turn, first: Call): void {
    if (first.bulk !== undefined && !queue.isAwaited) {
      if (queue.bulkTurns === undefined) queue.bulkTurns = [turn];
      else if (queue.bulkTurns.push(turn) > 2 * queue.active) queue.bulkTurns = queue.bulkTurns.filter(isReady);
    }
    this.onTurn(turn, queue.isAwaited);
  }

  /** Consecutive multi-key calls that write this key form a batch, as far as their other keys permit. */
  private startTransactions(queue: KeyQueue, head: Call): boolean {
    const writesKey = (call: Call | undefined): call is Call =>
      call !== undefined && isList(call.access) && call.access[queuesOf(call).indexOf(queue)]?.isWrite === true;
    const batch = [head];
    if (!this.activateOnAll(head, batch)) return false;
    let { bytes } = head;
    for (let call = writesKey(head) ? queue.head : undefined; writesKey(call); call = queue.head) {
      bytes += call.bytes;
      if (batch.length === maxBatchCalls || bytes > maxBatchBytes || !this.activateOnAll(call, batch)) break;
      batch.push(call);
    }
    this.onTurn(batch.length === 1 ? head : batch, false);
    return true;
  }

  /** Gives a multi-key call its turn, if it is next on all its keys. */
  private activateOnAll(call: Call, turn: Turn): boolean {
    const queues = queuesOf(call);
    const accessAt = (at: number): KeyAccess => (call.access as readonly KeyAccess[])[at] as KeyAccess;
    const isExclusive = (at: number): boolean => accessAt(at).isWrite || this.abandoned.has(accessAt(at));
    const isNext = (queue: KeyQueue, at: number): boolean =>
      queue.head === call && (queue.permits(isExclusive(at)) || queue.exclusive === turn);
    const from = this.blockedAt.get(call) ?? 0;
    for (let checked = 0; checked < queues.length; checked++) {
      const at = (from + checked) % queues.length;
      if (isNext(queues[at] as KeyQueue, at)) continue;
      if (at !== from) this.blockedAt.set(call, at);
      return false;
    }
    call.state = CallState.Ready;
    for (const [at, queue] of queues.entries()) {
      queue.waiting?.shift();
      queue.activate(call, accessAt(at).isWrite, isExclusive(at) ? turn : undefined);
      if (queue.head !== undefined) this.changed.push(queue);
    }
    return true;
  }
}
