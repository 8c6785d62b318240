/**
 * The message port: subjects, at-most-once delivery, nothing more. The NATS adapter speaks to a server; the memory
 * adapter stands in for it in tests and in the simulator. Loss, duplication (after a reconnect) and delay are
 * normal; two messages published on one lane to one subject are not reordered.
 *
 * Lanes are separate connections, so that bulk data cannot delay a heartbeat and a slow consumer on one cannot
 * drop another's messages (docs/pitfalls.md 37, 38).
 */
import type { RingraftError } from '../../base/index.js';

export const lanes = ['raft', 'snapshot', 'client'] as const;
export type Lane = (typeof lanes)[number];

/** Headers of a message beyond this are not read: they cost much time, and nothing of ours is as long. */
export const maxHeaderBytes = 8192;

/** Header names are case-sensitive; one value a name. */
export type BusHeaders = Readonly<Record<string, string>>;

export type BusMessage = {
  readonly subject: string;
  /** Its bytes stay as they are, however long it is kept: no adapter uses the memory again. A slice keeps the whole of it alive. */
  readonly payload: Buffer;
  /** Never an internal subject, whatever the sender asked for. */
  readonly replyTo: string | undefined;
  readonly headers: BusHeaders | undefined;
  /** It had headers that cannot be read, or too many of them to be: `headers` is undefined. */
  readonly hasBadHeaders?: true;
  /** Nobody listens on the subject a message with this reply subject was sent to (NATS status 503). */
  readonly noResponders: boolean;
};

export type BusSubscription = {
  /** Why the server lets nobody listen here now. It is asked again and again. */
  readonly refusal?: RingraftError | undefined;
  /** From now on the handler hears nothing more, not even what has reached this process. */
  unsubscribe(): void;
  /** Takes no new messages; resolves once the handler has had all that the server had sent. Never rejects. */
  drain(): Promise<void>;
};

/** What the first line of the headers says, in the manner of HTTP's: JetStream's clients take an answer without a value for it. */
export type MessageStatus = { readonly code: number; readonly description: string };

export type PublishOptions = {
  readonly replyTo?: string;
  readonly headers?: BusHeaders;
  readonly status?: MessageStatus;
};

export type TlsServer = {
  readonly host: string;
  readonly port: number;
  /** The address for messages, without a login. */
  readonly shown: string;
  /** The name that its certificate must have. */
  readonly certificateName: string;
};

export type Bus = {
  /** Largest payload of one message, bytes, as the server says; headers count too. Another server may take less. */
  readonly maxPayloadBytes: number;
  /** Whether the server has JetStream. */
  readonly keepsStreams?: boolean;
  /** The JetStream domain that the server is in, where it is in one. */
  readonly streamDomain?: string | undefined;
  /** The server belongs to no cluster of servers: whoever cannot reach it reaches nobody. */
  readonly hasSingleServer?: boolean;
  /** The servers that the bus may connect to, once a connection has used TLS. */
  readonly tlsServers?: readonly TlsServer[];
  subscribe(
    lane: Lane,
    subject: string,
    handler: (message: BusMessage) => void,
    options?: { readonly queue?: string },
  ): BusSubscription;
  /**
   * Sends at once, or drops when the lane is not connected (a stale message later would be worse than none).
   * The payload belongs to the bus from here on. Throws TOO_LARGE beyond `maxPayloadBytes`.
   */
  publish(lane: Lane, subject: string, payload: Buffer, options?: PublishOptions): void;
  /** The same of a payload in pieces, which are not joined. Absent: they have to be. */
  publishPieces?(lane: Lane, subject: string, pieces: readonly Buffer[], replyTo: string): void;
  isConnected(lane: Lane): boolean;
  /** Called on every connect and disconnect of a lane. */
  onConnectionChange(listener: (lane: Lane, connected: boolean) => void): void;
  /** Called for what a connection reports by itself: a permission violation, a slow consumer, a refused reconnect. */
  onError(listener: (lane: Lane, error: RingraftError) => void): void;
  /** A fresh subject that only this bus listens to; subscribe to it or to `${inbox}.*`. */
  newInbox(): string;
  /** One connection's round trip: everything published before it has reached the server. */
  flush(lane: Lane): Promise<void>;
  /** Sends what is pending, then closes every lane. Idempotent. */
  close(): Promise<void>;
};
