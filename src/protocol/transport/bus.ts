/**
 * The messaging port: subjects with at-most-once delivery, and nothing more. The NATS adapter connects to a server, and
 * the memory adapter replaces it in tests and in the simulator. Loss, duplication (after a reconnect) and delay are
 * normal. Two messages published on one lane to one subject are not reordered.
 *
 * Lanes are separate connections, so that bulk data cannot delay a heartbeat, and a slow consumer on one lane cannot
 * drop the messages of another (tests/unit/pitfalls.md 37, 38).
 */
import type { RingraftError, Runtime } from '../../base/index.js';

export const lanes = ['raft', 'snapshot', 'client'] as const;
export type Lane = (typeof lanes)[number];

/** Larger headers are not parsed. That would be slow, and Ringraft's own are never this large. */
export const maxHeaderBytes = 8192;

/** A node's connection delivers about this many messages in one turn of the event loop at most. */
export const maxMessagesPerTurn = 2048;

/** Header names are case-sensitive, and each has one value. */
export type BusHeaders = Readonly<Record<string, string>>;

export type BusMessage = {
  readonly subject: string;
  /** The bytes stay valid indefinitely, because no adapter reuses the memory. A slice keeps the whole buffer alive. */
  readonly payload: Buffer;
  /** Never an internal subject, even if the sender specified one. */
  readonly replyTo: string | undefined;
  readonly headers: BusHeaders | undefined;
  /** The headers were malformed or too large, so `headers` is undefined. */
  readonly hasBadHeaders?: true;
  /** Set within a node on an admin request that cannot be from a node of the same cluster. */
  readonly isFromOutside?: true;
  /** This is NATS status 503: the subject of the request with this reply subject has no subscriber. */
  readonly noResponders: boolean;
};

export type BusSubscription = {
  /** Set while the server denies the subscription, which is retried periodically. */
  readonly refusal?: RingraftError | undefined;
  /** The handler gets no further messages, not even those that this process has already received. */
  unsubscribe(): void;
  /** Stops new messages, and resolves once the handler has received all that the server had sent. Never rejects. */
  drain(): Promise<void>;
};

export type SubscribeOptions = {
  /** Each message goes to one member of the queue group. Groups of one name are merged over all matching subjects. */
  readonly queue?: string;
  /** The subscription counts as this many members of its queue group. The server pays for each with every message. */
  readonly weight?: number;
};

/** The HTTP-style status line of the headers. JetStream clients use it to recognize a response without a value. */
export type MessageStatus = { readonly code: number; readonly description: string };

export type PublishOptions = {
  readonly replyTo?: string;
  readonly headers?: BusHeaders;
  readonly status?: MessageStatus;
};

export type TlsServer = {
  readonly host: string;
  readonly port: number;
  /** The address for display, without credentials. */
  readonly shown: string;
  /** The name that its certificate must have. */
  readonly certificateName: string;
};

/** The progress of a lane's data. The counts are approximate, and never decrease, even at a reconnect. */
export type LaneTraffic = {
  /** The bytes published so far. Read directly after `publish`, it is the position of that message. */
  readonly sentBytes: number;
  /** The bytes that have arrived, in both directions. It grows by whole messages. */
  readonly movedBytes: number;
  readonly receivedMessages: number;
  /**
   * False while the message at `position` is part of a backlog, so that a copy would only queue behind it. True does not
   * prove delivery: the message may have been lost with its connection, or be among the next 64 KiB to arrive.
   */
  hasLeft(position: number): boolean;
};

const noBacklogTraffic: LaneTraffic = { sentBytes: 0, movedBytes: 0, receivedMessages: 0, hasLeft: () => true };

/** The result stays current for the life of the bus. */
export const trafficOf = (bus: Bus, lane: Lane): LaneTraffic => bus.traffic?.(lane) ?? noBacklogTraffic;

/** @internal `server` is the name of the nats-server through which the response came, unless that is the client's own. */
export type ServerResponse = { readonly message: BusMessage; readonly server?: string | undefined };

/** @internal Chooses the nats-server of a client that was given several. */
export type ServerPlacer = {
  /** The cluster whose nodes count. Until it is known, those of every cluster do. */
  cluster: string | undefined;
  /** Call it, as often as is convenient, while a request is not served. Resolves with whether the client has moved. */
  review(): Promise<boolean>;
  /** Resolves with the first response through any server. Only for requests that change nothing. */
  askEveryServer(subject: string, payload: Buffer, signal: AbortSignal): Promise<ServerResponse | undefined>;
};

export type Bus = {
  /** @internal Absent if the client stays at its server. */
  readonly placer?: ServerPlacer | undefined;
  /**
   * The server's maximum message size in bytes, including headers. It may be lower after a reconnect to another server.
   */
  readonly maxPayloadBytes: number;
  /** @internal Whether other code uses the connection too, so that a denial may be for one of its messages. */
  readonly isShared?: boolean;
  /** Whether the server has JetStream. */
  readonly keepsStreams?: boolean;
  /** The server's JetStream domain, if it has one. */
  readonly streamDomain?: string | undefined;
  /** @internal Whether one of the servers is older than nats-server 2.10. */
  readonly hasOldServer?: boolean;
  /** @internal Whether one of the servers cuts the subject that a leaf link gives a message at its last `@`. */
  readonly cutsSubjectsAtSign?: boolean;
  /** The server is not part of a NATS cluster, so a process that cannot reach it cannot reach any peer. */
  readonly hasSingleServer?: boolean;
  /** The servers that the bus may connect to. Empty until a connection has used TLS. */
  readonly tlsServers?: readonly TlsServer[];
  subscribe(
    lane: Lane,
    subject: string,
    handler: (message: BusMessage) => void,
    options?: SubscribeOptions,
  ): BusSubscription;
  /**
   * Sends immediately, or drops the message if the lane is not connected, since a stale message later would be worse
   * than none. The bus takes ownership of the payload. Throws TOO_LARGE above `maxPayloadBytes`.
   */
  publish(lane: Lane, subject: string, payload: Buffer, options?: PublishOptions): void;
  /**
   * Like `publish`, for a payload in pieces that are not concatenated. If the adapter lacks it, the caller must
   * concatenate them.
   */
  publishPieces?(lane: Lane, subject: string, chunks: readonly Buffer[], replyTo: string): void;
  /** @internal Absent if messages never queue. Use `trafficOf`. */
  traffic?(lane: Lane): LaneTraffic;
  /** @internal Set while NATS denies the subscription of an inbox, so that no response can arrive. */
  inboxRefusal?(lane: Lane): RingraftError | undefined;
  /** @internal The subjects whose subscriptions NATS denies. */
  deniedSubjects?(lane: Lane): readonly string[];
  isConnected(lane: Lane): boolean;
  /** An opaque name of the lane's nats-server, new at each start of it. Undefined while the lane is disconnected. */
  serverOf?(lane: Lane): string | undefined;
  /** Called on every connect and disconnect of a lane. */
  onConnectionChange(listener: (lane: Lane, connected: boolean) => void): void;
  /**
   * The listener is called for asynchronous connection errors: a permission violation, a slow consumer, a refused
   * reconnect.
   */
  onError(listener: (lane: Lane, error: RingraftError) => void): void;
  /** A fresh subject that only this bus listens to; subscribe to it or to `${inbox}.*`. */
  newInbox(): string;
  /** Makes a round trip on the lane. When it resolves, everything published before has reached the server. */
  flush(lane: Lane): Promise<void>;
  /** Sends what is pending, then closes every lane. Idempotent. */
  close(): Promise<void>;
};

/** Rejects with CLOSED when the program closes the connection that the bus has borrowed. It need not be handled. */
export function rejectWhenClosed(bus: Bus): Promise<never> {
  const whenClosed = new Promise<never>((_, reject) =>
    bus.onError((_lane, error) => error.code === 'CLOSED' && reject(error)),
  );
  whenClosed.catch(() => {});
  return whenClosed;
}

/** The surroundings of a component that sends or receives messages. */
export type BusRuntime = Runtime & { readonly bus: Bus };
