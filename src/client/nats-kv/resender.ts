/**
 * Resends a request while it has no response. A nats-server keeps sending requests to the nodes behind a silent route
 * until it drops that route, so in a partition only some copies arrive.
 *
 * Invariant: a write is sent more than once only with a request id. An id costs the shard a record, so writes get one
 * only after a request has gone unanswered.
 */
import { type Clock, QueueDelayEstimator, type Random, randomId, type Timer } from '../../base/index.js';
import { errorOf } from './errors.js';

/** A request without a response for this long may be lost. */
const resendAfterMs = 400;
/** The time between the later copies. */
const resendIntervalMs = 200;
/** The maximum number of copies of one request, including the first, so that they do not overload a slow node. */
const maxSends = 20;
/**
 * For this long after a request went unanswered, writes get a request id. nats-server drops a silent route after six
 * minutes by default.
 */
const expectLossPeriodMs = 400_000;
/** Beyond this many unanswered requests, silence is more likely a node's queue than a loss, and copies would lengthen it. */
const maxUnqueuedRequests = 256;
/** The time allowed for each further request ahead. */
const queuedRequestMs = 2;

/** A write that cannot be resent gets at least this long, or a third of its timeout if that is less. */
const minWriteWaitMs = 2000;

/** A write that later calls on its key may wait for. */
export type BlockingWrite = {
  isBlocking(): boolean;
  /** Resolves once a later write, which changes nothing, has passed through the log of the key's shard. */
  probe(): Promise<unknown>;
};

const lostWriteError = (): Error =>
  errorOf({
    code: 'TIMEOUT',
    message:
      'no response to a write, although its shard accepts writes, and later calls on the key are waiting; read the key before you write it again',
    happened: 'unknown',
  });

export class Resender {
  private expectLossUntilMs = Number.NEGATIVE_INFINITY;
  private pendingRequestCount = 0;
  private readonly queueDelayEstimator = new QueueDelayEstimator();

  /** `flush` makes a round trip to the NATS server, behind all that is on the link in either direction. */
  constructor(
    private readonly clock: Clock,
    private readonly random: Random,
    private readonly flush: () => Promise<unknown> = async () => {},
  ) {}

  /** Whether a request went unanswered recently. */
  get expectsLoss(): boolean {
    return this.clock.nowMs() < this.expectLossUntilMs;
  }

  /** A new request id, or undefined if no request was lost recently. */
  newRequestIdIfLossExpected(): string | undefined {
    if (!this.expectsLoss) return undefined;
    return Buffer.concat([randomId(this.random), randomId(this.random)]).toString('hex');
  }

  /**
   * Resolves with the first response to any copy, and rejects if the first copy does. `send` gets the remaining time.
   * `timeoutFactor` is how many times longer than a single-key request this one may take. If `write` cannot be
   * resent, it is given up early when it blocks later calls and a later write to its shard has got a response.
   */
  send<T>(
    send: (timeoutMs: number) => Promise<T>,
    timeoutMs: number,
    isRepeatable: boolean,
    timeoutFactor = 1,
    write?: BlockingWrite,
  ): Promise<T> {
    const { clock } = this;
    const sentMs = clock.nowMs();
    const deadlineMs = sentMs + timeoutMs;
    const queuedMs = queuedRequestMs * Math.max(0, this.pendingRequestCount++ - maxUnqueuedRequests);
    let timer: Timer | undefined;
    let hasEnded = false;
    const response = new Promise<T>((resolve, reject) => {
      const onSilence = (sendCount: number): void => {
        if (
          this.queueDelayEstimator.shouldPostponeResend(
            timeoutFactor,
            sentMs + timeoutFactor * resendAfterMs,
            clock.nowMs(),
          )
        ) {
          timer = clock.after(resendIntervalMs, () => onSilence(sendCount));
          return;
        }
        // A copy would only queue behind a backlog. Once that has passed, the node still needs time to respond.
        const flushedAtMs = clock.nowMs();
        const onFlushed = (): void => {
          if (hasEnded) return;
          if (clock.nowMs() - flushedAtMs < resendIntervalMs) resend(sendCount);
          else timer = clock.after(timeoutFactor * resendAfterMs, () => resend(sendCount));
        };
        this.flush().then(onFlushed, onFlushed);
      };
      const resend = (sendCount: number): void => {
        const remainingMs = Math.floor(deadlineMs - clock.nowMs());
        if (timeoutFactor === 1) this.expectLossUntilMs = clock.nowMs() + expectLossPeriodMs;
        if (!isRepeatable && write !== undefined) giveUpIfLost(write);
        if (!isRepeatable || sendCount >= maxSends || remainingMs < 1) return;
        send(remainingMs).then(resolve, () => {});
        timer = clock.after(timeoutFactor * resendIntervalMs, () => onSilence(sendCount + 1));
      };
      const giveUpIfLost = (unansweredWrite: BlockingWrite): void => {
        const schedule = (delayMs: number, action: () => void): void => {
          if (!hasEnded) timer = clock.after(delayMs, action);
        };
        const checkLater = (): void => schedule(resendIntervalMs, () => giveUpIfLost(unansweredWrite));
        const nowMs = clock.nowMs();
        // A node that has waited for the same election or backlog as the probe needs time to finish the write.
        const onResponse = (): void => schedule(resendAfterMs + clock.nowMs() - nowMs, () => reject(lostWriteError()));
        if (nowMs - sentMs < Math.min(minWriteWaitMs, timeoutMs / 3) || !unansweredWrite.isBlocking()) checkLater();
        else unansweredWrite.probe().then(onResponse, checkLater);
      };
      send(timeoutMs).then((firstResponse) => {
        const nowMs = clock.nowMs();
        this.queueDelayEstimator.recordResponse(timeoutFactor, nowMs - sentMs, nowMs);
        resolve(firstResponse);
      }, reject);
      timer = clock.after(timeoutFactor * (resendAfterMs + queuedMs), () => onSilence(1));
    });
    return response.finally(() => {
      hasEnded = true;
      this.pendingRequestCount--;
      timer?.cancel();
    });
  }
}
