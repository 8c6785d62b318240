/**
 * The state of one transaction, or of one write with a unique index, over all its attempts.
 *
 * Invariants:
 * 1. Once its scope is cancelled, its waits reject, and it sends only steps that release locks.
 * 2. The scope's `happened` counts only the steps that may have committed it.
 */
import { type Clock, RingraftError } from '../../../base/index.js';
import {
  codeNumber,
  type Operation,
  TransactionStatus,
  type TransactionStepResponse,
} from '../../../protocol/wire/index.js';
import { CallScope, cancelledError } from '../call-scope.js';
import { isOutOfOrder } from '../pipeline/operation-errors.js';
import { decodeStepResponse, type SubmitOperation } from './steps.js';

const notUniqueCode = codeNumber('NOT_UNIQUE');

/** Whether a shard refused an operation of the transaction because it has not had a uniqueness check. */
export const isUniqueCheckMissingIn = ({ status, outcomes: [firstOutcome] }: TransactionStepResponse): boolean =>
  status === TransactionStatus.Impossible && firstOutcome?.code === notUniqueCode && firstOutcome.value.length === 0;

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

  /** Sends a step that may commit. Returns undefined if it was refused because its predecessor was not decided. */
  async sendCommitStep(
    submit: SubmitOperation,
    step: Operation,
    timeoutMs: number,
    predecessor = 0,
  ): Promise<TransactionStepResponse | undefined> {
    const { scope } = this;
    const { happened } = scope;
    scope.throwIfCancelled();
    this.addCallOrder(step);
    if (predecessor > 0 && step.callSequence) step.predecessor = predecessor;
    try {
      const response = decodeStepResponse(await submit(step, timeoutMs, scope));
      scope.happened = happened;
      this.recordResponse(response);
      return response;
    } catch (error) {
      if (isOutOfOrder(error)) return undefined;
      throw error;
    }
  }

  recordResponse(response: TransactionStepResponse): void {
    const isDone = response.status === TransactionStatus.Done;
    this.isDecided = isDone || (response.status === TransactionStatus.Impossible && !isUniqueCheckMissingIn(response));
    if (isDone) this.scope.happened = 'unknown';
  }
}
