/**
 * Long polls: requests that a node answers only when something has happened, which may take minutes. NATS does not
 * report that a node has died with such a request, so nodes send heartbeats. A request whose node is silent is sent
 * again to a live node.
 *
 * Invariants:
 * 1. A request is settled exactly once, by the first response to any of its attempts.
 * 2. An attempt counts in its cohort until its response arrives, even if the request is already settled, because its
 *    node still counts it.
 */
import { append, type Clock, RingraftError, type Timer } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import { streamIn } from '../direct/index.js';
import type { Outgoing } from './api-call.js';
import { Cohort } from './cohort.js';
import { LiveNodes, type LiveNodesParts } from './live-nodes.js';

/** A long poll, independent of its request form. */
export type LongPollCall<T> = {
  /**
   * Builds an attempt. `beat` is the subject for the node's heartbeats. `node` is the node to address, or undefined for
   * any.
   */
  message(timeoutMs: number, beat: string, node: string | undefined): Outgoing;
  /** Parses the response. Throws if it is an error. */
  read(message: BusMessage): T;
  /** Called when NATS denied the last message. Returns whether there is another form to try. */
  tryOtherForm(): boolean;
};

export type LongPollOptions = {
  /** How long the node may hold the request. Default: one to two minutes. */
  readonly timeoutMs?: number | undefined;
  /** The node to address with the first attempt. Default: any. */
  readonly node?: string | undefined;
  /** Called when no node is known to hold the request any more. The request is then sent again. */
  readonly onLost?: () => void;
};

type Request = {
  readonly apiCall: LongPollCall<unknown>;
  readonly options: LongPollOptions;
  /**
   * Whether an attempt was lost. Later attempts have a short timeout, so that a response soon shows whether anything
   * was missed.
   */
  isLost: boolean;
  readonly settle: (outcome: { readonly answer: BusMessage } | { readonly error: Error }) => void;
  isSettled: boolean;
  /** The latest attempt. */
  attempt: Attempt | undefined;
};

type Attempt = {
  readonly request: Request;
  readonly number: number;
  readonly subject: string;
  /** The node that the attempt is addressed to, if any. */
  readonly node: string | undefined;
  readonly cohort: Cohort<Attempt>;
  readonly sentMs: number;
  /** The time at which the attempt counts as lost if it has no response. */
  readonly endsMs: number;
};

/** Whether the attempt is still the latest one of an unsettled request. */
const isMissed = (attempt: Attempt): boolean => !attempt.request.isSettled && attempt.request.attempt === attempt;

function noteLost(request: Request): void {
  request.isLost = true;
  request.options.onLost?.();
}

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
  readonly nodes: LiveNodes;
  private readonly cohorts = new Map<string, Cohort<Attempt>>();
  private newest: Cohort<Attempt> | undefined;
  private lastNumber = 0;
  private lastCohort = 0;
  private timer: Timer | undefined;
  private hasHeard = false;
  private unheardLosses = 0;
  /**
   * Whether heartbeats cannot reach this client although responses do, as between NATS accounts. It is set when a slow
   * response arrives and no heartbeat ever has.
   */
  private isDeaf = false;
  isClosed = false;

  private readonly bus: Bus;
  private readonly clock: Clock;

  constructor(parts: LiveNodesParts, onConnected: () => void) {
    const { bus, clock } = parts;
    this.bus = bus;
    this.clock = clock;
    this.nodes = new LiveNodes(parts);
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
      // Responses may have been lost with the old connection.
      this.cohorts.clear();
      this.newest = undefined;
      for (const request of [...this.requests]) {
        if (request.attempt !== undefined) noteLost(request);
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
      const giveUp = (): void => request.settle({ error: signal.reason });
      const request: Request = {
        ...{ apiCall, options, isLost: false, isSettled: false, attempt: undefined },
        settle: (outcome) => {
          request.isSettled = true;
          this.requests.delete(request);
          signal.removeEventListener('abort', giveUp);
          if ('error' in outcome) reject(outcome.error);
          else {
            try {
              resolve(apiCall.read(outcome.answer));
            } catch (error) {
              reject(error);
            }
          }
        },
      };
      signal.addEventListener('abort', giveUp);
      this.requests.add(request);
      this.send(request);
      this.lookLater();
    });
  }

  get isConnected(): boolean {
    return this.bus.isConnected('client');
  }

  private timeoutOf({ options: { timeoutMs }, isLost }: Request, nowMs: number): number {
    if (timeoutMs !== undefined) return timeoutMs;
    if (isLost) return probeTimeoutMs;
    const isUnheard = !this.hasHeard && this.unheardLosses >= maxUnheardLosses;
    return isUnheard ? unheardTimeoutMs : Math.ceil(2 * commonEndMs - (nowMs % commonEndMs));
  }

  /** Sends a new attempt. While disconnected it does nothing, and is called again after the reconnect. */
  private send(request: Request): void {
    if (!this.isConnected) return;
    const cohort = this.cohort();
    const nowMs = this.clock.nowMs();
    const timeoutMs = this.timeoutOf(request, nowMs);
    const node = (request.attempt === undefined ? request.options.node : undefined) ?? this.nodes.one();
    try {
      const { subject, payload, headers } = request.apiCall.message(timeoutMs, cohort.subject, node);
      const number = ++this.lastNumber;
      const endsMs = nowMs + timeoutMs + graceMs;
      const attempt: Attempt = { request, number, subject, node, cohort, sentMs: nowMs, endsMs };
      request.attempt = attempt;
      this.attempts.set(number, attempt);
      cohort.members.add(attempt);
      this.bus.publish('client', subject, payload, { replyTo: `${this.root}.${number}`, headers });
    } catch (error) {
      request.settle({ error: error as Error });
    }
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
    if (token.startsWith(beatToken)) {
      this.hear(token, message.payload);
      return;
    }
    const attempt = this.attempts.get(Number(token));
    if (attempt === undefined) return;
    // Ignore the acknowledgement of a JetStream stream that captured the request, and wait for the node's response.
    if (message.headers === undefined && streamIn(message.payload) !== undefined) return;
    const { request, subject, node, sentMs } = attempt;
    this.forget(attempt);
    if (!this.hasHeard && !message.noResponders) this.isDeaf ||= this.clock.nowMs() - sentMs >= minSpokenMs;
    if (request.isSettled) return;
    if (!message.noResponders) request.settle({ answer: message });
    // "No responders" for a superseded attempt says nothing about the latest one.
    else if (request.attempt !== attempt) return;
    else if (node !== undefined) {
      // No node listens for addressed requests any more, so resend this one to any node.
      this.nodes.forget();
      this.send(request);
    } else {
      const error = new RingraftError('UNREACHABLE', `no node listens on ${subject}`, { fields: { subject } });
      request.settle({ error });
    }
  }

  private hear(token: string, payload: Buffer): void {
    try {
      const { node, waiting } = JSON.parse(payload.toString()) as {
        readonly node?: unknown;
        readonly waiting?: unknown;
      };
      if (typeof node !== 'string' || typeof waiting !== 'number') return;
      this.hasHeard = true;
      this.isDeaf = false;
      this.cohorts.get(token)?.hear(node, waiting);
    } catch {
      // Any NATS client can publish to the heartbeat subject, so a malformed heartbeat is ignored.
    }
  }

  private forget(attempt: Attempt): void {
    this.attempts.delete(attempt.number);
    attempt.cohort.members.delete(attempt);
  }

  private lookLater(): void {
    if (this.timer !== undefined || this.isClosed || this.attempts.size + this.requests.size === 0) return;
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
    for (const attempt of this.attempts.values()) {
      if (nowMs < attempt.endsMs) continue;
      this.forget(attempt);
      lost.push(attempt);
    }
    const left = lost.filter(isMissed);
    for (const { request } of left) noteLost(request);
    if (left.length > 0) void this.nodes.doubt().then(() => this.sendAgain(left));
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
      else request.settle({ error });
    }
  }

  private failAll(error: Error): void {
    for (const request of [...this.requests]) request.settle({ error });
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

const closed = (): RingraftError => new RingraftError('CLOSED', 'the client is closed');
