/**
 * The requests with which a component of a node polls other nodes. A *call* is a request with a reply subject of its own.
 * It passes on every response, including "no responders", until it times out or is closed. Neither a timeout nor a denial
 * is reported: the component repeats its request until it has the response that it needs.
 *
 * Invariants:
 * 1. A request with the subject and payload of an open call repeats that call, which keeps its reply subject and its first
 *    handler. So a late response still counts, and the parts of one response fill the gaps of another.
 * 2. No reply subject is given to two calls. To ignore the responses to earlier requests, close the instance and use a new
 *    one.
 */
import { type Clock, emptyBytes, type Timer } from '../../base/index.js';
import {
  type AdminRequest,
  type ManagerRequest,
  type NodeResponse,
  parseNodeResponse,
  withPartJoining,
} from '../wire/index.js';
import type { Bus, BusHeaders, BusMessage, BusSubscription, Lane } from './bus.js';

/** How long after its last request a call accepts responses. It is far above any polling interval. */
const callTimeoutMs = 60_000;

type MessageHandler = (message: BusMessage) => void;

export class NodeCalls {
  private readonly callsByRequest = new Map<string, { readonly replyTo: string; readonly timer: Timer }>();
  private readonly handlersByReplyTo = new Map<string, MessageHandler>();
  private subscription: BusSubscription | undefined;
  private callCount = 0;
  private isClosed = false;

  constructor(
    private readonly deps: { readonly bus: Bus; readonly clock: Clock },
    private readonly lane: Lane = 'client',
    private readonly inbox = deps.bus.newInbox(),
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
  callRaw(subject: string, payload: Buffer, onMessage: MessageHandler, headers?: BusHeaders): void {
    if (this.isClosed) return;
    const { bus, clock } = this.deps;
    const request = `${subject} ${payload.toString('latin1')}`;
    const openCall = this.callsByRequest.get(request);
    openCall?.timer.cancel();
    const replyTo = openCall?.replyTo ?? this.newReplySubject(onMessage);
    const timer = clock.after(callTimeoutMs, () => {
      this.callsByRequest.delete(request);
      this.handlersByReplyTo.delete(replyTo);
    });
    this.callsByRequest.set(request, { replyTo, timer });
    bus.publish(this.lane, subject, payload, { replyTo, ...(headers && { headers }) });
  }

  /** Ends all calls. Later requests are not sent. */
  close(): void {
    this.isClosed = true;
    this.subscription?.unsubscribe();
    for (const { timer } of this.callsByRequest.values()) timer.cancel();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  private newReplySubject(onMessage: MessageHandler): string {
    this.subscription ??= this.deps.bus.subscribe(
      this.lane,
      `${this.inbox}.*`,
      withPartJoining((message) => this.handlersByReplyTo.get(message.subject)?.(message)),
    );
    const replyTo = `${this.inbox}.${this.callCount++}`;
    this.handlersByReplyTo.set(replyTo, onMessage);
    return replyTo;
  }
}
