/**
 * One request to the manager, with its retries.
 *
 * Invariants:
 * 1. An attempt stays open when the next one is sent, so the late response of a slow manager counts.
 * 2. All attempts of an admin command on a bucket have the same id. A manager that finds the id in its history repeats
 *    the first response.
 * 3. An admin command is reported as not having happened only if every attempt was refused.
 */
import { type Clock, isRingraftError, RingraftError } from '../../base/index.js';
import { abortedError, abortSignalOf, isUnserved } from '../../protocol/calls/index.js';
import { type Inbox, isNoResponders } from '../../protocol/transport/index.js';
import { type ManagerAnswer, type ManagerRequest, managerEntryOf, managerSubject } from '../../protocol/wire/index.js';
import { parseResponse } from '../cluster-map/map-source.js';

/** Time without a response after which the request is repeated. */
const resendAfterMs = 2000;
/** Pause before a request that found no manager is repeated. */
const noManagerRetryDelayMs = 100;
const maxAttemptMs = 60_000;

export type ManagerCallDeps = {
  readonly cluster: string;
  readonly inbox: Inbox;
  readonly clock: Clock;
  readonly newCommandId: () => string;
};

type ManagerAttemptOutcome = { readonly answer: ManagerAnswer } | { readonly error: unknown };

const isQuery = ({ op }: ManagerRequest): boolean => managerEntryOf(op)?.isQuery === true;

const isNoManagerError = (error: RingraftError): boolean =>
  isNoResponders(error) || error.code === 'NOT_LEADER' || error.code === 'NO_LEADER';

export class ManagerCall {
  private readonly request: ManagerRequest;
  private readonly signal: AbortSignal | undefined;
  private readonly orderId: string | undefined;
  private readonly outcomes: ManagerAttemptOutcome[] = [];
  private onOutcome: () => void = () => {};
  /** The number of attempts whose outcome has not been processed yet. */
  private openAttemptCount = 0;
  /** Whether an attempt has ended with an unknown outcome. */
  private isUncertain = false;
  /** The manager's refusal, held back while other attempts are open: one of them may have succeeded and caused it. */
  private refusal: RingraftError | undefined;
  private nextAttemptDueMs = 0;

  constructor(
    private readonly deps: ManagerCallDeps,
    request: ManagerRequest,
  ) {
    // Every attempt encodes the request again, and the caller may have changed it by then.
    this.request = JSON.parse(JSON.stringify({ ...request }));
    this.signal = abortSignalOf(request);
    this.orderId = managerEntryOf(request.op)?.acceptsOrderId ? deps.newCommandId() : undefined;
  }

  async run(timeoutMs: number): Promise<ManagerAnswer> {
    const { clock, inbox } = this.deps;
    const deadlineMs = clock.nowMs() + timeoutMs;
    for (;;) {
      const outcome = this.outcomes.shift();
      if (outcome !== undefined) {
        this.openAttemptCount--;
        if ('answer' in outcome) return outcome.answer;
        this.onAttemptError(outcome.error);
        continue;
      }
      if (this.signal?.aborted) throw this.withOutcomeUncertainty(abortedError(this.signal, 'no'));
      const nowMs = clock.nowMs();
      const isDue = nowMs >= Math.min(this.nextAttemptDueMs, deadlineMs);
      if (this.refusal !== undefined && (isDue || this.openAttemptCount === 0))
        throw this.withOutcomeUncertainty(this.refusal);
      if (nowMs >= deadlineMs) throw this.deadlineError(timeoutMs);
      if (isUnserved({ deadlineMs, timeoutMs }, nowMs)) void inbox.placer?.review();
      if (isDue) this.send(deadlineMs - nowMs);
      await this.waitForNextOutcome(Math.min(this.nextAttemptDueMs, deadlineMs) - nowMs);
    }
  }

  private send(remainingMs: number): void {
    const { cluster, inbox, clock } = this.deps;
    const { request, orderId } = this;
    const payload = Buffer.from(JSON.stringify({ orderId, ...request }));
    const recordOutcome = (outcome: ManagerAttemptOutcome): void => {
      this.outcomes.push(outcome);
      this.onOutcome();
    };
    this.openAttemptCount++;
    this.nextAttemptDueMs = clock.nowMs() + resendAfterMs;
    inbox
      .request(inbox.route(managerSubject(cluster)), payload, Math.min(remainingMs, maxAttemptMs), !isQuery(request))
      .then((message) => parseResponse<ManagerAnswer>(message))
      .then(
        (response) => recordOutcome({ answer: response }),
        (error: unknown) => recordOutcome({ error }),
      );
  }

  private waitForNextOutcome(maxMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.deps.clock.after(maxMs, resolve);
      this.onOutcome = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  private onAttemptError(error: unknown): void {
    if (!isRingraftError(error)) throw error;
    const nowMs = this.deps.clock.nowMs();
    const isUncertain = error.happened === 'unknown' || error.code === 'TIMEOUT';
    this.isUncertain ||= isUncertain;
    if (error.code === 'CLOSED') throw this.withOutcomeUncertainty(error);
    if (isUncertain || isNoManagerError(error))
      this.nextAttemptDueMs = Math.min(this.nextAttemptDueMs, nowMs + noManagerRetryDelayMs);
    else if (isQuery(this.request)) throw error;
    else {
      this.refusal ??= error;
      // Wait for the open attempts: their responses may be as far apart as the attempts were.
      this.nextAttemptDueMs = nowMs + 2 * resendAfterMs;
    }
  }

  private get mayHaveHappened(): boolean {
    return !isQuery(this.request) && (this.isUncertain || this.openAttemptCount > 0);
  }

  private withOutcomeUncertainty(refusal: RingraftError): RingraftError {
    if (!this.mayHaveHappened) return refusal;
    return new RingraftError(refusal.code, refusal.message, { happened: 'unknown', cause: refusal });
  }

  private deadlineError(timeoutMs: number): RingraftError {
    const { cluster } = this.deps;
    if (!this.mayHaveHappened) {
      return new RingraftError(
        'NO_LEADER',
        `cluster ${cluster} has no manager at the moment, because its system shard has no leader; \`kvctl status\` shows which nodes are missing`,
      );
    }
    const message = `the manager of cluster ${cluster} did not respond within ${timeoutMs} ms`;
    return new RingraftError('TIMEOUT', message, { happened: 'unknown' });
  }
}
