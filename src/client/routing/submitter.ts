/** Prepares operations for the pipeline, and runs those that are steps of a longer call. */
import type { RingraftError } from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { BusRuntime } from '../../protocol/transport/index.js';
import { hasWriteFlags, type Operation, OperationKind, type OperationResult } from '../../protocol/wire/index.js';
import { attachTrace, checkSize, checkTimeout, type TraceSource } from '../core/index.js';
import { type CallScope, cancelledError } from './call-scope.js';
import { prepareForLevel } from './cluster-map/feature-gates.js';
import type { RoutingTable } from './cluster-map/routing-table.js';
import type { OperationPipeline } from './pipeline/operation-pipeline.js';
import { type OutcomeSink, PendingOperation } from './pipeline/pending-operation.js';
import type { SubmitOperation } from './transactions/steps.js';
import { isUniqueCheckMissing, type UniqueWrites } from './unique/writes.js';
import type { OldValueWrites } from './writes/old-value-writes.js';

export type SubmitterDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  readonly routes: RoutingTable;
  readonly pipeline: OperationPipeline;
  readonly oldValues: OldValueWrites;
  readonly traceparent: TraceSource | undefined;
  readonly uniqueWrites: () => UniqueWrites;
  readonly checkOpen: () => void;
};

type OperationTiming = Pick<PendingOperation, 'deadlineMs' | 'timeoutMs'>;

/** Settles the promise of one step, and records in the step's scope whether it may have happened. */
class StepSink implements OutcomeSink {
  private cancel: (() => void) | undefined = undefined;

  constructor(
    private readonly deps: SubmitterDeps,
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

export class Submitter {
  constructor(private readonly deps: SubmitterDeps) {}

  /** Throws if the operation is too large, or needs a higher feature level. */
  prepare(operation: Operation, timing: OperationTiming, sink: OutcomeSink, isLeaderless: boolean): PendingOperation {
    const { bus, oldValues, routes } = this.deps;
    checkSize(operation, bus.maxPayloadBytes, isLeaderless);
    if (operation.maxOldValueBytes > 0) oldValues.prepare(operation);
    if (operation.kind >= OperationKind.Purge || operation.lease !== undefined || hasWriteFlags(operation)) {
      prepareForLevel(operation, routes.map);
    }
    const { deadlineMs, timeoutMs } = timing;
    return new PendingOperation(operation, ringHash(operation.key), deadlineMs, timeoutMs, sink, isLeaderless);
  }

  readonly submit: SubmitOperation = (operation, timeoutMs, scope) => {
    const { clock, pipeline, uniqueWrites, checkOpen, traceparent } = this.deps;
    checkOpen();
    attachTrace(operation, traceparent);
    return new Promise((resolve, reject) => {
      scope?.throwIfCancelled();
      checkTimeout(timeoutMs);
      const sink = new StepSink(this.deps, scope, resolve, reject);
      const pending = this.prepare(operation, { deadlineMs: clock.nowMs() + timeoutMs, timeoutMs }, sink, false);
      sink.cancelWithScope(pending);
      uniqueWrites().submit(pending, pipeline);
    });
  };
}
