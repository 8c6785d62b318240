/**
 * The client with which a node serves its APIs. Its calls are those of many programs and have passed the node's
 * admission control, so it neither queues them nor copies their arguments.
 *
 * The NATS API hands its parsed requests to the `execute` methods, which pass them straight to the router.
 */
import { checkedOptions } from '../base/index.js';
import type { CallSink } from '../client/core/index.js';
import {
  BulkOutcomes,
  type Call,
  type Change,
  type ConnectOptions,
  checkTransaction,
  dispatchTo,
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
  type WriteOptions,
} from '../protocol/calls/index.js';
import type { Bus } from '../protocol/transport/index.js';
import {
  featureLevelOf,
  type MapBucket,
  type Mark,
  type OperationResult,
  type OrderedCall,
  type TransactionScope,
} from '../protocol/wire/index.js';
import { isBadRequestOutcome, RoutingClient } from './client.js';
import { findLookupError } from './cluster-map/map-waits.js';
import { connectRouting } from './connect.js';
import { orderedWriteOperation } from './ordered-buckets/ordered-calls.js';
import type { RoutingDeps } from './wiring.js';
import { OperationCall } from './writes/bulk-operations.js';

/** An application's operation on one key. Its parser has checked the names and types of the options. */
export type ForwardedOperation = {
  readonly method: Method<OperationResult>;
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
  readonly maxJsonBytes: number;
  readonly allowedScope: TransactionScope | undefined;
  readonly subjectPrefixes: ReadonlyMap<string, Buffer>;
  readonly hasSessionId: boolean;
  readonly onMergeChange?: (isMerged: boolean) => void;
};

/**
 * Gets each operation's outcome and index, possibly before `execute` returns. The functions are called without their
 * object, and what `onResult` throws is passed to `onError`.
 */
export type OperationSink = Pick<BulkOutcomes<OperationResult>, 'onResult' | 'onError'>;

export class NodeClient extends RoutingClient {
  protected readonly calls: CallSink = {
    submit: (call) => dispatchTo(this.transport, this.begin(call, undefined), this.deps.clock),
    close() {},
    failWaitingCalls() {},
  };

  constructor(deps: RoutingDeps, options: ConnectOptions) {
    super(deps, options, 'nothing');
  }

  /** Whether it has operations for a shard whose leader it cannot find. */
  get waitsForLeader(): boolean {
    return this.pipeline.waitsForLeader;
  }

  /** The level in its map, which may be newer or older than the node's own. */
  get featureLevel(): number {
    return featureLevelOf(this.deps.routes.map);
  }

  execute(bucket: string, operation: ForwardedOperation, sink: OperationSink, index = 0): void {
    const call = this.callOf(bucket, operation, sink, index);
    if (call !== undefined) this.transport.send(call);
  }

  /** The operations must have one key. */
  executeInOrder(bucket: string, operations: readonly ForwardedOperation[], sink: OperationSink): void {
    const calls = operations
      .map((operation, index) => this.callOf(bucket, operation, sink, index))
      .filter((call) => call !== undefined);
    if (calls.length > 1) this.transport.sendInOrder(calls);
    else if (calls[0] !== undefined) this.transport.send(calls[0]);
  }

  /** Runs independent operations as one bulk group. Rejects if the bucket is not found, even without a valid operation. */
  async executeInBulk(bucket: string, operations: readonly ForwardedOperation[]): Promise<Settled<OperationResult>[]> {
    this.checkOpen();
    const group = new BulkOutcomes<OperationResult>(operations.length, findLookupError);
    operations.forEach((operation, index) => {
      const call = this.callOf(bucket, operation, group, index);
      if (call === undefined) return;
      call.bulkGroup = group;
      this.transport.send(call);
    });
    const outcomes = await group.promise;
    if (outcomes.every(isBadRequestOutcome)) await this.bucketNamed(bucket);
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
          const { timeoutMs = this.timeoutMs } = options;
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
    this.transport.transact(calls);
    return results;
  }

  /** Undefined if the operation is invalid, which the sink has then been told. */
  private callOf(
    bucket: string,
    { method, key, argument, options, order, session, version }: ForwardedOperation,
    sink: OperationSink,
    index: number,
  ): KeyCall | undefined {
    const timeoutMs = options.timeoutMs ?? this.timeoutMs;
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

export const connectNodeClient = (bus: Bus, options: ConnectOptions): Promise<NodeClient> =>
  connectRouting(bus, options, (deps) => new NodeClient(deps, options));
