/**
 * `store.transact`: runs a function, and commits its writes if nothing that it read has changed. Otherwise the function runs again.
 *
 * Invariants:
 * 1. No request is sent once the signal is aborted or the time is over.
 * 2. Every commit under a request id has a receipt, so at most one of them succeeds, whatever keys they name.
 *    The receipt holds the function's result, which every later call returns instead of its own.
 * 3. A run that is not committed leaves the request id unused.
 * 4. A first run waits for nothing. A commit that writes a key which it has read needs the turn of its keys, and so does a
 *    rerun. So among the calls of one store, the second run succeeds.
 */
import { deserialize, serialize } from 'node:v8';
import {
  checkArgument,
  checkedOptions,
  isRingraftError,
  messageOf,
  optionKinds,
  RingraftError,
  type Runtime,
  retryableWithRequestId,
} from '../../base/index.js';
import {
  CallDeadline,
  receiptProbe,
  type TransactionRequest,
  type TransactionResult,
} from '../../protocol/calls/index.js';
import { type ClusterIdentity, type ErrorContext, type KeyClient, withErrorContext } from '../core/index.js';
import { unlessAborted } from './aborting.js';
import { type BucketAndKey, type KeyClaim, KeyTurn } from './key-turns.js';
import { millisecondsOf, timeoutAndSignalOf } from './options.js';
import { ReadWriteSet, Transacting } from './transacting.js';
import { acceptedTransactionOptions, type TransactionCallOptions } from './transaction-options.js';

export type TransactDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly keyClient: Pick<KeyClient, 'get' | 'transact' | 'lifetimeFallback' | 'errorForRepeatedRequest'>;
  readonly clusterIdentity?: ClusterIdentity;
  readonly timeoutMs: number;
  /** Whether the program has set no timeout for its store. */
  readonly hasDefaultTimeout?: boolean | undefined;
  readonly events?: ErrorContext['events'];
};

type TransactFunction<T> = (transaction: Transacting) => Promise<T>;
type RunOutcome<T> = { readonly result: T } | { readonly error: unknown };

/** A read of the function fails at about the deadline, and its error says more than that the function has not returned. */
const readErrorGraceMs = 200;

/** How long a rerun may keep the turn, from the duration of the run before it. */
const maxRerunMs = (previousRunMs: number): number => Math.min(2000, 250 + 2 * previousRunMs);
/** How long a call that loses to other writes keeps the turn during its pauses. */
const maxLosingMs = 1000;

export async function transact<T>(
  deps: TransactDeps,
  userFunction: TransactFunction<T>,
  options: TransactionCallOptions,
): Promise<T> {
  checkArgument('the first argument of transact', userFunction, optionKinds.action);
  const validOptions = checkedOptions(options, acceptedTransactionOptions.transact);
  const { requestId } = validOptions;
  const outcome = await new TransactCall(deps, userFunction, validOptions).runUntilSettled().catch((error: unknown) => {
    throw deps.keyClient.errorForRepeatedRequest(requestId, error);
  });
  if ('error' in outcome) throw outcome.error;
  return outcome.result;
}

class TransactCall<T> {
  private readonly deadline: CallDeadline;
  private readonly turn: KeyTurn;
  private previousRunMs = 0;
  private hasLostCommit = false;
  /** The first key that the function used in any of its runs. A request id belongs to that key's bucket. */
  private firstKey: BucketAndKey | undefined;

  constructor(
    private readonly deps: TransactDeps,
    private readonly userFunction: TransactFunction<T>,
    private readonly options: TransactionCallOptions,
  ) {
    const { timeout = deps.timeoutMs, signal } = options;
    this.deadline = CallDeadline.withSignal(deps.clock, millisecondsOf(timeout), signal);
    const hasDefaultTimeout = options.timeout === undefined && deps.hasDefaultTimeout === true;
    this.turn = new KeyTurn({ ...deps, client: deps.keyClient, deadline: this.deadline, hasDefaultTimeout });
  }

  async runUntilSettled(): Promise<RunOutcome<T>> {
    try {
      const outcome = await this.retryConflicts();
      this.turn.end('error' in outcome ? 'read' : 'written');
      return outcome;
    } catch (error) {
      this.turn.endWithError(error);
      throw error;
    }
  }

  private async retryConflicts(): Promise<RunOutcome<T>> {
    const { keyClient, events, clock } = this.deps;
    let lostRun: ReadWriteSet | undefined;
    let firstLossMs: number | undefined;
    for (;;) {
      const run = new ReadWriteSet(keyClient, this.deadline, events);
      const outcome = await this.runUserFunction(run);
      this.firstKey ??= run.firstKey;
      if (this.firstKey === undefined) return outcome;
      const { claims } = run;
      const needsTurn = 'result' in outcome && claims.some(({ mode }) => mode === 'write');
      if (needsTurn) {
        await this.takeTurn(claims);
        if (this.turn.hasMissedWrite) continue;
      }
      const pendingOutcome = this.commitOrValidate(outcome, run, this.firstKey);
      // A request that was sent at once precedes the next holder's commit, and invalidates none of its reads.
      const isSent = 'result' in outcome || this.options.requestId === undefined;
      if (!needsTurn && isSent) this.turn.end('read');
      const finalOutcome = await pendingOutcome;
      if (finalOutcome !== undefined) return finalOutcome;
      const pause = this.turn.backOff();
      if (pause === undefined)
        throw contentionError(
          'other writes kept changing what the transaction reads',
          lostRun && run.keyChangedSince(lostRun),
          '. Writes inside the function must go through its argument, as in t.put',
        );
      lostRun = run;
      firstLossMs ??= clock.nowMs();
      if (clock.nowMs() - firstLossMs > maxLosingMs) this.turn.end('abandoned');
      await pause;
      await this.takeTurn(claims);
    }
  }

  private takeTurn(claims: readonly KeyClaim[]): Promise<void> | undefined {
    return this.turn.take(claims)?.catch((error: unknown) => {
      const { claim, isMoving } = this.turn.latestWait ?? {};
      if (!isRingraftError(error, 'TIMEOUT')) throw error;
      // A queue that stands still is waiting for the cluster, which is not contention.
      if (isMoving !== true) throw withErrorContext(error, { ...claim });
      throw contentionError('the transaction waited behind other calls of this store on the same key', claim);
    });
  }

  private async runUserFunction(readWriteSet: ReadWriteSet): Promise<RunOutcome<T>> {
    const startedMs = this.deps.clock.nowMs();
    try {
      this.deadline.check();
      const run = this.userFunction(new Transacting(readWriteSet, this.deps.clusterIdentity));
      const timelyRun = this.deadline.waitFor(run, 'before its function returned', readErrorGraceMs);
      const result = await this.turn.endIfSlow(timelyRun, maxRerunMs(this.previousRunMs));
      const resolving = readWriteSet.resolveLifetimes();
      if (resolving !== undefined) await resolving;
      return readWriteSet.conflict === undefined ? { result } : { error: readWriteSet.conflict };
    } catch (error) {
      // The signal was aborted, or the cluster did not serve a read. Throw at once: the requests that settle a failed
      // run would only hide this error.
      if (isRingraftError(error) && (error.mayRetry || error.code === 'CLOSED')) throw error;
      return { error };
    } finally {
      readWriteSet.hasEnded = true;
      this.previousRunMs = this.deps.clock.nowMs() - startedMs;
    }
  }

  /**
   * Commits or validates a run, and returns the call's outcome. Returns undefined if a key that the run read has
   * changed.
   */
  private async commitOrValidate(
    outcome: RunOutcome<T>,
    run: ReadWriteSet,
    firstKey: BucketAndKey,
  ): Promise<RunOutcome<T> | undefined> {
    const { requestId } = this.options;
    const { comparisons } = run;
    if ('error' in outcome) {
      const committedOutcome = await this.earlierOutcome(firstKey);
      if (committedOutcome !== undefined) return committedOutcome;
      if (comparisons.length === 0 || isRingraftError(outcome.error)) return outcome;
      // The function may have thrown only because its reads were from different moments, so validate them.
      return (await this.send({ if: comparisons })).succeeded ? outcome : undefined;
    }
    // With a request id, the receipt's key decides.
    const writes = requestId === undefined ? run.writesWithCounterFirst : run.writes;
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
      const earlierOutcome = await this.earlierOutcome(firstKey).catch((recordedError: unknown) => {
        // The shard may have recorded this very refusal, and repeats it without the name of its key.
        if (!mayBeRefusedBeforeShard(recordedError) || !isRingraftError(recordedError, error.code)) throw recordedError;
        return undefined;
      });
      return earlierOutcome ?? { error };
    }
    // A call that committed before this one began is found the first time. Asking again would only add to the contention.
    if (this.hasLostCommit) return undefined;
    this.hasLostCommit = true;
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
    const commit = async () => {
      const limits = timeoutAndSignalOf(this.deadline.nextStep());
      return keyClient.transact(bucket, request, { ...limits, ...(request.receipt !== undefined && { requestId }) });
    };
    // Only the client knows whether an aborted write had been sent.
    return unlessAborted(isWrite ? undefined : signal, 'no', () =>
      commit().catch(this.deadline.rethrowWithCallTimeout),
    ).catch((error: unknown) => Promise.reject(retryableWithRequestId(error, requestId)));
  }
}

const earlyRefusalCodes: readonly string[] = ['BAD_REQUEST', 'TOO_LARGE', 'NOT_FOUND', 'DENIED'];

/** Whether a commit may have been refused before it reached the shard that remembers its request id. */
export const mayBeRefusedBeforeShard = (error: unknown): error is RingraftError =>
  isRingraftError(error) && error.happened === 'no' && earlyRefusalCodes.includes(error.code);

function contentionError(cause: string, target: BucketAndKey | undefined, advice = ''): RingraftError {
  const message = `${cause} until its timeout; nothing was changed. Retry, raise the timeout, or change counters with incr${advice}`;
  return withErrorContext(new RingraftError('CONFLICT', message, { fields: { isContention: true } }), { ...target });
}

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
