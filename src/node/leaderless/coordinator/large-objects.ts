/**
 * Admission control for reads and writes of large objects. A request of a few bytes can cost as much as its key holds,
 * so such requests queue for one of a few slots (`turn` in identifiers), while requests for small objects pass at once.
 *
 * Invariants:
 * 1. A request is admitted before its object is decoded. A waiting request holds no value.
 * 2. Requests for one key keep their order: while one waits, later ones queue behind it, whatever the key holds by
 *    then.
 * 3. The size of an object is known only after it is read. So while the engine returns only large objects for a bucket,
 *    a request needs a slot to read any key of that bucket from the engine.
 * 4. One pass of the event loop starts about `maxPassCost` of work, or a single request.
 */
import { type BucketId, type Clock, WorkQueue } from '../../../base/index.js';
import { OperationKind } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import { entryCountOf } from '../crdt/crdt-object.js';
import { nameOf } from '../replicas/object-key.js';
import { type CoordinatedRequest, refusal } from './coordinated-request.js';

const maxSmallBytes = 16 * 1024;
const maxSmallEntries = 64;
/** An entry costs about as much to decode, change and encode as this many bytes of a value. */
const entryCost = 256;
const minEntryBytes = 16;
const maxPassCost = 1024 * 1024;
const costPerMs = 256 * 1024;

/**
 * A request keeps its slot until it is answered. A client tries another node after 400 ms of silence, so a waiting
 * request gets BUSY before that.
 */
export const largeObjectLimits = { maxRunning: 8, maxWaiting: 2048, maxWaitMs: 300 } as const;
/**
 * A slot is freed after this time at the latest, because a request whose replica is removed from this node never gets a
 * response.
 */
const maxTurnMs = 5000;

/**
 * After the engine has returned `minSuspectRun` large objects in a row, uncached keys of that bucket count as large for
 * `suspectMs`.
 */
const minSuspectRun = 8;
const suspectMs = 500;

export type LargeObjectsParts = {
  readonly clock: Clock;
  readonly store: Pick<StateMachine, 'reader' | 'pendingWriteBytes'>;
  readonly maxPendingWriteBytes: number;
  /** Absent if the node has no memory limit. */
  readonly memory?: { refusalOf(bytes: number, inflightBytes: number): string | undefined } | undefined;
};

type Retry = (admitted: CoordinatedRequest) => void;
type Start = { readonly cost: number; readonly start: () => void };

export class LargeObjects {
  private readonly queue: WorkQueue;
  /** For each key, the number of its requests that are queued or have not reached their replica yet. */
  private readonly queued = new Map<string, number>();
  /** Admitted requests that wait for a pass of the event loop. */
  private readonly starts: Start[] = [];
  /**
   * For each bucket, the last object read from the engine if it was large, and the number of large objects in a row.
   */
  private readonly lastLarge = new Map<
    BucketId,
    { readonly atMs: number; readonly bytes: number; readonly run: number }
  >();
  /** Requests whose keys are being read from the engine. */
  private readonly cold = new WeakSet<CoordinatedRequest>();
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

  /**
   * Returns the reason to refuse a write with BUSY, if any. The check on arrival knew only the size of the request, but
   * the whole object is written.
   */
  delayOf({ operation, key, leaveQueue }: CoordinatedRequest): string | undefined {
    const { store, memory, maxPendingWriteBytes } = this.parts;
    if (store.pendingWriteBytes > maxPendingWriteBytes)
      return 'the disk of this node is not keeping up with writes; retry later';
    if (leaveQueue === undefined || operation.kind === OperationKind.Delete) return undefined;
    const bytes = store.reader.storedBytesNow(key) ?? this.lastLarge.get(key.bucketId)?.bytes ?? 0;
    // The number of slots already limits how many large writes are in flight.
    return memory?.refusalOf(bytes, 0);
  }

  /** Answers a request that was still waiting at its deadline. */
  drop({ operation, answer }: CoordinatedRequest): void {
    this.lateRequests++;
    answer(
      refusal(
        operation.requestId,
        'BUSY',
        'the request timed out in the queue of this node; raise the timeout, or send fewer requests at once',
        false,
      ),
    );
  }

  /**
   * Returns false if the request may proceed now. Otherwise `retry` is called once it has a slot, or the request is
   * refused with BUSY. `stored` is the encoded object that the request has to decode, if any.
   */
  defers(asked: CoordinatedRequest, stored: Buffer | undefined, retry: Retry): boolean {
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

  /**
   * Like `defers`, for a cached object that is known to be large. Reading it would copy it, even for a request that is
   * then refused.
   */
  defersUnread(asked: CoordinatedRequest, retry: Retry): boolean {
    if (asked.leaveQueue !== undefined) return false;
    const bytes = this.parts.store.reader.storedBytesNow(asked.key) ?? 0;
    if (bytes <= maxSmallBytes) return false;
    this.noteSize(asked, bytes);
    const { kind } = asked.bucket.merging;
    this.enqueue(asked, kind === 'set' || kind === 'map' ? (bytes * entryCost) / minEntryBytes : bytes, retry);
    return true;
  }

  /**
   * Called when a request is next in its replica's queue. Returns an action to run instead of reading the key, if any.
   * Without `retry` the request needs no slot.
   */
  insteadOfReading(asked: CoordinatedRequest, retry: Retry | undefined): (() => void) | undefined {
    const nowMs = this.parts.clock.nowMs();
    if (nowMs >= asked.deadlineMs) return () => this.drop(asked);
    if (retry === undefined || this.parts.store.reader.storedBytesNow(asked.key) !== undefined) return undefined;
    const last = this.lastLarge.get(asked.key.bucketId);
    const isSuspect = last !== undefined && last.run >= minSuspectRun && nowMs < last.atMs + suspectMs;
    if (isSuspect && asked.leaveQueue === undefined) return () => this.enqueue(asked, last.bytes, retry);
    this.cold.add(asked);
    return undefined;
  }

  private noteSize(asked: CoordinatedRequest, bytes: number): void {
    if (!this.cold.delete(asked)) return;
    const { bucketId } = asked.key;
    const run = (this.lastLarge.get(bucketId)?.run ?? 0) + 1;
    if (bytes > maxSmallBytes) this.lastLarge.set(bucketId, { atMs: this.parts.clock.nowMs(), bytes, run });
    else this.lastLarge.delete(bucketId);
  }

  protected isLarge(bytes: number, entries: number): boolean {
    return bytes > maxSmallBytes || entries > maxSmallEntries;
  }

  private enqueue(asked: CoordinatedRequest, cost: number, retry: Retry): void {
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

  /** Counts a queued request for the key. Returns an idempotent function that removes it from the count. */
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

  private withTurn(asked: CoordinatedRequest, endTurn: () => void, leaveQueue: () => void): CoordinatedRequest {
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
