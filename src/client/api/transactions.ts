/** Sends transactions over the NATS API. */
import { isRingraftError } from '../../base/index.js';
import type { TransactionCall } from '../core/index.js';
import type { AutoBatcherDeps } from './auto-batcher.js';
import type { Exchange } from './exchange.js';
import type { Place } from './key-call.js';
import { TransactionApiCall } from './transaction-call.js';
import { type PendingTransaction, TransactionCarrier } from './transaction-carrier.js';

export function sendTransactions(
  deps: AutoBatcherDeps,
  placeOf: (bucket: string) => Place,
  calls: readonly TransactionCall[],
): void {
  const { exchange } = deps;
  const requests: PendingTransaction[] = [];
  for (const call of calls) {
    try {
      if (!call.isSettled) requests.push(open(exchange, placeOf(call.bucket), call));
    } catch (error) {
      call.fail(error as Error);
    }
  }
  const carrier = requests.length > 1 ? new TransactionCarrier(deps, requests) : undefined;
  for (const pending of requests) {
    pending.carrier = carrier;
    exchange.send(pending);
  }
}

function open(exchange: Exchange, place: Place, call: TransactionCall): PendingTransaction {
  const apiCall = new TransactionApiCall(place, call.request, call.options);
  const recover = async (error: Error) => {
    const recall = apiCall.recallAfter(error);
    if (recall === undefined) throw apiCall.explained(error);
    return exchange.run(recall, call).catch((second: unknown) => {
      // A stored refusal is the outcome. After any other failure the first attempt may still have been committed.
      throw isRingraftError(second) && (second.mayRetry || ['DENIED', 'CLOSED'].includes(second.code)) ? error : second;
    });
  };
  const succeed = call.succeed.bind(call);
  const fail = (error: Error): void => void recover(error).then(succeed, (last: Error) => call.fail(last));
  const pending = exchange.open(apiCall, call, { succeed, fail });
  apiCall.isResent = () => pending.happened === 'unknown';
  return pending as PendingTransaction;
}
