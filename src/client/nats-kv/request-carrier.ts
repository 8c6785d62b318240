/**
 * Carries requests over the program's own connection, which offers only request-reply. A nats-server keeps sending
 * requests to the nodes behind a silent route until it drops that route, so in a partition only some copies arrive.
 *
 * Invariant: a write is sent more than once only with a session.
 */
import { type Clock, QueueDelayEstimator, type Random } from '../../base/index.js';
import {
  attemptTimeoutBackoff,
  maxResendSpanMs,
  OperationState,
  type Resendable,
  Resender,
  reachableForMs,
} from '../../protocol/calls/index.js';
import { isNoResponders } from './errors.js';

/** A request without a response for this long may be lost. */
const resendAfterMs = attemptTimeoutBackoff.delayMs(0);
/** The time between the later copies. It is short, because NATS chooses the node of each at random. */
const resendIntervalMs = 200;
/** After this many copies the interval grows, so that they do not overload a slow node. */
const maxQuickSends = 20;
/** Beyond this many unanswered requests, silence is more likely a node's queue than a loss, and copies would lengthen it. */
const maxUnqueuedRequests = 256;
/** The time allowed for each further request ahead. */
const queuedRequestMs = 2;

type RequestPlan = {
  /** Sends one copy, and gets the remaining time. */
  readonly send: (timeoutMs: number, isResent: boolean) => Promise<unknown>;
  readonly resolve: (response: unknown) => void;
  readonly reject: (error: unknown) => void;
  readonly timeoutMs: number;
  readonly timeoutFactor: number;
  readonly isTransientRefusal: ((response: never) => boolean) | undefined;
  readonly startedMs: number;
  readonly startedWallMs: number;
};

class CarriedRequest implements Resendable {
  slot = -1;
  state: OperationState = OperationState.Outgoing;
  dueMs = 0;
  /** The NATS client ends each copy at its timeout. This is set only with `refusal`. */
  deadlineMs = Number.POSITIVE_INFINITY;
  backOffs = 0;
  /** The copies that a node may have received. */
  sendCount = 0;
  responseCount = 0;
  /** Whether a round trip to the NATS server has shown that the last copy is not in a backlog. */
  isLinkChecked = false;
  /** The response that refused one copy, while the others may still succeed. */
  refusal: unknown;

  constructor(
    readonly plan: RequestPlan,
    readonly isRepeatable: boolean,
  ) {}

  backOffUntil(dueMs: number): void {
    this.state = OperationState.BackingOff;
    this.dueMs = dueMs;
    this.backOffs++;
  }
}

export class RequestCarrier {
  private readonly requests: Resender<CarriedRequest>;
  private lastResponseMs = Number.NEGATIVE_INFINITY;
  private readonly queueDelay = new QueueDelayEstimator();

  /** `flush` makes a round trip to the NATS server, behind all that is on the link in either direction. */
  constructor(
    private readonly clock: Clock,
    random: Random,
    private readonly flush: () => Promise<unknown> = async () => {},
  ) {
    this.requests = new Resender(
      { clock, random },
      {
        send: (request) => void this.sendCopy(request),
        isSilent: (request, nowMs) => this.isSilent(request, nowMs),
        onDeadline: (request) => this.settle(request).resolve(request.refusal),
      },
    );
  }

  /**
   * Resolves with the first response to any copy, and rejects if the first copy does. `timeoutFactor` is how many times
   * longer than a single-key request this one may take. In the first half of the timeout, a transient refusal does not
   * count as that response while another copy is unanswered.
   */
  send<T>(
    send: (timeoutMs: number, isResent: boolean) => Promise<T>,
    timeoutMs: number,
    isRepeatable: boolean,
    timeoutFactor = 1,
    isTransientRefusal?: (response: T) => boolean,
  ): Promise<T> {
    return new Promise<unknown>((resolve, reject) => {
      const [startedMs, startedWallMs] = [this.clock.nowMs(), this.clock.wallMs()];
      const plan = {
        send,
        resolve,
        reject,
        timeoutMs,
        timeoutFactor,
        isTransientRefusal,
        startedMs,
        startedWallMs,
      };
      const request = new CarriedRequest(plan, isRepeatable);
      this.requests.add(request);
      void this.sendCopy(request, startedMs);
    }) as Promise<T>;
  }

  private async sendCopy(request: CarriedRequest, sentMs = this.clock.nowMs()): Promise<void> {
    const { send, startedMs, timeoutMs, timeoutFactor, isTransientRefusal } = request.plan;
    const isFirst = request.sendCount++ === 0;
    request.state = OperationState.Sent;
    request.isLinkChecked = false;
    request.dueMs = sentMs + timeoutFactor * this.attemptTimeoutMs(request);
    try {
      const response = await send(Math.max(1, timeoutMs - (sentMs - startedMs)), !isFirst);
      this.lastResponseMs = this.clock.nowMs();
      if (isFirst) this.queueDelay.recordResponse(timeoutFactor, this.lastResponseMs - sentMs, this.lastResponseMs);
      const mayAwaitOtherCopies =
        ++request.responseCount < request.sendCount && this.lastResponseMs < startedMs + timeoutMs / 2;
      if (mayAwaitOtherCopies && isTransientRefusal?.(response as never)) {
        request.refusal = response;
        request.deadlineMs = startedMs + timeoutMs;
      } else this.settle(request).resolve(response);
    } catch (error) {
      if (isFirst || request.refusal !== undefined) this.onError(request, error);
    }
  }

  private attemptTimeoutMs({ sendCount, refusal }: CarriedRequest): number {
    if (refusal !== undefined) return attemptTimeoutBackoff.delayMs(sendCount - 2);
    if (sendCount === 1) return resendAfterMs + queuedRequestMs * Math.max(0, this.requests.size - maxUnqueuedRequests);
    return sendCount < maxQuickSends ? resendIntervalMs : attemptTimeoutBackoff.delayMs(sendCount - maxQuickSends);
  }

  /** Nodes that have just responded and are no longer subscribed have probably lost their nats-server, and are reconnecting. */
  private onError(request: CarriedRequest, error: unknown): void {
    const { startedMs, timeoutMs } = request.plan;
    const retryUntilMs = Math.min(this.lastResponseMs + reachableForMs, startedMs + timeoutMs / 2);
    if (isNoResponders(error) && request.sendCount === 1 && this.clock.nowMs() < retryUntilMs) {
      request.sendCount = 0;
      this.requests.backOff(request);
    } else if (request.refusal === undefined) this.settle(request).reject(error);
    else this.settle(request).resolve(request.refusal);
  }

  private isSilent(request: CarriedRequest, nowMs: number): boolean {
    const { startedMs, startedWallMs, timeoutMs, timeoutFactor } = request.plan;
    if (this.queueDelay.shouldPostponeResend(timeoutFactor, startedMs + timeoutFactor * resendAfterMs, nowMs))
      return false;
    request.dueMs = Number.POSITIVE_INFINITY;
    if (!request.isLinkChecked) {
      void this.checkLink(request, nowMs);
      return false;
    }
    return nowMs + 1 <= startedMs + timeoutMs && this.clock.wallMs() - startedWallMs <= maxResendSpanMs;
  }

  /** A copy would only queue behind a backlog. Once that has passed, the node still needs time to respond. */
  private async checkLink(request: CarriedRequest, startedMs: number): Promise<void> {
    await this.flush().catch(() => {});
    const nowMs = this.clock.nowMs();
    request.isLinkChecked = true;
    request.dueMs = nowMs - startedMs < resendIntervalMs ? nowMs : nowMs + request.plan.timeoutFactor * resendAfterMs;
  }

  private settle(request: CarriedRequest): RequestPlan {
    if (this.requests.has(request)) this.requests.remove(request);
    // Nothing closes a carrier.
    if (this.requests.size === 0) this.requests.cancelSweep();
    request.state = OperationState.Settled;
    return request.plan;
  }
}
