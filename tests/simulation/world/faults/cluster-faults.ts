/** Draws the admin commands and faults for one run of a self-managed cluster. */

import type { SimWorld } from '../world.js';
import {
  clusterFaultKinds,
  drawFaults,
  type FaultKind,
  type FaultPlan,
  optInFaultKinds,
  type SimFault,
} from './faults.js';

const isClusterFault = (kind: FaultKind): boolean =>
  [...clusterFaultKinds, ...optInFaultKinds].some((clusterKind) => clusterKind === kind);
/** The faults that a shard with one replica does not survive. */
export const dataLossKinds: readonly FaultKind[] = ['bit-flip', 'damaged-value', 'die', 'lose-disk'];

export function drawClusterFaults(world: SimWorld, plan: Omit<FaultPlan, 'maxFaults'>): readonly SimFault[] {
  const { kinds, isDense = false } = plan;
  const draw = (chosenKinds: readonly FaultKind[], maxCountChoices: readonly number[]): readonly SimFault[] =>
    drawFaults(world, {
      ...plan,
      maxFaults: isDense ? Math.max(...maxCountChoices) : world.pick(maxCountChoices),
      kinds: chosenKinds,
    });
  const subsetOf = (allKinds: readonly FaultKind[]): readonly FaultKind[] =>
    isDense || world.chance(0.5) ? allKinds : allKinds.filter(() => world.chance(0.4));
  const commandKinds = subsetOf(kinds.filter(isClusterFault));
  // A wiped node derives its incarnation number from the wall clock. With a clock that was set back, it could repeat
  // its last number, and its peers would not notice the restart.
  const isInfrastructureFault = (kind: FaultKind): boolean =>
    !isClusterFault(kind) && !(kind === 'clock-jump' && commandKinds.includes('lose-disk'));
  const infrastructureKinds = subsetOf(kinds.filter(isInfrastructureFault));
  return [
    ...draw(commandKinds, [3, 8, 16]),
    ...(!isDense && world.chance(0.2) ? [] : draw(infrastructureKinds, [2, 4, 10])),
  ].sort((a, b) => a.atMs - b.atMs);
}
