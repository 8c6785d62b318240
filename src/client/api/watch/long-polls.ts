/**
 * Long polls: requests that a node answers only when something has happened, which may take half a minute. NATS does not
 * report that a node has died with such a request, so nodes send heartbeats. A request whose node is silent is sent
 * again to a live node.
 *
 * Invariants:
 * 1. A request is settled exactly once, by the first response to any of its attempts.
 * 2. An attempt counts in its cohort until its response arrives, even if the request is already settled, because its
 *    node still counts it.
 * 3. Callers that share a request each get their own copy of the response, and abort independently.
 * 4. When a request is settled, its unanswered attempts are cancelled at the nodes. The exception is a stream, which goes
 *    on as the attempt of the request for the next page, as if that had been sent already.
 * 5. A pushed page is used only if all earlier ones of its stream have arrived.
 */
import { append, type Clock, RingraftError, type Timer } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import { ackedStreamName } from '../../../protocol/transport/index.js';
import {
  cancelIdHeader,
  errorHeaders,
  maxPermissionAgeMs,
  parseStreamPosition,
  StreamReceiver,
  streamHeader,
  streamProbe,
} from '../../../protocol/wire/index.js';
import { cancelIdOf, sendCancellation } from '../cancellation.js';
import { LongPollCohort } from './cohort.js';
import { LiveNodes, type LiveNodesDeps } from './live-nodes.js';
import {
  isCurrentAttempt,
  type LongPollAttempt,
  type LongPollCall,
  type LongPollCaller,
  type LongPollOptions,
  type LongPollRequest,
  newLongPollRequest,
} from './long-poll-state.js';
import { maxPageAgeMs, PushedPages } from './pushed-pages.js';

const tickIntervalMs = 200;
/**
 * Timeouts are aligned to multiples of this interval, one to two intervals ahead. So the requests of one process end
 * together, and their successors form one cohort, which needs only one heartbeat per node.
 */
const timeoutAlignmentMs = maxPermissionAgeMs / 2;
/** How late a response may be after its timeout. */
const lateResponseGraceMs = 5000;
/** The timeout when requests get lost and no heartbeat has ever arrived. */
const noHeartbeatTimeoutMs = 5000;
/** Replaces `noHeartbeatTimeoutMs` in a client with replicas, whose `isCurrent` must turn false within 3 s. */
const localReplicaPollTimeoutMs = 2000;
const maxReplicaSilenceMs = 2700;
const maxLossesWithoutHeartbeat = 2;
/** A node sends at least two heartbeats before a response that takes this long. */
const heartbeatExpectedAfterMs = 1200;
/**
 * The timeout of a request that tests whether a node is in contact with the shards' leaders. A node without contact
 * says so before this timeout.
 */
export const leaderContactProbeMs = 1000;
const heartbeatTokenPrefix = 'b';

export class LongPolls {
  private readonly inbox: string;
  private readonly subscription: BusSubscription;
  private readonly attempts = new Map<number, LongPollAttempt>();
  private readonly requests = new Set<LongPollRequest>();
  /** The requests that a caller may join, by sharing key. */
  private readonly sharedRequests = new Map<string, LongPollRequest>();
  private readonly pushedPages: PushedPages;
  readonly nodes: LiveNodes;
  private readonly cohorts = new Map<string, LongPollCohort<LongPollAttempt>>();
  private newestCohort: LongPollCohort<LongPollAttempt> | undefined;
  private lastAttemptId = 0;
  private lastRequestId = 0;
  private lastCohortId = 0;
  private timer: Timer | undefined;
  private hasSeenHeartbeat = false;
  private lossesWithoutHeartbeat = 0;
  /**
   * Whether heartbeats cannot reach this client although responses do, as between NATS accounts. It is set when a slow
   * response arrives and no heartbeat ever has.
   */
  private areHeartbeatsBlocked = false;
  /** Set once the client has opened a local replica. */
  hasLocalReplicas = false;
  isClosed = false;

  private readonly bus: Bus;
  private readonly clock: Clock;
  private readonly binding: LiveNodesDeps['binding'];

  constructor(deps: LiveNodesDeps, onConnected: () => void) {
    const { bus, clock } = deps;
    this.bus = bus;
    this.clock = clock;
    this.binding = deps.binding;
    this.nodes = new LiveNodes(deps);
    this.pushedPages = new PushedPages(clock);
    this.inbox = bus.newInbox();
    const subject = `${this.inbox}.*`;
    bus.onError((lane, error) => {
      if (lane !== 'client' || error.code !== 'DENIED' || this.isClosed) return;
      if (error.fields.subject === subject) this.failAll(error);
      else this.onDenied(error);
    });
    bus.onConnectionChange((lane, isConnected) => {
      if (lane !== 'client' || !isConnected || this.isClosed) return;
      onConnected();
      this.nodes.reset();
      this.pushedPages.resetProbes();
      // Responses may have been lost with the old connection.
      this.cohorts.clear();
      this.newestCohort = undefined;
      for (const { request } of this.attempts.values()) if (request.isSettled) this.cancelOpenAttempts(request);
      for (const request of [...this.requests]) {
        if (request.attempt !== undefined) this.markLost(request);
        this.send(request);
      }
    });
    this.subscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  /**
   * Rejects with the error in the response, with UNREACHABLE if there are no responders, with CLOSED after `close`, and
   * with the signal's reason if it is aborted.
   */
  request<T>(apiCall: LongPollCall<T>, signal: AbortSignal, options: LongPollOptions = {}): Promise<T> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      if (this.isClosed) throw closedError();
      // NATS denies this user the reply subscription: `inboxPrefix` is missing or belongs to another user.
      const { refusal } = this.subscription;
      if (refusal !== undefined) throw refusal;
      const { sharingKey, onLost } = options;
      const page = sharingKey === undefined ? undefined : this.pushedPages.find(sharingKey);
      if (page !== undefined) return resolve(apiCall.parseResponse(copyMessage(page)));
      const existingRequest = sharingKey === undefined ? undefined : this.sharedRequests.get(sharingKey);
      const request =
        existingRequest ?? newLongPollRequest(apiCall, options, `${cancelIdOf(this.inbox)}-${++this.lastRequestId}`);
      const handleEvent = (): void => {
        request.callers.delete(caller);
        if (request.callers.size === 0) this.settleAndTakeCallers(request);
        reject(signal.reason);
      };
      const caller: LongPollCaller = {
        apiCall,
        signal,
        onLost,
        resolve: resolve as LongPollCaller['resolve'],
        reject,
        handleEvent,
      };
      request.callers.add(caller);
      signal.addEventListener('abort', caller);
      if (existingRequest !== undefined) return;
      if (sharingKey !== undefined) this.sharedRequests.set(sharingKey, request);
      this.requests.add(request);
      this.send(request);
      this.scheduleTick();
    });
  }

  /** `parsedResult` is a result that was read from a copy of the response. The response itself is then kept, too. */
  private succeed(request: LongPollRequest, message: BusMessage, parsedResult?: unknown): void {
    const isShared = request.callers.size > 1 || parsedResult !== undefined;
    let spareResult = parsedResult;
    for (const { apiCall, resolve, reject } of this.settleAndTakeCallers(request)) {
      try {
        resolve(spareResult ?? apiCall.parseResponse(isShared ? copyMessage(message) : message));
      } catch (error) {
        reject(error);
      }
      spareResult = undefined;
    }
  }

  /** Settles the request with a page that is not the stream's last, and opens the request for the next page. */
  private onPushedPage(attempt: LongPollAttempt, message: BusMessage): void {
    const { request } = attempt;
    const { apiCall, options } = request;
    let page: unknown;
    try {
      page = apiCall.parseResponse(copyMessage(message));
    } catch (error) {
      this.fail(request, error as Error);
      return;
    }
    const nextCall = apiCall.nextCall?.(page);
    const { sharingKey } = options;
    if (nextCall !== undefined && sharingKey !== undefined && nextCall.sharingKey !== sharingKey) {
      this.pushedPages.add(sharingKey, message);
      this.continueStream(attempt, nextCall);
    }
    this.succeed(request, message, page);
  }

  /** Moves the attempt to the request for the next page. If it stays, it is cancelled with its request. */
  private continueStream(
    attempt: LongPollAttempt,
    nextCall: LongPollCall<unknown> & { readonly sharingKey: string },
  ): void {
    const { request } = attempt;
    const { sharingKey } = nextCall;
    const isSoleAttempt = request.attempt === attempt && request.openAttemptCount === 1 && !request.isLost;
    // Equal watchers that have come to the same token go on with one stream.
    if (!isSoleAttempt || this.sharedRequests.has(sharingKey)) return;
    const nextRequest = newLongPollRequest(nextCall, { sharingKey, isReaderKeepingUp: true }, request.cancelId);
    nextRequest.attempt = attempt;
    nextRequest.openAttemptCount = 1;
    nextRequest.unclaimedSinceMs = request.callers.size > 0 ? this.clock.nowMs() : request.unclaimedSinceMs;
    request.openAttemptCount = 0;
    attempt.request = nextRequest;
    this.requests.add(nextRequest);
    this.sharedRequests.set(sharingKey, nextRequest);
  }

  private fail(request: LongPollRequest, error: Error): void {
    for (const { reject } of this.settleAndTakeCallers(request)) reject(error);
  }

  /** Returns the callers that still wait. */
  private settleAndTakeCallers(request: LongPollRequest): ReadonlySet<LongPollCaller> {
    request.isSettled = true;
    this.requests.delete(request);
    this.stopSharing(request);
    for (const caller of request.callers) caller.signal.removeEventListener('abort', caller);
    if (request.openAttemptCount > 0) request.cancelledMs = this.clock.nowMs();
    this.cancelOpenAttempts(request);
    return request.callers;
  }

  private cancelOpenAttempts({ apiCall, attempt, openAttemptCount, cancelId }: LongPollRequest): void {
    if (attempt === undefined || openAttemptCount === 0 || apiCall.cancelSubject === undefined) return;
    sendCancellation(this.bus, apiCall.cancelSubject(attempt.subject), cancelId);
  }

  private stopSharing(request: LongPollRequest): void {
    const { sharingKey } = request.options;
    if (sharingKey !== undefined && this.sharedRequests.get(sharingKey) === request)
      this.sharedRequests.delete(sharingKey);
  }

  private markLost(request: LongPollRequest): void {
    request.isLost = true;
    // A caller that joined now would not learn of the loss.
    this.stopSharing(request);
    for (const { onLost } of request.callers) onLost?.();
  }

  /** Called when a watch is not served, of which the nats-server may be the cause. */
  reviewServer(): void {
    void this.bus.placer?.review();
  }

  get isConnected(): boolean {
    return !this.isClosed && this.bus.isConnected('client');
  }

  private timeoutOf({ options: { timeoutMs }, isLost }: LongPollRequest, nowMs: number): number {
    if (timeoutMs !== undefined) return timeoutMs;
    if (isLost) return leaderContactProbeMs;
    // One delayed response makes the client deaf, and then only the timeout reveals a lost request.
    const hasNoHeartbeats =
      this.areHeartbeatsBlocked || (!this.hasSeenHeartbeat && this.lossesWithoutHeartbeat >= maxLossesWithoutHeartbeat);
    if (hasNoHeartbeats) return this.hasLocalReplicas ? localReplicaPollTimeoutMs : noHeartbeatTimeoutMs;
    return Math.ceil(2 * timeoutAlignmentMs - (nowMs % timeoutAlignmentMs));
  }

  /** Sends a new attempt. While disconnected it does nothing, and is called again after the reconnect. */
  private send(request: LongPollRequest): void {
    if (request.callers.size === 0) this.settleAndTakeCallers(request);
    if (request.isSettled || !this.isConnected) return;
    const cohort = this.currentCohort();
    const nowMs = this.clock.nowMs();
    const timeoutMs = this.timeoutOf(request, nowMs);
    try {
      const node = (request.attempt === undefined ? request.options.node : undefined) ?? this.nodes.pickNode();
      const { subject, payload, headers } = request.apiCall.buildMessage(timeoutMs, cohort.subject, node);
      const attemptId = ++this.lastAttemptId;
      const deadlineMs = nowMs + timeoutMs + lateResponseGraceMs;
      const streamOffer = this.streamOfferFor(request);
      const [isStreamProbe, stream] = [streamOffer === streamProbe, new StreamReceiver()];
      const attempt: LongPollAttempt = {
        request,
        id: attemptId,
        subject,
        node,
        cohort,
        sentMs: nowMs,
        deadlineMs,
        isStreamProbe,
        stream,
      };
      request.attempt = attempt;
      request.openAttemptCount++;
      this.attempts.set(attemptId, attempt);
      cohort.members.add(attempt);
      this.bus.publish('client', subject, payload, {
        replyTo: `${this.inbox}.${attemptId}`,
        headers: {
          ...(this.binding?.()?.withName(headers) ?? headers),
          [cancelIdHeader]: request.cancelId,
          ...(streamOffer && { [streamHeader]: streamOffer }),
        },
      });
    } catch (error) {
      this.fail(request, error as Error);
    }
  }

  private streamOfferFor({ apiCall, options, attempt }: LongPollRequest): string | undefined {
    const wantsStream = options.sharingKey !== undefined && options.isReaderKeepingUp === true && attempt === undefined;
    return apiCall.mayStream === true ? this.pushedPages.streamOffer(wantsStream, this.requests.size) : undefined;
  }

  private currentCohort(): LongPollCohort<LongPollAttempt> {
    if (this.newestCohort?.acceptsNewMembers !== true) {
      const token = `${heartbeatTokenPrefix}${++this.lastCohortId}`;
      this.newestCohort = new LongPollCohort(`${this.inbox}.${token}`);
      this.cohorts.set(token, this.newestCohort);
    }
    return this.newestCohort;
  }

  private receive(message: BusMessage): void {
    const token = message.subject.slice(this.inbox.length + 1);
    if (message.headers?.[streamHeader] === streamProbe) {
      this.pushedPages.onProbeDelivered(token.startsWith(heartbeatTokenPrefix) ? 'heartbeats' : 'responses');
      return;
    }
    if (token.startsWith(heartbeatTokenPrefix)) {
      this.onHeartbeat(token, message.payload);
      return;
    }
    const attempt = this.attempts.get(Number(token));
    if (attempt === undefined) return;
    // Ignore the acknowledgement of a JetStream stream that captured the request, and wait for the node's response.
    if (message.headers === undefined && ackedStreamName(message.payload) !== undefined) return;
    const { request, subject, node, sentMs } = attempt;
    const binding = this.binding?.();
    if (binding?.isRefusal(message)) {
      void this.resendToOwnNode(attempt, binding.refusalError(subject, message));
      return;
    }
    const streamMark = parseStreamPosition(message.headers);
    const isInSequence = attempt.stream.accept(streamMark) || message.headers?.[errorHeaders.error] !== undefined;
    if (streamMark?.hasMore !== true) this.removeAttempt(attempt);
    else if (request.cancelledMs !== undefined) this.pushedPages.onPageAfterCancellation(request.cancelledMs);
    if (attempt.isStreamProbe && streamMark !== undefined) this.pushedPages.onProbeAnswered();
    if (!this.hasSeenHeartbeat && !message.noResponders)
      this.areHeartbeatsBlocked ||= this.clock.nowMs() - sentMs >= heartbeatExpectedAfterMs;
    if (request.isSettled) return;
    // The callers ask again from the last token that they have.
    if (!isInSequence) this.fail(request, new RingraftError('TIMEOUT', `a response on ${subject} was lost`));
    else if (streamMark?.hasMore === true) this.onPushedPage(attempt, message);
    else if (!message.noResponders) this.succeed(request, message);
    // "No responders" for a superseded attempt says nothing about the latest one.
    else if (request.attempt !== attempt) return;
    else if (node !== undefined) {
      // No node listens for addressed requests any more, so resend this one to any node.
      this.nodes.reset();
      this.send(request);
    } else {
      const error = new RingraftError(
        'UNREACHABLE',
        `no node is subscribed to ${subject}; check that the nodes are running`,
        { fields: { subject } },
      );
      this.fail(request, error);
    }
  }

  /** Another cluster has refused the attempt. It would get its share of the next ones too, unless they name a node. */
  private async resendToOwnNode(attempt: LongPollAttempt, refusal: RingraftError): Promise<void> {
    this.removeAttempt(attempt);
    if (isCurrentAttempt(attempt)) await this.nodes.onRequestLost();
    if (!isCurrentAttempt(attempt)) return;
    if (this.nodes.hasLiveNode) this.send(attempt.request);
    else this.fail(attempt.request, refusal);
  }

  private onHeartbeat(token: string, payload: Buffer): void {
    try {
      const { node, waiting, pushed } = JSON.parse(payload.toString()) as Readonly<Record<string, unknown>>;
      if (typeof node !== 'string' || typeof waiting !== 'number') return;
      this.hasSeenHeartbeat = true;
      this.areHeartbeatsBlocked = false;
      this.cohorts.get(token)?.onHeartbeat(node, waiting, typeof pushed === 'number' ? pushed : 0);
    } catch {
      // Any NATS client can publish to the heartbeat subject, so a malformed heartbeat is ignored.
    }
  }

  private removeAttempt(attempt: LongPollAttempt): void {
    if (this.attempts.delete(attempt.id)) attempt.request.openAttemptCount--;
    attempt.cohort.members.delete(attempt);
  }

  private scheduleTick(): void {
    const isIdle = this.attempts.size + this.requests.size === 0 && this.pushedPages.isEmpty;
    if (this.timer !== undefined || this.isClosed || isIdle) return;
    this.timer = this.clock.after(tickIntervalMs, () => {
      this.timer = undefined;
      this.detectLostAttempts();
      this.scheduleTick();
    });
  }

  private detectLostAttempts(): void {
    const lostAttempts: LongPollAttempt[] = [];
    for (const [token, cohort] of this.cohorts) {
      const hasLostRequest = cohort.tickAndDetectLoss();
      if (cohort.members.size === 0 && !cohort.acceptsNewMembers) this.cohorts.delete(token);
      if (!hasLostRequest || this.areHeartbeatsBlocked) continue;
      // The heartbeats' counts do not show which request is lost, so all requests of the cohort are sent again.
      this.cohorts.delete(token);
      this.lossesWithoutHeartbeat++;
      append(lostAttempts, cohort.members);
    }
    const nowMs = this.clock.nowMs();
    this.pushedPages.dropExpired();
    for (const attempt of this.attempts.values()) {
      if (isCurrentAttempt(attempt) && isStreamAbandoned(attempt.request, nowMs))
        this.settleAndTakeCallers(attempt.request);
      if (this.hasStaleTimeout(attempt)) this.send(attempt.request);
      if (this.isOverdue(attempt, nowMs)) this.markLost(attempt.request);
      if (nowMs < this.deadlineOf(attempt)) continue;
      this.removeAttempt(attempt);
      lostAttempts.push(attempt);
    }
    const attemptsToResend = lostAttempts.filter(isCurrentAttempt);
    for (const { request } of attemptsToResend) this.markLost(request);
    if (attemptsToResend.length === 0) return;
    void this.nodes.onRequestLost().then(() => {
      if (!this.nodes.hasLiveNode) this.reviewServer();
      this.resend(attemptsToResend);
    });
  }

  /** Whether an attempt with an earlier, longer timeout would become overdue although its node is healthy. */
  private hasStaleTimeout(attempt: LongPollAttempt): boolean {
    if (!this.areHeartbeatsBlocked || !this.hasLocalReplicas || attempt.request.options.timeoutMs !== undefined)
      return false;
    return isCurrentAttempt(attempt) && attempt.deadlineMs - lateResponseGraceMs > attempt.sentMs + maxReplicaSilenceMs;
  }

  /** An overdue attempt is reported as lost but not yet resent, because its response may be on a slow link. */
  private isOverdue({ request, sentMs }: LongPollAttempt, nowMs: number): boolean {
    if (!this.areHeartbeatsBlocked || !this.hasLocalReplicas || request.isLost || request.isSettled) return false;
    return nowMs - sentMs >= maxReplicaSilenceMs;
  }

  /** An attempt from before the client became deaf has a long timeout, and no heartbeat would show its loss. */
  private deadlineOf({ request, sentMs, deadlineMs }: LongPollAttempt): number {
    const isUnmonitored = this.areHeartbeatsBlocked && request.options.timeoutMs === undefined;
    return isUnmonitored ? Math.min(deadlineMs, sentMs + noHeartbeatTimeoutMs + lateResponseGraceMs) : deadlineMs;
  }

  private resend(lostAttempts: readonly LongPollAttempt[]): void {
    for (const attempt of lostAttempts) if (isCurrentAttempt(attempt)) this.send(attempt.request);
  }

  /** NATS denied one publish. Its error has only the subject, so all requests to that subject count as denied. */
  private onDenied(error: RingraftError): void {
    const { subject } = error.fields;
    if (typeof subject !== 'string') return;
    // The server escapes special characters in the subject, so compare only the part before the first escape.
    const escapeIndex = subject.indexOf('\\');
    for (const request of [...this.requests]) {
      const { attempt, apiCall } = request;
      if (attempt === undefined) continue;
      const isDeniedSubject =
        escapeIndex < 0 ? attempt.subject === subject : attempt.subject.startsWith(subject.slice(0, escapeIndex));
      if (!isDeniedSubject) continue;
      this.removeAttempt(attempt);
      if (attempt.node !== undefined) this.nodes.onAddressingDenied();
      if (attempt.node !== undefined || apiCall.tryOtherForm()) this.send(request);
      else this.fail(request, error);
    }
  }

  private failAll(error: Error): void {
    for (const request of [...this.requests]) this.fail(request, error);
  }

  /** Fails everything with CLOSED. Idempotent. */
  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.timer?.cancel();
    this.subscription.unsubscribe();
    this.failAll(closedError());
  }
}

/** Values are views of the payload, and a program may modify them. */
const copyMessage = (message: BusMessage): BusMessage => ({ ...message, payload: Buffer.from(message.payload) });

/** Whether the readers of a stream have ended, or do not keep up with it. */
const isStreamAbandoned = ({ callers, unclaimedSinceMs = 0 }: LongPollRequest, nowMs: number): boolean =>
  callers.size === 0 && nowMs - unclaimedSinceMs > maxPageAgeMs;

const closedError = (): RingraftError => new RingraftError('CLOSED', 'the client is closed');
