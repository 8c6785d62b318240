/**
 * Admission for reads and writes of large objects. A request of a few bytes can cost as much as its key holds, so such requests take
 * turns, while those for small objects pass at once.
 *
 * Invariants:
 * 1. A request is admitted before its object is decoded. A request that waits holds no value.
 * 2. Requests for one key keep their order: while one waits, later ones wait behind it, whatever the key holds by then.
 * 3. A size is known only once the object is read. So while the engine gives one large object of a bucket after the other, the
 *    bucket's keys are read from it only in a turn.
 * 4. One pass of the event loop starts about `maxPassCost` of work, or a single request.
 */
import { type BucketId, type Clock, WorkQueue } from '../../../base/index.js';
import { OperationKind } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import { entryCountOf } from '../crdt/crdt-object.js';
import { nameOf } from '../replicas/object-key.js';
import { type Asked, refusal } from './asked.js';

const maxSmallBytes = 16 * 1024;
const maxSmallEntries = 64;
/** An entry costs about as much to decode, change and encode as this many bytes of a value. */
const entryCost = 256;
const minEntryBytes = 16;
const maxPassCost = 1024 * 1024;
const costPerMs = 256 * 1024;

/** A turn lasts until the response. A client tries another node after 400 ms of silence, so BUSY comes before that. */
export const largeObjectLimits = { maxRunning: 8, maxWaiting: 2048, maxWaitMs: 300 } as const;
/** A request whose copy is removed from this node gets no response, and must not keep its turn. */
const maxTurnMs = 5000;

/** After so many large objects in a row from the engine, and for so long, a key of their bucket that is not in memory counts as large. */
const minSuspectRun = 8;
const suspectMs = 500;

export type LargeObjectsParts = {
  readonly clock: Clock;
  readonly store: Pick<StateMachine, 'reader' | 'pendingWriteBytes'>;
  readonly maxPendingWriteBytes: number;
  /** Absent: the node has no bound on its memory. */
  readonly memory?: { refusalOf(bytes: number, inflightBytes: number): string | undefined } | undefined;
};

type Retry = (admitted: Asked) => void;
type Start = { readonly cost: number; readonly start: () => void };

export class LargeObjects {
  private readonly queue: WorkQueue;
  /** For each key, how many of its requests wait or have not reached their copy yet. */
  private readonly queued = new Map<string, number>();
  /** Admitted, and waiting for a pass of the event loop. */
  private readonly starts: Start[] = [];
  /** For each bucket, the last object from the engine if it was large, and how many large ones came in a row. */
  private readonly lastLarge = new Map<
    BucketId,
    { readonly atMs: number; readonly bytes: number; readonly run: number }
  >();
  /** Requests whose keys are being read from the engine. */
  private readonly cold = new WeakSet<Asked>();
  private passCost = 0;
  private smallRequests = 0;
  private lateRequests = 0;

  constructor(private readonly parts: LargeObjectsParts) {
    const limits = { ...largeObjectLimits, maxTurnMs, maxSharedTurnMs: maxTurnMs };
    this.queue = new WorkQueue(parts.clock, 'requests for large leaderless keys', limits, () => this.smallRequests);
  }

  get counters(): Readonly<Record<string, number>> {
    const { waiting, refused, dropped } = this.queue.figures;
    return { leaderlessWaiting: waiting, leaderlessRefused: refused, leaderlessDropped: dropped + this.lateRequests };
  }

  /** Why a write gets BUSY. On arrival the node knew only the size of the request, but the whole object is written. */
  delayOf({ operation, key, leaveQueue }: Asked): string | undefined {
    const { store, memory, maxPendingWriteBytes } = this.parts;
    if (store.pendingWriteBytes > maxPendingWriteBytes) return 'the store is behind with its writes';
    if (leaveQueue === undefined || operation.kind === OperationKind.Delete) return undefined;
    const bytes = store.reader.storedBytesNow(key) ?? this.lastLarge.get(key.bucketId)?.bytes ?? 0;
    // The number of turns already limits how many such writes are in flight.
    return memory?.refusalOf(bytes, 0);
  }

  /** Answers a request that was still waiting at its deadline. */
  drop({ operation, answer }: Asked): void {
    this.lateRequests++;
    answer(refusal(operation.requestId, 'BUSY', 'the request waited on this node until its deadline', false));
  }

  /**
   * False: the request goes on now. True: `retry` is called with it in its turn, or it is answered with BUSY.
   * `stored` is the encoded object that the request has to decode, if any.
   */
  defers(asked: Asked, stored: Buffer | undefined, retry: Retry): boolean {
    const entries = stored === undefined ? 0 : entryCountOf(stored);
    const bytes = stored?.length ?? 0;
    const isLarge = this.isLarge(bytes, entries);
    this.noteSize(asked, bytes);
    if (asked.leaveQueue !== undefined) {
      asked.leaveQueue();
      return false;
    }
    const isBehindOthers = this.queued.size > 0 && this.queued.has(nameOf(asked.key));
    if (!isBehindOthers && !isLarge) {
      this.smallRequests++;
      return false;
    }
    this.enqueue(asked, bytes + entryCost * entries, retry);
    return true;
  }

  /** As `defers`, for an object that memory knows to be large. To read it would copy it, also for a request that is then refused. */
  defersUnread(asked: Asked, retry: Retry): boolean {
    if (asked.leaveQueue !== undefined) return false;
    const bytes = this.parts.store.reader.storedBytesNow(asked.key) ?? 0;
    if (bytes <= maxSmallBytes) return false;
    this.noteSize(asked, bytes);
    const { kind } = asked.bucket.merging;
    this.enqueue(asked, kind === 'set' || kind === 'map' ? (bytes * entryCost) / minEntryBytes : bytes, retry);
    return true;
  }

  /** For a request that is next at its copy: what to do in place of reading its key, if anything. Without `retry` it needs no turn. */
  insteadOfReading(asked: Asked, retry: Retry | undefined): (() => void) | undefined {
    const nowMs = this.parts.clock.nowMs();
    if (nowMs >= asked.deadlineMs) return () => this.drop(asked);
    if (retry === undefined || this.parts.store.reader.storedBytesNow(asked.key) !== undefined) return undefined;
    const last = this.lastLarge.get(asked.key.bucketId);
    const isSuspect = last !== undefined && last.run >= minSuspectRun && nowMs < last.atMs + suspectMs;
    if (isSuspect && asked.leaveQueue === undefined) return () => this.enqueue(asked, last.bytes, retry);
    this.cold.add(asked);
    return undefined;
  }

  private noteSize(asked: Asked, bytes: number): void {
    if (!this.cold.delete(asked)) return;
    const { bucketId } = asked.key;
    const run = (this.lastLarge.get(bucketId)?.run ?? 0) + 1;
    if (bytes > maxSmallBytes) this.lastLarge.set(bucketId, { atMs: this.parts.clock.nowMs(), bytes, run });
    else this.lastLarge.delete(bucketId);
  }

  protected isLarge(bytes: number, entries: number): boolean {
    return bytes > maxSmallBytes || entries > maxSmallEntries;
  }

  private enqueue(asked: Asked, cost: number, retry: Retry): void {
    const leaveQueue = this.noteQueued(nameOf(asked.key));
    this.queue.add({
      deadlineMs: asked.deadlineMs,
      run: (turn) => {
        const admitted = this.withTurn(asked, () => turn.end(cost / costPerMs), leaveQueue);
        const start = (): void => (this.parts.clock.nowMs() < asked.deadlineMs ? retry(admitted) : this.drop(admitted));
        this.starts.push({ cost, start });
        this.startSome();
      },
      // Never TIMEOUT: the deadline is that of one attempt, and the client may make another.
      refuse: ({ message }) => {
        leaveQueue();
        asked.answer(refusal(asked.operation.requestId, 'BUSY', message, false));
      },
    });
  }

  /** Returns the function that undoes it, and that may be called several times. */
  private noteQueued(name: string): () => void {
    this.queued.set(name, (this.queued.get(name) ?? 0) + 1);
    let hasLeft = false;
    return () => {
      if (hasLeft) return;
      hasLeft = true;
      const others = (this.queued.get(name) ?? 1) - 1;
      if (others > 0) this.queued.set(name, others);
      else this.queued.delete(name);
    };
  }

  private withTurn(asked: Asked, endTurn: () => void, leaveQueue: () => void): Asked {
    const end = (): void => {
      timer.cancel();
      leaveQueue();
      endTurn();
    };
    const timer = this.parts.clock.after(maxTurnMs, end);
    return {
      ...asked,
      leaveQueue,
      answer: (result) => {
        asked.answer(result);
        end();
      },
    };
  }

  private startSome(): void {
    while (this.passCost < maxPassCost) {
      const next = this.starts.shift();
      if (next === undefined) return;
      if (this.passCost === 0) this.parts.clock.defer(() => this.beginPass());
      this.passCost += Math.max(1, next.cost);
      next.start();
    }
  }

  private beginPass(): void {
    this.passCost = 0;
    this.startSome();
  }
}
