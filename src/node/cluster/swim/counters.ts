/** Counters of the failure detector's activity and cost since startup. */
import type { Clock } from '../../../base/index.js';

export type GossipCounters = {
  periods: number;
  messagesSent: number;
  bytesSent: number;
  messagesReceived: number;
  messagesMalformed: number;
  /** Messages from an earlier incarnation of a node, or from a removed node. */
  messagesFromPastLives: number;
  probes: number;
  /** Probes without a timely direct ack, which other nodes were asked to repeat. */
  probesIndirect: number;
  /** The indirect probes that were triggered by "no responders" from NATS. */
  probesRefused: number;
  probesFailed: number;
  probesForOthers: number;
  suspicionsRaised: number;
  deathsDeclared: number;
  /** Death reports ignored because their source had seen an older heartbeat of the member than this node has. */
  deathsDoubted: number;
  /** Members not added because the roster was full. */
  membersRefused: number;
  /** How often this node had to refute gossip about itself. */
  refutations: number;
  syncs: number;
  /** How often this node could not judge other nodes because it was disconnected, received nothing, or stalled. */
  timesAway: number;
  /** Wall time spent in the failure detector. */
  busyMs: number;
};

export const newGossipCounters = (): GossipCounters => ({
  periods: 0,
  messagesSent: 0,
  bytesSent: 0,
  messagesReceived: 0,
  messagesMalformed: 0,
  messagesFromPastLives: 0,
  probes: 0,
  probesIndirect: 0,
  probesRefused: 0,
  probesFailed: 0,
  probesForOthers: 0,
  suspicionsRaised: 0,
  deathsDeclared: 0,
  deathsDoubted: 0,
  membersRefused: 0,
  refutations: 0,
  syncs: 0,
  timesAway: 0,
  busyMs: 0,
});

export function measureBusyTime(counters: GossipCounters, clock: Clock, action: () => void): void {
  const startMs = clock.nowMs();
  action();
  counters.busyMs += clock.nowMs() - startMs;
}
