/** The orders and troubles of one run of a cluster that manages itself. */
import { clusterKinds, drawFaults, type Fault, type FaultKind, type FaultPlan, furtherKinds } from './faults.js';
import type { World } from './world.js';

const isOrder = (kind: FaultKind): boolean => [...clusterKinds, ...furtherKinds].some((order) => order === kind);
/** What a shard of one replica does not outlive. */
export const losingKinds: readonly FaultKind[] = ['bit-flip', 'damaged-value', 'die', 'lose-disk'];

export function drawClusterFaults(world: World, { untilMs, nodes, kinds }: Omit<FaultPlan, 'most'>): readonly Fault[] {
  const some = (all: readonly FaultKind[]): readonly FaultKind[] =>
    world.chance(0.5) ? all : all.filter(() => world.chance(0.4));
  const orders = some(kinds.filter(isOrder));
  // A node without its disk numbers its lives by the wall clock: set back, it would not be listened to.
  const isTrouble = (kind: FaultKind): boolean =>
    !isOrder(kind) && !(kind === 'clock-jump' && orders.includes('lose-disk'));
  const troubles = some(kinds.filter(isTrouble));
  return [
    ...drawFaults(world, { untilMs, most: world.pick([3, 8, 16]), nodes, kinds: orders }),
    ...(world.chance(0.2) ? [] : drawFaults(world, { untilMs, most: world.pick([2, 4, 10]), nodes, kinds: troubles })),
  ].sort((a, b) => a.atMs - b.atMs);
}
