/** The port through which a node or a client tests the nats-servers, and chooses those of its lanes. Servers go by their ids. */
import type { BusMessage, Lane } from '../bus.js';
import type { PooledServer } from './server-pool.js';

export type WatchedConnection = {
  /** Grows whenever the server sends anything. */
  readonly reads: number;
  /** Sends a ping, and resolves with whether it was answered. */
  flush(): Promise<boolean>;
  /** Its owner reports the loss and reconnects. */
  destroy(): void;
};

/** A logged-in connection that carries only probes, until it replaces the lost connection of a lane. */
export type Spare = {
  readonly server: string;
  /** The server's `server_name`, or else its address. */
  readonly name: string;
  /** Whether `nats.servers` leads to the server. Otherwise NATS has advertised it. */
  readonly isConfigured: boolean;
  readonly address?: PooledServer;
  readonly connection: WatchedConnection;
  /** Publishes to all spares of this node, including this one. */
  sendProbe(text: string): void;
  /** Sends a request through this server. The handler gets its responses until the returned function is called. */
  request(subject: string, payload: Buffer, handler: (message: BusMessage) => void): () => void;
};

/** One spare at each server that the node can connect to, unless that server is shutting down. */
export type Spares = {
  readonly all: readonly Spare[];
  /** The names of the servers that the node should be able to connect to, and cannot. */
  readonly unreachable: readonly string[];
  /** Whether the first attempt at a configured address has yet to end. */
  readonly hasUntriedServer: boolean;
  onProbe: (receiver: Spare, text: string) => void;
  /** Chooses the spare that takes over when the Raft or client lane has lost its connection to `server`. */
  chooseReplacement: (server: string | undefined) => Spare | undefined;
  /** Called regularly to open the missing spares. `knownServers` exist, although a load balancer may hide them. */
  refill(knownServers: readonly string[]): void;
  close(): void;
};

export type MovableLane = {
  /** Undefined while the lane is disconnected, as is `server`. */
  readonly connection: WatchedConnection | undefined;
  readonly server: string | undefined;
  /**
   * Makes one attempt to move to the first of these servers that responds, and resolves with whether it did. The former
   * connection is drained. Except on the Raft lane, the bus reports the move as a reconnect.
   */
  moveTo(targets: readonly Pick<Spare, 'server' | 'address'>[]): Promise<boolean>;
};

export type MovableLanes = Readonly<Record<Lane, MovableLane>> & { readonly spares: Spares };
