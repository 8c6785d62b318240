/**
 * Requests that a node answers when something has happened, which may take minutes. Nobody says that a node has died with them, so nodes
 * say that they live: a request whose node is silent is asked again, of one that is there.
 *
 * Invariants:
 * 1. A request is settled exactly once, by the first answer to any of its attempts.
 * 2. An attempt is counted until its answer is there, also when nobody wants that any more: its node counts it as well.
 */
import { append, type Clock, RingraftError, type Timer } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import { streamIn } from '../direct/index.js';
import { Cohort } from './cohort.js';
import { LiveNodes, type LiveNodesParts } from './live-nodes.js';
import type { Outgoing } from './question.js';

/** What is asked, in whatever form. */
export type WaitingQuestion<T> = {
  /** `beat`: where the node says that it has the request. `node`: who is to answer; undefined: anyone. */
  message(timeoutMs: number, beat: string, node: string | undefined): Outgoing;
  /** Throws the error that the answer is. */
  read(message: BusMessage): T;
  /** NATS refused the last message. True: there is another form to try. */
  tryOtherForm(): boolean;
};

export type AskOptions = {
  /** undefined: as long as is usual. */
  readonly timeoutMs?: number | undefined;
  /** The node that is to answer the first attempt; undefined: any. */
  readonly node?: string | undefined;
  /** Called when no node is known to have the request any more. It is sent again. */
  readonly onLost?: () => void;
};

type Request = {
  readonly question: WaitingQuestion<unknown>;
  readonly options: AskOptions;
  /** An attempt was lost. The next ones have a short time-out, so that a response soon shows whether anything was missed. */
  isLost: boolean;
  readonly settle: (outcome: { readonly answer: BusMessage } | { readonly error: Error }) => void;
  isSettled: boolean;
  /** The last one. */
  attempt: Attempt | undefined;
};

type Attempt = {
  readonly request: Request;
  readonly number: number;
  readonly subject: string;
  /** Who alone is to answer. */
  readonly node: string | undefined;
  readonly cohort: Cohort<Attempt>;
  readonly sentMs: number;
  /** By then there is an answer, or it is lost. */
  readonly endsMs: number;
};

/** Nothing was sent for it since. */
const isMissed = (attempt: Attempt): boolean => !attempt.request.isSettled && attempt.request.attempt === attempt;

function noteLost(request: Request): void {
  request.isLost = true;
  request.options.onLost?.();
}

const lookMs = 200;
/**
 * Requests of one process end together, so that the next ones are a cohort, of which each node speaks in one message. They wait for one to
 * two of these.
 */
const commonEndMs = 60_000;
/** An answer may be late by so much. */
const graceMs = 5000;
/** Where no node was ever heard. */
const unheardTimeoutMs = 5000;
const maxUnheardLosses = 2;
/** Nodes speak at least twice before an answer that takes so long. */
const minSpokenMs = 1200;
/** Of a request whose response is to show that a node hears the leaders. Longer than a node keeps it if it does not. */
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
  /** Answers alone get through, as between accounts of NATS: one came, and nothing before it. */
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
      // Answers may have been lost with the old connection.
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
   * Rejects with the error that the answer is, with UNREACHABLE when nobody listens, with CLOSED once this is closed. With the reason of the signal
   * when nobody wants the answer any more.
   */
  ask<T>(question: WaitingQuestion<T>, signal: AbortSignal, options: AskOptions = {}): Promise<T> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      if (this.isClosed) throw closed();
      // NATS lets this user not listen to its own answers: `inboxPrefix` is missing, or another's.
      const { refusal } = this.subscription;
      if (refusal !== undefined) throw refusal;
      const giveUp = (): void => request.settle({ error: signal.reason });
      const request: Request = {
        ...{ question, options, isLost: false, isSettled: false, attempt: undefined },
        settle: (outcome) => {
          request.isSettled = true;
          this.requests.delete(request);
          signal.removeEventListener('abort', giveUp);
          if ('error' in outcome) reject(outcome.error);
          else {
            try {
              resolve(question.read(outcome.answer));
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

  /** Once more, if it was sent before. Nothing leaves while there is no connection: then this is called when there is one. */
  private send(request: Request): void {
    if (!this.isConnected) return;
    const cohort = this.cohort();
    const nowMs = this.clock.nowMs();
    const timeoutMs = this.timeoutOf(request, nowMs);
    const node = (request.attempt === undefined ? request.options.node : undefined) ?? this.nodes.one();
    try {
      const { subject, payload, headers } = request.question.message(timeoutMs, cohort.subject, node);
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
    // What a JetStream stream says that keeps the request: the node's answer comes after it.
    if (message.headers === undefined && streamIn(message.payload) !== undefined) return;
    const { request, subject, node, sentMs } = attempt;
    this.forget(attempt);
    if (!this.hasHeard && !message.noResponders) this.isDeaf ||= this.clock.nowMs() - sentMs >= minSpokenMs;
    if (request.isSettled) return;
    if (!message.noResponders) request.settle({ answer: message });
    // An attempt that came before may be with a node.
    else if (request.attempt !== attempt) return;
    else if (node !== undefined) {
      // None of those that can be named is left.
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
      // Anybody may write here; silence is what counts.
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
      // Which of them it is nobody knows.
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

  /** NATS refused one message. It names the subject alone: all that went there are refused. */
  private onDenied(error: RingraftError): void {
    const { subject } = error.fields;
    if (typeof subject !== 'string') return;
    // The server writes what is no plain character in its own way.
    const escaped = subject.indexOf('\\');
    for (const request of [...this.requests]) {
      const { attempt, question } = request;
      if (attempt === undefined) continue;
      const isSame = escaped < 0 ? attempt.subject === subject : attempt.subject.startsWith(subject.slice(0, escaped));
      if (!isSame) continue;
      this.forget(attempt);
      if (attempt.node !== undefined) this.nodes.refuse();
      if (attempt.node !== undefined || question.tryOtherForm()) this.send(request);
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
