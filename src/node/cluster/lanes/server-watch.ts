/**
 * Takes the Raft lane off a frozen nats-server well within an election timeout. A lane's own pings take seconds, which
 * would stop every shard if all Raft lanes share that server. The client lane must not leave this early, because nothing
 * resends the requests that wait in a server that is only paused.
 *
 * Invariants:
 * 1. A server is left only if it has ignored a ping while the spare's server responded. A fault of this node's own
 *    network ends no connection here.
 * 2. Silence is counted in ticks, between which the sockets are read, so a pause of this process does not count.
 */
import type { MovableLane, WatchedConnection } from '../../../protocol/transport/index.js';

export const ticksPerElectionTimeout = 20;
/** With the default timing, the keepalives of idle peers arrive every two ticks. */
const pingAfterTicks = 3;
const disconnectAfterTicks = 5;

/** A connection, and its `reads` at some earlier time. */
type ReadCountSample = { readonly connection: WatchedConnection; readonly reads: number };

const isSilent = ({ connection, reads }: ReadCountSample): boolean => connection.reads === reads;

function ping(connection: WatchedConnection): ReadCountSample {
  void connection.flush();
  return { connection, reads: connection.reads };
}

export class ServerWatch {
  private lastSample: ReadCountSample | undefined;
  private silentTicks = 0;
  private spareSample: ReadCountSample | undefined;

  constructor(
    private readonly lane: MovableLane,
    private readonly onUnresponsiveServer: (server: string) => void,
  ) {}

  tick(): void {
    const { connection, server, spareConnection } = this.lane;
    if (connection === undefined || server === undefined) return;
    if (connection !== this.lastSample?.connection || !isSilent(this.lastSample)) {
      this.lastSample = { connection, reads: connection.reads };
      this.silentTicks = 0;
      this.spareSample = undefined;
      return;
    }
    if (++this.silentTicks < pingAfterTicks || spareConnection === undefined) return;
    if (spareConnection !== this.spareSample?.connection) {
      ping(connection);
      this.spareSample = ping(spareConnection);
      this.silentTicks = pingAfterTicks;
    } else if (isSilent(this.spareSample)) this.silentTicks = pingAfterTicks;
    else if (this.silentTicks >= disconnectAfterTicks) {
      this.onUnresponsiveServer(server);
      connection.destroy();
    }
  }
}
