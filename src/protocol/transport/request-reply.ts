/**
 * Request-reply for occasional requests, and for those with several responses. A *call* is a request that waits for its
 * responses on a reply subject of its own. `gather` and `request` make one call and resolve when it ends. `NodeCalls`
 * serves the components of a node that poll. A client's frequent requests use an `Inbox` instead.
 *
 * Invariants:
 * 1. The calls on one connection share one subscription, which exists only while a call is open. Only a call with
 *    `hasOwnSubscription` does not use it.
 * 2. No reply subject is given to two calls, so a late response never reaches a later call.
 * 3. A call that has ended gets no response, and leaves no timer or listener.
 */
import { type Clock, emptyBytes, type RingraftError, type Timer } from '../../base/index.js';
import {
  type AdminRequest,
  type ManagerRequest,
  type NodeResponse,
  parseNodeResponse,
  withPartJoining,
} from '../wire/index.js';
import type { Bus, BusHeaders, BusMessage, BusSubscription, Lane } from './bus.js';

type CallHandlers = {
  readonly onMessage: (message: BusMessage) => void;
  /** Gets every denial on the connection, whatever its subject. */
  readonly onDenial?: (error: RingraftError) => void;
};

type Call = {
  readonly replyTo: string;
  /** The subject that a denial of the call's subscription names. */
  readonly subscribedSubject: string;
  /** Set if NATS had denied that subscription before the call began. No further denial reports it. */
  readonly refusal?: RingraftError | undefined;
  end(): void;
};

/** The open calls of one connection, by their reply subjects. */
class ReplyInbox {
  /** A bus cannot remove an error listener, so an inbox lasts as long as its bus. */
  private static readonly inboxes = new WeakMap<Bus, Partial<Record<Lane, ReplyInbox>>>();
  private readonly prefix: string;
  private readonly calls = new Map<string, CallHandlers>();
  private subscription: BusSubscription | undefined;
  private callCount = 0;

  static of(bus: Bus, lane: Lane): ReplyInbox {
    if (bus.wrappedBus !== undefined) return ReplyInbox.of(bus.wrappedBus, lane);
    const byLane = ReplyInbox.inboxes.get(bus) ?? {};
    ReplyInbox.inboxes.set(bus, byLane);
    byLane[lane] ??= new ReplyInbox(bus, lane);
    return byLane[lane];
  }

  private constructor(
    private readonly bus: Bus,
    private readonly lane: Lane,
  ) {
    this.prefix = bus.newInbox();
    bus.onError((_lane, error) => {
      if (error.code === 'DENIED') for (const call of this.calls.values()) call.onDenial?.(error);
    });
  }

  open(handlers: CallHandlers): Call {
    const subscribedSubject = `${this.prefix}.*`;
    this.subscription ??= this.bus.subscribe(this.lane, subscribedSubject, (message) =>
      this.calls.get(message.subject)?.onMessage(message),
    );
    const replyTo = `${this.prefix}.${this.callCount++}`;
    this.calls.set(replyTo, handlers);
    return { replyTo, subscribedSubject, refusal: this.subscription.refusal, end: () => this.remove(replyTo) };
  }

  openWithOwnSubscription(handlers: CallHandlers): Call {
    const replyTo = this.bus.newInbox();
    const subscription = this.bus.subscribe(this.lane, replyTo, handlers.onMessage);
    this.calls.set(replyTo, handlers);
    const end = (): void => {
      subscription.unsubscribe();
      this.remove(replyTo);
    };
    return { replyTo, subscribedSubject: replyTo, end };
  }

  private remove(replyTo: string): void {
    this.calls.delete(replyTo);
    if (this.calls.size > 0) return;
    this.subscription?.unsubscribe();
    this.subscription = undefined;
  }
}

export type BusRequest = {
  readonly subject: string;
  /** What the server may map the subject to. A denial then names that subject. */
  readonly mappedSubject?: string;
  readonly payload?: Buffer;
  readonly timeoutMs: number;
  /** The request is sent again at this interval until it ends. */
  readonly resendIntervalMs?: number;
  /** The responses are a node's JSON, which arrives in parts if it is larger than a message. */
  readonly joinsParts?: boolean;
  /** JetStream delivers pulled messages under their stored subjects, so only a subscription can assign them to a call. */
  readonly hasOwnSubscription?: boolean;
  /** Ends the request as its timeout would. */
  readonly signal?: AbortSignal | undefined;
  /** A denial by NATS ends the request as its timeout would, instead of rejecting. */
  readonly ignoresDenial?: boolean;
};

export type GatherRequest<Response> = BusRequest & {
  /** Returns undefined to ignore a message. It also gets the "no responders" status. */
  readonly parse: (message: BusMessage) => Response | undefined;
  /** The time to wait from this response on: 0 ends the request, and undefined keeps its deadline. `count` starts at 1. */
  readonly waitMsAfter?: (response: Response, count: number) => number | undefined;
};

/**
 * Resolves with the responses that have arrived by the deadline. Rejects with what `parse` throws, and with DENIED if
 * NATS denies the request's subject or its reply subject.
 */
export function gather<Response>(bus: Bus, clock: Clock, options: GatherRequest<Response>): Promise<Response[]> {
  const { subject, payload = emptyBytes, timeoutMs, resendIntervalMs, signal, parse, waitMsAfter } = options;
  if (signal?.aborted) return Promise.resolve([]);
  return new Promise((resolve, reject) => {
    const responses: Response[] = [];
    let resendTimer: Timer | undefined;
    const finish = (): void => {
      deadlineTimer.cancel();
      resendTimer?.cancel();
      call.end();
      signal?.removeEventListener('abort', finish);
      resolve(responses);
    };
    const fail = (error: unknown): void => {
      reject(error);
      finish();
    };
    const onDenial = (error: RingraftError): void => {
      if (![subject, options.mappedSubject, call.subscribedSubject].includes(String(error.fields.subject))) return;
      if (options.ignoresDenial) finish();
      else fail(error);
    };
    const receive = (message: BusMessage): void => {
      try {
        const response = parse(message);
        if (response === undefined) return;
        responses.push(response);
        const waitMs = waitMsAfter?.(response, responses.length);
        if (waitMs === undefined) return;
        deadlineTimer.cancel();
        if (waitMs === 0) finish();
        else deadlineTimer = clock.after(waitMs, finish);
      } catch (error) {
        fail(error);
      }
    };
    const send = (): void => {
      if (resendIntervalMs !== undefined) resendTimer = clock.after(resendIntervalMs, send);
      try {
        bus.publish('client', subject, payload, { replyTo: call.replyTo });
      } catch (error) {
        fail(error);
      }
    };
    const inbox = ReplyInbox.of(bus, 'client');
    const handlers = { onMessage: options.joinsParts ? withPartJoining(receive) : receive, onDenial };
    const call = options.hasOwnSubscription ? inbox.openWithOwnSubscription(handlers) : inbox.open(handlers);
    let deadlineTimer = clock.after(Math.max(0, timeoutMs), finish);
    signal?.addEventListener('abort', finish);
    if (call.refusal === undefined) send();
    else onDenial(call.refusal);
  });
}

/** Resolves with the payload of the first response, or with undefined after "no responders" or the timeout. */
export async function request(bus: Bus, clock: Clock, options: BusRequest): Promise<Buffer | undefined> {
  const [response] = await gather(bus, clock, { ...options, parse: (message) => message, waitMsAfter: () => 0 });
  return response?.noResponders ? undefined : response?.payload;
}

/** How long after its last request a call of `NodeCalls` accepts responses. It is far above any polling interval. */
const nodeCallTimeoutMs = 60_000;

/**
 * The calls of one component of a node. A call passes on every response, including "no responders", until it times out
 * or `close` ends it. Neither a timeout nor a denial is reported: the caller repeats its request until it has the response it needs.
 *
 * A request with the subject and payload of an open call repeats that call. The call keeps its reply subject and its
 * first handler, and its timeout starts again. So a caller that polls accepts a response however late it is, and the
 * parts of one response fill the gaps of another. To ignore the responses to earlier requests, close the instance and
 * use a new one.
 */
export class NodeCalls {
  private readonly openCalls = new Map<string, { readonly call: Call; readonly timer: Timer }>();
  private isClosed = false;

  constructor(
    private readonly deps: { readonly bus: Bus; readonly clock: Clock },
    private readonly lane: Lane = 'client',
  ) {}

  /** Sends a JSON request, or an empty one for undefined. `onResponse` gets each response parsed and checked. */
  call(
    subject: string,
    request: AdminRequest | ManagerRequest | undefined,
    onResponse: (response: NodeResponse) => void,
    headers?: BusHeaders,
  ): void {
    const payload = request === undefined ? emptyBytes : Buffer.from(JSON.stringify(request));
    this.callRaw(subject, payload, (message) => onResponse(parseNodeResponse(message)), headers);
  }

  /** Like `call`, for a protocol with an encoding of its own. */
  callRaw(subject: string, payload: Buffer, onMessage: CallHandlers['onMessage'], headers?: BusHeaders): void {
    if (this.isClosed) return;
    const { bus, clock } = this.deps;
    const key = `${subject} ${payload.toString('latin1')}`;
    const openCall = this.openCalls.get(key);
    openCall?.timer.cancel();
    const call = openCall?.call ?? ReplyInbox.of(bus, this.lane).open({ onMessage: withPartJoining(onMessage) });
    const timer = clock.after(nodeCallTimeoutMs, () => {
      this.openCalls.delete(key);
      call.end();
    });
    this.openCalls.set(key, { call, timer });
    bus.publish(this.lane, subject, payload, { replyTo: call.replyTo, ...(headers && { headers }) });
  }

  /** Ends all calls. Later requests are not sent. */
  close(): void {
    this.isClosed = true;
    for (const { call, timer } of this.openCalls.values()) {
      timer.cancel();
      call.end();
    }
    this.openCalls.clear();
  }
}
