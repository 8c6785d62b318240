/** A node's bus, on Ringraft's own reader and writer (docs/internals/cluster.md, "NATS connections"). */
import type { Bus, Lane } from '../bus.js';
import type { MovableLanes } from '../lanes/movable-lane.js';
import { NatsLane } from '../lanes/nats-lane.js';
import { NatsSpares } from '../lanes/spares.js';
import { connectWith, NatsBus } from '../nats-bus.js';
import type { NatsOptions } from '../nats-options.js';
import { dialWire } from './wire-dial.js';

/** Behaves like `connectNats`. All lanes try the server at the position `firstServer` first, or else a random one. */
export const connectWire = (
  options: NatsOptions,
  laneNames: readonly Lane[],
  onPayload?: (bytes: number) => void,
  firstServer?: number,
): Promise<Bus> => connectWith(dialWire, options, laneNames, onPayload, firstServer);

function natsLaneOf(bus: Bus, name: Lane): NatsLane | undefined {
  const lane = bus instanceof NatsBus ? bus.lane(name) : undefined;
  return lane instanceof NatsLane ? lane : undefined;
}

/** Requires a bus with all lanes. Returns undefined unless the bus opens its own connections to NATS. */
export function movableLanesOf(bus: Bus): MovableLanes | undefined {
  const raft = natsLaneOf(bus, 'raft');
  const snapshot = natsLaneOf(bus, 'snapshot');
  const client = natsLaneOf(bus, 'client');
  if (raft === undefined || snapshot === undefined || client === undefined) return undefined;
  const spares = new NatsSpares(client, bus.newInbox());
  for (const lane of [raft, client]) lane.takeSpare = spares.take;
  return { raft, snapshot, client, spares };
}
