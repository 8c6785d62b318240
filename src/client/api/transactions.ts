/** Sends transactions over the NATS API. */
import { isRingraftError } from '../../base/index.js';
import type { TransactionCall as Call, TransactionResult } from '../core/index.js';
import type { Exchange } from './exchange.js';
import type { Place } from './key-call.js';
import { TransactionCall } from './transaction-call.js';

export type TransactionsDeps = { readonly exchange: Exchange; placeOf(bucket: string): Place };

/** Runs the calls one after the other. */
export async function sendTransactions(deps: TransactionsDeps, calls: readonly Call[]): Promise<void> {
  let needsFence = false;
  for (const call of calls) {
    if (call.isSettled) continue;
    call.needsFence ||= needsFence;
    try {
      call.succeed(await resultOf(deps, call));
    } catch (error) {
      needsFence ||= isRingraftError(error) && error.happened === 'unknown';
      call.fail(error as Error);
    }
  }
}

async function resultOf(deps: TransactionsDeps, call: Call): Promise<TransactionResult> {
  const apiCall = new TransactionCall(deps.placeOf(call.bucket), call.request, call.options);
  try {
    return await deps.exchange.run(apiCall, call);
  } catch (error) {
    const recall = apiCall.recallAfter(error);
    if (recall === undefined || call.isSettled) throw apiCall.explained(error);
    return deps.exchange.run(recall, call).catch((second: unknown) => {
      // A stored refusal is the outcome. After any other failure the first attempt may still have been committed.
      throw isRingraftError(second) && (second.mayRetry || ['DENIED', 'CLOSED'].includes(second.code)) ? error : second;
    });
  }
}
