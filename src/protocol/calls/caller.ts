/** Turns the arguments of a method into a call: checks its options, captures its bytes, and submits it. */
import { checkedOptions, emptyBytes } from '../../base/index.js';
import { type Abortable, abortSignal } from './aborts.js';
import type { Call } from './call.js';
import { checkTimeout } from './call-deadline.js';
import { KeyCall, type OutcomeCallback } from './key-call.js';
import { type Method, methods } from './methods.js';
import { checkWellFormed, toBytes } from './operation-builder.js';
import { noOptions, transactionOptions } from './options/accepted-options.js';
import { type CaptureMode, captureBytes, captureFields, captureTransaction } from './options/capture.js';
import type { TraceSource } from './trace-source.js';
import { checkTransaction } from './transactions/fields.js';
import { TransactionCall } from './transactions/transaction-call.js';
import type { TransactionOptions, TransactionRequest, TransactionResult } from './transactions/types.js';
import type { HistoryResult, Key, ReadOptions, WriteOptions } from './types.js';

export type CallSettings = {
  /** The default timeout of a call. */
  readonly timeoutMs: number;
  readonly traceparent: TraceSource | undefined;
  readonly capture: CaptureMode;
};

export type CallSink = { submit(call: Call): void };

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

export class Caller {
  constructor(
    readonly settings: CallSettings,
    private readonly sink: CallSink,
  ) {}

  /** `value` is the operation's argument in wire form, or empty if it has none. */
  ask<T>(method: Method<T>, bucket: string, key: Key, value: Key, options: ReadOptions & WriteOptions): Promise<T> {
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

  /** Reads all pages of a key's versions. */
  async history(bucket: string, key: Key, options: ReadOptions): Promise<HistoryResult | undefined> {
    const callOptions = { ...checkedOptions(options, methods.history.options.either) };
    const capturedKey = captureBytes(key, 'key');
    const newestPage = await this.ask(methods.history, bucket, capturedKey, '', callOptions);
    if (newestPage === undefined) return undefined;
    let { versions, more } = newestPage;
    while (more) {
      const revision = (versions[0]?.revision ?? 1) - 1;
      const olderPage = await this.ask(methods.history, bucket, capturedKey, '', { ...callOptions, revision });
      versions = [...(olderPage?.versions ?? []), ...versions];
      more = olderPage?.more === true;
    }
    return { ...newestPage, versions, more };
  }

  transact(bucket: string, request: TransactionRequest, options: TransactionOptions): Promise<TransactionResult> {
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
      this.submit(call, callOptions);
    });
  }

  prepareOptions(method: Method<unknown>, options: Options): Options {
    if (options === noOptions) return options;
    const checked = checkedOptions(options, method.options.either);
    checkWellFormedNames(checked);
    return this.settings.capture === 'nothing' ? checked : captureFields(checked);
  }

  createCall<T>(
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

  timeoutOf(options: TransactionOptions): number {
    const timeoutMs = options.timeoutMs ?? this.settings.timeoutMs;
    checkTimeout(timeoutMs);
    return timeoutMs;
  }

  /** A call of a large bulk group has a sink of its own. */
  submit(call: Call, options: Abortable, sink = this.sink): void {
    call.signal = options[abortSignal];
    call.traceparent = this.settings.traceparent?.();
    sink.submit(call);
  }
}
