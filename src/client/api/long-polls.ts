/**
 * Long polls: requests that a node answers only when something has happened, which may take minutes. NATS does not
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
import { append, type Clock, RingraftError, type Timer } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import { streamIn } from '../../protocol/transport/index.js';
import {
  cancelIdHeader,
  errorHeaders,
  StreamReceiver,
  streamHeader,
  streamMarkIn,
  streamProbe,
} from '../../protocol/wire/index.js';
import { cancelIdOf, sendCancellation } from './cancellation.js';
import { Cohort } from './cohort.js';
import { LiveNodes, type LiveNodesParts } from './live-nodes.js';
import {
  type Attempt,
  type Caller,
  isMissed,
  type LongPollCall,
  type LongPollOptions,
  newRequest,
  type Request,
} from './long-poll-state.js';
import { maxPageAgeMs, PushedPages } from './pushed-pages.js';

const lookMs = 200;
/**
 * Timeouts are aligned to multiples of this interval, one to two intervals ahead. So the requests of one process end
 * together, and their successors form one cohort, which needs only one heartbeat per node.
 */
const commonEndMs = 60_000;
/** How late a response may be after its timeout. */
const graceMs = 5000;
/** The timeout when requests get lost and no heartbeat has ever arrived. */
const unheardTimeoutMs = 5000;
/** Replaces `unheardTimeoutMs` in a client with replicas, whose `isCurrent` must turn false within 3 s. */
const replicaTimeoutMs = 2000;
const maxReplicaSilenceMs = 2700;
const maxUnheardLosses = 2;
/** A node sends at least two heartbeats before a response that takes this long. */
const minSpokenMs = 1200;
/**
 * The timeout of a request that tests whether a node is in contact with the shards' leaders. A node without contact
 * says so before this timeout.
 */
export const probeTimeoutMs = 1000;
const beatToken = 'b';

export class LongPolls {
  private readonly root: string;
  private readonly subscription: BusSubscription;
  private readonly attempts = new Map<number, Attempt>();
  private readonly requests = new Set<Request>();
  /** The requests that a caller may join, by identity. */
  private readonly shared = new Map<string, Request>();
  private readonly pushed: PushedPages;
  readonly nodes: LiveNodes;
  private readonly cohorts = new Map<string, Cohort<Attempt>>();
  private newest: Cohort<Attempt> | undefined;
  private lastNumber = 0;
  private lastRequest = 0;
  private lastCohort = 0;
  private timer: Timer | undefined;
  private hasHeard = false;
  private unheardLosses = 0;
  /**
   * Whether heartbeats cannot reach this client although responses do, as between NATS accounts. It is set when a slow
   * response arrives and no heartbeat ever has.
   */
  private isDeaf = false;
  /** Set once the client has opened a local replica. */
  hasReplicas = false;
  isClosed = false;

  private readonly bus: Bus;
  private readonly clock: Clock;

  constructor(parts: LiveNodesParts, onConnected: () => void) {
    const { bus, clock } = parts;
    this.bus = bus;
    this.clock = clock;
    this.nodes = new LiveNodes(parts);
    this.pushed = new PushedPages(clock);
    this.root = bus.newInbox();
    const subject = `${this.root}.*`;
    bus.onError((lane, error) => {
      if (lane !== 'client' || error.code !== 'DENIED' || this.isClosed) return;
      if (error.fields.subject === subject) this.failAll(error);
      else this.onDenied(error);
    });
    bus.onConnectionChange((lane, isConnected) => {
      if (lane !== 'client' || !isConnected || this.isClosed) return;
      onConnected();
      this.nodes.forget();
      this.pushed.probeAgain();
      // Responses may have been lost with the old connection.
      this.cohorts.clear();
      this.newest = undefined;
      for (const { request } of this.attempts.values()) if (request.isSettled) this.cancel(request);
      for (const request of [...this.requests]) {
        if (request.attempt !== undefined) this.noteLost(request);
        this.send(request);
      }
    });
    this.subscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  /**
   * Rejects with the error in the response, with UNREACHABLE if there are no responders, with CLOSED after `close`, and
   * with the signal's reason if it is aborted.
   */
  ask<T>(apiCall: LongPollCall<T>, signal: AbortSignal, options: LongPollOptions = {}): Promise<T> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      if (this.isClosed) throw closed();
      // NATS denies this user the reply subscription: `inboxPrefix` is missing or belongs to another user.
      const { refusal } = this.subscription;
      if (refusal !== undefined) throw refusal;
      const { identity, onLost } = options;
      const page = identity === undefined ? undefined : this.pushed.find(identity);
      if (page !== undefined) return resolve(apiCall.read(copyOf(page)));
      const joined = identity === undefined ? undefined : this.shared.get(identity);
      const request = joined ?? newRequest(apiCall, options, `${cancelIdOf(this.root)}-${++this.lastRequest}`);
      const handleEvent = (): void => {
        request.callers.delete(caller);
        if (request.callers.size === 0) this.end(request);
        reject(signal.reason);
      };
      const caller: Caller = { apiCall, signal, onLost, resolve: resolve as Caller['resolve'], reject, handleEvent };
      request.callers.add(caller);
      signal.addEventListener('abort', caller);
      if (joined !== undefined) return;
      if (identity !== undefined) this.shared.set(identity, request);
      this.requests.add(request);
      this.send(request);
      this.lookLater();
    });
  }

  /** `parsed` is a result that was read from a copy of the response. The response itself is then kept, too. */
  private succeed(request: Request, answer: BusMessage, parsed?: unknown): void {
    const isShared = request.callers.size > 1 || parsed !== undefined;
    let unused = parsed;
    for (const { apiCall, resolve, reject } of this.end(request)) {
      try {
        resolve(unused ?? apiCall.read(isShared ? copyOf(answer) : answer));
      } catch (error) {
        reject(error);
      }
      unused = undefined;
    }
  }

  /** Settles the request with a page that is not the stream's last, and opens the request for the next page. */
  private takePushed(attempt: Attempt, message: BusMessage): void {
    const { request } = attempt;
    const { apiCall, options } = request;
    let page: unknown;
    try {
      page = apiCall.read(copyOf(message));
    } catch (error) {
      this.fail(request, error as Error);
      return;
    }
    const next = apiCall.after?.(page);
    const { identity } = options;
    if (next !== undefined && identity !== undefined && next.identity !== identity) {
      this.pushed.add(identity, message);
      this.continueStream(attempt, next);
    }
    this.succeed(request, message, page);
  }

  /** Moves the attempt to the request for the next page. If it stays, it is cancelled with its request. */
  private continueStream(attempt: Attempt, next: LongPollCall<unknown> & { readonly identity: string }): void {
    const { request } = attempt;
    const { identity } = next;
    const isSoleAttempt = request.attempt === attempt && request.openAttempts === 1 && !request.isLost;
    // Equal watchers that have come to the same token go on with one stream.
    if (!isSoleAttempt || this.shared.has(identity)) return;
    const following = newRequest(next, { identity, keepsUp: true }, request.cancelId);
    following.attempt = attempt;
    following.openAttempts = 1;
    following.unclaimedMs = request.callers.size > 0 ? this.clock.nowMs() : request.unclaimedMs;
    request.openAttempts = 0;
    attempt.request = following;
    this.requests.add(following);
    this.shared.set(identity, following);
  }

  private fail(request: Request, error: Error): void {
    for (const { reject } of this.end(request)) reject(error);
  }

  /** Returns the callers that still wait. */
  private end(request: Request): ReadonlySet<Caller> {
    request.isSettled = true;
    this.requests.delete(request);
    this.stopSharing(request);
    for (const caller of request.callers) caller.signal.removeEventListener('abort', caller);
    if (request.openAttempts > 0) request.cancelledMs = this.clock.nowMs();
    this.cancel(request);
    return request.callers;
  }

  private cancel({ apiCall, attempt, openAttempts, cancelId }: Request): void {
    if (attempt === undefined || openAttempts === 0 || apiCall.cancelSubject === undefined) return;
    sendCancellation(this.bus, apiCall.cancelSubject(attempt.subject), cancelId);
  }

  private stopSharing(request: Request): void {
    const { identity } = request.options;
    if (identity !== undefined && this.shared.get(identity) === request) this.shared.delete(identity);
  }

  private noteLost(request: Request): void {
    request.isLost = true;
    // A caller that joined now would not learn of the loss.
    this.stopSharing(request);
    for (const { onLost } of request.callers) onLost?.();
  }

  get isConnected(): boolean {
    return !this.isClosed && this.bus.isConnected('client');
  }

  private timeoutOf({ options: { timeoutMs }, isLost }: Request, nowMs: number): number {
    if (timeoutMs !== undefined) return timeoutMs;
    if (isLost) return probeTimeoutMs;
    // One delayed response makes the client deaf, and then only the timeout reveals a lost request.
    const isUnheard = this.isDeaf || (!this.hasHeard && this.unheardLosses >= maxUnheardLosses);
    if (isUnheard) return this.hasReplicas ? replicaTimeoutMs : unheardTimeoutMs;
    return Math.ceil(2 * commonEndMs - (nowMs % commonEndMs));
  }

  /** Sends a new attempt. While disconnected it does nothing, and is called again after the reconnect. */
  private send(request: Request): void {
    if (request.callers.size === 0) this.end(request);
    if (request.isSettled || !this.isConnected) return;
    const cohort = this.cohort();
    const nowMs = this.clock.nowMs();
    const timeoutMs = this.timeoutOf(request, nowMs);
    const node = (request.attempt === undefined ? request.options.node : undefined) ?? this.nodes.one();
    try {
      const { subject, payload, headers } = request.apiCall.message(timeoutMs, cohort.subject, node);
      const number = ++this.lastNumber;
      const endsMs = nowMs + timeoutMs + graceMs;
      const offer = this.offerFor(request);
      const [testsStreams, stream] = [offer === streamProbe, new StreamReceiver()];
      const attempt: Attempt = { request, number, subject, node, cohort, sentMs: nowMs, endsMs, testsStreams, stream };
      request.attempt = attempt;
      request.openAttempts++;
      this.attempts.set(number, attempt);
      cohort.members.add(attempt);
      this.bus.publish('client', subject, payload, {
        replyTo: `${this.root}.${number}`,
        headers: { ...headers, [cancelIdHeader]: request.cancelId, ...(offer && { [streamHeader]: offer }) },
      });
    } catch (error) {
      this.fail(request, error as Error);
    }
  }

  private offerFor({ apiCall, options, attempt }: Request): string | undefined {
    const isWanted = options.identity !== undefined && options.keepsUp === true && attempt === undefined;
    return apiCall.mayStream === true ? this.pushed.offer(isWanted, this.requests.size) : undefined;
  }

  private cohort(): Cohort<Attempt> {
    if (this.newest?.isOpen !== true) {
      const token = `${beatToken}${++this.lastCohort}`;
      this.newest = new Cohort(`${this.root}.${token}`);
      this.cohorts.set(token, this.newest);
    }
    return this.newest;
  }

  private receive(message: BusMessage): void {
    const token = message.subject.slice(this.root.length + 1);
    if (message.headers?.[streamHeader] === streamProbe) {
      this.pushed.notePassed(token.startsWith(beatToken) ? 'heartbeats' : 'responses');
      return;
    }
    if (token.startsWith(beatToken)) {
      this.hear(token, message.payload);
      return;
    }
    const attempt = this.attempts.get(Number(token));
    if (attempt === undefined) return;
    // Ignore the acknowledgement of a JetStream stream that captured the request, and wait for the node's response.
    if (message.headers === undefined && streamIn(message.payload) !== undefined) return;
    const { request, subject, node, sentMs } = attempt;
    const mark = streamMarkIn(message.headers);
    const isNext = attempt.stream.accept(mark) || message.headers?.[errorHeaders.error] !== undefined;
    if (mark?.hasMore !== true) this.forget(attempt);
    else if (request.cancelledMs !== undefined) this.pushed.noteAfterCancellation(request.cancelledMs);
    if (attempt.testsStreams && mark !== undefined) this.pushed.noteAnsweredProbe();
    if (!this.hasHeard && !message.noResponders) this.isDeaf ||= this.clock.nowMs() - sentMs >= minSpokenMs;
    if (request.isSettled) return;
    // The callers ask again from the last token that they have.
    if (!isNext) this.fail(request, new RingraftError('TIMEOUT', `a response on ${subject} was lost`));
    else if (mark?.hasMore === true) this.takePushed(attempt, message);
    else if (!message.noResponders) this.succeed(request, message);
    // "No responders" for a superseded attempt says nothing about the latest one.
    else if (request.attempt !== attempt) return;
    else if (node !== undefined) {
      // No node listens for addressed requests any more, so resend this one to any node.
      this.nodes.forget();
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

  private hear(token: string, payload: Buffer): void {
    try {
      const { node, waiting, pushed } = JSON.parse(payload.toString()) as Readonly<Record<string, unknown>>;
      if (typeof node !== 'string' || typeof waiting !== 'number') return;
      this.hasHeard = true;
      this.isDeaf = false;
      this.cohorts.get(token)?.hear(node, waiting, typeof pushed === 'number' ? pushed : 0);
    } catch {
      // Any NATS client can publish to the heartbeat subject, so a malformed heartbeat is ignored.
    }
  }

  private forget(attempt: Attempt): void {
    if (this.attempts.delete(attempt.number)) attempt.request.openAttempts--;
    attempt.cohort.members.delete(attempt);
  }

  private lookLater(): void {
    const isIdle = this.attempts.size + this.requests.size === 0 && this.pushed.isEmpty;
    if (this.timer !== undefined || this.isClosed || isIdle) return;
    this.timer = this.clock.after(lookMs, () => {
      this.timer = undefined;
      this.look();
      this.lookLater();
    });
  }

  private look(): void {
    const lost: Attempt[] = [];
    for (const [token, cohort] of this.cohorts) {
      const isShort = cohort.look();
      if (cohort.members.size === 0 && !cohort.isOpen) this.cohorts.delete(token);
      if (!isShort || this.isDeaf) continue;
      // The heartbeats' counts do not show which request is lost, so all requests of the cohort are sent again.
      this.cohorts.delete(token);
      this.unheardLosses++;
      append(lost, cohort.members);
    }
    const nowMs = this.clock.nowMs();
    this.pushed.dropOld();
    for (const attempt of this.attempts.values()) {
      if (isMissed(attempt) && isAbandoned(attempt.request, nowMs)) this.end(attempt.request);
      if (this.isTooLong(attempt)) this.send(attempt.request);
      if (this.isOverdue(attempt, nowMs)) this.noteLost(attempt.request);
      if (nowMs < this.endOf(attempt)) continue;
      this.forget(attempt);
      lost.push(attempt);
    }
    const left = lost.filter(isMissed);
    for (const { request } of left) this.noteLost(request);
    if (left.length > 0) void this.nodes.doubt().then(() => this.sendAgain(left));
  }

  /** Whether an attempt with an earlier, longer timeout would become overdue although its node is healthy. */
  private isTooLong(attempt: Attempt): boolean {
    if (!this.isDeaf || !this.hasReplicas || attempt.request.options.timeoutMs !== undefined) return false;
    return isMissed(attempt) && attempt.endsMs - graceMs > attempt.sentMs + maxReplicaSilenceMs;
  }

  /** An overdue attempt is reported as lost but not yet resent, because its response may be on a slow link. */
  private isOverdue({ request, sentMs }: Attempt, nowMs: number): boolean {
    if (!this.isDeaf || !this.hasReplicas || request.isLost || request.isSettled) return false;
    return nowMs - sentMs >= maxReplicaSilenceMs;
  }

  /** An attempt from before the client became deaf has a long timeout, and no heartbeat would show its loss. */
  private endOf({ request, sentMs, endsMs }: Attempt): number {
    const isUnwatched = this.isDeaf && request.options.timeoutMs === undefined;
    return isUnwatched ? Math.min(endsMs, sentMs + unheardTimeoutMs + graceMs) : endsMs;
  }

  private sendAgain(lost: readonly Attempt[]): void {
    for (const attempt of lost) if (isMissed(attempt)) this.send(attempt.request);
  }

  /** NATS denied one publish. Its error has only the subject, so all requests to that subject count as denied. */
  private onDenied(error: RingraftError): void {
    const { subject } = error.fields;
    if (typeof subject !== 'string') return;
    // The server escapes special characters in the subject, so compare only the part before the first escape.
    const escaped = subject.indexOf('\\');
    for (const request of [...this.requests]) {
      const { attempt, apiCall } = request;
      if (attempt === undefined) continue;
      const isSame = escaped < 0 ? attempt.subject === subject : attempt.subject.startsWith(subject.slice(0, escaped));
      if (!isSame) continue;
      this.forget(attempt);
      if (attempt.node !== undefined) this.nodes.refuse();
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
    this.failAll(closed());
  }
}

/** Values are views of the payload, and a program may modify them. */
const copyOf = (message: BusMessage): BusMessage => ({ ...message, payload: Buffer.from(message.payload) });

/** Whether the readers of a stream have ended, or do not keep up with it. */
const isAbandoned = ({ callers, unclaimedMs = 0 }: Request, nowMs: number): boolean =>
  callers.size === 0 && nowMs - unclaimedMs > maxPageAgeMs;

const closed = (): RingraftError => new RingraftError('CLOSED', 'the client is closed');
