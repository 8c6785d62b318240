/**
 * Runs the transactions of a direct client or of a node's gateway, and settles their calls.
 *
 * Invariants:
 * 1. Calls with one request id, or one sequence of a session, run one after the other, so that a resent request does not compete with its first copy.
 * 2. An error has `happened: 'no'` only if neither this call nor such an earlier one may commit.
 */
import { bytesToMapKey, type Clock, type Happened, isRingraftError, RingraftError } from '../../base/index.js';
import {
  firstKeyOf,
  forwardedOption,
  InFlightList,
  type InFlightListItem,
  type TransactionCall,
} from '../../protocol/calls/index.js';
import { CallScope, cancelledError } from '../call-scope.js';
import { TransactionExecution } from './execution.js';
import { ForwardedBatch } from './forwarded-batch.js';
import type { CallOrdering } from './steps.js';
import { TransactionBatch, type TransactionBatchMember } from './transaction-batch.js';
import type { TransactionRunner } from './transaction-runner.js';

export type TransactionCallsDeps = {
  readonly clock: Clock;
  readonly transactionRunner: TransactionRunner;
  readonly callOrdering: CallOrdering;
};

type RequestExecution = {
  readonly execution: TransactionExecution;
  readonly ended: Promise<unknown>;
  readonly earlierCount: number;
};

/** A client resends no more often within an ordinary timeout. Further copies count as load, so that their number is bounded. */
const maxMergedCopies = 8;

/** A request id is stored with one key, so the same id with another key is another request. */
function idempotencyKeyOf({ bucket, request, options, session }: TransactionCall): string | undefined {
  if (options.requestId === undefined) return session && `${bytesToMapKey(session.clientId)}${session.sequence}`;
  const firstKey = firstKeyOf(request, bucket);
  return firstKey && JSON.stringify([options.requestId, firstKey.bucket, bytesToMapKey(firstKey.key)]);
}

function withActualHappened(error: unknown, { scope, isDecided }: TransactionExecution): Error {
  if (isDecided || !isRingraftError(error) || error.happened !== 'no') return error as Error;
  // A session that has forgotten the outcome may have got it through another node.
  if (scope.happened === 'no' && error.code !== 'SESSION_EXPIRED') return error;
  return new RingraftError(error.code, error.message, { happened: 'unknown', fields: error.fields, cause: error });
}

const closedError = (happened: Happened): RingraftError =>
  new RingraftError('CLOSED', 'the client was closed', { happened });

export class TransactionCalls {
  private readonly runningCalls = new InFlightList<InFlightListItem & { readonly call: TransactionCall }>();
  /** The latest call of each request. Its `ended` includes the calls before it. */
  private readonly executionsByRequest = new Map<string, RequestExecution>();
  private isClosed = false;

  constructor(private readonly deps: TransactionCallsDeps) {}

  run(calls: readonly TransactionCall[]): void {
    const { clock, callOrdering } = this.deps;
    const batch = calls.length > 1 ? new TransactionBatch(clock, callOrdering) : undefined;
    const forwardedBatch = batch && calls[0]?.options[forwardedOption] && new ForwardedBatch(clock);
    for (const call of calls) {
      if (this.isClosed) call.fail(closedError('no'));
      if (call.isSettled) continue;
      const execution = new TransactionExecution(clock, new CallScope(), (step) =>
        callOrdering.addCallOrder(step, call),
      );
      const member = batch?.add(call, execution);
      const onEnded = member && forwardedBatch?.add(member);
      const running = { slot: -1, call };
      this.runningCalls.add(running);
      this.start(call, execution, member, (error) => {
        if (!this.runningCalls.has(running)) return;
        this.runningCalls.remove(running);
        member?.end(error);
        onEnded?.(execution.isDecided);
      });
    }
  }

  /** Fails the running calls. Their locks are released in the background. */
  close(): void {
    this.isClosed = true;
    // Failing a call can end others, and those that were made first are failed first.
    for (const running of this.runningCalls.all.toSorted((a, b) => a.call.sequence - b.call.sequence)) {
      const { call } = running;
      if (this.runningCalls.has(running)) call.fail(closedError(call.transportHandle?.cancel() ?? 'no'));
    }
  }

  private start(
    call: TransactionCall,
    execution: TransactionExecution,
    member: TransactionBatchMember | undefined,
    end: (error?: Error) => void,
  ): void {
    const requestName = idempotencyKeyOf(call);
    const earlierExecution = requestName === undefined ? undefined : this.executionsByRequest.get(requestName);
    execution.mayBeRepeatedRequest = earlierExecution !== undefined || call.options[forwardedOption]?.isResent === true;
    call.transportHandle = {
      cancel() {
        const happened = execution.scope.cancel();
        end(cancelledError(happened));
        return happened;
      },
    };
    const run = async (): Promise<void> => {
      try {
        if (earlierExecution !== undefined) await this.waitForEarlierExecution(earlierExecution, call, execution);
        if (member !== undefined) await member.waitUntilNearFront();
        const result = await this.deps.transactionRunner.run(call, execution, member);
        end();
        call.succeed(result);
      } catch (cause) {
        const error = withActualHappened(cause, execution);
        end(error);
        call.fail(error);
      }
      if (earlierExecution !== undefined) await earlierExecution.ended;
      if (requestName !== undefined && this.executionsByRequest.get(requestName)?.execution === execution)
        this.executionsByRequest.delete(requestName);
    };
    const ended = run();
    const earlierCount = earlierExecution === undefined ? 0 : earlierExecution.earlierCount + 1;
    if (requestName !== undefined) this.executionsByRequest.set(requestName, { execution, ended, earlierCount });
  }

  private async waitForEarlierExecution(
    earlierExecution: RequestExecution,
    call: TransactionCall,
    execution: TransactionExecution,
  ): Promise<void> {
    execution.scope.happened = 'unknown';
    const isMerged = earlierExecution.earlierCount < maxMergedCopies;
    if (isMerged) call.onMergeChange?.(true);
    if (!(await execution.waitFor(earlierExecution.ended, call.deadlineMs - this.deps.clock.nowMs()))) {
      throw new RingraftError(
        'TIMEOUT',
        'an earlier transaction with this request id is still running; send it again later with the same id to learn the outcome',
      );
    }
    if (isMerged && !call.isSettled) call.onMergeChange?.(false);
    execution.scope.happened = earlierExecution.execution.scope.happened;
  }
}
