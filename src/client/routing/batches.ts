/** Runs many operations on keys of one bucket. Each operation has its own outcome. */
import type { Clock } from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import type { MapBucket, Operation, OperationResult } from '../../protocol/wire/index.js';
import type { ReadOptions, Settled, WriteOptions } from '../core/index.js';
import { checkSize, isGone, placedIn, type TraceSource, traceNow } from '../core/index.js';
import { type BucketNames } from './bucket-names.js';
import type { OperationPipeline } from './operation-pipeline.js';
import { isWriteKind, type OutcomeSink, type PendingOperation } from './pending-operation.js';
import { isPlain, type Reads } from './reads.js';
import { BatchSink } from './sinks.js';
import { isUnlookedFor } from './unique/writes.js';

/** Maximum number of concurrent writes with a uniqueness check in one call. */
const maxLookedFor = 256;

export type BatchesParts = {
  readonly clock: Clock;
  readonly bus: Bus;
  readonly buckets: BucketNames;
  readonly pipeline: OperationPipeline;
  readonly reads: Reads;
  readonly timeoutMs: number;
  readonly checkOpen: () => void;
  readonly traceparent: TraceSource | undefined;
  readonly pending: (
    operation: Operation,
    timeoutMs: number | undefined,
    sink: OutcomeSink,
    index: number,
    isMerging: boolean,
  ) => PendingOperation;
  /** Retries, with a uniqueness check, a write that a shard refused because it adds a value to a unique index. */
  readonly lookingFor: (operation: Operation, deadlineMs: number) => Promise<OperationResult>;
};

/** The operations of a call, built for one specific bucket and addressed by position. */
export type BatchOf = {
  /** Throws if the operation is invalid. */
  readonly build: (at: number) => Operation;
  /** The operation's options, with the bucket's defaults for reads. */
  readonly optionsAt: (at: number) => ReadOptions | WriteOptions;
};

const inTrace = ({ build, optionsAt }: BatchOf, trace: Buffer): BatchOf => ({
  build: (at) => ({ ...build(at), trace }),
  optionsAt,
});

/**
 * Records in `refused` the positions of operations that the client rejects. A bucket of another kind might accept them.
 */
const notingRefusals = ({ build, optionsAt }: BatchOf, refused: Set<number>): BatchOf => ({
  build: (at) => {
    try {
      return build(at);
    } catch (error) {
      refused.add(at);
      throw error;
    }
  },
  optionsAt,
});

export class Batches {
  constructor(private readonly parts: BatchesParts) {}

  /**
   * Resolves with the outcomes of `count` operations, in order. The failure of a single operation never rejects the
   * call. `beginAny` throws if the whole call is invalid for the given bucket.
   */
  async run<T>(
    bucket: string,
    count: number,
    beginAny: (bucket: MapBucket) => BatchOf,
    convert: (result: OperationResult, at: number) => T,
  ): Promise<Settled<T>[]> {
    this.parts.checkOpen();
    // Capture the trace now. Operations are built later, as capacity frees up, possibly in another caller's context.
    const trace = traceNow(this.parts.traceparent);
    const begin = trace === undefined ? beginAny : (found: MapBucket) => inTrace(beginAny(found), trace);
    return this.runIn(await this.parts.buckets.find(bucket), count, begin, convert);
  }

  private async runIn<T>(
    found: MapBucket,
    count: number,
    begin: (bucket: MapBucket) => BatchOf,
    convert: (result: OperationResult, at: number) => T,
  ): Promise<Settled<T>[]> {
    const { buckets } = this.parts;
    const refused = new Set<number>();
    let asked: BatchOf;
    try {
      asked = notingRefusals(begin(found), refused);
    } catch (error) {
      return buckets.refuse(found, error, (next) => this.runIn(next, count, begin, convert));
    }
    const settled = await this.runOn(found, count, asked, convert);
    const hasGone = settled.some((one) => !one.ok && isGone(one.error));
    if (!hasGone && refused.size === 0) return settled;
    const places = [...settled.keys()].filter(
      (at) => refused.has(at) || isGone((settled[at] as { readonly error?: unknown }).error),
    );
    const placeOf = (at: number): number => places[at] as number;
    try {
      const next = await (hasGone ? buckets.after(found) : buckets.successorOf(found));
      if (next === undefined) return settled;
      const { build, optionsAt } = begin(next);
      const again = await this.runOn(
        next,
        places.length,
        { build: (at) => build(placeOf(at)), optionsAt: (at) => optionsAt(placeOf(at)) },
        (result, at) => convert(result, placeOf(at)),
      );
      for (const [at, place] of places.entries()) settled[place] = again[at] as Settled<T>;
    } catch (error) {
      // Fail only the operations that were to be retried. The others keep their outcomes, since some may have taken
      // effect.
      for (const place of places) settled[place] = { ok: false, error: error as Error };
    }
    return settled;
  }

  /** Like `run`, but for exactly this bucket: nothing is retried in another one that has its name. */
  async runOn<T>(
    bucket: MapBucket,
    count: number,
    { build, optionsAt }: BatchOf,
    convert: (result: OperationResult, at: number) => T,
  ): Promise<Settled<T>[]> {
    // Operations are built long after the bucket was looked up, so the cluster may have been rolled back or
    // bootstrapped again in between.
    const buildIfPresent = (at: number): Operation => {
      this.parts.buckets.checkHistory(bucket);
      return placedIn(bucket, build(at));
    };
    const asked = { build: buildIfPresent, optionsAt };
    const settled = await this.manyIn(bucket, count, asked, convert);
    if (settled.some((one) => !one.ok && isUnlookedFor(one.error))) await this.lookFor(settled, asked, convert);
    return settled;
  }

  /** Retries the writes that need a uniqueness check, with bounded concurrency. */
  private async lookFor<T>(
    settled: Settled<T>[],
    { build, optionsAt }: BatchOf,
    convert: (result: OperationResult, at: number) => T,
  ): Promise<void> {
    const { clock, lookingFor, timeoutMs } = this.parts;
    const places = [...settled.keys()].filter((at) =>
      isUnlookedFor((settled[at] as { readonly error?: unknown }).error),
    );
    // All workers take from one iterator.
    const next = places.values();
    const work = async (): Promise<void> => {
      for (const at of next) {
        try {
          const result = await lookingFor(build(at), clock.nowMs() + (optionsAt(at).timeoutMs ?? timeoutMs));
          settled[at] = { ok: true, result: convert(result, at) };
        } catch (error) {
          settled[at] = { ok: false, error: error as Error };
        }
      }
    };
    await Promise.all(Array.from({ length: Math.min(maxLookedFor, places.length) }, work));
  }

  private async manyIn<T>(
    { merging }: MapBucket,
    count: number,
    { build, optionsAt }: BatchOf,
    convert: (result: OperationResult, at: number) => T,
  ): Promise<Settled<T>[]> {
    this.parts.checkOpen();
    if (count === 0) return [];
    const { bus, pipeline, reads, pending, timeoutMs } = this.parts;
    const isMerging = merging !== undefined;
    return new Promise((resolve) => {
      const sink = new BatchSink<T>(count, convert, resolve);
      pipeline.submitLazily(count, (at) => {
        try {
          const operation = build(at);
          checkSize(operation, bus.maxPayloadBytes, isMerging);
          const options: ReadOptions = optionsAt(at);
          if (isMerging || isWriteKind(operation.kind) || isPlain(options)) {
            return pending(operation, options.timeoutMs, sink, at, isMerging);
          }
          reads.read(operation, ringHash(operation.key), options, options.timeoutMs ?? timeoutMs).then(
            (result) => sink.succeedAt(at, result),
            (error: Error) => sink.failAt(at, error),
          );
          return undefined;
        } catch (error) {
          sink.failAt(at, error instanceof Error ? error : new Error(String(error)));
          return undefined;
        }
      });
    });
  }
}
