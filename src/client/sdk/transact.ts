/**
 * `store.transact`: runs a function, and commits its writes if nothing that it read has changed. Otherwise the function runs again.
 *
 * Invariants:
 * 1. No commit is sent once the signal is aborted or the time is over.
 * 2. Every commit under a request id has a receipt at the function's first key, so at most one of them succeeds, whatever other keys they name.
 *    The receipt holds the function's result, which every later call returns instead of its own.
 * 3. A run that is not committed leaves the request id unused.
 */
import { deserialize, serialize } from 'node:v8';
import {
  type Clock,
  checkArgument,
  checkedOptions,
  isRingraftError,
  messageOf,
  optionKinds,
  pause,
  type Random,
  RingraftError,
  underRequestId,
} from '../../base/index.js';
import {
  CallDeadline,
  CoreClient,
  contentionBackoff,
  type KeyClient,
  receiptProbe,
  type TransactionRequest,
  type TransactionResult,
} from '../core/index.js';
import { unlessAborted } from './aborting.js';
import { commitOptimistically } from './optimistic-commits.js';
import { limitsOf, millisecondsOf } from './options.js';
import { type BucketAndKey, Footprint, Transacting } from './transacting.js';
import { knownInTransactions, type TransactionCallOptions } from './transaction-options.js';

export type TransactParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly keys: Pick<KeyClient, 'get' | 'transact'>;
  readonly timeoutMs: number;
};

type Work<T> = (transaction: Transacting) => Promise<T>;
type Outcome<T> = { readonly result: T } | { readonly error: unknown };

export async function transact<T>(parts: TransactParts, work: Work<T>, options: TransactionCallOptions): Promise<T> {
  checkArgument('the first argument of transact', work, optionKinds.action);
  const checked = checkedOptions(options, knownInTransactions.transact);
  const { requestId } = checked;
  const outcome = await new Call(parts, work, checked).outcome().catch((error: unknown) => {
    throw CoreClient.errorOfRepeat(parts.keys, requestId, error);
  });
  if ('error' in outcome) throw outcome.error;
  return outcome.result;
}

class Call<T> {
  private readonly deadline: CallDeadline;
  /** The first key that the function used in any of its runs. A request id is recorded in that key's shard. */
  private firstKey: BucketAndKey | undefined;

  constructor(
    private readonly parts: TransactParts,
    private readonly work: Work<T>,
    private readonly options: TransactionCallOptions,
  ) {
    const { timeout = parts.timeoutMs } = options;
    this.deadline = new CallDeadline(parts.clock, millisecondsOf(timeout));
  }

  async outcome(): Promise<Outcome<T>> {
    const { clock, random, keys } = this.parts;
    for (let retries = 0; ; retries++) {
      const footprint = new Footprint(keys, this.deadline, this.options.signal);
      const outcome = await this.run(footprint);
      this.firstKey ??= footprint.firstKey;
      if (this.firstKey === undefined) return outcome;
      const final = await this.settle(outcome, footprint, this.firstKey);
      if (final !== undefined) return final;
      if (clock.nowMs() + contentionBackoff.delayMs(retries) >= this.deadline.atMs) throw contended();
      await unlessAborted(this.options.signal, 'no', () =>
        pause(clock, contentionBackoff.fullJitterMs(random, retries)),
      );
    }
  }

  private async run(footprint: Footprint): Promise<Outcome<T>> {
    try {
      const result = await unlessAborted(this.options.signal, 'no', async () => this.work(new Transacting(footprint)));
      return footprint.conflict === undefined ? { result } : { error: footprint.conflict };
    } catch (error) {
      // The signal was aborted, or the cluster did not serve a read. Throw at once: the requests that settle a failed
      // run would only hide this error.
      if (isRingraftError(error) && (error.mayRetry || error.code === 'CLOSED')) throw error;
      return { error };
    } finally {
      footprint.hasEnded = true;
    }
  }

  /**
   * Commits or validates a run, and returns the call's outcome. Returns undefined if a key that the run read has
   * changed.
   */
  private async settle(
    outcome: Outcome<T>,
    { comparisons, writes }: Footprint,
    firstKey: BucketAndKey,
  ): Promise<Outcome<T> | undefined> {
    const { requestId } = this.options;
    if ('error' in outcome) {
      const earlier = await this.earlierOutcome(firstKey);
      if (earlier !== undefined) return earlier;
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
      const value = receiptOf(outcome.result);
      const { receipt } = await this.send({ ...request, receipt: { ...firstKey, value } });
      if (receipt !== undefined) return receipt.equals(value) ? outcome : outcomeIn(receipt);
    } catch (error) {
      if (!isRefusedEarly(error)) throw error;
      return (await this.earlierOutcome(firstKey)) ?? { error };
    }
    return this.earlierOutcome(firstKey);
  }

  /** Returns the outcome of an earlier call that committed under the same request id, if any. */
  private async earlierOutcome(firstKey: BucketAndKey): Promise<Outcome<T> | undefined> {
    if (this.options.requestId === undefined) return undefined;
    const { receipt } = await this.send(receiptProbe(firstKey));
    return receipt === undefined ? undefined : outcomeIn(receipt);
  }

  /** Requires that the request has at least one key, and a bucket for each key. */
  private send(request: TransactionRequest): Promise<TransactionResult> {
    const { bucket } = (request.if?.[0] ?? request.do?.[0] ?? request.receipt) as BucketAndKey;
    const { clock, keys } = this.parts;
    const { signal, requestId } = this.options;
    const isWrite = (request.do?.length ?? 0) > 0;
    const optionsNow = () => {
      if (isWrite && clock.nowMs() >= this.deadline.atMs) {
        throw new RingraftError(
          'TIMEOUT',
          'the transaction timed out before its function returned; nothing was changed. Raise its timeout, or shorten the function',
        );
      }
      const limits = limitsOf({ timeout: this.deadline.leftMs(), signal });
      return { ...limits, ...(request.receipt !== undefined && { requestId }) };
    };
    // Only the client knows whether an aborted write had been sent.
    return unlessAborted(isWrite ? undefined : signal, 'no', () =>
      commitOptimistically(keys, bucket, request, optionsNow).catch(this.deadline.rethrow),
    ).catch((error: unknown) => Promise.reject(underRequestId(error, requestId)));
  }
}

const earlyRefusals: readonly string[] = ['BAD_REQUEST', 'TOO_LARGE', 'NOT_FOUND', 'DENIED'];

/** Whether a commit may have been refused before it reached the shard that remembers its request id. */
export const isRefusedEarly = (error: unknown): boolean =>
  isRingraftError(error) && error.happened === 'no' && earlyRefusals.includes(error.code);

const contended = (): RingraftError =>
  new RingraftError(
    'CONFLICT',
    'other clients kept changing the keys that the transaction reads; nothing was changed. Retry later, or read fewer keys',
  );

function receiptOf(result: unknown): Buffer {
  try {
    return serialize(result);
  } catch (cause) {
    const message = `with a requestId the function's result is stored, and must be cloneable: ${messageOf(cause)}`;
    throw new RingraftError('BAD_REQUEST', message, { cause, fields: { option: 'requestId' } });
  }
}

function outcomeIn<T>(receipt: Buffer): Outcome<T> {
  try {
    return { result: deserialize(receipt) as T };
  } catch (cause) {
    const message = 'a transaction with this request id was committed before, but its result cannot be read';
    return { error: new RingraftError('BAD_REQUEST', message, { cause, happened: 'unknown' }) };
  }
}
