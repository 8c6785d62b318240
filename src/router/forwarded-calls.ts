/**
 * The calls that a node makes for the requests of the NATS API. They are those of many programs and have passed the
 * node's admission control, so they are not queued, and their arguments are not copied.
 */
import { type Clock, checkedOptions } from '../base/index.js';
import {
  BulkOutcomes,
  type Call,
  type Change,
  checkTransaction,
  encodeChanges,
  forwardedOption,
  KeyCall,
  type Method,
  type ReadOptions,
  type SessionPlace,
  type Settled,
  TransactionCall,
  type TransactionOptions,
  type TransactionRequest,
  type TransactionResult,
  type Transport,
  type WriteOptions,
} from '../protocol/calls/index.js';
import type { MapBucket, Mark, OperationResult, OrderedCall, TransactionScope } from '../protocol/wire/index.js';
import type { BucketNames } from './cluster-map/bucket-names.js';
import { findLookupError, isBadRequestOutcome } from './cluster-map/map-waits.js';
import { orderedWriteOperation } from './ordered-buckets/ordered-calls.js';
import { OperationCall } from './writes/bulk-operations.js';

/** An application's operation on one key. Its parser has checked the names and types of the options. */
export type ForwardedOperation<Result = OperationResult> = {
  readonly method: Method<Result>;
  readonly key: Buffer;
  /** The value, member or amount in wire form, or the changes of an edit. Empty if the operation has none. */
  readonly argument: Buffer | readonly Change[];
  readonly options: ReadOptions & WriteOptions;
  readonly order: OrderedCall | undefined;
  readonly session: SessionPlace | undefined;
  /** Makes it a write like `OrderedCalls.write`, to exactly this bucket. */
  readonly version?: { readonly bucket: MapBucket; readonly valueOrMarker: Buffer | Mark };
};

export type ForwardedTransaction = {
  readonly request: TransactionRequest;
  readonly options: TransactionOptions;
  readonly order: OrderedCall | undefined;
  /** It counts only if the options have no request id. */
  readonly session: SessionPlace | undefined;
  readonly isResent: boolean;
  /** The transaction is refused if the values that it reads exceed this size in JSON. */
  readonly maxJsonBytes: number;
  /** The stored outcome of a transaction over several buckets is returned only if it is within this scope. */
  readonly allowedScope: TransactionScope | undefined;
  readonly subjectPrefixes: ReadonlyMap<string, Buffer>;
  readonly hasSessionId: boolean;
  readonly onMergeChange?: (isMerged: boolean) => void;
};

/**
 * Gets each operation's outcome and index, possibly before `execute` returns. The functions are called without their
 * object, and what `onResult` throws is passed to `onError`.
 */
export type OperationSink<Result = OperationResult> = Pick<BulkOutcomes<Result>, 'onResult' | 'onError'>;

type ForwardedCallsDeps = {
  readonly transport: Transport;
  readonly clock: Clock;
  /** The default timeout of a call. */
  readonly timeoutMs: number;
  readonly buckets: BucketNames;
  readonly checkOpen: () => void;
};

export class ForwardedCalls {
  constructor(private readonly deps: ForwardedCallsDeps) {}

  execute(bucket: string, operation: ForwardedOperation, sink: OperationSink, index = 0): void {
    const call = this.callOf(bucket, operation, sink, index);
    if (call !== undefined) this.deps.transport.send(call);
  }

  /** The operations must have one key. */
  executeInOrder(bucket: string, operations: readonly ForwardedOperation[], sink: OperationSink): void {
    const calls = operations
      .map((operation, index) => this.callOf(bucket, operation, sink, index))
      .filter((call) => call !== undefined);
    if (calls.length > 1) this.deps.transport.sendInOrder(calls);
    else if (calls[0] !== undefined) this.deps.transport.send(calls[0]);
  }

  /** Runs independent operations as one bulk group. Rejects if the bucket is not found, even without a valid operation. */
  async executeInBulk<Result>(
    bucket: string,
    operations: readonly ForwardedOperation<Result>[],
  ): Promise<Settled<Result>[]> {
    this.deps.checkOpen();
    const group = new BulkOutcomes<Result>(operations.length, findLookupError);
    operations.forEach((operation, index) => {
      const call = this.callOf(bucket, operation, group, index);
      if (call === undefined) return;
      call.bulkGroup = group;
      this.deps.transport.send(call);
    });
    const outcomes = await group.promise;
    if (outcomes.every(isBadRequestOutcome)) await this.deps.buckets.find(bucket);
    return outcomes;
  }

  /** The transactions take effect in order. */
  executeTransactions(bucket: string, transactions: readonly ForwardedTransaction[]): Promise<TransactionResult>[] {
    const calls: TransactionCall[] = [];
    const results = transactions.map(
      (transaction) =>
        new Promise<TransactionResult>((resolve, reject) => {
          const { request, options, order, session, isResent, maxJsonBytes, allowedScope, onMergeChange } = transaction;
          checkTransaction(request, options.requestId);
          const { timeoutMs = this.deps.timeoutMs } = options;
          const callOptions = { [forwardedOption]: { isResent }, ...options };
          const call = new TransactionCall(bucket, request, callOptions, timeoutMs, resolve, reject);
          call.session = session;
          call.maxJsonBytes = maxJsonBytes;
          call.allowedScope = allowedScope;
          call.subjectPrefixes = transaction.subjectPrefixes;
          call.hasSessionId = transaction.hasSessionId;
          call.onMergeChange = onMergeChange;
          calls.push(this.begin(call, order));
        }),
    );
    this.deps.transport.sendTransactions(calls);
    return results;
  }

  /** Undefined if the operation is invalid, which the sink has then been told. */
  private callOf<Result>(
    bucket: string,
    { method, key, argument, options, order, session, version }: ForwardedOperation<Result>,
    sink: OperationSink<Result>,
    index: number,
  ): KeyCall | undefined {
    const timeoutMs = options.timeoutMs ?? this.deps.timeoutMs;
    let call: KeyCall;
    try {
      // The parser reads the options of keys for a lease too, although few of them apply.
      if (method.isOfLease) checkedOptions(options, method.options.either);
      if (version === undefined) {
        const value = Buffer.isBuffer(argument) ? argument : encodeChanges(argument);
        call = new KeyCall(method, bucket, key, value, options, timeoutMs, sink.onResult, sink.onError);
      } else {
        const write = orderedWriteOperation(version.bucket, key, version.valueOrMarker, options);
        call = new OperationCall(method, version.bucket, write, timeoutMs, sink);
      }
    } catch (error) {
      sink.onError(error as Error, index);
      return undefined;
    }
    call.index = index;
    call.session = session;
    return this.begin(call, order);
  }

  /** Sets what a program's client leaves to its scheduler: the deadline and the order. */
  private begin<C extends Call>(call: C, order: OrderedCall | undefined): C {
    call.deadlineMs = this.deps.clock.nowMs() + call.timeoutMs;
    if (order === undefined) return call;
    call.writer = order.writer;
    call.sequence = order.sequence;
    call.needsFence = order.needsFence;
    return call;
  }
}
