/**
 * One connection to one NATS server, with Ringraft's own reader and writer. It never reconnects: `NatsLane` replaces it.
 * `dialWire` takes it through the greeting, TLS and the login.
 */
import { createConnection, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { systemClock } from '../../../base/index.js';
import { type BusMessage, maxMessagesPerTurn, type PublishOptions } from '../bus.js';
import {
  type Connection,
  type ConnectionEvents,
  isLoginRefusal,
  NotNatsError,
  parseInfo,
  parseViolation,
  rethrowLater,
  type ServerInfo,
  type Subscription,
  unquoteServerError,
} from '../connections/connection.js';
import { formatHeaders } from '../connections/nats-headers.js';
import { PingTracker } from '../connections/pings.js';
import { NatsReader, type ServerEvents } from './nats-reader.js';
import { leafVerbs, NatsWriter } from './nats-writer.js';
import type { SubjectSet } from './subject-set.js';

/** A server with gateways announces this subject to every leaf connection. */
const gatewayReplySubject = Buffer.from('_GR_.>');

/** Messages that start costly work, or code that V8 has not yet compiled, reach this limit before their number does. */
const maxBusyMsPerTurn = 100;

export class WireConnection implements Connection, ServerEvents {
  /** Undefined until the server's greeting. */
  info: ServerInfo | undefined;
  /** The text of the server's error since its last `PONG`, unless that names a denied subject. */
  lastError: string | undefined;
  /** Whether the peer accepted the TCP connection. */
  hasConnected = false;
  isEncrypted = false;
  isClosed = false;
  reads = 0;
  events: ConnectionEvents | undefined;
  readonly closed: Promise<Error | undefined>;
  private onClosed: (cause: Error | undefined) => void = () => {};
  private onConnected: () => void = () => {};
  private onGreeting: () => void = () => {};
  private socket: Socket;
  private reader: NatsReader;
  private writer: NatsWriter;
  private readonly subscriptions = new Map<number, Subscription>();
  private lastSubscriptionId = 0;
  private readonly pings = new PingTracker();

  /** On a leaf connection with `keepsInterest`: the subjects that have a subscriber outside a queue group. */
  subscribedSubjects: SubjectSet | undefined;
  /** On a leaf connection: whether the server has gateways. */
  hasGateways = false;
  /** On a leaf connection: receives every message. */
  queueHandler: ServerEvents['onLeafMessage'];
  /** On a leaf connection: a size that the server is known to refuse, although its `INFO` allows it. */
  refusedMessageBytes = Number.POSITIVE_INFINITY;
  /** The size of the largest message published, with its headers. */
  largestMessageBytes = 0;
  private messagesSinceYield = 0;
  private busyMsSinceYield = 0;

  /** With `isLeaf` it speaks the protocol of a leaf node, and subscribes only through `LeafQueues`. */
  constructor(
    address: string,
    port: number,
    readonly isLeaf = false,
  ) {
    this.closed = new Promise((resolve) => {
      this.onClosed = resolve;
    });
    const reader = new NatsReader(this, isLeaf);
    this.reader = reader;
    const callback = (byteCount: number): boolean => {
      const startedMs = this.beginRead();
      reader.consume(byteCount);
      this.yieldIfBusy(startedMs);
      return true;
    };
    const onread = { buffer: () => reader.readBuffer, callback };
    this.socket = createConnection({ host: address, port, noDelay: true, onread }, () => {
      this.hasConnected = true;
      this.onConnected();
    });
    this.writer = this.attachSocket(this.socket);
  }

  private beginRead(): number {
    this.reads++;
    return systemClock.nowMs();
  }

  /**
   * Node.js reads up to 2 MiB from a socket before it turns to timers and other sockets. With small messages on a slow
   * machine, that delays Raft's heartbeats beyond the election timeout.
   */
  private yieldIfBusy(startedMs: number): void {
    this.busyMsSinceYield += systemClock.nowMs() - startedMs;
    if (this.messagesSinceYield < maxMessagesPerTurn && this.busyMsSinceYield < maxBusyMsPerTurn) return;
    this.messagesSinceYield = this.busyMsSinceYield = 0;
    const socket = this.socket.pause();
    systemClock.defer(() => socket.resume());
  }

  private attachSocket(socket: Socket): NatsWriter {
    socket.on('error', (error) => this.destroy(error));
    socket.on('close', () => {
      // Under TLS, the secure socket may still have data or an error to deliver.
      if (socket === this.socket) this.destroy(this.lastError === undefined ? undefined : new Error(this.lastError));
    });
    return new NatsWriter(socket, this.isLeaf ? leafVerbs : undefined);
  }

  /** Resolves with whether the peer accepted the TCP connection, before anything is read from it. */
  async waitForConnect(): Promise<boolean> {
    if (this.hasConnected) return true;
    await new Promise<void>((resolve) => {
      this.onConnected = resolve;
      void this.closed.then(() => resolve());
    });
    return this.hasConnected;
  }

  get hasReceivedInfo(): boolean {
    return this.info !== undefined;
  }

  /** Resolves with undefined if the connection ends before the server's greeting. */
  async waitForGreeting(): Promise<ServerInfo | undefined> {
    if (this.info !== undefined) return this.info;
    await new Promise<void>((resolve) => {
      this.onGreeting = resolve;
      void this.closed.then(() => resolve());
    });
    return this.info;
  }

  /** Resolves with whether the handshake succeeded. Nothing that arrived in plain text is parsed any further. */
  startTls(options: ConnectionOptions): Promise<boolean> {
    return new Promise((resolve) => {
      void this.closed.then(() => resolve(false));
      if (this.isClosed) return;
      this.socket = connectTls({ ...options, socket: this.socket, rejectUnauthorized: true }, () => resolve(true));
      this.isEncrypted = true;
      this.reader = new NatsReader(this, this.isLeaf);
      this.writer = this.attachSocket(this.socket);
      this.socket.on('data', (bytes: Buffer) => {
        const startedMs = this.beginRead();
        this.reader.push(bytes);
        this.yieldIfBusy(startedMs);
      });
    });
  }

  /** Sends `CONNECT`. Resolves with whether the server accepted it. */
  logIn(fields: object): Promise<boolean> {
    this.send(`CONNECT ${JSON.stringify(fields)}`);
    return this.flush();
  }

  /** Sends an operation without a payload. */
  send(line: string): void {
    if (!this.isClosed) this.writer.send(`${line}\r\n`);
  }

  get bytesBeforePing(): number {
    return this.pings.bytesBeforeOldest;
  }

  publish(subject: string, payload: Buffer | readonly Buffer[], bytes: number, options?: PublishOptions): boolean {
    const headers = options === undefined ? '' : formatHeaders(options.headers, options.status);
    const headerBytes = headers === '' ? 0 : Buffer.byteLength(headers);
    const messageBytes = headerBytes + bytes;
    if (messageBytes > (this.info as ServerInfo).max_payload || messageBytes >= this.refusedMessageBytes) return false;
    if (messageBytes > this.largestMessageBytes) this.largestMessageBytes = messageBytes;
    this.pings.onPublish(messageBytes);
    if (!this.isClosed)
      this.writer.publish(subject, options?.replyTo || undefined, headers, headerBytes, payload, bytes);
    return true;
  }

  subscribe(subject: string, queue: string | undefined, handler: Subscription['handler']): Subscription {
    const subscription = { id: ++this.lastSubscriptionId, subject, queue: queue || undefined, handler };
    this.subscriptions.set(subscription.id, subscription);
    this.send(`SUB ${subject}${queue ? ` ${queue}` : ''} ${subscription.id}`);
    return subscription;
  }

  unsubscribe({ id }: Subscription): void {
    if (this.subscriptions.delete(id)) this.send(`UNSUB ${id}`);
  }

  async drain({ id }: Subscription): Promise<void> {
    if (!this.subscriptions.has(id)) return;
    this.send(`UNSUB ${id}`);
    await this.flush();
    this.subscriptions.delete(id);
  }

  flush(): Promise<boolean> {
    if (this.isClosed) return Promise.resolve(false);
    this.send('PING');
    return this.pings.add();
  }

  async close(): Promise<void> {
    for (const id of this.subscriptions.keys()) this.send(`UNSUB ${id}`);
    await this.flush();
    this.destroy();
  }

  destroy(cause?: Error): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.subscriptions.clear();
    this.socket.destroy();
    this.onClosed(cause);
    this.pings.failAll();
  }

  onMessage(subscriptionId: number, message: BusMessage): void {
    this.messagesSinceYield++;
    try {
      this.subscriptions.get(subscriptionId)?.handler(message);
    } catch (error) {
      rethrowLater(error);
    }
  }

  onLeafMessage(queues: readonly string[], message: BusMessage): void {
    this.messagesSinceYield++;
    try {
      if (!this.isClosed) this.queueHandler?.(queues, message);
    } catch (error) {
      rethrowLater(error);
    }
  }

  onOperation(name: string, argument: string): void {
    if (this.isClosed) return;
    try {
      if (name === 'INFO') this.onInfo(parseInfo(argument));
      else if (name === '-ERR') this.onServerError(unquoteServerError(argument));
      else if (name === 'PING') this.send('PONG');
      else if (name === 'PONG') this.onPong();
      else if (name !== '+OK') this.onMalformed();
    } catch (error) {
      rethrowLater(error);
    }
  }

  onMalformed(): void {
    this.destroy(new NotNatsError('the server sent something that is not the NATS protocol'));
  }

  onInterest(bytes: Buffer, start: number, end: number, hasSubscriber: boolean): void {
    if (this.isClosed) return;
    if (end - start === gatewayReplySubject.length && gatewayReplySubject.compare(bytes, start, end) === 0)
      this.hasGateways = hasSubscriber;
    if (hasSubscriber) this.subscribedSubjects?.add(bytes, start, end);
    else this.subscribedSubjects?.delete(bytes, start, end);
    try {
      this.events?.onInterest?.(bytes.toString('utf8', start, end));
    } catch (error) {
      rethrowLater(error);
    }
  }

  private onPong(): void {
    // The connection has survived any earlier error.
    this.lastError = undefined;
    this.pings.settleOldest(true);
  }

  private onInfo(info: ServerInfo | undefined): void {
    if (info === undefined) {
      this.onMalformed();
      return;
    }
    this.info = info;
    this.onGreeting();
    this.events?.onInfo();
  }

  private onServerError(text: string): void {
    const violation = parseViolation(text);
    if (violation === undefined) {
      this.lastError = text;
      // The text of a violation may quote a subject, which must not pass for a refusal of the login.
      const isRefused = isLoginRefusal(text) && !/^Permissions Violation/i.test(text);
      // Older servers keep a leaf connection open for seconds after they have rejected its version.
      if (isRefused || (this.isLeaf && this.events === undefined)) this.destroy(new Error(text));
      else this.events?.onError(text);
      return;
    }
    const { operation, subject, queue } = violation;
    for (const subscription of operation === 'subscription' ? this.subscriptions.values() : []) {
      if (subscription.subject === subject && subscription.queue === queue) this.unsubscribe(subscription);
    }
    this.events?.onViolation(violation);
  }
}
