/**
 * An in-process bus. Every message takes `latencyMs` on the test's clock, and a filter may drop any of them. A request
 * to a subject without subscribers gets "no responders", as in NATS. Nothing is random: in a queue group, the oldest
 * member with the highest weight gets every message.
 */
import { type Clock, emptyBytes, RingraftError } from '../../../src/base/index.js';
import type {
  Bus,
  BusMessage,
  BusSubscription,
  Lane,
  PublishOptions,
  SubscribeOptions,
} from '../../../src/protocol/transport/index.js';

/** Whether a subject matches a subscription, both split at their dots. `*` matches one token, `>` all that follow. */
export const matches = (pattern: readonly string[], tokens: readonly string[]): boolean => {
  for (const [at, part] of pattern.entries()) {
    if (part === '>') return tokens.length > at;
    if (at >= tokens.length || (part !== '*' && part !== tokens[at])) return false;
  }
  return pattern.length === tokens.length;
};

type Listener = {
  readonly pattern: readonly string[];
  readonly handler: (message: BusMessage) => void;
  readonly queue: string | undefined;
  readonly weight: number;
};

/** What is published, before it is delivered. */
export type PublishedMessage = { readonly subject: string; readonly payload: Buffer; readonly options: PublishOptions };

export class LocalBus implements Bus {
  readonly maxPayloadBytes: number;
  private readonly listeners = new Set<Listener>();
  private readonly connectionListeners: ((lane: Lane, connected: boolean) => void)[] = [];
  private readonly errorListeners: ((lane: Lane, error: RingraftError) => void)[] = [];
  private readonly refusals = new Map<string, RingraftError>();
  private inboxCount = 0;
  private connected = true;
  closed = false;
  /** Returns false to drop the message. */
  filter: (message: PublishedMessage) => boolean = () => true;
  /** Milliseconds that a message takes. */
  delayMs: (message: PublishedMessage) => number;
  readonly published: PublishedMessage[] = [];

  constructor(
    private readonly clock: Clock,
    options: { readonly maxPayloadBytes?: number; readonly latencyMs?: number } = {},
  ) {
    this.maxPayloadBytes = options.maxPayloadBytes ?? 1024 * 1024;
    const { latencyMs = 1 } = options;
    this.delayMs = () => latencyMs;
  }

  subscribe(
    _lane: Lane,
    subject: string,
    handler: (message: BusMessage) => void,
    options: SubscribeOptions = {},
  ): BusSubscription {
    const listener = { pattern: subject.split('.'), handler, queue: options.queue, weight: options.weight ?? 1 };
    this.listeners.add(listener);
    const unsubscribe = (): void => void this.listeners.delete(listener);
    const { refusals } = this;
    return {
      get refusal() {
        return refusals.get(subject);
      },
      unsubscribe,
      drain: async () => unsubscribe(),
    };
  }

  /** Like `LeafPort.subscribe`. */
  subscribeAsStandby(subject: string, queue: string, handler: (message: BusMessage) => void): BusSubscription {
    return this.subscribe('client', subject, handler, { queue, weight: 0 });
  }

  publish(_lane: Lane, subject: string, payload: Buffer, options: PublishOptions = {}): void {
    if (payload.length > this.maxPayloadBytes) throw new RingraftError('TOO_LARGE', 'too large for the bus');
    if (!this.connected) return;
    const message = { subject, payload, options };
    this.published.push(message);
    if (this.filter(message)) this.clock.after(this.delayMs(message), () => this.deliver(message));
  }

  private deliver(message: PublishedMessage): void {
    const { subject, payload, options } = message;
    const tokens = subject.split('.');
    const matchingListeners = [...this.listeners].filter(({ pattern }) => matches(pattern, tokens));
    const { replyTo, headers } = options;
    if (matchingListeners.length === 0) {
      if (replyTo !== undefined) this.clock.after(this.delayMs(message), () => this.replyNoResponders(replyTo));
      return;
    }
    const queues = new Set<string>();
    for (const { handler, queue } of matchingListeners.sort((one, other) => other.weight - one.weight)) {
      if (queue !== undefined && queues.has(queue)) continue;
      if (queue !== undefined) queues.add(queue);
      handler({ subject, payload, replyTo, headers, noResponders: false });
    }
  }

  private replyNoResponders(subject: string): void {
    const tokens = subject.split('.');
    for (const { pattern, handler } of [...this.listeners]) {
      if (!matches(pattern, tokens)) continue;
      handler({ subject, payload: emptyBytes, replyTo: undefined, headers: undefined, noResponders: true });
    }
  }

  setConnected(connected: boolean): void {
    this.connected = connected;
    for (const listener of this.connectionListeners) listener('client', connected);
  }

  isConnected(): boolean {
    return this.connected;
  }

  onConnectionChange(listener: (lane: Lane, connected: boolean) => void): void {
    this.connectionListeners.push(listener);
  }

  onError(listener: (lane: Lane, error: RingraftError) => void): void {
    this.errorListeners.push(listener);
  }

  /**
   * Emits the permission violation that NATS reports for a message or a subscription. The test must do the dropping
   * itself.
   */
  denySubject(subject: string): void {
    const error = new RingraftError('DENIED', `not permitted: ${subject}`, { fields: { subject } });
    this.refusals.set(subject, error);
    for (const listener of this.errorListeners) listener('client', error);
  }

  /** Simulates a change of permissions that allows the subject again. */
  permitSubject(subject: string): void {
    this.refusals.delete(subject);
  }

  pendingBytes(): number {
    return 0;
  }

  newInbox(): string {
    return `_INBOX.test${this.inboxCount++}`;
  }

  async flush(): Promise<void> {}

  async close(): Promise<void> {
    this.closed = true;
  }

  /** Sends a request and waits for the response, as any client would. */
  request(subject: string, payload: Buffer, headers?: Readonly<Record<string, string>>): Promise<BusMessage> {
    return new Promise((resolve) => {
      const replyTo = this.newInbox();
      const subscription = this.subscribe('client', replyTo, (message) => {
        subscription.unsubscribe();
        resolve(message);
      });
      this.publish('client', subject, payload, headers === undefined ? { replyTo } : { replyTo, headers });
    });
  }
}
