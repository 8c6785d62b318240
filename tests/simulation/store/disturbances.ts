/** The periods in which a fault may silence a node or stall a shard. Promises about time hold only outside them. */
import { clusterFaultKinds, type FaultKind, type SimFault, splitFaultKinds } from '../world/faults/faults.js';

const harmlessKinds: readonly FaultKind[] = [
  ...clusterFaultKinds.filter((kind) => !['restart', 'die', 'lose-disk', 'update'].includes(kind)),
  ...splitFaultKinds,
  'set-replication',
  'duplication',
  'transfer',
  'membership',
  'clock-drift',
  'clock-jump',
];
/** Delayed messages, slow writes and restarts outlast their fault by up to this time. */
const faultAftermathMs = 1600;

export class Disturbances {
  private readonly periods: { readonly fromMs: number; readonly untilMs: number }[] = [];

  add(fromMs: number, forMs: number): void {
    this.periods.push({ fromMs, untilMs: fromMs + forMs + faultAftermathMs });
  }

  addFaults(faults: readonly SimFault[], beginMs: number): void {
    for (const { kind, atMs, forMs } of faults) if (!harmlessKinds.includes(kind)) this.add(beginMs + atMs, forMs);
  }

  overlaps(fromMs: number, untilMs: number): boolean {
    return this.periods.some((period) => period.fromMs <= untilMs && period.untilMs >= fromMs);
  }
}
