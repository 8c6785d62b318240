/** The failure detector's options, and the values derived from them. */
import { assert, type NodeId } from '../../../base/index.js';
import { maxAccusers } from './record.js';

export type FailureDetectorOptions = {
  readonly cluster: string;
  readonly nodeId: NodeId;
  /** The node's incarnation number, which is higher at every start. */
  readonly incarnation: number;
  /** The protocol period. Each node probes one other node per period. */
  readonly periodMs?: number;
  /** How long to wait for a direct ack before probing indirectly. */
  readonly pingTimeoutMs?: number;
  /**
   * The time from suspicion to death if only one node suspects. It falls to half as more do. Default:
   * `defaultSuspicionMs`.
   */
  readonly suspicionMs?: number;
  /** The number of nodes asked to probe indirectly. */
  readonly relays?: number;
  /** The interval between full state exchanges with a random member. */
  readonly syncMs?: number;
  /** The minimum interval between updates of this node's facts. */
  readonly factsIntervalMs?: number;
  /** The maximum size of a probe or ack, including piggybacked updates. */
  readonly maxMessageBytes?: number;
};

export type GossipSettings = Required<Omit<FailureDetectorOptions, 'suspicionMs'>> & {
  readonly suspicionMs: number | undefined;
};

/** The smallest size that fits a message head and a few updates. */
const minMessageBytes = 1024;

export function resolveSettings(options: FailureDetectorOptions): GossipSettings {
  const settings = {
    periodMs: 500,
    pingTimeoutMs: 150,
    relays: 3,
    syncMs: 30_000,
    factsIntervalMs: 10_000,
    maxMessageBytes: 1400,
    ...options,
    suspicionMs: options.suspicionMs,
  };
  assert(
    settings.pingTimeoutMs > 0 && settings.pingTimeoutMs < settings.periodMs,
    'the ping timeout must be shorter than the probe period',
  );
  assert(
    Number.isSafeInteger(settings.incarnation) && settings.incarnation > 0,
    'the incarnation number must be a positive integer',
  );
  assert(settings.maxMessageBytes >= minMessageBytes, 'maxMessageBytes is too small for membership updates');
  return settings;
}

const periodsToRefute = 4;

/** Time for a suspicion to reach its member and for the refutation to reach all nodes. Both take O(log n) periods. */
export const defaultSuspicionMs = (periodMs: number, nodeCount: number): number =>
  periodsToRefute * periodMs * Math.max(1, Math.log10(nodeCount + 1));

/**
 * How long a suspicion lasts: `maxTimeoutMs` with one accuser, falling to half with `maxAccusers`, or with all other nodes in
 * a smaller cluster. The more independent probes failed, the less likely the fault is the accuser's own (Lifeguard
 * §IV).
 */
export function suspicionTimeoutMs(maxTimeoutMs: number, accuserCount: number, nodeCount: number): number {
  const maxConfirmations = Math.min(maxAccusers - 1, nodeCount - 2);
  if (maxConfirmations < 1) return maxTimeoutMs;
  const confirmations = Math.max(0, Math.min(maxConfirmations, accuserCount - 1));
  return maxTimeoutMs - (maxTimeoutMs / 2) * (Math.log(confirmations + 1) / Math.log(maxConfirmations + 1));
}

const retransmitFactor = 3;

/** How many times one node retransmits one update. */
export const retransmitLimit = (nodeCount: number): number => retransmitFactor * Math.ceil(Math.log2(nodeCount + 1));
