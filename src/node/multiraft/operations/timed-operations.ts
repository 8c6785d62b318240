/**
 * Measures the latency of operations on this node, from request to response. It also feeds the slow operation log, hot
 * key detection and tracing.
 */
import { type Clock, LatencyCounts, momentOf, msBetween, type ShardId } from '../../../base/index.js';
import {
  bucketLevels,
  ConsistencyLevel,
  codeOf,
  decodeTrace,
  type NodeTraffic,
  type Operation,
  type OperationLatencies,
  type OperationResult,
  okCode,
  type TraceParent,
} from '../../../protocol/wire/index.js';
import type { TurnEnder } from '../event-loop/subscribers.js';
import type { PendingOperation } from '../groups/pending.js';
import type { LocalMap } from '../map/local-map.js';
import { countedPart, HotKeys } from './hot-keys.js';
import { SlowOperations } from './slow-operations.js';
import { isRead } from './validator.js';
import { WorkMeter } from './work-meter.js';

const levels = bucketLevels.length + 1;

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

export type TimedOperationsParts = {
  readonly clock: Clock;
  readonly maps: LocalMap;
  /** Absent if tracing is off. */
  readonly onTraced?: ((traced: TracedOperation) => void) | undefined;
};

export class TimedOperations implements TurnEnder {
  /**
   * The latency histograms. For Raft buckets and then leaderless ones, there is one for writes and one for each read
   * level.
   */
  private readonly counts = Array.from({ length: 2 * levels }, () => new LatencyCounts());
  readonly work = new WorkMeter(countedPart);
  private readonly busy: HotKeys<PendingOperation>;
  private readonly slow: SlowOperations;

  constructor(private readonly parts: TimedOperationsParts) {
    this.busy = new HotKeys(parts.clock, parts.maps, (pending, shardId, position) =>
      this.noteWork(pending, shardId, position),
    );
    this.slow = new SlowOperations(parts.clock, parts.maps);
  }

  /** Called when an operation is answered. Hot path. */
  note(pending: PendingOperation, result: OperationResult): void {
    const { operation, takenAt, steps } = pending;
    const { level } = operation;
    const isLeaderless = steps === 'leaderless';
    // A read without a level has its bucket's level. Clients send that level explicitly unless it is the strongest one.
    const usual = isLeaderless ? ConsistencyLevel.Quorum : ConsistencyLevel.Linearizable;
    const place = isRead(operation) ? level || usual : 0;
    const nowMs = this.parts.clock.nowMs();
    const now = momentOf(nowMs);
    (this.counts[(isLeaderless ? levels : 0) + place] as LatencyCounts).note(takenAt, now);
    this.busy.note(pending);
    const tookMs = msBetween(takenAt, now);
    this.slow.note(pending, nowMs, tookMs);
    if (operation.trace !== undefined) this.tell(operation, operation.trace, result, tookMs);
  }

  private noteWork({ operation, steps }: PendingOperation, shardId: ShardId, position: number): void {
    const { level, bucketId } = operation;
    const isWeak = level === ConsistencyLevel.Quorum || level === ConsistencyLevel.One;
    const isOfAnyReplica = isRead(operation) && (isWeak || (typeof steps === 'object' && 'asFollower' in steps));
    if (isOfAnyReplica || this.parts.maps.bucket(bucketId)?.merging !== undefined) this.work.noteOfReplica();
    else this.work.noteOfLeader(shardId, position, isRead(operation));
  }

  private tell({ kind, bucketId }: Operation, trace: Buffer, { code, message }: OperationResult, tookMs: number): void {
    const { clock, maps, onTraced } = this.parts;
    const parent = onTraced && decodeTrace(trace);
    if (parent === undefined) return;
    const error =
      code === okCode ? undefined : [codeOf(code) ?? code, message].filter((part) => part !== '').join(': ');
    const bucket = maps.bucket(bucketId)?.name ?? '';
    onTraced?.({ parent, kind, bucket, beganAtMs: clock.wallMs() - tookMs, tookMs, error });
  }

  /** Called when all pending responses have been sent. */
  flush(): void {
    this.slow.noteLeft();
  }

  /** The histograms that are not empty. */
  get figures(): readonly OperationLatencies[] {
    return this.counts.flatMap((counts, at) => {
      const { figures } = counts;
      if (figures.counts.every((count) => count === 0)) return [];
      const level = bucketLevels[(at % levels) - 1];
      return [{ ...figures, bucketKind: at < levels ? 'raft' : 'leaderless', ...(level && { level }) }] as const;
    });
  }

  get traffic(): NodeTraffic {
    return { ...this.busy.traffic, slow: this.slow.slowest };
  }
}
