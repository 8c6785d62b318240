/** A bus with a fixed latency that counts messages by sender and receiver. It copies nothing. */
import { emptyBytes } from '../../src/base/index.js';
import type { Bus, BusMessage, BusSubscription, Lane, PublishOptions } from '../../src/protocol/transport/index.js';
import { uncounted } from './copies.js';
import type { EventLoop } from './event-loop.js';

export type Kind = 'client' | 'node';
export const legs = ['client to node', 'node to node', 'node to client'] as const;
export type Leg = (typeof legs)[number];
export type LegCounts = { messages: number; bytes: number };

type Listener = { readonly kind: Kind; readonly isQueued: boolean; readonly handler: (message: BusMessage) => void };
/** The listeners of one subscribed subject, and the number of messages that they got. */
type Listeners = { readonly all: Listener[]; messages: number };

export const hopMs = 0.1;

export class CountedNetwork {
  readonly counts: Record<Leg, LegCounts> = {
    'client to node': { messages: 0, bytes: 0 },
    'node to node': { messages: 0, bytes: 0 },
    'node to client': { messages: 0, bytes: 0 },
  };
  /** By the subscribed subject, which may end in `.*` or `.>`. */
  private readonly listeners = new Map<string, Listeners>();
  /** Caches the listeners of each published subject until a subscription changes. */
  private readonly routes = new Map<string, Listeners | undefined>();
  private inboxes = 0;

  constructor(private readonly loop: EventLoop) {}

  connect(kind: Kind): Bus {
    return {
      maxPayloadBytes: 1024 * 1024,
      subscribe: (_lane, subject, handler, options) =>
        this.subscribe(subject, { kind, isQueued: options?.queue !== undefined, handler }),
      publish: (_lane: Lane, subject: string, payload: Buffer, options: PublishOptions = {}) =>
        this.publish(kind, subject, payload, options),
      // In production the kernel joins the pieces.
      publishPieces: (_lane, subject, pieces, replyTo) =>
        this.publish(
          kind,
          subject,
          uncounted(() => Buffer.concat(pieces)),
          { replyTo },
        ),
      isConnected: () => true,
      onConnectionChange: () => {},
      onError: () => {},
      newInbox: () => `_INBOX.${this.inboxes++}`,
      flush: () => Promise.resolve(),
      close: () => Promise.resolve(),
    };
  }

  private subscribe(subject: string, listener: Listener): BusSubscription {
    const listeners = this.listeners.get(subject) ?? { all: [], messages: 0 };
    const { all } = listeners;
    all.push(listener);
    this.listeners.set(subject, listeners);
    this.routes.clear();
    const unsubscribe = (): void => {
      all.splice(all.indexOf(listener), 1);
      this.routes.clear();
    };
    return { unsubscribe, drain: async () => unsubscribe() };
  }

  private publish(from: Kind, subject: string, payload: Buffer, { replyTo, headers }: PublishOptions): void {
    const listener = this.listenerOf(subject);
    if (listener === undefined) {
      if (replyTo !== undefined) this.refuse(replyTo);
      return;
    }
    const counts = this.counts[`${from} to ${listener.kind}` as Leg];
    counts.messages++;
    counts.bytes += payload.length;
    this.loop.at(hopMs, () => listener.handler({ subject, payload, replyTo, headers, noResponders: false }));
  }

  private refuse(subject: string): void {
    this.loop.at(hopMs, () => {
      const message = { subject, payload: emptyBytes, replyTo: undefined, headers: undefined, noResponders: true };
      this.listenerOf(subject)?.handler(message);
    });
  }

  /** The members of a queue group take turns. Otherwise the first listener gets the message. */
  private listenerOf(subject: string): Listener | undefined {
    if (!this.routes.has(subject)) this.routes.set(subject, this.matching(subject));
    const listeners = this.routes.get(subject);
    if (listeners === undefined) return undefined;
    const { all } = listeners;
    return all[all[0]?.isQueued === true ? listeners.messages++ % all.length : 0];
  }

  private matching(subject: string): Listeners | undefined {
    const tokens = subject.split('.');
    const roots = tokens.slice(1).map((_, at) => tokens.slice(0, at + 1).join('.'));
    const patterns = [subject, `${roots.at(-1)}.*`, ...roots.map((root) => `${root}.>`)];
    return patterns.map((pattern) => this.listeners.get(pattern)).find((found) => found !== undefined);
  }
}
