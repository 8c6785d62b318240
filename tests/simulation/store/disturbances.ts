/** The periods in which a fault may silence a node or stall a shard. Promises about time hold only outside them. */
import { clusterKinds, type Fault, type FaultKind, splitKinds } from '../faults.js';

const harmlessKinds: readonly FaultKind[] = [
  ...clusterKinds.filter((kind) => !['restart', 'die', 'lose-disk', 'update'].includes(kind)),
  ...splitKinds,
  'set-replication',
  'duplication',
  'transfer',
  'membership',
  'clock-drift',
  'clock-jump',
];
/** Delayed messages, slow writes and restarts outlast their fault by up to this time. */
const aftermathMs = 1600;

export class Disturbances {
  private readonly periods: { readonly fromMs: number; readonly untilMs: number }[] = [];

  add(fromMs: number, forMs: number): void {
    this.periods.push({ fromMs, untilMs: fromMs + forMs + aftermathMs });
  }

  addFaults(faults: readonly Fault[], beginMs: number): void {
    for (const { kind, atMs, forMs } of faults) if (!harmlessKinds.includes(kind)) this.add(beginMs + atMs, forMs);
  }

  overlap(fromMs: number, untilMs: number): boolean {
    return this.periods.some((period) => period.fromMs <= untilMs && period.untilMs >= fromMs);
  }
}
