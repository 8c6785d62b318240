/**
 * Request-reply with a subscription for each request, for occasional requests and for those with several responses.
 * Frequent requests share the subscription of an `Inbox`.
 *
 * Invariant: a request that has ended leaves no subscription, timer or listener of its own.
 */
import { type Clock, emptyBytes, type RingraftError, type Timer } from '../../base/index.js';
import { withPartJoining } from '../wire/index.js';
import type { Bus, BusMessage } from './bus.js';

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

type DenialListener = (error: RingraftError) => void;

/** A bus cannot remove an error listener, so its requests share one. */
const denialListeners = new WeakMap<Bus, Set<DenialListener>>();

function denialListenersOf(bus: Bus): Set<DenialListener> {
  const existingListeners = denialListeners.get(bus);
  if (existingListeners !== undefined) return existingListeners;
  const listeners = new Set<DenialListener>();
  denialListeners.set(bus, listeners);
  bus.onError((_lane, error) => {
    if (error.code === 'DENIED') for (const listener of listeners) listener(error);
  });
  return listeners;
}

/**
 * Resolves with the responses that have arrived by the deadline. Rejects with what `parse` throws, and with DENIED if
 * NATS denies the request's subject or its reply subject.
 */
export function gather<Response>(bus: Bus, clock: Clock, options: GatherRequest<Response>): Promise<Response[]> {
  const { subject, payload = emptyBytes, timeoutMs, resendIntervalMs, signal, parse, waitMsAfter } = options;
  if (signal?.aborted) return Promise.resolve([]);
  return new Promise((resolve, reject) => {
    const responses: Response[] = [];
    const replyTo = bus.newInbox();
    const listeners = denialListenersOf(bus);
    let resendTimer: Timer | undefined;
    const finish = (): void => {
      deadlineTimer.cancel();
      resendTimer?.cancel();
      subscription.unsubscribe();
      listeners.delete(onDenial);
      signal?.removeEventListener('abort', finish);
      resolve(responses);
    };
    const fail = (error: unknown): void => {
      reject(error);
      finish();
    };
    const onDenial: DenialListener = (error) => {
      if (![subject, options.mappedSubject, replyTo].includes(String(error.fields.subject))) return;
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
        bus.publish('client', subject, payload, { replyTo });
      } catch (error) {
        fail(error);
      }
    };
    const subscription = bus.subscribe('client', replyTo, options.joinsParts ? withPartJoining(receive) : receive);
    let deadlineTimer = clock.after(Math.max(0, timeoutMs), finish);
    listeners.add(onDenial);
    signal?.addEventListener('abort', finish);
    send();
  });
}

/** Resolves with the payload of the first response, or with undefined after "no responders" or the timeout. */
export async function request(bus: Bus, clock: Clock, options: BusRequest): Promise<Buffer | undefined> {
  const [response] = await gather(bus, clock, { ...options, parse: (message) => message, waitMsAfter: () => 0 });
  return response?.noResponders ? undefined : response?.payload;
}
