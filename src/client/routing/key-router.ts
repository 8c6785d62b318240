/** Runs single-key calls: finds the bucket, builds the operation, and passes it to the pipeline or to the replicas. */
import {
  type Clock,
  type Happened,
  isRingraftError,
  maxTimerMs,
  RingraftError,
  wrongOption,
} from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import {
  encodeTrace,
  type MapBucket,
  type Operation,
  type OperationResult,
  traceParentIn,
} from '../../protocol/wire/index.js';
import {
  checkSize,
  isGone,
  type KeyCall,
  mergingOperation,
  noOptions,
  onlyLeaderless,
  placedIn,
  type ReadOptions,
  readOperation,
  Slots,
  writeOperation,
} from '../core/index.js';
import { optionsIn } from './bucket-names.js';
import { OperationCall } from './bulk-operations.js';
import type { CallOrdering } from './call-order.js';
import type { MapWaits } from './map-waits.js';
import { errorOfLostHistory } from './operation-errors.js';
import type { OperationPipeline } from './operation-pipeline.js';
import { OperationState, type PendingOperation } from './pending-operation.js';
import { checkReplicaOptions, isPlain, type Reads } from './reads.js';
import { type CallRouter, RoutedCall } from './routed-call.js';
import type { RoutingTable } from './routing-table.js';
import type { Submitter } from './submitter.js';
import { isUnlookedFor, type UniqueWrites } from './unique/writes.js';

/** The maximum number of concurrent writes with a uniqueness check in one multi-key call. */
const maxCheckedInBulk = 256;

export type KeyRouterDeps = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly routes: RoutingTable;
  readonly waits: MapWaits;
  readonly pipeline: OperationPipeline;
  readonly submitter: Submitter;
  readonly order: CallOrdering;
  readonly reads: Reads;
  readonly unique: () => UniqueWrites;
  readonly checkOpen: () => void;
};

/** The error for a method or an option that only the other kind of bucket has. */
function wrongKind({ method, options }: KeyCall, bucket: MapBucket): RingraftError | undefined {
  const hasLeader = bucket.merging === undefined;
  const known = hasLeader ? method.options.withLeader : method.options.leaderless;
  const wrong = options === noOptions ? undefined : wrongOption(options, known);
  return wrong ?? (hasLeader && method.isOfLeaderless ? onlyLeaderless(method, bucket) : undefined);
}

const mayFitOtherKind = (call: KeyCall, bucket: MapBucket): boolean =>
  bucket.merging !== undefined || call.options.readQuorum != null || wrongKind(call, bucket) !== undefined;

/** The options of a read that is not simply sent to a leader, with its bucket's defaults. */
export function replicaOptionsOf({ method, options }: KeyCall, bucket: MapBucket): ReadOptions | undefined {
  if (!method.isRead || bucket.merging !== undefined) return undefined;
  const effective = optionsIn(bucket, method, options);
  return isPlain(effective) ? undefined : effective;
}

export class KeyRouter implements CallRouter {
  private readonly checkSlots = new WeakMap<object, Slots>();

  constructor(private readonly deps: KeyRouterDeps) {}

  // Hot path: the methods through which a plain call passes must not create closures.
  send(call: KeyCall): void {
    this.start(new RoutedCall(this, call));
  }

  start(routed: RoutedCall): void {
    const { call } = routed;
    const bucket = call instanceof OperationCall ? call.target : this.deps.waits.known(call);
    if (bucket === undefined) this.deps.waits.find(routed, this.resume(routed));
    else this.startIn(routed, bucket);
  }

  private resume(routed: RoutedCall): (bucket: MapBucket) => void {
    return (bucket) => this.startIn(routed, bucket);
  }

  private startIn(routed: RoutedCall, bucket: MapBucket): void {
    const { order, submitter, waits } = this.deps;
    const { call } = routed;
    const isOrdered = call.isWrite && bucket.merging === undefined && !(call instanceof OperationCall && routed.isBulk);
    routed.bucket = bucket;
    try {
      const operation = this.operationOf(call, bucket);
      const replicaOptions = replicaOptionsOf(call, bucket);
      if (replicaOptions !== undefined) {
        this.readReplicas(routed, operation, replicaOptions);
        return;
      }
      if (isOrdered) order.stamp(operation, call);
      routed.pending = submitter.prepare(operation, call, routed, bucket.merging !== undefined);
    } catch (error) {
      if (!isRingraftError(error, 'BAD_REQUEST') || !mayFitOtherKind(call, bucket)) routed.reject(error as Error);
      else waits.afterRefusal(routed, bucket, error, this.resume(routed));
      return;
    }
    if (routed.needsFence && isOrdered) this.submitFenced(routed, routed.pending);
    else this.submit(routed.pending);
  }

  private submit(pending: PendingOperation): void {
    const { pipeline, unique } = this.deps;
    if (pending.sink.isBulk) pipeline.submit(pending);
    else unique().submit(pending, pipeline);
  }

  private submitFenced(routed: RoutedCall, pending: PendingOperation): void {
    this.fence(routed, pending, () => {
      routed.needsFence = false;
      // The client may have closed, or the cluster been rolled back, since the fence's response.
      this.start(routed);
    });
  }

  /** Fences the earlier calls on the key of the call's operation. If that fails, so does the operation. */
  fence(routed: RoutedCall, pending: PendingOperation, onFenced: () => void): void {
    const { call, scope } = routed;
    const hasEnded = (): boolean => pending.state === OperationState.Settled;
    this.deps.order.fence([pending.operation], call, this.leftMs(call), scope).then(
      () => hasEnded() || onFenced(),
      ({ code, message, fields }: RingraftError) => {
        if (!hasEnded())
          routed.fail(pending, new RingraftError(code, message, { happened: this.cancel(pending), fields }));
      },
    );
  }

  /** Throws if the call is invalid in this bucket. */
  operationOf(call: KeyCall, bucket: MapBucket): Operation {
    this.deps.checkOpen();
    const operation = this.build(call, bucket);
    const parent = call.traceparent === undefined ? undefined : traceParentIn(call.traceparent);
    if (parent !== undefined) operation.trace = encodeTrace(parent);
    return operation;
  }

  private build(call: KeyCall, bucket: MapBucket): Operation {
    const { routes } = this.deps;
    if (call instanceof OperationCall) {
      if (routes.isLost(bucket)) throw errorOfLostHistory('no');
      return call.operation;
    }
    const { method, key, value, options } = call;
    const wrong = wrongKind(call, bucket);
    if (wrong !== undefined) throw wrong;
    if (bucket.merging !== undefined)
      return mergingOperation(method, bucket, routes.map.replication, key, value, options);
    const operation = method.isRead
      ? readOperation(bucket.id, key, optionsIn(bucket, method, options), method.kind)
      : writeOperation(method.kind, bucket.id, key, value, options, method.tellsOldValue);
    return placedIn(bucket, operation);
  }

  private readReplicas(routed: RoutedCall, operation: Operation, options: ReadOptions): void {
    const { bus, reads } = this.deps;
    checkSize(operation, bus.maxPayloadBytes);
    checkReplicaOptions(operation, options);
    reads.read(operation, ringHash(operation.key), options, this.leftMs(routed.call), routed.scope).then(
      (result) => routed.resolve(result),
      (error: Error) => this.onFailure(routed, error),
    );
  }

  private leftMs({ deadlineMs }: KeyCall): number {
    return Math.max(1, Math.ceil(deadlineMs - this.deps.clock.nowMs()));
  }

  onFailure(routed: RoutedCall, error: Error): void {
    const { call, bucket, pending } = routed;
    routed.pending = undefined;
    if (call.isSettled) return;
    if (pending !== undefined && isUnlookedFor(error)) {
      this.writeChecked(routed, pending.operation).then(
        (result) => routed.resolve(result),
        (last: Error) => this.onFailure(routed, last),
      );
    } else if (isGone(error) && !(call instanceof OperationCall)) {
      this.deps.waits.afterRemoval(routed, bucket as MapBucket, error, this.resume(routed));
    } else routed.reject(error);
  }

  /** Runs a write with a uniqueness check. In a multi-key call it waits for a slot, and its timeout starts again. */
  private async writeChecked({ call, scope }: RoutedCall, operation: Operation): Promise<OperationResult> {
    const { clock, checkOpen } = this.deps;
    const unique = this.deps.unique();
    if (call.bulk === undefined) return unique.write(operation, call.deadlineMs, undefined, scope);
    const slots = this.checkSlots.get(call.bulk) ?? new Slots(maxCheckedInBulk);
    this.checkSlots.set(call.bulk, slots);
    const hasSlot = slots.tryTake() || (await slots.wait(clock, maxTimerMs));
    try {
      checkOpen();
      scope.check();
      call.deadlineMs = clock.nowMs() + call.timeoutMs;
      return await unique.write(operation, call.deadlineMs, undefined, scope);
    } finally {
      if (hasSlot) slots.release();
    }
  }

  cancel(pending: PendingOperation): Happened {
    return this.deps.pipeline.cancel(pending);
  }
}
