/**
 * The state of one transaction, or of one write with a unique index, over all its attempts.
 *
 * Invariants:
 * 1. Once its scope is cancelled, its waits reject, and it sends only steps that release locks.
 * 2. The scope's `happened` counts only the steps that may have committed it.
 */
import { type Clock, RingraftError } from '../../../base/index.js';
import { codeNumber, type Operation, type TransactionAnswer, TransactionStatus } from '../../../protocol/wire/index.js';
import { CallScope, cancelledError } from '../call-scope.js';
import { isOutOfOrder } from '../operation-errors.js';
import { answerIn, type Submit } from './steps.js';

const notUniqueCode = codeNumber('NOT_UNIQUE');

/** Whether a shard refused an operation of the transaction because it has not had a uniqueness check. */
export const isUnlookedForIn = ({ status, outcomes: [first] }: TransactionAnswer): boolean =>
  status === TransactionStatus.Impossible && first?.code === notUniqueCode && first.value.length === 0;

export const notStarted = (): RingraftError =>
  new RingraftError(
    'TIMEOUT',
    'the transaction timed out waiting for other transactions on its shards; raise its timeout',
  );

/** Registers `wake`, and returns a function that unregisters it. It must not call `wake` itself. */
export type Subscribe = (wake: () => void) => () => void;

export class Execution {
  /** The scope of the steps that change no key. */
  readonly preparation = new CallScope();
  /** Whether the primary shard has returned the outcome that it stores, which no copy of the request can change. */
  isDecided = false;
  /** Whether another copy of the request may have been executed. */
  isRepeat = false;

  /** `stamp` adds the call's writer and sequence to a step. */
  constructor(
    private readonly clock: Clock,
    readonly scope = new CallScope(),
    private readonly stamp: (step: Operation) => void = () => {},
  ) {
    if (scope.isCancelled) this.preparation.cancel();
    else scope.add(() => this.preparation.cancel());
  }

  /** Resolves with false if the timeout passes first. */
  wait(timeoutMs: number, subscribe?: Subscribe): Promise<boolean> {
    const { preparation } = this;
    return new Promise((resolve, reject) => {
      preparation.check();
      const end = (isWoken = false): void => {
        timer.cancel();
        unsubscribe?.();
        preparation.remove(end);
        if (preparation.isCancelled) reject(cancelledError('no'));
        else resolve(isWoken);
      };
      const timer = this.clock.after(Math.max(0, timeoutMs), () => end());
      const unsubscribe = subscribe?.(() => end(true));
      preparation.add(end);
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

  async prepare(submit: Submit, step: Operation, timeoutMs: number): Promise<TransactionAnswer> {
    this.stamp(step);
    return answerIn(await submit(step, timeoutMs, this.preparation));
  }

  /** Sends a step that may commit. Returns undefined if it was refused because its predecessor was not decided. */
  async commit(
    submit: Submit,
    step: Operation,
    timeoutMs: number,
    predecessor = 0,
  ): Promise<TransactionAnswer | undefined> {
    const { scope } = this;
    const { happened } = scope;
    scope.check();
    this.stamp(step);
    if (predecessor > 0 && step.callSequence) step.predecessor = predecessor;
    try {
      const answer = answerIn(await submit(step, timeoutMs, scope));
      scope.happened = happened;
      this.noteResponse(answer);
      return answer;
    } catch (error) {
      if (isOutOfOrder(error)) return undefined;
      throw error;
    }
  }

  noteResponse(answer: TransactionAnswer): void {
    const isDone = answer.status === TransactionStatus.Done;
    this.isDecided = isDone || (answer.status === TransactionStatus.Impossible && !isUnlookedForIn(answer));
    if (isDone) this.scope.happened = 'unknown';
  }
}
