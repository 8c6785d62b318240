/**
 * Holds the calls of large bulk groups in packed form, and submits them as earlier ones end. Half a million queued call
 * objects would take hundreds of megabytes, and creating them would block the event loop for seconds.
 *
 * Invariant: before any call is submitted, so are all earlier calls on its keys that a backlog holds.
 */
import type { BulkOutcomes } from '../../../protocol/calls/index.js';
import { abortedError, accessesOf, type Call, type KeyAccess, KeyCall } from '../../../protocol/calls/index.js';
import { PackedPairs } from './packed-pairs.js';

/** A bulk group has up to this many submitted calls. It exceeds the default limits on calls in flight. */
export const maxSubmittedInBulk = 10_000;

/** The backlogs of one client, oldest first. */
export class BulkBacklogs {
  readonly activeBacklogs = new Set<BulkBacklog>();

  constructor(
    private readonly send: (call: Call) => void,
    /** Fails a call that was never submitted. */
    readonly refuse: (call: Call, error: Error) => void,
  ) {}

  /** `source` is the backlog from which the call comes, if any. */
  submit(call: Call, source?: BulkBacklog): void {
    for (const backlog of this.activeBacklogs) {
      if (backlog === source) break;
      for (const access of accessesOf(call)) backlog.submitCallsOnKey(access);
    }
    this.send(call);
  }
}

export class BulkBacklog {
  private readonly pairs: PackedPairs;
  /** For each position that is still held, a call that differs from its own only in key and value. */
  private readonly callTemplates: (KeyCall | undefined)[];
  private lastTemplate: KeyCall | undefined;
  private nextIndex = 0;
  private unsettledCount = 0;
  private isRefillScheduled = false;
  private abortError: Error | undefined;

  constructor(
    private readonly backlogs: BulkBacklogs,
    private readonly outcomes: Pick<BulkOutcomes<never>, 'onResult' | 'onError'>,
    count: number,
  ) {
    this.pairs = new PackedPairs(count);
    this.callTemplates = new Array(count);
  }

  /** Holds the call, and copies its key and value. */
  submit(call: KeyCall): void {
    const previousTemplate = this.lastTemplate;
    if (previousTemplate?.method !== call.method || previousTemplate.options !== call.options) this.lastTemplate = call;
    this.callTemplates[call.index] = this.lastTemplate;
    this.pairs.set(call.index, call.key, call.value);
  }

  start(): void {
    this.backlogs.activeBacklogs.add(this);
    this.submitMoreCalls();
  }

  submitCallsOnKey({ bucket, key }: KeyAccess): void {
    if (bucket === this.lastTemplate?.bucket) for (const index of this.pairs.takePositionsOf(key)) this.submitAt(index);
  }

  /** Fails the calls that it still holds. */
  fail(error: Error): void {
    this.backlogs.activeBacklogs.delete(this);
    while (this.nextIndex < this.callTemplates.length) this.submitAt(this.nextIndex++, error);
  }

  private readonly submitMoreCalls = (): void => {
    while (this.nextIndex < this.callTemplates.length && this.unsettledCount < maxSubmittedInBulk)
      this.submitAt(this.nextIndex++);
    this.isRefillScheduled = false;
    if (this.nextIndex === this.callTemplates.length) this.backlogs.activeBacklogs.delete(this);
  };

  private submitAt(index: number, closeError?: Error): void {
    const template = this.callTemplates[index];
    if (template === undefined) return;
    this.callTemplates[index] = undefined;
    const { method, bucket, options, timeoutMs, signal } = template;
    if (signal?.aborted) this.abortError ??= abortedError(signal, 'no');
    const error = signal?.aborted ? this.abortError : closeError;
    const { pairs: packedPairs, onResult, onError } = this;
    const call = new KeyCall(
      method,
      bucket,
      packedPairs.keyAt(index),
      packedPairs.valueAt(index),
      options,
      timeoutMs,
      onResult,
      onError,
    );
    call.index = index;
    call.bulkGroup = template.bulkGroup;
    call.signal = signal;
    call.traceparent = template.traceparent;
    this.unsettledCount++;
    if (error === undefined) this.backlogs.submit(call, this);
    else this.backlogs.refuse(call, error);
  }

  private readonly onResult = (result: never, index: number): void => {
    this.outcomes.onResult(result, index);
    this.onSettled();
  };

  private readonly onError = (error: Error, index: number): void => {
    this.outcomes.onError(error, index);
    this.onSettled();
  };

  /** The refill waits, because the scheduler has yet to learn that the call has ended. */
  private onSettled(): void {
    this.unsettledCount--;
    if (this.isRefillScheduled) return;
    this.isRefillScheduled = true;
    void Promise.resolve().then(this.submitMoreCalls);
  }
}
