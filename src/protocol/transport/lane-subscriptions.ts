/** The subscriptions of a lane. They outlive its connections, and are retried while the server denies them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { RingraftError } from '../../base/index.js';
import type { BusMessage, BusSubscription } from './bus.js';
import type { Connection, Subscription, Violation } from './connection.js';

/** The retry interval for denied subscriptions. Permissions can change on an open connection without notice. */
const listenAgainMs = 2000;

/** A subscription that outlives individual connections. */
type Listener = {
  readonly subject: string;
  readonly queue: string | undefined;
  readonly callback: (message: BusMessage) => void;
  on: { readonly subscription: Subscription; readonly connection: Connection }[];
  refusal: RingraftError | undefined;
};

function unsubscribe(listener: Listener): void {
  for (const { subscription, connection } of listener.on.splice(0)) connection.unsubscribe(subscription);
}

export class LaneSubscriptions {
  private readonly listeners = new Set<Listener>();
  private isListeningAgain = false;

  constructor(
    private readonly currentConnection: () => Connection | undefined,
    private readonly closing: AbortSignal,
    private readonly onDenied: (error: RingraftError) => void,
  ) {}

  /** Repeats all subscriptions on a new connection. */
  addTo(connection: Connection): void {
    for (const listener of this.listeners) this.listen(listener, connection);
  }

  private listen(listener: Listener, connection: Connection): void {
    const subscription = connection.subscribe(listener.subject, listener.queue, listener.callback);
    listener.on = [...listener.on.filter((other) => !other.connection.isClosed), { subscription, connection }];
  }

  subscribe(subject: string, queue: string | undefined, callback: (message: BusMessage) => void): BusSubscription {
    const listener: Listener = { subject, queue, callback, on: [], refusal: undefined };
    this.listeners.add(listener);
    const current = this.currentConnection();
    if (current !== undefined && !this.closing.aborted) this.listen(listener, current);
    return {
      get refusal() {
        return listener.refusal;
      },
      unsubscribe: () => {
        this.listeners.delete(listener);
        unsubscribe(listener);
      },
      drain: async () => {
        this.listeners.delete(listener);
        await Promise.all(listener.on.map(({ subscription, connection }) => connection.drain(subscription)));
      },
    };
  }

  onViolation({ operation, subject }: Violation): void {
    const error = new RingraftError('DENIED', `NATS refuses this user the ${operation} to ${subject}`, {
      fields: { subject },
    });
    const deaf = [...this.listeners].filter((listener) => operation === 'subscription' && listener.subject === subject);
    const isKnown = deaf.length > 0 && deaf.every(({ refusal }) => refusal !== undefined);
    for (const listener of deaf) listener.refusal = error;
    if (deaf.length > 0) void this.listenAgain();
    if (!isKnown) this.onDenied(error);
  }

  /** Retries denied subscriptions until the server allows them all. */
  private async listenAgain(): Promise<void> {
    if (this.isListeningAgain) return;
    this.isListeningAgain = true;
    for (;;) {
      await sleep(listenAgainMs, undefined, { signal: this.closing }).catch(() => {});
      const connection = this.currentConnection();
      const deaf = [...this.listeners].filter(({ refusal }) => refusal !== undefined);
      if (deaf.length === 0 || this.closing.aborted) break;
      if (connection === undefined) continue;
      const tried = new Map(deaf.map((listener) => [listener, listener.refusal]));
      for (const listener of deaf) {
        unsubscribe(listener);
        this.listen(listener, connection);
      }
      // The server sends a denial before the pong.
      if (!(await connection.flush())) continue;
      for (const [listener, refusal] of tried) if (listener.refusal === refusal) listener.refusal = undefined;
    }
    this.isListeningAgain = false;
  }
}
