/** The rules by which nodes and clients compare nats-servers. Pure. */
import { lowest } from '../../../base/index.js';

/** A transaction passes a server more than ten times, so this much begins to make calls time out. */
export const minSlowDelayMs = 150;
/** If most servers are distant, one that is somewhat more distant is not slow. */
const slowDelayFactor = 3;

/** The round trip from which a server is slow, given those of all servers. It follows their median. */
export function slowDelayMsOf(delaysMs: readonly number[]): number {
  const medianMs = delaysMs.toSorted((a, b) => a - b)[(delaysMs.length - 1) >> 1] ?? 0;
  return minSlowDelayMs + slowDelayFactor * medianMs;
}

/** The servers at which a lane misses the least: a node counts servers that it would not reach, and a client nodes. */
export function leastCutOff<Server>(servers: readonly Server[], missesOf: (server: Server) => number): Server[] {
  const fewestMisses = lowest(servers.map(missesOf));
  return servers.filter((server) => missesOf(server) === fewestMisses);
}
