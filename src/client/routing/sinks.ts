/**
 * Sinks deliver outcomes to a promise, for one operation or for a whole batch. If `convert` throws, the operation
 * fails.
 */
import type { RingraftError } from '../../base/index.js';
import type { OperationResult } from '../../protocol/wire/index.js';
import type { Settled } from '../core/index.js';
import type { OutcomeSink, PendingOperation } from './pending-operation.js';

export class SingleSink<T> implements OutcomeSink {
  constructor(
    private readonly convert: (result: OperationResult) => T,
    private readonly resolve: (value: T) => void,
    private readonly reject: (error: RingraftError, operation: PendingOperation) => void,
  ) {}

  succeed(operation: PendingOperation, result: OperationResult): void {
    let converted: T;
    try {
      converted = this.convert(result);
    } catch (error) {
      this.reject(error as RingraftError, operation);
      return;
    }
    this.resolve(converted);
  }

  fail(operation: PendingOperation, error: RingraftError): void {
    this.reject(error, operation);
  }
}

/** Collects the outcomes of a batch. `convert` gets the position of the operation. */
export class BatchSink<T> implements OutcomeSink {
  private readonly outcomes: Settled<T>[];
  private remaining: number;

  constructor(
    count: number,
    private readonly convert: (result: OperationResult, index: number) => T,
    private readonly resolve: (outcomes: Settled<T>[]) => void,
  ) {
    this.outcomes = new Array<Settled<T>>(count);
    this.remaining = count;
  }

  succeed(operation: PendingOperation, result: OperationResult): void {
    this.succeedAt(operation.index, result);
  }

  fail(operation: PendingOperation, error: RingraftError): void {
    this.failAt(operation.index, error);
  }

  succeedAt(index: number, result: OperationResult): void {
    let converted: T;
    try {
      converted = this.convert(result, index);
    } catch (error) {
      this.failAt(index, error as Error);
      return;
    }
    this.settle(index, { ok: true, result: converted });
  }

  /** Also used for an invalid key, which never becomes an operation. */
  failAt(index: number, error: Error): void {
    this.settle(index, { ok: false, error });
  }

  private settle(index: number, outcome: Settled<T>): void {
    this.outcomes[index] = outcome;
    if (--this.remaining === 0) this.resolve(this.outcomes);
  }
}
