/** How often the live nodes subscribe, so that silent subscriptions get few requests. Pure. */
import { isReliable, type Presence } from './presence.js';

/** nats-server pays for every subscription of a queue group with every message. */
export const maxWeight = 128;
const minTotalWeight = 64;
const weightPerSilentSubscription = 32;

export type Electorate = {
  readonly own: Presence;
  readonly live: readonly Presence[];
  readonly silent: readonly Presence[];
  readonly isCutOff: boolean;
};

/** Returns the weight that all live nodes need together, and this node's share of it. Neither is limited. */
export function weightsFor({ own, live, silent, isCutOff }: Electorate): { total: number; share: number } {
  // A cut-off node must not outvote the majority, which some clients may reach. A silent connection at a server that it
  // reaches is not behind the partition, however.
  const isNear = ({ server }: Presence): boolean =>
    server !== undefined && [own, ...live].some((each) => each.server === server);
  const outvoted = isCutOff ? silent.filter(isNear) : silent;
  if (outvoted.length === 0) return { total: 1, share: 1 };
  // The standbys' subscriptions may be left at the leading node's server too.
  const standbysOf = ({ node, role }: Presence): number =>
    role === 'leading' ? [own, ...live].filter((each) => each.node !== node).length : 0;
  const subscriptions = outvoted.reduce((sum, each) => sum + each.weight + standbysOf(each), 0);
  const total = Math.max(minTotalWeight, weightPerSilentSubscription * subscriptions);
  return { total, share: Math.ceil(total / (1 + live.filter(isReliable).length)) };
}
