/** Sends transactions over the NATS API. */
import { isRingraftError } from '../../../base/index.js';
import type { TransactionCall } from '../../core/index.js';
import type { Exchange } from '../exchange/exchange.js';
import type { AutoBatcherDeps } from '../keys/auto-batcher.js';
import type { BucketTarget } from '../keys/key-call.js';
import { type PendingTransaction, TransactionBatcher } from './transaction-batcher.js';
import { TransactionApiCall } from './transaction-call.js';

export function sendTransactions(
  deps: AutoBatcherDeps,
  targetOf: (bucket: string) => BucketTarget,
  calls: readonly TransactionCall[],
): void {
  const { exchange } = deps;
  const requests: PendingTransaction[] = [];
  for (const call of calls) {
    try {
      if (!call.isSettled) requests.push(openTransactionRequest(exchange, targetOf(call.bucket), call));
    } catch (error) {
      call.fail(error as Error);
    }
  }
  const batcher = requests.length > 1 ? new TransactionBatcher(deps, requests) : undefined;
  for (const pending of requests) {
    pending.batcher = batcher;
    exchange.send(pending);
  }
}

function openTransactionRequest(exchange: Exchange, target: BucketTarget, call: TransactionCall): PendingTransaction {
  const apiCall = new TransactionApiCall(target, call.request, call.options);
  const recover = async (error: Error) => {
    const outcomeQuery = apiCall.outcomeQueryAfter(error);
    if (outcomeQuery === undefined) throw apiCall.withAdvice(error);
    return exchange.run(outcomeQuery, call).catch((queryError: unknown) => {
      // A stored refusal is the outcome. After any other failure the first attempt may still have been committed.
      throw isRingraftError(queryError) && (queryError.mayRetry || ['DENIED', 'CLOSED'].includes(queryError.code))
        ? error
        : queryError;
    });
  };
  const succeed = call.succeed.bind(call);
  const fail = (error: Error): void => void recover(error).then(succeed, (finalError: Error) => call.fail(finalError));
  const pending = exchange.open(apiCall, call, { succeed, fail });
  apiCall.isResent = () => pending.happened === 'unknown';
  return pending as PendingTransaction;
}
