/**
 * Measures the latency of operations on this node, from request to response. It also feeds the slow operation log, hot
 * key detection and tracing.
 */
import {
  type Clock,
  compactTimestampOf,
  FixedLatencyHistogram,
  msBetween,
  type ShardId,
} from '../../../../base/index.js';
import {
  bucketLevels,
  ConsistencyLevel,
  decodeTrace,
  errorCodeOf,
  type NodeTraffic,
  type Operation,
  type OperationLatencies,
  type OperationResult,
  okCode,
  type TraceParent,
} from '../../../../protocol/wire/index.js';
import type { TurnFlusher } from '../../event-loop/subscribers.js';
import type { PendingNodeOperation } from '../../groups/pending.js';
import type { LocalMap } from '../../map/local-map.js';
import { isRead } from '../validation/operation-validator.js';
import { HotKeys, operationsPerSample } from './hot-keys.js';
import { SlowOperations } from './slow-operations.js';
import { WorkMeter } from './work-meter.js';

const histogramsPerKind = bucketLevels.length + 1;

/** An answered operation whose client sent a trace context. */
export type TracedOperation = {
  readonly parent: TraceParent;
  /** An `OperationKind`. */
  readonly kind: number;
  readonly bucket: string;
  /** Unix time in milliseconds. */
  readonly beganAtMs: number;
  readonly tookMs: number;
  readonly error: string | undefined;
};

export type OperationMetricsDeps = {
  readonly clock: Clock;
  readonly localMap: LocalMap;
  /** Absent if tracing is off. */
  readonly onTraced?: ((tracedOperation: TracedOperation) => void) | undefined;
};

export class OperationMetrics implements TurnFlusher {
  /**
   * The latency histograms. For Raft buckets and then leaderless ones, there is one for writes and one for each read
   * level.
   */
  private readonly histograms = Array.from({ length: 2 * histogramsPerKind }, () => new FixedLatencyHistogram());
  readonly workMeter = new WorkMeter(operationsPerSample);
  private readonly hotKeys: HotKeys<PendingNodeOperation>;
  private readonly slowOperations: SlowOperations;

  constructor(private readonly deps: OperationMetricsDeps) {
    this.hotKeys = new HotKeys(deps.clock, deps.localMap, (pendingOp, shardId, position) =>
      this.recordLoad(pendingOp, shardId, position),
    );
    this.slowOperations = new SlowOperations(deps.clock, deps.localMap);
  }

  /** Called when an operation is answered. Hot path. */
  record(pendingOp: PendingNodeOperation, result: OperationResult): void {
    const { operation, receivedAt, steps } = pendingOp;
    const { level } = operation;
    const isLeaderless = steps === 'leaderless';
    // A read without a level has its bucket's level. Clients send that level explicitly unless it is the strongest one.
    const defaultLevel = isLeaderless ? ConsistencyLevel.Quorum : ConsistencyLevel.Linearizable;
    const histogramIndex = isRead(operation) ? level || defaultLevel : 0;
    const nowMs = this.deps.clock.nowMs();
    const now = compactTimestampOf(nowMs);
    (this.histograms[(isLeaderless ? histogramsPerKind : 0) + histogramIndex] as FixedLatencyHistogram).record(
      receivedAt,
      now,
    );
    this.hotKeys.record(pendingOp);
    const tookMs = msBetween(receivedAt, now);
    this.slowOperations.observe(pendingOp, nowMs, tookMs);
    if (operation.trace !== undefined) this.emitTrace(operation, operation.trace, result, tookMs);
  }

  private recordLoad({ operation, steps }: PendingNodeOperation, shardId: ShardId, position: number): void {
    const { level, bucketId } = operation;
    const isWeakLevel = level === ConsistencyLevel.Quorum || level === ConsistencyLevel.One;
    const isAnyReplicaRead =
      isRead(operation) &&
      (isWeakLevel || (typeof steps === 'object' && 'isAtFollower' in steps && steps.isAtFollower));
    if (isAnyReplicaRead || this.deps.localMap.bucket(bucketId)?.merging !== undefined)
      this.workMeter.recordAnyReplicaOperation();
    else this.workMeter.recordLeaderOperation(shardId, position, isRead(operation));
  }

  private emitTrace(
    { kind, bucketId }: Operation,
    trace: Buffer,
    { code, message }: OperationResult,
    tookMs: number,
  ): void {
    const { clock, localMap, onTraced } = this.deps;
    const parent = onTraced && decodeTrace(trace);
    if (parent === undefined) return;
    const error =
      code === okCode ? undefined : [errorCodeOf(code) ?? code, message].filter((part) => part !== '').join(': ');
    const bucket = localMap.bucket(bucketId)?.name ?? '';
    onTraced?.({ parent, kind, bucket, beganAtMs: clock.wallMs() - tookMs, tookMs, error });
  }

  /** Called when all pending responses have been sent. */
  flush(): void {
    this.slowOperations.onResponsesSent();
  }

  /** The histograms that are not empty. */
  get latencyStats(): readonly OperationLatencies[] {
    return this.histograms.flatMap((histogram, index) => {
      const { stats } = histogram;
      if (stats.counts.every((count) => count === 0)) return [];
      const level = bucketLevels[(index % histogramsPerKind) - 1];
      return [
        { ...stats, bucketKind: index < histogramsPerKind ? 'raft' : 'leaderless', ...(level && { level }) },
      ] as const;
    });
  }

  get traffic(): NodeTraffic {
    return { ...this.hotKeys.traffic, slow: this.slowOperations.slowest };
  }
}
