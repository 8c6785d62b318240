/** Settles the promise of one step of a longer call, and records in the call's scope whether it may have happened. */
import type { RingraftError } from '../base/index.js';
import type { OperationResult } from '../protocol/wire/index.js';
import { type CallScope, cancelledError } from './call-scope.js';
import type { OperationPipeline } from './pipeline/operation-pipeline.js';
import type { OutcomeSink, PendingOperation } from './pipeline/pending-operation.js';
import { isUniqueCheckMissing, type UniqueWrites } from './unique/writes.js';

export class StepSink implements OutcomeSink {
  private cancel: (() => void) | undefined = undefined;

  constructor(
    private readonly deps: { readonly pipeline: OperationPipeline; readonly uniqueWrites: () => UniqueWrites },
    readonly scope: CallScope | undefined,
    private readonly resolve: (result: OperationResult | Promise<OperationResult>) => void,
    private readonly reject: (error: Error) => void,
  ) {}

  cancelWithScope(pending: PendingOperation): void {
    if (this.scope === undefined) return;
    this.cancel = () => this.fail(pending, cancelledError(this.deps.pipeline.cancel(pending)));
    this.scope.addCancelCallback(this.cancel);
  }

  succeed({ isWrite }: PendingOperation, result: OperationResult): void {
    this.leaveScope(isWrite);
    this.resolve(result);
  }

  fail({ operation, deadlineMs }: PendingOperation, error: RingraftError): void {
    this.leaveScope(error.happened === 'unknown');
    if (!isUniqueCheckMissing(error) || operation.stamp !== undefined) this.reject(error);
    else this.resolve(this.deps.uniqueWrites().write(operation, deadlineMs, undefined, this.scope));
  }

  private leaveScope(mayHaveHappened: boolean): void {
    const { scope, cancel } = this;
    if (scope === undefined) return;
    if (cancel !== undefined) scope.removeCancelCallback(cancel);
    if (mayHaveHappened) scope.happened = 'unknown';
  }
}
