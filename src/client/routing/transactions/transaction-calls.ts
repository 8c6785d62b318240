/** Runs the transactions that the client's core dispatches. */
import type { TransactionCall } from '../../core/index.js';
import type { Transactions } from './transactions.js';

export type TransactionCallsDeps = { readonly transactions: Transactions; readonly checkOpen: () => void };

export class TransactionCalls {
  constructor(private readonly deps: TransactionCallsDeps) {}

  /** Runs the calls one after the other. Never rejects. */
  async run(calls: readonly TransactionCall[]): Promise<void> {
    const { transactions, checkOpen } = this.deps;
    for (const call of calls) {
      if (call.isSettled) continue;
      call.attempt = { cancel: () => 'unknown' };
      try {
        checkOpen();
        call.succeed(await transactions.run(call.bucket, call.request, call.options, call.maxJsonBytes, call.allowed));
      } catch (error) {
        call.fail(error as Error);
      }
    }
  }
}
