/** Draws the admin commands and faults for one run of a self-managed cluster. */
import { clusterKinds, drawFaults, type Fault, type FaultKind, type FaultPlan, furtherKinds } from './faults.js';
import type { World } from './world.js';

const isOrder = (kind: FaultKind): boolean => [...clusterKinds, ...furtherKinds].some((order) => order === kind);
/** The faults that a shard with one replica does not survive. */
export const losingKinds: readonly FaultKind[] = ['bit-flip', 'damaged-value', 'die', 'lose-disk'];

export function drawClusterFaults(world: World, plan: Omit<FaultPlan, 'most'>): readonly Fault[] {
  const { kinds, isDense = false } = plan;
  const draw = (chosen: readonly FaultKind[], maxima: readonly number[]): readonly Fault[] =>
    drawFaults(world, { ...plan, most: isDense ? Math.max(...maxima) : world.pick(maxima), kinds: chosen });
  const some = (all: readonly FaultKind[]): readonly FaultKind[] =>
    isDense || world.chance(0.5) ? all : all.filter(() => world.chance(0.4));
  const orders = some(kinds.filter(isOrder));
  // A wiped node derives its incarnation number from the wall clock. With a clock that was set back, its peers would
  // ignore it.
  const isTrouble = (kind: FaultKind): boolean =>
    !isOrder(kind) && !(kind === 'clock-jump' && orders.includes('lose-disk'));
  const troubles = some(kinds.filter(isTrouble));
  return [...draw(orders, [3, 8, 16]), ...(!isDense && world.chance(0.2) ? [] : draw(troubles, [2, 4, 10]))].sort(
    (a, b) => a.atMs - b.atMs,
  );
}
