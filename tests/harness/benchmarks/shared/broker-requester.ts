/**
 * Request-reply to one nats-server over the project's own bus. One subscription receives all responses, and the reply
 * subject carries the request's token. The NATS client's `request()` costs 30 us per call, and this costs a tenth of
 * that.
 */
import type { Bus, BusMessage } from '../../../../src/protocol/transport/index.js';
import { PeerError } from '../peer.js';

const defaultTimeoutMs = 10_000;
const sweepIntervalMs = 500;

type PendingBrokerRequest = {
  readonly resolve: (message: BusMessage) => void;
  readonly reject: (error: Error) => void;
  readonly deadlineMs: number;
};

export class BrokerRequester {
  private readonly pendingRequests = new Map<number, PendingBrokerRequest>();
  private readonly inbox: string;
  private readonly timer: NodeJS.Timeout;
  private nextToken = 0;

  constructor(
    private readonly bus: Bus,
    private readonly timeoutMs = defaultTimeoutMs,
  ) {
    this.inbox = bus.newInbox();
    bus.subscribe('client', `${this.inbox}.*`, (message) => this.onResponse(message));
    this.timer = setInterval(() => this.expireRequests(), sweepIntervalMs);
    this.timer.unref();
  }

  request(subject: string, payload: Buffer): Promise<BusMessage> {
    return new Promise((resolve, reject) => {
      const token = this.nextToken++;
      this.pendingRequests.set(token, { resolve, reject, deadlineMs: performance.now() + this.timeoutMs });
      this.bus.publish('client', subject, payload, { replyTo: `${this.inbox}.${token}` });
    });
  }

  /** Subscribes to a new inbox. If `onMessage` returns a subject, an empty flow-control reply is sent to it. */
  listen(onMessage: (message: BusMessage) => string | undefined): { readonly subject: string; unsubscribe(): void } {
    const subject = this.bus.newInbox();
    const subscription = this.bus.subscribe('client', subject, (message) => {
      const flowControlSubject = onMessage(message);
      if (flowControlSubject !== undefined) this.bus.publish('client', flowControlSubject, Buffer.alloc(0));
    });
    return { subject, unsubscribe: () => subscription.unsubscribe() };
  }

  private onResponse(message: BusMessage): void {
    const token = Number(message.subject.slice(this.inbox.length + 1));
    const request = this.pendingRequests.get(token);
    if (request === undefined) return;
    this.pendingRequests.delete(token);
    if (message.noResponders) request.reject(new PeerError('NO_RESPONDERS', 'nobody listens on the subject'));
    else request.resolve(message);
  }

  /** Requests are stored in deadline order, so the sweep stops at the first one that has time left. */
  private expireRequests(): void {
    const nowMs = performance.now();
    for (const [token, { reject, deadlineMs }] of this.pendingRequests) {
      if (deadlineMs > nowMs) return;
      this.pendingRequests.delete(token);
      reject(new PeerError('TIMEOUT', `no answer after ${this.timeoutMs} ms`));
    }
  }

  async close(): Promise<void> {
    clearInterval(this.timer);
    for (const { reject } of this.pendingRequests.values()) reject(new PeerError('CLOSED', 'closed'));
    this.pendingRequests.clear();
    await this.bus.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

export type ConnectBus = (url: string) => Promise<Bus>;

/** The requests go round robin over one connection to each server. */
export async function connectRoundRobin(
  urls: readonly string[],
  connectBus: ConnectBus,
  timeoutMs?: number,
): Promise<Pick<BrokerRequester, 'request' | 'close'>> {
  const servers = (await Promise.all(urls.map(connectBus))).map((bus) => new BrokerRequester(bus, timeoutMs));
  let serverIndex = 0;
  return {
    request(subject, payload) {
      serverIndex = (serverIndex + 1) % servers.length;
      return (servers[serverIndex] as BrokerRequester).request(subject, payload);
    },
    close: async () => void (await Promise.all(servers.map((server) => server.close()))),
  };
}
