/** A bus with a fixed latency that counts messages by sender and receiver. It copies nothing. */
import { emptyBytes } from '../../src/base/index.js';
import type { Bus, BusMessage, BusSubscription, Lane, PublishOptions } from '../../src/protocol/transport/index.js';
import { uncounted } from './copies.js';
import type { EventLoop } from './event-loop.js';

export type BusEndpointKind = 'client' | 'node';
export const routeLegs = ['client to node', 'node to node', 'node to client'] as const;
export type Leg = (typeof routeLegs)[number];
export type LegCounts = { messages: number; bytes: number };

type Listener = {
  readonly kind: BusEndpointKind;
  readonly isQueued: boolean;
  readonly handler: (message: BusMessage) => void;
};
/** The listeners of one subscribed subject, and the number of messages that they got. */
type SubjectListeners = { readonly members: Listener[]; messages: number };

const hopMs = 0.1;

export class CountedNetwork {
  readonly counts: Record<Leg, LegCounts> = {
    'client to node': { messages: 0, bytes: 0 },
    'node to node': { messages: 0, bytes: 0 },
    'node to client': { messages: 0, bytes: 0 },
  };
  /** By the subscribed subject, which may end in `.*` or `.>`. */
  private readonly listeners = new Map<string, SubjectListeners>();
  /** Caches the listeners of each published subject until a subscription changes. */
  private readonly routes = new Map<string, SubjectListeners | undefined>();
  private inboxCount = 0;

  constructor(private readonly loop: EventLoop) {}

  connect(kind: BusEndpointKind): Bus {
    return {
      maxPayloadBytes: 1024 * 1024,
      subscribe: (_lane, subject, handler, options) =>
        this.subscribe(subject, { kind, isQueued: options?.queue !== undefined, handler }),
      publish: (_lane: Lane, subject: string, payload: Buffer, options: PublishOptions = {}) =>
        this.publish(kind, subject, payload, options),
      // In production the kernel joins the pieces.
      publishPieces: (_lane, subject, chunks, replyTo) =>
        this.publish(
          kind,
          subject,
          uncounted(() => Buffer.concat(chunks)),
          { replyTo },
        ),
      isConnected: () => true,
      onConnectionChange: () => {},
      onError: () => {},
      newInbox: () => `_INBOX.${this.inboxCount++}`,
      flush: () => Promise.resolve(),
      close: () => Promise.resolve(),
    };
  }

  private subscribe(subject: string, listener: Listener): BusSubscription {
    const listeners = this.listeners.get(subject) ?? { members: [], messages: 0 };
    const { members } = listeners;
    members.push(listener);
    this.listeners.set(subject, listeners);
    this.routes.clear();
    const unsubscribe = (): void => {
      members.splice(members.indexOf(listener), 1);
      this.routes.clear();
    };
    return { unsubscribe, drain: async () => unsubscribe() };
  }

  private publish(from: BusEndpointKind, subject: string, payload: Buffer, { replyTo, headers }: PublishOptions): void {
    const listener = this.listenerOf(subject);
    if (listener === undefined) {
      if (replyTo !== undefined) this.replyNoResponders(replyTo);
      return;
    }
    const counts = this.counts[`${from} to ${listener.kind}` as Leg];
    counts.messages++;
    counts.bytes += payload.length;
    this.loop.schedule(hopMs, () => listener.handler({ subject, payload, replyTo, headers, noResponders: false }));
  }

  private replyNoResponders(subject: string): void {
    this.loop.schedule(hopMs, () => {
      const message = { subject, payload: emptyBytes, replyTo: undefined, headers: undefined, noResponders: true };
      this.listenerOf(subject)?.handler(message);
    });
  }

  /** The members of a queue group take turns. Otherwise the first listener gets the message. */
  private listenerOf(subject: string): Listener | undefined {
    if (!this.routes.has(subject)) this.routes.set(subject, this.matchingListeners(subject));
    const listeners = this.routes.get(subject);
    if (listeners === undefined) return undefined;
    const { members } = listeners;
    return members[members[0]?.isQueued === true ? listeners.messages++ % members.length : 0];
  }

  private matchingListeners(subject: string): SubjectListeners | undefined {
    const tokens = subject.split('.');
    const prefixes = tokens.slice(1).map((_, at) => tokens.slice(0, at + 1).join('.'));
    const patterns = [subject, `${prefixes.at(-1)}.*`, ...prefixes.map((prefix) => `${prefix}.>`)];
    return patterns.map((pattern) => this.listeners.get(pattern)).find((listeners) => listeners !== undefined);
  }
}
