/** The port through which a node chooses the nats-servers of its lanes, and watches them. */
import type { Lane } from '../bus.js';

export type WatchedConnection = {
  /** Grows whenever the server sends anything. */
  readonly reads: number;
  /** Sends a ping. */
  flush(): Promise<unknown>;
  /** Its lane reports the loss and reconnects. */
  destroy(): void;
};

export type MovableLane = {
  /** Undefined while the lane is disconnected, as is `server`. */
  readonly connection: WatchedConnection | undefined;
  readonly server: string | undefined;
  /** An idle, logged-in connection to another server. It takes over at once when `connection` ends. */
  readonly spareConnection: WatchedConnection | undefined;
  /** Tries each configured address once. Calls must not overlap. */
  openSpare(): Promise<void>;
  closeSpare(): void;
  /** Tries each configured address once. The lane stays connected. Resolves with whether it is at that server. */
  moveTo(server: string): Promise<boolean>;
  /** Draws a configured address, as a new lane does. */
  moveToRandomServer(): Promise<void>;
};

export type MovableLanes = Readonly<Record<Lane, MovableLane>>;
