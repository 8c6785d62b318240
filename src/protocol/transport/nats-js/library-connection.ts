/**
 * A `Connection` over the public API of a `nats` connection. It never closes that connection, which others may share:
 * it removes its own subscriptions when it ends, and reports only the denials of its own operations.
 */
import type { Socket } from 'node:net';
import { nextTick } from '../../../base/index.js';
import type { PublishOptions } from '../bus.js';
import {
  type Connection,
  type ConnectionEvents,
  type PermissionViolation,
  rethrowLater,
  type ServerInfo,
  type Subscription,
  unquoteServerError,
} from '../connections/connection.js';
import { formatHeaders } from '../connections/nats-headers.js';
import { PingTracker } from '../connections/pings.js';
import type { Msg } from '../nats-package.js';
import { busMessageOf, type CreateHeaders, libraryHeadersOf } from './library-messages.js';
import { addClientEventListener, type ClientEvent, type NatsClient } from './nats-client.js';

/** Unparsed pongs must not count as progress: after a protocol error the package goes on reading, but stops parsing. */
const bytesPerProgressStep = 1024;

export class LibraryConnection implements Connection {
  info: ServerInfo | undefined;
  isClosed = false;
  events: ConnectionEvents | undefined;
  readonly closed: Promise<Error | undefined>;
  private onClosed: (cause: Error | undefined) => void = () => {};
  private readonly stopWatching: () => void;
  private readonly subscriptions = new Map<Subscription, ReturnType<NatsClient['subscribe']>>();
  private lastSubscriptionId = 0;
  private readonly pings = new PingTracker();
  private arrivalCount = 0;
  /** The subjects that the server may still deny: those since the newest ping, and those before each unanswered one. */
  private subjectsSinceLastPing: string[] = [];
  private readonly subjectsByPendingPing: string[][] = [];

  /** `socket` shows the progress of a large message, which the package counts only once it is complete. */
  constructor(
    private readonly client: NatsClient,
    private readonly createHeaders: CreateHeaders,
    private readonly socket?: Pick<Socket, 'bytesRead'>,
    readonly isEncrypted = false,
    private readonly isShared = true,
  ) {
    this.info = client.info;
    this.closed = new Promise((resolve) => {
      this.onClosed = resolve;
    });
    this.stopWatching = addClientEventListener(client, (event) => this.onEvent(event));
  }

  get reads(): number {
    return this.arrivalCount + Math.floor((this.socket?.bytesRead ?? 0) / bytesPerProgressStep);
  }

  get bytesBeforePing(): number {
    return this.pings.bytesBeforeOldest;
  }

  private get isOpen(): boolean {
    return !this.isClosed && !this.client.isClosed() && !this.client.isDraining();
  }

  publish(subject: string, payload: Buffer | readonly Buffer[], bytes: number, options?: PublishOptions): boolean {
    const { info } = this.client;
    // The package has no `info` while it dials, and would keep the message for the next server.
    if (info === undefined || !this.isOpen) return true;
    const data = payload instanceof Uint8Array ? payload : Buffer.concat(payload, bytes);
    const headers = options && libraryHeadersOf(options, this.createHeaders);
    try {
      this.client.publish(subject, data, { reply: options?.replyTo, headers });
    } catch (error) {
      // Version 3 has no error code for a message that is too large.
      if (bytes + Buffer.byteLength(formatHeaders(options?.headers, options?.status)) > info.max_payload) return false;
      throw error;
    }
    this.pings.onPublish(bytes);
    this.subjectsSinceLastPing.push(subject);
    return true;
  }

  subscribe(subject: string, queue: string | undefined, handler: Subscription['handler']): Subscription {
    const subscription = { id: ++this.lastSubscriptionId, subject, queue: queue || undefined, handler };
    const callback = (denial: Error | null, message: Msg): void => {
      this.arrivalCount++;
      try {
        if (denial) this.dropDeniedSubscription(subscription);
        else handler(busMessageOf(message));
      } catch (error) {
        rethrowLater(error);
      }
    };
    if (this.isOpen)
      this.subscriptions.set(subscription, this.client.subscribe(subject, { queue: subscription.queue, callback }));
    return subscription;
  }

  unsubscribe(subscription: Subscription): void {
    this.subscriptions.get(subscription)?.unsubscribe();
    this.subscriptions.delete(subscription);
  }

  async drain(subscription: Subscription): Promise<void> {
    const librarySubscription = this.subscriptions.get(subscription);
    if (librarySubscription === undefined) return;
    // The package leaves its own promises pending if the connection closes.
    librarySubscription.drain().catch(() => {});
    await this.flush();
    this.subscriptions.delete(subscription);
  }

  flush(): Promise<boolean> {
    if (this.isClosed || this.client.isClosed()) return Promise.resolve(false);
    this.subjectsByPendingPing.push(this.subjectsSinceLastPing);
    this.subjectsSinceLastPing = [];
    // Denials that preceded the pong are still passing through promises, which all run before the next tick.
    const settle = (isAnswered: boolean) => () => nextTick(() => this.onPingSettled(isAnswered));
    this.client.flush().then(settle(true), settle(false));
    return this.pings.add();
  }

  private onPingSettled(isAnswered: boolean): void {
    if (this.isClosed) return;
    if (isAnswered) this.arrivalCount++;
    this.subjectsByPendingPing.shift();
    this.pings.settleOldest(isAnswered);
    // Not every new `INFO` has an event.
    this.refreshInfo();
  }

  async close(): Promise<void> {
    for (const librarySubscription of this.subscriptions.values()) librarySubscription.drain().catch(() => {});
    await this.flush();
    this.destroy();
  }

  destroy(cause?: Error): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.stopWatching();
    for (const subscription of this.subscriptions.keys()) this.unsubscribe(subscription);
    this.onClosed(cause);
    this.pings.failAll();
  }

  private onEvent(event: ClientEvent): void {
    if (event.type === 'denial') this.onDenial(event.denial);
    else if (event.type === 'error') this.onError(event.code);
    else if (event.type === 'closed') this.destroy(event.cause && unquoteError(event.cause));
    else this.refreshInfo();
  }

  /** An error that ends the connection is reported with its text, as the cause of that. */
  private onError(code: string): void {
    void this.flush().then((hasSurvived) => hasSurvived && this.events?.onError(code));
  }

  private refreshInfo(): void {
    const { info } = this.client;
    if (info === undefined || info === this.info) return;
    this.info = info;
    this.events?.onInfo();
  }

  private onDenial({ operation, subject, queue }: PermissionViolation): void {
    if (operation === 'publish') {
      const subjects = [...this.subjectsByPendingPing, this.subjectsSinceLastPing].find((batch) =>
        batch.includes(subject),
      );
      // If nothing else publishes on the connection, an unknown subject is the server's mapping of one of ours.
      if (subjects === undefined && this.isShared) return;
      subjects?.splice(subjects.indexOf(subject), 1);
      this.events?.onViolation({ operation, subject });
      return;
    }
    // The package finds no subscription if the subject was escaped, or if a reload revokes one without naming its queue.
    for (const subscription of [...this.subscriptions.keys()]) {
      if (subscription.subject === subject && (queue === undefined || queue === subscription.queue))
        this.dropDeniedSubscription(subscription);
    }
  }

  private dropDeniedSubscription(subscription: Subscription): void {
    this.unsubscribe(subscription);
    this.events?.onViolation({ operation: 'subscription', subject: subscription.subject });
  }
}

function unquoteError(cause: Error): Error {
  const text = unquoteServerError(cause.message);
  return text === cause.message ? cause : new Error(text, { cause });
}
