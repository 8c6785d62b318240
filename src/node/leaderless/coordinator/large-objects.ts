/**
 * Admission control for reads and writes of large objects. A request of a few bytes can cost as much as its key holds,
 * so such requests queue for one of a few slots, while requests for small objects pass at once.
 *
 * Invariants:
 * 1. A request is admitted before its object is decoded. A waiting request holds no value.
 * 2. Requests for one key keep their order: while one waits, later ones queue behind it, whatever the key holds by
 *    then.
 * 3. The size of an object is known only after it is read. So while the engine returns only large objects for a bucket,
 *    a request needs a slot to read any key of that bucket from the engine.
 * 4. One pass of the event loop starts about `maxCostPerLoopTurn` of work, or a single request.
 */
import { type BucketId, type Clock, WorkQueue } from '../../../base/index.js';
import { OperationKind } from '../../../protocol/wire/index.js';
import type { LeaderlessStore } from '../../../storage/state-machine/index.js';
import { entryCountOf } from '../crdt/crdt-object.js';
import { keyNameOf } from '../replicas/object-key.js';
import { type CoordinatedRequest, refusalResult } from './coordinated-request.js';

const maxSmallBytes = 16 * 1024;
const maxSmallEntries = 64;
/** An entry costs about as much to decode, change and encode as this many bytes of a value. */
const entryCost = 256;
const minEntryBytes = 16;
const maxCostPerLoopTurn = 1024 * 1024;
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
const maxSlotHoldMs = 5000;

/**
 * After the engine has returned `minLargeStreak` large objects in a row, uncached keys of that bucket count as large for
 * `assumeLargeMs`.
 */
const minLargeStreak = 8;
const assumeLargeMs = 500;

export type LargeObjectAdmissionDeps = {
  readonly clock: Clock;
  readonly store: Pick<LeaderlessStore, 'valueReader' | 'pendingWriteBytes'>;
  readonly maxPendingWriteBytes: number;
  /** Absent if the node has no memory limit. */
  readonly memory?:
    | {
        writeRefusalReason(bytes: number, inflightBytes: number): string | undefined;
        isDiskBehind(pendingWriteBytes: number): boolean;
      }
    | undefined;
};

type Retry = (admittedRequest: CoordinatedRequest) => void;
type PendingStart = { readonly cost: number; readonly start: () => void };

export class LargeObjectAdmission {
  private readonly queue: WorkQueue;
  /** For each key, the number of its requests that are queued or have not reached their replica yet. */
  private readonly queuedByKey = new Map<string, number>();
  /** Admitted requests that wait for a pass of the event loop. */
  private readonly pendingStarts: PendingStart[] = [];
  /**
   * For each bucket, the last object read from the engine if it was large, and the number of large objects in a row.
   */
  private readonly lastLargeByBucket = new Map<
    BucketId,
    { readonly atMs: number; readonly bytes: number; readonly run: number }
  >();
  /** Requests whose keys are being read from the engine. */
  private readonly uncachedRequests = new WeakSet<CoordinatedRequest>();
  private loopTurnCost = 0;
  private smallRequestCount = 0;
  private timedOutRequestCount = 0;

  constructor(private readonly deps: LargeObjectAdmissionDeps) {
    const limits = { ...largeObjectLimits, maxTurnMs: maxSlotHoldMs, maxSharedTurnMs: maxSlotHoldMs };
    this.queue = new WorkQueue(deps.clock, 'requests for large leaderless keys', limits, () => this.smallRequestCount);
  }

  get counters(): Readonly<Record<string, number>> {
    const { waiting, refused, dropped } = this.queue.stats;
    return {
      leaderlessWaiting: waiting,
      leaderlessRefused: refused,
      leaderlessDropped: dropped + this.timedOutRequestCount,
    };
  }

  /**
   * Returns the reason to refuse a write with BUSY, if any. The check on arrival knew only the size of the request, but
   * the whole object is written.
   */
  busyReason({ operation, key, leaveQueue }: CoordinatedRequest): string | undefined {
    const { store, memory, maxPendingWriteBytes } = this.deps;
    if (store.pendingWriteBytes > maxPendingWriteBytes || memory?.isDiskBehind(store.pendingWriteBytes) === true)
      return 'the disk of this node is not keeping up with writes; retry later';
    if (leaveQueue === undefined || operation.kind === OperationKind.Delete) return undefined;
    const bytes = store.valueReader.cachedStoredBytes(key) ?? this.lastLargeByBucket.get(key.bucketId)?.bytes ?? 0;
    // The number of slots already limits how many large writes are in flight.
    return memory?.writeRefusalReason(bytes, 0);
  }

  /** Answers a request that was still waiting at its deadline. */
  refuseAsTimedOut({ operation, respond }: CoordinatedRequest): void {
    this.timedOutRequestCount++;
    respond(
      refusalResult(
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
  deferIfLarge(clientRequest: CoordinatedRequest, stored: Buffer | undefined, retry: Retry): boolean {
    const entryCount = stored === undefined ? 0 : entryCountOf(stored);
    const bytes = stored?.length ?? 0;
    const isLarge = this.isLarge(bytes, entryCount);
    this.recordSize(clientRequest, bytes);
    if (clientRequest.leaveQueue !== undefined) {
      clientRequest.leaveQueue();
      return false;
    }
    const isBehindOthers = this.queuedByKey.size > 0 && this.queuedByKey.has(keyNameOf(clientRequest.key));
    if (!isBehindOthers && !isLarge) {
      this.smallRequestCount++;
      return false;
    }
    this.enqueue(clientRequest, bytes + entryCost * entryCount, retry);
    return true;
  }

  /**
   * Like `deferIfLarge`, for a cached object that is known to be large. Reading it would copy it, even for a request that is
   * then refused.
   */
  deferIfCachedLarge(clientRequest: CoordinatedRequest, retry: Retry): boolean {
    if (clientRequest.leaveQueue !== undefined) return false;
    const bytes = this.deps.store.valueReader.cachedStoredBytes(clientRequest.key) ?? 0;
    if (bytes <= maxSmallBytes) return false;
    this.recordSize(clientRequest, bytes);
    const { kind } = clientRequest.bucket.merging;
    this.enqueue(clientRequest, kind === 'set' || kind === 'map' ? (bytes * entryCost) / minEntryBytes : bytes, retry);
    return true;
  }

  /**
   * Called when a request is next in its replica's queue. Returns an action to run instead of reading the key, if any.
   * Without `retry` the request needs no slot.
   */
  preemptRead(clientRequest: CoordinatedRequest, retry: Retry | undefined): (() => void) | undefined {
    const nowMs = this.deps.clock.nowMs();
    if (nowMs >= clientRequest.deadlineMs) return () => this.refuseAsTimedOut(clientRequest);
    if (retry === undefined || this.deps.store.valueReader.cachedStoredBytes(clientRequest.key) !== undefined)
      return undefined;
    const lastLarge = this.lastLargeByBucket.get(clientRequest.key.bucketId);
    const isLikelyLarge =
      lastLarge !== undefined && lastLarge.run >= minLargeStreak && nowMs < lastLarge.atMs + assumeLargeMs;
    if (isLikelyLarge && clientRequest.leaveQueue === undefined)
      return () => this.enqueue(clientRequest, lastLarge.bytes, retry);
    this.uncachedRequests.add(clientRequest);
    return undefined;
  }

  private recordSize(clientRequest: CoordinatedRequest, bytes: number): void {
    if (!this.uncachedRequests.delete(clientRequest)) return;
    const { bucketId } = clientRequest.key;
    const streak = (this.lastLargeByBucket.get(bucketId)?.run ?? 0) + 1;
    if (bytes > maxSmallBytes)
      this.lastLargeByBucket.set(bucketId, { atMs: this.deps.clock.nowMs(), bytes, run: streak });
    else this.lastLargeByBucket.delete(bucketId);
  }

  protected isLarge(bytes: number, entryCount: number): boolean {
    return bytes > maxSmallBytes || entryCount > maxSmallEntries;
  }

  private enqueue(clientRequest: CoordinatedRequest, cost: number, retry: Retry): void {
    const leaveQueue = this.trackQueued(keyNameOf(clientRequest.key));
    this.queue.add({
      deadlineMs: clientRequest.deadlineMs,
      run: (slot) => {
        const admittedRequest = this.withSlot(clientRequest, () => slot.end(cost / costPerMs), leaveQueue);
        const start = (): void =>
          this.deps.clock.nowMs() < clientRequest.deadlineMs
            ? retry(admittedRequest)
            : this.refuseAsTimedOut(admittedRequest);
        this.pendingStarts.push({ cost, start });
        this.startPending();
      },
      // Never TIMEOUT: the deadline is that of one attempt, and the client may make another.
      refuse: ({ message }) => {
        leaveQueue();
        clientRequest.respond(refusalResult(clientRequest.operation.requestId, 'BUSY', message, false));
      },
    });
  }

  /** Counts a queued request for the key. Returns an idempotent function that removes it from the count. */
  private trackQueued(name: string): () => void {
    this.queuedByKey.set(name, (this.queuedByKey.get(name) ?? 0) + 1);
    let hasLeft = false;
    return () => {
      if (hasLeft) return;
      hasLeft = true;
      const remainingCount = (this.queuedByKey.get(name) ?? 1) - 1;
      if (remainingCount > 0) this.queuedByKey.set(name, remainingCount);
      else this.queuedByKey.delete(name);
    };
  }

  private withSlot(
    clientRequest: CoordinatedRequest,
    releaseSlot: () => void,
    leaveQueue: () => void,
  ): CoordinatedRequest {
    const end = (): void => {
      timer.cancel();
      leaveQueue();
      releaseSlot();
    };
    const timer = this.deps.clock.after(maxSlotHoldMs, end);
    return {
      ...clientRequest,
      leaveQueue,
      respond: (result) => {
        clientRequest.respond(result);
        end();
      },
    };
  }

  private startPending(): void {
    while (this.loopTurnCost < maxCostPerLoopTurn) {
      const nextStart = this.pendingStarts.shift();
      if (nextStart === undefined) return;
      if (this.loopTurnCost === 0) this.deps.clock.defer(() => this.beginLoopTurn());
      this.loopTurnCost += Math.max(1, nextStart.cost);
      nextStart.start();
    }
  }

  private beginLoopTurn(): void {
    this.loopTurnCost = 0;
    this.startPending();
  }
}
