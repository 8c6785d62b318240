/** The operator's mistakes. Each is a series of steps between the other commands, because it must wait for its opportunity. */
import type { MistakeKind } from '../../world/faults/faults.js';
import type { StoreRun } from '../run.js';
import type { SimSite } from '../site.js';
import { AllowedStops } from './allowed-stops.js';
import { startDuplicate, swapDirectories } from './wrong-starts.js';

/** Is repeated until it returns true. */
export type MistakeStep = () => Promise<boolean>;

export function mistakeStepOf(kind: MistakeKind, run: StoreRun, site: SimSite): MistakeStep {
  if (kind === 'swap') return () => swapDirectories(run, site);
  if (kind !== 'allowed-stop') return () => startDuplicate(run, site, kind);
  const stops = new AllowedStops(run, site);
  return () => stops.step();
}
