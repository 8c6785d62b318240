/**
 * The state of one transaction, or of one write with a unique index, over all its attempts.
 *
 * Invariants:
 * 1. Once its scope is cancelled, its waits reject, and it sends only steps that release locks.
 * 2. The scope's `happened` counts only the steps that may have committed it.
 */
import { type Clock, RingraftError } from '../../base/index.js';
import { type Operation, TransactionStatus, type TransactionStepResponse } from '../../protocol/wire/index.js';
import { CallScope, cancelledError } from '../call-scope.js';
import { isOutOfOrder } from '../pipeline/operation-errors.js';
import { decodeStepResponse, type SubmitOperation } from './steps.js';
import { outOfOrderVerdict, type Verdict, verdictOf } from './verdict.js';

export const notStartedError = (): RingraftError =>
  new RingraftError(
    'TIMEOUT',
    'the transaction timed out waiting for other transactions on its shards; raise its timeout',
  );

/** Registers `wake`, and returns a function that unregisters it. It must not call `wake` itself. */
export type WakeSubscriber = (wake: () => void) => () => void;

export class TransactionExecution {
  /** The scope of the steps that change no key. */
  readonly preparationScope = new CallScope();
  /** Whether the primary shard has returned the outcome that it stores, which no copy of the request can change. */
  isDecided = false;
  /** Whether another copy of the request may have been executed. */
  mayBeRepeatedRequest = false;

  /** `addCallOrder` adds the call's writer and sequence to a step. */
  constructor(
    private readonly clock: Clock,
    readonly scope = new CallScope(),
    private readonly addCallOrder: (step: Operation) => void = () => {},
  ) {
    if (scope.isCancelled) this.preparationScope.cancel();
    else scope.addCancelCallback(() => this.preparationScope.cancel());
  }

  /** Resolves with false if the timeout passes first. */
  wait(timeoutMs: number, subscribe?: WakeSubscriber): Promise<boolean> {
    const { preparationScope } = this;
    return new Promise((resolve, reject) => {
      preparationScope.throwIfCancelled();
      const finish = (isWoken = false): void => {
        timer.cancel();
        unsubscribe?.();
        preparationScope.removeCancelCallback(finish);
        if (preparationScope.isCancelled) reject(cancelledError('no'));
        else resolve(isWoken);
      };
      const timer = this.clock.after(Math.max(0, timeoutMs), () => finish());
      const unsubscribe = subscribe?.(() => finish(true));
      preparationScope.addCancelCallback(finish);
    });
  }

  /** Waits until the promise is settled, as `wait` does. */
  waitFor(promise: Promise<unknown>, timeoutMs: number): Promise<boolean> {
    const settled = promise.catch(() => {});
    return this.wait(timeoutMs, (wake) => {
      void settled.then(wake);
      return () => {};
    });
  }

  async sendPrepareStep(submit: SubmitOperation, step: Operation, timeoutMs: number): Promise<TransactionStepResponse> {
    this.addCallOrder(step);
    return decodeStepResponse(await submit(step, timeoutMs, this.preparationScope));
  }

  /** Sends a step that may commit. */
  async sendCommitStep(submit: SubmitOperation, step: Operation, timeoutMs: number, predecessor = 0): Promise<Verdict> {
    const { scope } = this;
    const { happened } = scope;
    scope.throwIfCancelled();
    this.addCallOrder(step);
    if (predecessor > 0 && step.callSequence) step.predecessor = predecessor;
    try {
      const response = decodeStepResponse(await submit(step, timeoutMs, scope));
      scope.happened = happened;
      return this.recordResponse(response);
    } catch (error) {
      if (isOutOfOrder(error)) return outOfOrderVerdict;
      throw error;
    }
  }

  recordResponse(response: TransactionStepResponse): Verdict {
    const verdict = verdictOf(response);
    this.isDecided = verdict.type === 'decided';
    if (response.status === TransactionStatus.Done) this.scope.happened = 'unknown';
    return verdict;
  }
}
