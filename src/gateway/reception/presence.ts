/** What nodes tell each other about their queue subscriptions (docs/internals/protocol.md, "Between nodes"). */
import { isNodeId, type NodeId } from '../../base/index.js';
import { isNodeSet, isProperSubset, type NodeSet } from './node-sets.js';

/**
 * - `leading`: the node subscribes, is healthy, and leads the packed shards.
 * - `member`: it subscribes and is healthy.
 * - `leaving`: it subscribes, but no node may rely on that.
 * - `standby`: it leaves the receiver's subjects to the leading node, and subscribes to them on its leaf link.
 * - `withdrawn`: it leaves requests to a node that reaches more nodes. Without a majority, it still subscribes for the
 *   buckets that need no leader.
 * - `stopped`: it is ending all its subscriptions, and responds no more.
 */
const roles = ['leading', 'member', 'leaving', 'standby', 'withdrawn', 'stopped'] as const;
export type ReceptionRole = (typeof roles)[number];

/** The state of one client connection of a node. NATS may keep its subscriptions long after the node has lost it. */
export type ConnectionPresence = {
  readonly node: NodeId;
  /** A subject token that is new for each connection. */
  readonly connection: string;
  /** Grows with every change. */
  readonly version: number;
  readonly server?: string | undefined;
  readonly role: ReceptionRole;
  readonly weight: number;
  /** A checksum of the subjects that the node serves, which depend on its own configuration. */
  readonly subjects: number;
  /** The connection to which the node leaves requests, or is about to. */
  readonly reliesOn?: string | undefined;
  /** The nodes of the map that the node does not reach on all lanes. Absent while its probes wait in a backlog. */
  readonly unreached?: NodeSet | undefined;
  /** Whether another node has reached more nodes for a while. */
  readonly isOutreached?: true | undefined;
  /** Whether NATS refuses the node subscriptions to public subjects. Absent until the node has subscribed. */
  readonly isRefused?: boolean;
};

export type PresenceMessage = {
  readonly from: ConnectionPresence;
  /** In a response: the version of the probe's sender. In a heartbeat: 0. */
  readonly seen?: number;
  /** In a response to a routine probe or a newcomer: the silent connections, which a later node has never heard. */
  readonly silent?: readonly ConnectionPresence[];
};

export const canCoverForOthers = ({ role }: ConnectionPresence): boolean => role === 'leading' || role === 'member';

/** Whether `a` reaches every node that `b` reaches, and more. */
export const reachesMore = ({ unreached: a }: ConnectionPresence, { unreached: b }: ConnectionPresence): boolean =>
  a !== undefined && b !== undefined && isProperSubset(a, b);

const isPresence = (value: ConnectionPresence | null | undefined): boolean =>
  typeof value?.node === 'string' &&
  isNodeId(value.node) &&
  typeof value.connection === 'string' &&
  /^[\w-]{1,64}$/.test(value.connection) &&
  roles.includes(value.role) &&
  Number.isSafeInteger(value.version) &&
  Number.isSafeInteger(value.weight) &&
  value.weight > 0 &&
  (value.unreached === undefined || isNodeSet(value.unreached));

export const encodePresence = (message: PresenceMessage): Buffer => Buffer.from(JSON.stringify(message));

/** Returns undefined for anything else, such as the acknowledgement of a stream that captures the subject. */
export function decodePresence(payload: Buffer): PresenceMessage | undefined {
  try {
    const message = JSON.parse(payload.toString()) as PresenceMessage;
    const { from, seen = 0, silent = [] } = message;
    return isPresence(from) && Number.isSafeInteger(seen) && silent.every(isPresence) ? message : undefined;
  } catch {
    return undefined;
  }
}

/** A routine probe is only the version that the prober knows. If that is current, the response is empty. */
const shortProbeBytes = 4;

export function encodeShortProbe({ version }: ConnectionPresence): Buffer {
  const payload = Buffer.allocUnsafe(shortProbeBytes);
  payload.writeUInt32BE(version >>> 0);
  return payload;
}

export const decodeShortProbe = (payload: Buffer): number | undefined =>
  payload.length === shortProbeBytes ? payload.readUInt32BE() : undefined;
