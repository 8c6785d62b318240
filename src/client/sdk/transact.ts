/**
 * `store.transact`: runs a function, and commits its writes if nothing that it read has changed. Otherwise the function runs again.
 *
 * Invariants:
 * 1. No request is sent once the signal is aborted or the time is over.
 * 2. Every commit under a request id has a receipt at the function's first key, so at most one of them succeeds, whatever other keys they name.
 *    The receipt holds the function's result, which every later call returns instead of its own.
 * 3. A run that is not committed leaves the request id unused.
 */
import { deserialize, serialize } from 'node:v8';
import {
  checkArgument,
  checkedOptions,
  isRingraftError,
  messageOf,
  optionKinds,
  pause,
  RingraftError,
  type Runtime,
  retryableWithRequestId,
} from '../../base/index.js';
import {
  CallDeadline,
  type ClusterIdentity,
  CoreClient,
  contentionBackoff,
  type ErrorContext,
  type KeyClient,
  receiptProbe,
  type TransactionRequest,
  type TransactionResult,
} from '../core/index.js';
import { unlessAborted } from './aborting.js';
import { commitOptimistically } from './optimistic-commits.js';
import { millisecondsOf, timeoutAndSignalOf } from './options.js';
import { type BucketAndKey, ReadWriteSet, Transacting } from './transacting.js';
import { acceptedTransactionOptions, type TransactionCallOptions } from './transaction-options.js';

export type TransactDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly keyClient: Pick<KeyClient, 'get' | 'transact'>;
  readonly clusterIdentity?: ClusterIdentity;
  readonly timeoutMs: number;
  readonly events?: ErrorContext['events'];
};

type TransactFunction<T> = (transaction: Transacting) => Promise<T>;
type RunOutcome<T> = { readonly result: T } | { readonly error: unknown };

/** A read of the function fails at about the deadline, and its error says more than that the function has not returned. */
const readErrorGraceMs = 200;

export async function transact<T>(
  deps: TransactDeps,
  userFunction: TransactFunction<T>,
  options: TransactionCallOptions,
): Promise<T> {
  checkArgument('the first argument of transact', userFunction, optionKinds.action);
  const validOptions = checkedOptions(options, acceptedTransactionOptions.transact);
  const { requestId } = validOptions;
  const outcome = await new TransactCall(deps, userFunction, validOptions).runUntilSettled().catch((error: unknown) => {
    throw CoreClient.errorForRepeatedRequest(deps.keyClient, requestId, error);
  });
  if ('error' in outcome) throw outcome.error;
  return outcome.result;
}

class TransactCall<T> {
  private readonly deadline: CallDeadline;
  /** The first key that the function used in any of its runs. A request id is recorded in that key's shard. */
  private firstKey: BucketAndKey | undefined;

  constructor(
    private readonly deps: TransactDeps,
    private readonly userFunction: TransactFunction<T>,
    private readonly options: TransactionCallOptions,
  ) {
    const { timeout = deps.timeoutMs, signal } = options;
    this.deadline = CallDeadline.withSignal(deps.clock, millisecondsOf(timeout), signal);
  }

  async runUntilSettled(): Promise<RunOutcome<T>> {
    const { clock, random, keyClient } = this.deps;
    for (let retries = 0; ; retries++) {
      const readWriteSet = new ReadWriteSet(keyClient, this.deadline, this.deps.events);
      const outcome = await this.runUserFunction(readWriteSet);
      this.firstKey ??= readWriteSet.firstKey;
      if (this.firstKey === undefined) return outcome;
      const finalOutcome = await this.commitOrValidate(outcome, readWriteSet, this.firstKey);
      if (finalOutcome !== undefined) return finalOutcome;
      if (!this.deadline.hasTimeFor(contentionBackoff.delayMs(retries))) throw contentionError();
      await unlessAborted(this.options.signal, 'no', () =>
        pause(clock, contentionBackoff.fullJitterMs(random, retries)),
      );
    }
  }

  private async runUserFunction(readWriteSet: ReadWriteSet): Promise<RunOutcome<T>> {
    try {
      this.deadline.check();
      const run = this.userFunction(new Transacting(readWriteSet, this.deps.clusterIdentity));
      const result = await this.deadline.waitFor(run, 'before its function returned', readErrorGraceMs);
      return readWriteSet.conflict === undefined ? { result } : { error: readWriteSet.conflict };
    } catch (error) {
      // The signal was aborted, or the cluster did not serve a read. Throw at once: the requests that settle a failed
      // run would only hide this error.
      if (isRingraftError(error) && (error.mayRetry || error.code === 'CLOSED')) throw error;
      return { error };
    } finally {
      readWriteSet.hasEnded = true;
    }
  }

  /**
   * Commits or validates a run, and returns the call's outcome. Returns undefined if a key that the run read has
   * changed.
   */
  private async commitOrValidate(
    outcome: RunOutcome<T>,
    { comparisons, writes }: ReadWriteSet,
    firstKey: BucketAndKey,
  ): Promise<RunOutcome<T> | undefined> {
    const { requestId } = this.options;
    if ('error' in outcome) {
      const committedOutcome = await this.earlierOutcome(firstKey);
      if (committedOutcome !== undefined) return committedOutcome;
      if (comparisons.length === 0 || isRingraftError(outcome.error)) return outcome;
      // The function may have thrown only because its reads were from different moments, so validate them.
      return (await this.send({ if: comparisons })).succeeded ? outcome : undefined;
    }
    const request = { if: comparisons, do: writes };
    if (requestId === undefined) {
      const isEmpty = comparisons.length + writes.length === 0;
      return isEmpty || (await this.send(request)).succeeded ? outcome : undefined;
    }
    try {
      const value = encodeReceipt(outcome.result);
      const { receipt } = await this.send({ ...request, receipt: { ...firstKey, value } });
      if (receipt !== undefined) return receipt.equals(value) ? outcome : decodeReceipt(receipt);
    } catch (error) {
      if (!mayBeRefusedBeforeShard(error)) throw error;
      return (await this.earlierOutcome(firstKey)) ?? { error };
    }
    return this.earlierOutcome(firstKey);
  }

  /** Returns the outcome of an earlier call that committed under the same request id, if any. */
  private async earlierOutcome(firstKey: BucketAndKey): Promise<RunOutcome<T> | undefined> {
    if (this.options.requestId === undefined) return undefined;
    const { receipt } = await this.send(receiptProbe(firstKey));
    return receipt === undefined ? undefined : decodeReceipt(receipt);
  }

  /** Requires that the request has at least one key, and a bucket for each key. */
  private send(request: TransactionRequest): Promise<TransactionResult> {
    const { bucket } = (request.if?.[0] ?? request.do?.[0] ?? request.receipt) as BucketAndKey;
    const { keyClient } = this.deps;
    const { signal, requestId } = this.options;
    const isWrite = (request.do?.length ?? 0) > 0;
    const currentOptions = () => {
      const limits = timeoutAndSignalOf(this.deadline.nextStep());
      return { ...limits, ...(request.receipt !== undefined && { requestId }) };
    };
    // Only the client knows whether an aborted write had been sent.
    return unlessAborted(isWrite ? undefined : signal, 'no', () =>
      commitOptimistically(keyClient, bucket, request, currentOptions).catch(this.deadline.rethrowWithCallTimeout),
    ).catch((error: unknown) => Promise.reject(retryableWithRequestId(error, requestId)));
  }
}

const earlyRefusalCodes: readonly string[] = ['BAD_REQUEST', 'TOO_LARGE', 'NOT_FOUND', 'DENIED'];

/** Whether a commit may have been refused before it reached the shard that remembers its request id. */
export const mayBeRefusedBeforeShard = (error: unknown): boolean =>
  isRingraftError(error) && error.happened === 'no' && earlyRefusalCodes.includes(error.code);

const contentionError = (): RingraftError =>
  new RingraftError(
    'CONFLICT',
    'other clients kept changing the keys that the transaction reads; nothing was changed. Retry later, or read fewer keys',
  );

function encodeReceipt(result: unknown): Buffer {
  try {
    return serialize(result);
  } catch (cause) {
    const message = `with a requestId the function's result is stored, and must be cloneable: ${messageOf(cause)}`;
    throw new RingraftError('BAD_REQUEST', message, { cause, fields: { option: 'requestId' } });
  }
}

function decodeReceipt<T>(receipt: Buffer): RunOutcome<T> {
  try {
    return { result: deserialize(receipt) as T };
  } catch (cause) {
    const message = 'a transaction with this request id was committed before, but its result cannot be read';
    return { error: new RingraftError('BAD_REQUEST', message, { cause, happened: 'unknown' }) };
  }
}
