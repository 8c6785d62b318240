/** The subscriptions of a lane. They outlive its connections, and are retried while the server denies them. */
import { pauseUnlessAborted, RingraftError, systemClock } from '../../../base/index.js';
import type { BusMessage, BusSubscription } from '../bus.js';
import type { Connection, PermissionViolation, Subscription } from '../connections/connection.js';
import { isCopyInAny, RequestCopies } from './request-copies.js';

/** The retry interval for denied subscriptions. Permissions can change on an open connection without notice. */
const resubscribeIntervalMs = 2000;
/** How long after the end of a connection a slow route may still deliver a copy to the next one. */
const lateCopyMs = 10_000;
/** Permissions usually let a user subscribe only under its own inbox prefix, and `_INBOX` is the default. */
const inboxAdvice =
  "; set the option inboxPrefix (nats.inboxPrefix in a configuration file) to the prefix that this user's permissions allow";

/** A subscription that outlives individual connections. */
type PersistentSubscription = {
  readonly subject: string;
  readonly queue: string | undefined;
  readonly callback: (message: BusMessage) => void;
  bindings: { readonly subscription: Subscription; readonly connection: Connection }[];
  refusal: RingraftError | undefined;
  recentMoves?: readonly RequestCopies[] | undefined;
};

function unsubscribe(listener: PersistentSubscription): void {
  for (const { subscription, connection } of listener.bindings.splice(0)) connection.unsubscribe(subscription);
}

export class LaneSubscriptions {
  private readonly listeners = new Set<PersistentSubscription>();
  private isResubscribing = false;

  constructor(
    private readonly currentConnection: () => Connection | undefined,
    private readonly closeSignal: AbortSignal,
    private readonly onDenied: (error: RingraftError) => void,
  ) {}

  /** Repeats all subscriptions on a new connection. */
  resubscribeOn(connection: Connection): void {
    for (const listener of this.listeners) this.subscribeOnConnection(listener, connection);
  }

  /** Drops the second copies of the requests that reach both connections. A queue group gets only one anyway. */
  async dropCopiesSharedWith(formerConnection: Connection): Promise<void> {
    const listeners = [...this.listeners].filter(({ queue }) => queue === undefined);
    for (const listener of listeners)
      listener.recentMoves = [...(listener.recentMoves ?? []), new RequestCopies(formerConnection)];
    await formerConnection.closed;
    await pauseUnlessAborted(systemClock, lateCopyMs, this.closeSignal);
    for (const listener of listeners)
      listener.recentMoves = listener.recentMoves?.filter((move) => move.formerConnection !== formerConnection);
  }

  private subscribeOnConnection(listener: PersistentSubscription, connection: Connection): void {
    const subscription = connection.subscribe(listener.subject, listener.queue, (message) => {
      const { recentMoves } = listener;
      if (!recentMoves?.length || !isCopyInAny(recentMoves, connection, message)) listener.callback(message);
    });
    listener.bindings = [
      ...listener.bindings.filter((other) => !other.connection.isClosed),
      { subscription, connection },
    ];
  }

  subscribe(subject: string, queue: string | undefined, callback: (message: BusMessage) => void): BusSubscription {
    const listener: PersistentSubscription = { subject, queue, callback, bindings: [], refusal: undefined };
    this.listeners.add(listener);
    const connection = this.currentConnection();
    if (connection !== undefined && !this.closeSignal.aborted) this.subscribeOnConnection(listener, connection);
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
        await Promise.all(listener.bindings.map(({ subscription, connection }) => connection.drain(subscription)));
      },
    };
  }

  /** The denial of a subscription whose subject has this prefix, if there is one. */
  refusalBelow(prefix: string): RingraftError | undefined {
    return [...this.listeners].find(({ subject, refusal }) => refusal !== undefined && subject.startsWith(prefix))
      ?.refusal;
  }

  get deniedSubjects(): readonly string[] {
    return [...this.listeners].flatMap(({ subject, refusal }) => (refusal === undefined ? [] : subject));
  }

  onViolation({ operation, subject }: PermissionViolation): void {
    const advice = operation === 'subscription' && subject.startsWith('_INBOX.') ? inboxAdvice : '';
    const error = new RingraftError('DENIED', `NATS refuses this user the ${operation} to ${subject}${advice}`, {
      fields: { subject },
    });
    const deniedListeners = [...this.listeners].filter(
      (listener) => operation === 'subscription' && listener.subject === subject,
    );
    const isAlreadyDenied = deniedListeners.length > 0 && deniedListeners.every(({ refusal }) => refusal !== undefined);
    for (const listener of deniedListeners) listener.refusal = error;
    if (deniedListeners.length > 0) void this.retryDenied();
    if (!isAlreadyDenied) this.onDenied(error);
  }

  /** Retries denied subscriptions until the server allows them all. */
  private async retryDenied(): Promise<void> {
    if (this.isResubscribing) return;
    this.isResubscribing = true;
    for (;;) {
      await pauseUnlessAborted(systemClock, resubscribeIntervalMs, this.closeSignal);
      const connection = this.currentConnection();
      const deniedListeners = [...this.listeners].filter(({ refusal }) => refusal !== undefined);
      if (deniedListeners.length === 0 || this.closeSignal.aborted) break;
      if (connection === undefined) continue;
      const previousRefusals = new Map(deniedListeners.map((listener) => [listener, listener.refusal]));
      for (const listener of deniedListeners) {
        unsubscribe(listener);
        this.subscribeOnConnection(listener, connection);
      }
      // The server sends a denial before the pong.
      if (!(await connection.flush())) continue;
      for (const [listener, refusal] of previousRefusals)
        if (listener.refusal === refusal) listener.refusal = undefined;
    }
    this.isResubscribing = false;
  }
}
