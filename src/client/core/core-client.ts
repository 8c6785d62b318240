/** Turns the client's methods into calls: checks their options, captures their arguments, and submits them. */
import { type Clock, checkedOptions, emptyBytes, type Random, RingraftError } from '../../base/index.js';
import type {
  BatchOperation,
  BatchResult,
  GetResult,
  Key,
  Method,
  ReadOptions,
  Settled,
  TraceSource,
  TransactionOptions,
  TransactionRequest,
  TransactionResult,
  WriteOptions,
} from '../../protocol/calls/index.js';
import {
  type Abortable,
  abortSignal,
  type BulkErrorFinder,
  BulkOutcomes,
  type Call,
  type CallDeadline,
  type CaptureMode,
  captureBytes,
  captureFields,
  captureTransaction,
  checkedBulkOptions,
  checkTimeout,
  checkTransaction,
  checkWellFormed,
  dispatchTo,
  findUnfitCalls,
  GetTogetherCall,
  getTogether,
  getTogetherOptions,
  KeyCall,
  noOptions,
  type OutcomeCallback,
  type TogetherReader,
  TransactionCall,
  type Transport,
  toBytes,
  transactionIdempotencyKey,
  transactionOptions,
  unorderedOption,
  validateBatchFields,
  writesAnyKey,
} from '../../protocol/calls/index.js';
import type { TransactionScope } from '../../protocol/wire/index.js';
import { wireValueOf } from './batch.js';
import { disconnectedError, type FailFast } from './fail-fast.js';
import { batchMethods } from './key-methods.js';
import { type ManyKeys, ManyMethods } from './many-methods.js';
import { BulkBacklog, BulkBacklogs, maxSubmittedInBulk } from './scheduler/bulk-backlog.js';
import { CallScheduler, type SchedulerDeps } from './scheduler/scheduler.js';

/** Takes a client's calls. */
export type CallSink = Pick<CallScheduler, 'submit' | 'close' | 'failWaitingCalls'> &
  Partial<Pick<CallScheduler, 'repeatedWrites' | 'enableFailFast'>>;

export type CallLimits = Pick<SchedulerDeps, 'maxInFlight' | 'maxBulkInFlight' | 'writer' | 'onOverload' | 'onError'>;

/** For a program's client, whose calls on one key keep their order. */
export const createOrderedScheduler = (
  transport: Transport,
  clock: Clock,
  random: Random,
  limits: CallLimits,
): CallScheduler => {
  const scheduler: CallScheduler = new CallScheduler({
    ...limits,
    clock,
    random,
    gathersCalls: true,
    mixedBatches: {
      shardLabelOf: (bucket, key) => transport.shardLabelOf(bucket, key),
      findUnfitCalls: (calls, timeoutMs) =>
        findUnfitCalls(calls, timeoutMs, transport, (probe) => scheduler.submit(probe)),
    },
    dispatch: (turn) => dispatchTo(transport, turn, clock),
    flush: () => transport.flush(),
    isConnected: () => transport.isConnected(),
  });
  return scheduler;
};

export type CoreSettings = {
  readonly timeoutMs: number;
  readonly traceparent: TraceSource | undefined;
  readonly capture: CaptureMode;
  readonly findBulkError?: BulkErrorFinder;
};

/** @internal What a client must know of a bucket to keep a key's lifetime in a cluster that lacks the option for it. */
export type LifetimeFallback = {
  readonly bucketTtlMs: number;
  readonly isOrdered: boolean;
  readonly canKeepTtl: boolean;
  /** The login must send the key in the subject, which limits the leases that it may name. */
  readonly isKeyRestricted?: boolean;
  /** The clock that expiry times refer to. */
  readonly wallMs: () => number;
};

/** @internal Gives each request the time that its call has left. */
export type StepSource = Pick<CallDeadline, 'nextStep'>;

type Options = ReadOptions & WriteOptions & Abortable;

function checkWellFormedNames({
  field,
  lease,
  requestId,
}: Partial<Record<'field' | 'lease' | 'requestId', unknown>>): void {
  if (typeof field === 'string') checkWellFormed(field, 'field');
  if (typeof lease === 'string') checkWellFormed(lease, 'lease');
  if (typeof requestId === 'string') checkWellFormed(requestId, 'request id');
}

const ignore = (): void => {};
const capturedResolvers: { resolve: OutcomeCallback<never>; reject: (error: unknown) => void } = {
  resolve: ignore,
  reject: ignore,
};

/** A promise executor that all calls share, which spares each of them a closure. */
function captureResolvers(resolve: typeof capturedResolvers.resolve, reject: typeof capturedResolvers.reject): void {
  capturedResolvers.resolve = resolve;
  capturedResolvers.reject = reject;
}

const isLeaseCall = (call: Call): boolean => call instanceof KeyCall && call.method.isOfLease;

const closedError = (): RingraftError => new RingraftError('CLOSED', 'the client is closed');

export abstract class CoreClient extends ManyMethods {
  /** @internal */
  protected abstract readonly calls: CallSink;
  private readonly bulkBacklogs = new BulkBacklogs(
    (call) => this.calls.submit(call),
    (call, error) => this.failUnsubmitted(call, error),
  );
  private isClosing = false;
  private failFast: FailFast | undefined;

  /** @internal */
  constructor(private readonly settings: CoreSettings) {
    super();
  }

  /** @internal The error to report for a function that commits by transactions under this request id. */
  static errorForRepeatedRequest(client: object, requestId: string | undefined, error: unknown): unknown {
    if (requestId === undefined || !(client instanceof CoreClient)) return error;
    return client.calls.repeatedWrites?.withUncertainOutcome(transactionIdempotencyKey(requestId), error) ?? error;
  }

  /** @internal Undefined, at once or as the result, if the cluster takes `keepLifetime`. `key` is one that the login may read. */
  static lifetimeFallbackOf(
    client: object,
    bucket: string,
    key: Buffer,
    steps: StepSource,
  ): Promise<LifetimeFallback | undefined> | undefined {
    return client instanceof CoreClient ? client.lifetimeFallback?.(bucket, key, steps) : undefined;
  }

  /** @internal */
  protected lifetimeFallback?(
    bucket: string,
    key: Buffer,
    steps: StepSource,
  ): Promise<LifetimeFallback | undefined> | undefined;

  /** @internal From now on only earlier writes start, and calls on leases, which a store needs to clean up before `close`. */
  beginClose(): void {
    this.isClosing = true;
    for (const backlog of this.bulkBacklogs.activeBacklogs) backlog.fail(closedError());
    this.calls.failWaitingCalls((call) => !writesAnyKey(call) && !isLeaseCall(call));
  }

  /** @internal */
  enableFailFast(failFast: FailFast): void {
    this.failFast = failFast;
    this.calls.enableFailFast?.(failFast);
    failFast.addListener(() => {
      for (const backlog of this.bulkBacklogs.activeBacklogs) backlog.fail(disconnectedError('no'));
    });
  }

  /** @internal Throws CLOSED after `beginClose`. */
  protected checkOpen(): void {
    if (this.isClosing) throw closedError();
  }

  protected ask<T>(
    method: Method<T>,
    bucket: string,
    key: Key,
    value: Key,
    options: ReadOptions & WriteOptions,
  ): Promise<T> {
    const promise = new Promise<T>(captureResolvers);
    const { resolve, reject } = capturedResolvers;
    captureResolvers(ignore, ignore);
    try {
      const callOptions = this.prepareOptions(method, options);
      this.submit(
        this.createCall(method, bucket, key, value, callOptions, resolve as OutcomeCallback<T>, reject),
        callOptions,
      );
    } catch (error) {
      reject(error);
    }
    return promise;
  }

  protected askMany<T>(
    method: Method<T>,
    bucket: string,
    keys: ManyKeys,
    options: ReadOptions & WriteOptions,
  ): Promise<Settled<T>[]> {
    const callOptions = this.prepareOptions(method, options);
    return this.submitBulk(keys.count, (index, { onResult, onError }, capture) =>
      this.createCall(method, bucket, keys.keyAt(index), keys.valueAt(index), callOptions, onResult, onError, capture),
    );
  }

  protected askBatch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]> {
    return this.submitBulk(operations.length, (index, { onResult, onError }, capture) => {
      const operation = operations[index] as BatchOperation;
      const validationError = validateBatchFields(operation);
      if (validationError !== undefined) throw validationError;
      const { op, key, options = noOptions } = operation;
      const callOptions = this.prepareOptions(batchMethods[op], options);
      return this.createCall(
        batchMethods[op],
        bucket,
        key,
        wireValueOf(operation),
        callOptions,
        onResult,
        onError,
        capture,
      );
    });
  }

  transact(
    bucket: string,
    request: TransactionRequest,
    options: TransactionOptions = noOptions,
    maxJsonBytes = 0,
    allowedScope?: TransactionScope,
  ): Promise<TransactionResult> {
    return new Promise((resolve, reject) => {
      const callOptions: TransactionOptions & Abortable = { ...checkedOptions(options, transactionOptions) };
      checkWellFormedNames(callOptions);
      checkTransaction(request, callOptions.requestId);
      const capturedRequest = this.settings.capture === 'nothing' ? request : captureTransaction(request);
      const call = new TransactionCall(
        bucket,
        capturedRequest,
        callOptions,
        this.timeoutOf(callOptions),
        resolve,
        reject,
      );
      call.maxJsonBytes = maxJsonBytes;
      call.allowedScope = allowedScope;
      this.submit(call, callOptions);
    });
  }

  getTogether(
    bucket: string,
    keys: readonly Key[],
    options: Pick<ReadOptions, 'timeoutMs'> = noOptions,
  ): Promise<readonly (GetResult | undefined)[]> {
    return new Promise((resolve, reject) => {
      const checked: Options = checkedBulkOptions(keys, options, getTogetherOptions);
      const capturedKeys = keys.map((key) => captureBytes(key, 'key'));
      const callOptions = { [abortSignal]: checked[abortSignal], [unorderedOption]: true };
      const readerFor = (stepMs: () => number): TogetherReader => ({
        getMany: (keySubset) =>
          this.getMany(bucket, keySubset, {
            ...callOptions,
            timeoutMs: stepMs(),
            consistency: 'linearizable',
            available: false,
          }),
        transact: (request) => this.transact(bucket, request, { ...callOptions, timeoutMs: stepMs() }),
      });
      const read = (stepMs: () => number, checkDeadline: () => void) =>
        getTogether(readerFor(stepMs), capturedKeys, checkDeadline);
      this.submit(
        new GetTogetherCall(bucket, capturedKeys, this.timeoutOf(checked), read, resolve, reject),
        callOptions,
      );
    });
  }

  private submitBulk<T>(
    count: number,
    callAt: (index: number, outcomes: BulkOutcomes<T>, capture: CaptureMode) => KeyCall,
  ): Promise<Settled<T>[]> {
    const outcomes = new BulkOutcomes<T>(count, this.settings.findBulkError);
    const isLarge = count > maxSubmittedInBulk && !this.isClosing;
    const backlog = isLarge ? new BulkBacklog(this.bulkBacklogs, outcomes, count) : undefined;
    for (let index = 0; index < count; index++) {
      let call: KeyCall;
      try {
        call = callAt(index, outcomes, isLarge ? 'allButBytes' : this.settings.capture);
      } catch (error) {
        outcomes.onError(error as Error, index);
        continue;
      }
      call.index = index;
      call.bulkGroup = outcomes;
      this.submit(call, call.options as Options, backlog);
    }
    if (backlog !== undefined && this.failFast?.isDisconnected) this.failFast.refuse((error) => backlog.fail(error));
    else backlog?.start();
    return outcomes.promise;
  }

  private prepareOptions(method: Method<unknown>, options: Options): Options {
    if (options === noOptions) return options;
    const checked = checkedOptions(options, method.options.either);
    checkWellFormedNames(checked);
    return this.settings.capture === 'nothing' ? checked : captureFields(checked);
  }

  private createCall<T>(
    method: Method<T>,
    bucket: string,
    key: Key,
    value: Key,
    options: Options,
    onResult: OutcomeCallback<T>,
    onError: OutcomeCallback<Error>,
    capture = this.settings.capture,
  ): KeyCall {
    const bytesOf = capture === 'all' ? captureBytes : toBytes;
    const keyBytes = bytesOf(key, 'key');
    const argument = value === '' ? emptyBytes : bytesOf(value, method.takes === 'member' ? 'member' : 'value');
    return new KeyCall(method, bucket, keyBytes, argument, options, this.timeoutOf(options), onResult, onError);
  }

  private timeoutOf(options: TransactionOptions): number {
    const timeoutMs = options.timeoutMs ?? this.settings.timeoutMs;
    checkTimeout(timeoutMs);
    return timeoutMs;
  }

  private failUnsubmitted(call: Call, error: Error): void {
    call.fail(this.calls.repeatedWrites?.withUncertainOutcome(call.idempotencyKey, error) ?? error);
  }

  private submit(call: Call, options: Abortable, backlog?: BulkBacklog): void {
    call.signal = options[abortSignal];
    call.traceparent = this.settings.traceparent?.();
    if (this.isClosing && !isLeaseCall(call)) this.failUnsubmitted(call, closedError());
    else if (backlog !== undefined) backlog.add(call as KeyCall);
    else if (this.bulkBacklogs.activeBacklogs.size > 0) this.bulkBacklogs.submit(call);
    else this.calls.submit(call);
  }
}
