/**
 * Runs the transactions that the client's core dispatches, and settles their calls.
 *
 * Invariants:
 * 1. Calls with one request id run one after the other, so that a resent request does not compete with its first copy.
 * 2. An error has `happened: 'no'` only if neither this call nor such an earlier one may commit.
 */
import { type Clock, type Happened, isRingraftError, mapKey, RingraftError } from '../../../base/index.js';
import { forwarded, type TransactionCall, toBytes } from '../../core/index.js';
import type { CallOrdering } from '../call-order.js';
import { CallScope, cancelledError } from '../call-scope.js';
import { Execution } from './execution.js';
import { ForwardedBatch } from './forwarded-batch.js';
import { type BatchMember, TransactionBatch } from './transaction-batch.js';
import type { Transactions } from './transactions.js';

export type TransactionCallsDeps = {
  readonly clock: Clock;
  readonly transactions: Transactions;
  readonly order: CallOrdering;
};

type Copy = { readonly execution: Execution; readonly ended: Promise<unknown> };

/** A request id is stored with one key, so the same id with another key is another request. */
function requestNameOf({ bucket, request, options }: TransactionCall): string | undefined {
  if (options.requestId === undefined) return undefined;
  const all = [...(request.do ?? []), ...(request.else ?? [])];
  const home = request.receipt ?? all.find(({ op }) => op !== 'get') ?? all[0] ?? request.if?.[0];
  return home && JSON.stringify([options.requestId, home.bucket ?? bucket, mapKey(toBytes(home.key, 'key'))]);
}

function withTrueHappened(error: unknown, { scope, isDecided }: Execution): Error {
  if (isDecided || scope.happened === 'no' || !isRingraftError(error) || error.happened !== 'no') return error as Error;
  return new RingraftError(error.code, error.message, { happened: 'unknown', fields: error.fields, cause: error });
}

const closedError = (happened: Happened): RingraftError =>
  new RingraftError('CLOSED', 'the client was closed', { happened });

export class TransactionCalls {
  private readonly running = new Set<TransactionCall>();
  /** The latest call of each request. Its `ended` includes the calls before it. */
  private readonly copies = new Map<string, Copy>();
  private isClosed = false;

  constructor(private readonly deps: TransactionCallsDeps) {}

  run(calls: readonly TransactionCall[]): void {
    const { clock, order } = this.deps;
    const batch = calls.length > 1 ? new TransactionBatch(clock, order) : undefined;
    const request = batch && calls[0]?.options[forwarded] && new ForwardedBatch(clock);
    for (const call of calls) {
      if (this.isClosed) call.fail(closedError('no'));
      if (call.isSettled) continue;
      const execution = new Execution(clock, new CallScope(), (step) => order.stamp(step, call));
      const member = batch?.add(call, execution);
      const onEnded = member && request?.add(member);
      this.start(call, execution, member, (error) => {
        if (!this.running.delete(call)) return;
        member?.end(error);
        onEnded?.(execution.isDecided);
      });
    }
  }

  /** Fails the running calls. Their locks are released in the background. */
  close(): void {
    this.isClosed = true;
    for (const call of this.running) call.fail(closedError(call.attempt?.cancel() ?? 'no'));
  }

  private start(
    call: TransactionCall,
    execution: Execution,
    member: BatchMember | undefined,
    end: (error?: Error) => void,
  ): void {
    const name = requestNameOf(call);
    const earlier = name === undefined ? undefined : this.copies.get(name);
    this.running.add(call);
    execution.isRepeat = earlier !== undefined || call.options[forwarded]?.isResent === true;
    call.attempt = {
      cancel() {
        const happened = execution.scope.cancel();
        end(cancelledError(happened));
        return happened;
      },
    };
    const run = async (): Promise<void> => {
      try {
        if (earlier !== undefined) await this.waitForCopy(earlier, call, execution);
        if (member !== undefined) await member.untilNearFront();
        const result = await this.deps.transactions.run(call, execution, member);
        end();
        call.succeed(result);
      } catch (cause) {
        const error = withTrueHappened(cause, execution);
        end(error);
        call.fail(error);
      }
      if (earlier !== undefined) await earlier.ended;
      if (name !== undefined && this.copies.get(name)?.execution === execution) this.copies.delete(name);
    };
    const ended = run();
    if (name !== undefined) this.copies.set(name, { execution, ended });
  }

  private async waitForCopy(earlier: Copy, call: TransactionCall, execution: Execution): Promise<void> {
    execution.scope.happened = 'unknown';
    if (!(await execution.waitFor(earlier.ended, call.deadlineMs - this.deps.clock.nowMs()))) {
      throw new RingraftError(
        'TIMEOUT',
        'an earlier transaction with this request id is still running; send it again later with the same id to learn the outcome',
      );
    }
    execution.scope.happened = earlier.execution.scope.happened;
  }
}
