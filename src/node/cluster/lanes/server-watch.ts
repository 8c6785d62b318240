/**
 * Notices that a lane's nats-server is frozen. The lane's own pings take seconds, because they have nothing to compare with.
 *
 * Invariants:
 * 1. A server counts as frozen only if it has ignored pings while another server responded. A fault of this node's own
 *    network does not count.
 * 2. It must also ignore the ping of its spare, because the lane's ping may wait behind a large message.
 * 3. Silence is counted in ticks, between which the sockets are read, so a pause of this process does not count.
 */
import type { MovableLane, Spare, Spares, WatchedConnection } from '../../../protocol/transport/index.js';

/** The part of the allowed silence after which the pings are sent. */
const pingAfterFraction = 0.6;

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
  private readonly spareSamples = new Map<Spare, ReadCountSample>();

  constructor(
    private readonly lane: MovableLane,
    private readonly spares: Spares,
  ) {}

  /** Call it once in each tick. */
  isFrozenFor(ticks: number): boolean {
    const { connection, server } = this.lane;
    const { spareSamples } = this;
    if (connection === undefined) return false;
    const responders = [...spareSamples].filter(([, sample]) => !isSilent(sample)).map(([spare]) => spare.server);
    if (
      connection !== this.lastSample?.connection ||
      !isSilent(this.lastSample) ||
      responders.some((id) => id === server)
    ) {
      this.lastSample = { connection, reads: connection.reads };
      this.silentTicks = 0;
      this.spareSamples.clear();
      return false;
    }
    const pingAfterTicks = Math.round(pingAfterFraction * ticks);
    if (++this.silentTicks < pingAfterTicks) return false;
    if (responders.length > 0) return this.silentTicks >= ticks;
    this.silentTicks = pingAfterTicks;
    if (this.spares.all.every((spare) => spare.server === server)) return false;
    if (spareSamples.size === 0) ping(connection);
    for (const spare of this.spares.all) if (!spareSamples.has(spare)) spareSamples.set(spare, ping(spare.connection));
    return false;
  }
}
