/**
 * Turns calls into the pipeline's operations. For a single-key call it finds the bucket, builds the operation, gives it
 * the call's order, and passes it to the pipeline or to the replicas. The steps of longer calls come already built.
 */
import {
  emptyBytes,
  type Happened,
  isRingraftError,
  maxTimerMs,
  RingraftError,
  validateOptions,
} from '../base/index.js';
import {
  applyBucketPrefix,
  attachTrace,
  CallDeadline,
  checkSize,
  checkTimeout,
  isBucketGone,
  type KeyCall,
  leaderlessOperation,
  noOptions,
  type ReadOptions,
  readOperation,
  requiresLeaderlessError,
  TimedSemaphore,
  type TraceSource,
  writeOperation,
} from '../protocol/calls/index.js';
import { ringHash } from '../protocol/ring/index.js';
import type { BusRuntime } from '../protocol/transport/index.js';
import {
  encodeTrace,
  type KeyName,
  leaderlessSessionError,
  type MapBucket,
  type Operation,
  OperationKind,
  type OperationResult,
  type OrderedCall,
  parseTraceParent,
} from '../protocol/wire/index.js';
import type { CallScope } from './call-scope.js';
import { effectiveReadOptions } from './cluster-map/bucket-names.js';
import { checkKeepsLifetimes, type LevelGateDeps, waitForServedLevel } from './cluster-map/level-gate.js';
import type { MapWaits } from './cluster-map/map-waits.js';
import { lostHistoryError } from './pipeline/operation-errors.js';
import type { OperationPipeline } from './pipeline/operation-pipeline.js';
import { OperationState, type OutcomeSink, PendingOperation } from './pipeline/pending-operation.js';
import { checkReplicaOptions, isLeaderOnlyRead, type ReadRouter } from './reads/read-router.js';
import { RoutedCall, type RoutedCallOwner } from './routed-call.js';
import { StepSink } from './step-sink.js';
import { isUniqueCheckMissing, type UniqueWrites } from './unique/writes.js';
import { OperationCall } from './writes/bulk-operations.js';
import type { OldValueWrites } from './writes/old-value-writes.js';

/** The maximum number of concurrent writes with a uniqueness check in one multi-key call. */
const maxUniqueChecksInBulk = 256;

export type KeyCallsDeps = Pick<BusRuntime, 'bus'> &
  LevelGateDeps & {
    readonly mapWaits: MapWaits;
    readonly pipeline: OperationPipeline;
    readonly oldValues: OldValueWrites;
    /** The writer that nodes derive from this client's id, which operations therefore omit. */
    readonly writer: number;
    readonly traceparent: TraceSource | undefined;
    readonly reads: ReadRouter;
    readonly uniqueWrites: () => UniqueWrites;
  };

type OperationTiming = Pick<PendingOperation, 'deadlineMs' | 'timeoutMs'>;

/** Whether the call has a place in the order of its writer, which the logs then enforce. */
export const hasOrder = ({ sequence }: OrderedCall): boolean => sequence > 0;

/** The error for a method or an option that only the other kind of bucket has. */
function validateBucketKind({ method, options }: KeyCall, bucket: MapBucket): RingraftError | undefined {
  const hasLeader = bucket.merging === undefined;
  const knownOptions = hasLeader ? method.options.withLeader : method.options.leaderless;
  const validationError = options === noOptions ? undefined : validateOptions(options, knownOptions);
  return validationError ?? (hasLeader && method.isOfLeaderless ? requiresLeaderlessError(method, bucket) : undefined);
}

const mayFitOtherBucketKind = (call: KeyCall, bucket: MapBucket): boolean =>
  bucket.merging !== undefined || call.options.readQuorum != null || validateBucketKind(call, bucket) !== undefined;

/** The options of a read that is not simply sent to a leader, with its bucket's defaults. */
function replicaOptionsOf({ method, options }: KeyCall, bucket: MapBucket): ReadOptions | undefined {
  if (!method.isRead || bucket.merging !== undefined) return undefined;
  const effectiveOptions = effectiveReadOptions(bucket, method, options);
  return isLeaderOnlyRead(effectiveOptions) ? undefined : effectiveOptions;
}

export function turnIntoLoggedRead(operation: Operation, call: KeyCall, bucket: MapBucket): void {
  const replicaOptions = replicaOptionsOf(call, bucket);
  if (replicaOptions !== undefined) checkReplicaOptions(operation, replicaOptions);
  operation.kind = operation.kind === OperationKind.Get ? OperationKind.LoggedGet : OperationKind.LoggedExists;
}

export class KeyCalls implements RoutedCallOwner {
  private readonly uniqueCheckSlots = new WeakMap<object, TimedSemaphore>();

  constructor(private readonly deps: KeyCallsDeps) {}

  // Hot path: the methods through which a plain call passes must not create closures.
  send(call: KeyCall): void {
    this.start(new RoutedCall(this, call));
  }

  start(routedCall: RoutedCall): void {
    const { call } = routedCall;
    const bucket = call instanceof OperationCall ? call.targetBucket : this.deps.mapWaits.cachedBucketFor(call);
    if (bucket === undefined) this.deps.mapWaits.waitForBucket(routedCall, this.resume(routedCall));
    else this.startInBucket(routedCall, bucket);
  }

  private resume(routedCall: RoutedCall): (bucket: MapBucket) => void {
    return (bucket) => this.startInBucket(routedCall, bucket);
  }

  private startInBucket(routedCall: RoutedCall, bucket: MapBucket): void {
    const { call } = routedCall;
    const isLogged = call.isWrite || call.session !== undefined;
    const isOrdered = isLogged && bucket.merging === undefined && !(call instanceof OperationCall && routedCall.isBulk);
    routedCall.bucket = bucket;
    try {
      const operation = this.operationOf(call, bucket);
      if (isLogged && !call.isWrite) turnIntoLoggedRead(operation, call, bucket);
      const replicaOptions = isLogged ? undefined : replicaOptionsOf(call, bucket);
      if (replicaOptions !== undefined) {
        this.readReplicas(routedCall, operation, replicaOptions);
        return;
      }
      if (isOrdered) this.addCallOrder(operation, call);
      routedCall.pending = this.prepare(operation, call, routedCall, bucket.merging !== undefined);
    } catch (error) {
      if (!isRingraftError(error, 'BAD_REQUEST') || !mayFitOtherBucketKind(call, bucket))
        routedCall.reject(error as Error);
      else this.deps.mapWaits.resumeIfBucketReplaced(routedCall, bucket, error, this.resume(routedCall));
      return;
    }
    if (routedCall.needsFence && isOrdered) this.submitFenced(routedCall, routedCall.pending);
    else this.submit(routedCall.pending);
  }

  /** Runs one step of a longer call at its shard's leader. It rejects rather than throws, because timers send steps too. */
  submitStep(operation: Operation, timeoutMs: number, scope?: CallScope): Promise<OperationResult> {
    const { clock, routes, checkOpen, traceparent } = this.deps;
    if (!routes.isServed) return this.submitStepOnceServed(operation, timeoutMs, scope);
    return new Promise((resolve, reject) => {
      checkOpen();
      attachTrace(operation, traceparent);
      scope?.throwIfCancelled();
      checkTimeout(timeoutMs);
      const sink = new StepSink(this.deps, scope, resolve, reject);
      const pending = this.prepare(operation, { deadlineMs: clock.nowMs() + timeoutMs, timeoutMs }, sink, false);
      sink.cancelWithScope(pending);
      this.submit(pending);
    });
  }

  private async submitStepOnceServed(
    operation: Operation,
    timeoutMs: number,
    scope?: CallScope,
  ): Promise<OperationResult> {
    const { remainingMs } = new CallDeadline(this.deps.clock, timeoutMs);
    await waitForServedLevel(this.deps, remainingMs);
    return this.submitStep(operation, remainingMs(), scope);
  }

  /** Throws if the operation is too large, or needs a higher feature level. */
  prepare(operation: Operation, timing: OperationTiming, sink: OutcomeSink, isLeaderless: boolean): PendingOperation {
    const { bus, oldValues, routes } = this.deps;
    checkSize(operation, bus.maxPayloadBytes, isLeaderless);
    if (operation.keepsLifetime === true) checkKeepsLifetimes(routes.map);
    if (operation.maxOldValueBytes > 0) oldValues.prepare(operation);
    const { deadlineMs, timeoutMs } = timing;
    return new PendingOperation(operation, ringHash(operation.key), deadlineMs, timeoutMs, sink, isLeaderless);
  }

  private submit(pending: PendingOperation): void {
    const { pipeline, uniqueWrites } = this.deps;
    if (pending.sink.isBulk) pipeline.submit(pending);
    else uniqueWrites().submit(pending, pipeline);
  }

  /** For an operation that goes through the log. Does nothing unless the call has an order. */
  addCallOrder(operation: Operation, call: OrderedCall): void {
    if (!hasOrder(call)) return;
    operation.callSequence = call.sequence;
    if (call.writer !== this.deps.writer) operation.writer = call.writer;
  }

  /**
   * Resolves once the logs refuse the writer's earlier calls on these stored keys, or at once if the call has no
   * order. A fence changes no data, so its errors have `happened: 'no'`.
   */
  async fenceKeys(keys: readonly KeyName[], call: OrderedCall, timeoutMs: number, scope?: CallScope): Promise<void> {
    if (!hasOrder(call)) return;
    const fence = async ({ bucketId, key }: KeyName): Promise<void> => {
      const operation = writeOperation(OperationKind.FenceKey, bucketId, key, emptyBytes, noOptions);
      this.addCallOrder(operation, call);
      await this.submitStep(operation, timeoutMs, scope);
    };
    await Promise.all(keys.map(fence));
  }

  private submitFenced(routedCall: RoutedCall, pending: PendingOperation): void {
    this.fence(routedCall, pending, () => {
      routedCall.needsFence = false;
      // The client may have closed, or the cluster been rolled back, since the fence's response.
      this.start(routedCall);
    });
  }

  /** Fences the earlier calls on the key of the call's operation. If that fails, so does the operation. */
  fence(routedCall: RoutedCall, pending: PendingOperation, onFenced: () => void): void {
    const { call, scope } = routedCall;
    const hasEnded = (): boolean => pending.state === OperationState.Settled;
    this.fenceKeys([pending.operation], call, this.remainingMs(call), scope).then(
      () => hasEnded() || onFenced(),
      ({ code, message, fields }: RingraftError) => {
        if (!hasEnded())
          routedCall.fail(pending, new RingraftError(code, message, { happened: this.cancel(pending), fields }));
      },
    );
  }

  /** Throws if the call is invalid in this bucket. */
  operationOf(call: KeyCall, bucket: MapBucket): Operation {
    this.deps.checkOpen();
    const operation = this.buildOperation(call, bucket);
    const traceParent = call.traceparent === undefined ? undefined : parseTraceParent(call.traceparent);
    if (traceParent !== undefined) operation.trace = encodeTrace(traceParent);
    const { session } = call;
    if (session === undefined) return operation;
    if (bucket.merging !== undefined) throw leaderlessSessionError(bucket.name);
    operation.clientId = session.clientId;
    operation.sequence = session.sequence;
    operation.ackedBelow = session.ackedBelow;
    return operation;
  }

  private buildOperation(call: KeyCall, bucket: MapBucket): Operation {
    const { routes } = this.deps;
    if (call instanceof OperationCall) {
      if (routes.isLost(bucket)) throw lostHistoryError('no');
      return call.operation;
    }
    const { method, key, value, options } = call;
    const validationError = validateBucketKind(call, bucket);
    if (validationError !== undefined) throw validationError;
    if (bucket.merging !== undefined)
      return leaderlessOperation(method, bucket, routes.map.replication, key, value, options);
    const operation = method.isRead
      ? readOperation(bucket.id, key, effectiveReadOptions(bucket, method, options), method.kind)
      : writeOperation(method.kind, bucket.id, key, value, options, method.tellsOldValue);
    return applyBucketPrefix(bucket, operation);
  }

  private readReplicas(routedCall: RoutedCall, operation: Operation, options: ReadOptions): void {
    const { bus, reads: readRouter } = this.deps;
    checkSize(operation, bus.maxPayloadBytes);
    checkReplicaOptions(operation, options);
    readRouter
      .read(operation, ringHash(operation.key), options, this.remainingMs(routedCall.call), routedCall.scope)
      .then(
        (result) => routedCall.resolve(result),
        (error: Error) => this.onFailure(routedCall, error),
      );
  }

  private remainingMs({ deadlineMs }: KeyCall): number {
    return Math.max(1, Math.ceil(deadlineMs - this.deps.clock.nowMs()));
  }

  onFailure(routedCall: RoutedCall, error: Error): void {
    const { call, bucket, pending } = routedCall;
    routedCall.pending = undefined;
    if (call.isSettled) return;
    if (pending !== undefined && isUniqueCheckMissing(error)) {
      this.writeWithUniqueCheck(routedCall, pending.operation).then(
        (result) => routedCall.resolve(result),
        (writeError: Error) => this.onFailure(routedCall, writeError),
      );
    } else if (isBucketGone(error) && !(call instanceof OperationCall)) {
      this.deps.mapWaits.resumeInSuccessorOfRemoved(routedCall, bucket as MapBucket, error, this.resume(routedCall));
    } else routedCall.reject(error);
  }

  /** Runs a write with a uniqueness check. In a multi-key call it waits for a slot, and its timeout starts again. */
  private async writeWithUniqueCheck({ call, scope }: RoutedCall, operation: Operation): Promise<OperationResult> {
    const { clock, checkOpen } = this.deps;
    const uniqueWrites = this.deps.uniqueWrites();
    if (call.bulkGroup === undefined) return uniqueWrites.write(operation, call.deadlineMs, undefined, scope);
    const slots = this.uniqueCheckSlots.get(call.bulkGroup) ?? new TimedSemaphore(maxUniqueChecksInBulk);
    this.uniqueCheckSlots.set(call.bulkGroup, slots);
    const hasSlot = slots.tryAcquire() || (await slots.wait(clock, maxTimerMs));
    try {
      checkOpen();
      scope.throwIfCancelled();
      call.deadlineMs = clock.nowMs() + call.timeoutMs;
      return await uniqueWrites.write(operation, call.deadlineMs, undefined, scope);
    } finally {
      if (hasSlot) slots.release();
    }
  }

  cancel(pending: PendingOperation): Happened {
    return this.deps.pipeline.cancel(pending);
  }
}
