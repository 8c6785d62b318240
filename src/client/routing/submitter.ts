/** Prepares operations for the pipeline, and runs those that are steps of a longer call. */
import { ringHash } from '../../protocol/ring/index.js';
import type { BusRuntime } from '../../protocol/transport/index.js';
import { hasWriteFlags, type Operation, OperationKind } from '../../protocol/wire/index.js';
import { attachTrace, checkSize, checkTimeout, type TraceSource } from '../core/index.js';
import { cancelledError } from './call-scope.js';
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
      const cancel = (): void => sink.fail(pending, cancelledError(pipeline.cancel(pending)));
      const sink: OutcomeSink = {
        scope,
        succeed({ isWrite }, result) {
          scope?.removeCancelCallback(cancel);
          if (scope !== undefined && isWrite) scope.happened = 'unknown';
          resolve(result);
        },
        fail({ deadlineMs }, error) {
          scope?.removeCancelCallback(cancel);
          if (scope !== undefined && error.happened === 'unknown') scope.happened = 'unknown';
          if (!isUniqueCheckMissing(error) || operation.stamp !== undefined) reject(error);
          else resolve(uniqueWrites().write(operation, deadlineMs, undefined, scope));
        },
      };
      const pending = this.prepare(operation, { deadlineMs: clock.nowMs() + timeoutMs, timeoutMs }, sink, false);
      scope?.addCancelCallback(cancel);
      uniqueWrites().submit(pending, pipeline);
    });
  };
}
