/** Draws the admin commands and faults for one run of a self-managed cluster. */
import { clusterKinds, drawFaults, type Fault, type FaultKind, type FaultPlan, furtherKinds } from './faults.js';
import type { World } from './world.js';

const isOrder = (kind: FaultKind): boolean => [...clusterKinds, ...furtherKinds].some((order) => order === kind);
/** The faults that a shard with one replica does not survive. */
export const losingKinds: readonly FaultKind[] = ['bit-flip', 'damaged-value', 'die', 'lose-disk'];

export function drawClusterFaults(world: World, { untilMs, nodes, kinds }: Omit<FaultPlan, 'most'>): readonly Fault[] {
  const some = (all: readonly FaultKind[]): readonly FaultKind[] =>
    world.chance(0.5) ? all : all.filter(() => world.chance(0.4));
  const orders = some(kinds.filter(isOrder));
  // A wiped node derives its incarnation number from the wall clock. With a clock that was set back, its peers would
  // ignore it.
  const isTrouble = (kind: FaultKind): boolean =>
    !isOrder(kind) && !(kind === 'clock-jump' && orders.includes('lose-disk'));
  const troubles = some(kinds.filter(isTrouble));
  return [
    ...drawFaults(world, { untilMs, most: world.pick([3, 8, 16]), nodes, kinds: orders }),
    ...(world.chance(0.2) ? [] : drawFaults(world, { untilMs, most: world.pick([2, 4, 10]), nodes, kinds: troubles })),
  ].sort((a, b) => a.atMs - b.atMs);
}
