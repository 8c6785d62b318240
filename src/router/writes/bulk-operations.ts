/**
 * Runs many writes for which the client has no single-key method, such as key pages and restored keys. They pass the
 * client's admission as one bulk group, so they are paced like the calls of `putMany`.
 */

import {
  applyBucketPrefix,
  BulkOutcomes,
  type Call,
  isBucketGone,
  KeyCall,
  type Method,
  methods,
  noOptions,
  type Settled,
  type TraceSource,
} from '../../protocol/calls/index.js';
import type { MapBucket, Operation, OperationResult } from '../../protocol/wire/index.js';
import type { BucketNames } from '../cluster-map/bucket-names.js';

export type BulkOperationsDeps = {
  readonly buckets: BucketNames;
  readonly timeoutMs: number;
  readonly traceparent: TraceSource | undefined;
  readonly submit: (call: Call) => void;
  readonly checkOpen: () => void;
};

export type BulkRequest<Item, Result> = {
  /** Throws if the item is invalid. */
  readonly build: (item: Item, bucket: MapBucket) => Operation;
  readonly convert: (result: OperationResult) => Result;
  readonly timeoutMs?: number | undefined;
};

/** A write that is already built, for exactly one bucket. */
export class OperationCall<Result = unknown> extends KeyCall {
  constructor(
    method: Method<Result>,
    readonly targetBucket: MapBucket,
    readonly operation: Operation,
    timeoutMs: number,
    outcomes: Pick<BulkOutcomes<Result>, 'onResult' | 'onError'>,
  ) {
    const { onResult, onError } = outcomes;
    super(method, targetBucket.name, operation.key, operation.value, noOptions, timeoutMs, onResult, onError);
  }

  /** It joins no key's queue: a page has many keys, and replayed versions must be sent in the order given. */
  override get access(): readonly [] {
    return [];
  }
}

export class BulkOperations {
  constructor(private readonly deps: BulkOperationsDeps) {}

  /** Resolves with the outcomes in the order of the items. The failure of a single item never rejects the call. */
  async run<Item, Result>(
    name: string,
    items: readonly Item[],
    request: BulkRequest<Item, Result>,
  ): Promise<Settled<Result>[]> {
    const { buckets, checkOpen } = this.deps;
    checkOpen();
    const bucket = await buckets.find(name);
    const outcomes = await this.runInExactBucket(bucket, items, request);
    const goneIndexes = outcomes.flatMap((outcome, index) =>
      !outcome.ok && isBucketGone(outcome.error) ? [index] : [],
    );
    if (goneIndexes.length === 0) return outcomes;
    try {
      const successor = await buckets.after(bucket);
      if (successor === undefined) return outcomes;
      const retryItems = goneIndexes.map((index) => items[index] as Item);
      const retryOutcomes = await this.runInExactBucket(successor, retryItems, request);
      for (const [index, position] of goneIndexes.entries())
        outcomes[position] = retryOutcomes[index] as Settled<Result>;
    } catch (error) {
      // The other items keep their outcomes, since some may have taken effect.
      for (const position of goneIndexes) outcomes[position] = { ok: false, error: error as Error };
    }
    return outcomes;
  }

  /** Like `run`, but for exactly this bucket: nothing is retried in another one that has its name. */
  async runInExactBucket<Item, Result>(
    bucket: MapBucket,
    items: readonly Item[],
    { build, convert, timeoutMs = this.deps.timeoutMs }: BulkRequest<Item, Result>,
  ): Promise<Settled<Result>[]> {
    this.deps.checkOpen();
    const method = { ...methods.put, convert };
    const traceparent = this.deps.traceparent?.();
    const outcomes = new BulkOutcomes<Result>(items.length, () => undefined);
    for (const [index, item] of items.entries()) {
      try {
        const call = new OperationCall(
          method,
          bucket,
          applyBucketPrefix(bucket, build(item, bucket)),
          timeoutMs,
          outcomes,
        );
        call.index = index;
        call.bulkGroup = outcomes;
        call.traceparent = traceparent;
        this.deps.submit(call);
      } catch (error) {
        outcomes.onError(error as Error, index);
      }
    }
    return outcomes.promise;
  }
}
