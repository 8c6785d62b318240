/** How often the live nodes subscribe, so that silent subscriptions get few requests. Pure. */
import { type ConnectionPresence, canCoverForOthers } from './presence.js';

/** nats-server pays for every subscription of a queue group with every message. */
export const maxWeight = 128;
const minTotalWeight = 64;
const weightPerSilentSubscription = 32;

export type WeightInputs = {
  readonly ownPresence: ConnectionPresence;
  readonly livePresences: readonly ConnectionPresence[];
  readonly silentPresences: readonly ConnectionPresence[];
  readonly isCutOff: boolean;
  /** A server behind a broken path may hold subscriptions that have ended, which no probe from here can find. */
  readonly hasBrokenPath?: boolean;
};

/** Returns the weight that all live nodes need together, and this node's share of it. Neither is limited. */
export function weightsFor({ ownPresence, livePresences, silentPresences, isCutOff, hasBrokenPath }: WeightInputs): {
  total: number;
  share: number;
} {
  // A cut-off node must not outvote the majority, which some clients may reach. A silent connection at a server that it
  // reaches is not behind the partition, however.
  const isOnReachableServer = ({ server }: ConnectionPresence): boolean =>
    server !== undefined && [ownPresence, ...livePresences].some((presence) => presence.server === server);
  const outvotedPresences = isCutOff ? silentPresences.filter(isOnReachableServer) : silentPresences;
  if (outvotedPresences.length === 0 && (isCutOff || !hasBrokenPath)) return { total: 1, share: 1 };
  // The standbys' subscriptions may be left at the leading node's server too.
  const standbyCountOf = ({ node, role }: ConnectionPresence): number =>
    role === 'leading' ? [ownPresence, ...livePresences].filter((presence) => presence.node !== node).length : 0;
  const silentSubscriptionCount = outvotedPresences.reduce(
    (sum, presence) => sum + presence.weight + standbyCountOf(presence),
    0,
  );
  const total = Math.max(minTotalWeight, weightPerSilentSubscription * silentSubscriptionCount);
  return { total, share: Math.ceil(total / (1 + livePresences.filter(canCoverForOthers).length)) };
}
