/**
 * Turns the transactions that the scheduler dispatches into requests. Those that wait for each other go as an ordered
 * batch, and the others may share a streamed one.
 */
import { isRingraftError, type Random } from '../../../base/index.js';
import { isIdOfCall, referencedKeys, type TransactionCall } from '../../../protocol/calls/index.js';
import { bucketNamePattern, scopeOfKeys, type TransactionScope } from '../../../protocol/wire/index.js';
import { ClientSessions } from '../../core/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import type { AutoBatcherDeps } from '../keys/auto-batcher.js';
import { knowsLoginPrefixes, learnLoginPrefixes } from './login-prefixes.js';
import { SharedTransactions } from './shared-transactions.js';
import { TransactionBatcher } from './transaction-batcher.js';
import { type PendingTransaction, TransactionApiCall } from './transaction-call.js';

export class TransactionSender {
  readonly sharedTransactions: SharedTransactions;
  /** They serve all buckets. */
  private readonly sessions: ClientSessions;

  constructor(
    private readonly deps: AutoBatcherDeps,
    random: Random,
    private readonly targetOf: (bucket: string) => ApiBucketTarget,
  ) {
    this.sharedTransactions = new SharedTransactions(deps);
    this.sessions = new ClientSessions(random);
  }

  /** The transactions take effect in order. */
  send(calls: readonly TransactionCall[]): void {
    if (calls.some((call) => this.scopeToLearnFor(call) !== undefined)) void this.learnAndSend(calls);
    else this.sendNow(calls);
  }

  /** The scope of the call's keys, if its request id needs the login's prefixes there and they are not known yet. */
  private scopeToLearnFor({ options, request, bucket, isSettled }: TransactionCall): TransactionScope | undefined {
    if (isSettled || !isIdOfCall(options.requestId, request, bucket)) return undefined;
    const scope = scopeOfKeys(referencedKeys(request, bucket));
    // `open` refuses an invalid name.
    if (![{ bucket }, ...scope].every((part) => bucketNamePattern.test(part.bucket))) return undefined;
    return knowsLoginPrefixes(this.targetOf(bucket), scope) ? undefined : scope;
  }

  private async learnAndSend(calls: readonly TransactionCall[]): Promise<void> {
    for (const call of calls) {
      try {
        const scope = this.scopeToLearnFor(call);
        if (scope !== undefined) await learnLoginPrefixes(this.deps.exchange, this.targetOf(call.bucket), scope, call);
      } catch (error) {
        call.fail(error as Error);
      }
    }
    // A reconnect meanwhile has discarded what was learned.
    this.send(calls);
  }

  private sendNow(calls: readonly TransactionCall[]): void {
    const { deps } = this;
    const requests: PendingTransaction[] = [];
    for (const call of calls) {
      try {
        if (!call.isSettled) requests.push(this.open(call));
      } catch (error) {
        call.fail(error as Error);
      }
    }
    const batcher = requests.length > 1 ? new TransactionBatcher(deps, requests) : this.sharedTransactions;
    for (const pending of requests) {
      pending.sendThrough(batcher);
      deps.exchange.send(pending);
    }
  }

  private open(call: TransactionCall): PendingTransaction {
    const apiCall = new TransactionApiCall(this.targetOf(call.bucket), call.request, call.options);
    const succeed = call.succeed.bind(call);
    const fail = (error: Error): void =>
      void this.outcomeAfter(error, apiCall, call).then(succeed, (finalError: Error) => call.fail(finalError));
    const pending = this.deps.exchange.open(apiCall, call, { succeed, fail });
    apiCall.isResent = () => pending.happened === 'unknown';
    if (call.options.requestId === undefined && !call.request.receipt)
      pending.joinSession(this.sessions.withCapacityFor(1));
    return pending as PendingTransaction;
  }

  /** Rejects with the transaction's final error, unless another attempt under its request id has committed. */
  private async outcomeAfter(error: Error, apiCall: TransactionApiCall, call: TransactionCall) {
    const { exchange } = this.deps;
    const { target } = apiCall;
    const scope = apiCall.earlierScopeIn(error);
    if (scope === undefined) {
      const isDeniedByNats = isRingraftError(error, 'DENIED') && error.fields.subject !== undefined;
      // A reload of NATS may change the login's prefixes.
      if (isDeniedByNats && isIdOfCall(call.options.requestId, call.request, call.bucket)) target.requestForms.reset();
      throw apiCall.withAdvice(error);
    }
    try {
      await learnLoginPrefixes(exchange, target, scope, call);
      return await exchange.requestForCall(apiCall.outcomeQueryIn(scope), call);
    } catch (queryError) {
      // A stored refusal is the outcome. After any other failure the first attempt may still have been committed.
      throw isRingraftError(queryError) && (queryError.mayRetry || ['DENIED', 'CLOSED'].includes(queryError.code))
        ? error
        : queryError;
    }
  }
}
