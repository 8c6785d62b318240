/** Aggregates the availability metrics of many fault windows by fault kind. */
import type { FaultSide, ProbeKind, ProbeShare, ProbeShares, WindowStatistics } from './availability.js';

export type DurationPercentiles = {
  readonly median: number;
  readonly p99: number;
  readonly max: number;
  readonly count: number;
};

export type KindStatistics = {
  readonly windows: number;
  readonly okOperations: number;
  readonly shares: ProbeShares;
  /** Covers only the windows in which every shard accepted writes again. */
  readonly failOverMs: DurationPercentiles | null;
  /** The number of windows that ended before every shard accepted writes again. */
  readonly notFailedOver: number;
  readonly recoveryMs: DurationPercentiles | null;
  readonly hostsRecoveryMs: DurationPercentiles | null;
  /** The number of windows after which a shard or host never recovered. */
  readonly notRecovered: number;
  readonly longestShardMs: DurationPercentiles | null;
  readonly longestMs: DurationPercentiles | null;
};

export function unavailabilityByKind(windows: readonly WindowStatistics[]): Record<string, KindStatistics> {
  const windowsByKind = new Map<string, WindowStatistics[]>();
  for (const window of windows) {
    const kindWindows = windowsByKind.get(window.fault.kind) ?? [];
    windowsByKind.set(window.fault.kind, kindWindows);
    kindWindows.push(window);
  }
  return Object.fromEntries([...windowsByKind].map(([kind, kindWindows]) => [kind, kindStatisticsOf(kindWindows)]));
}

function kindStatisticsOf(windows: readonly WindowStatistics[]): KindStatistics {
  const percentilesBy = (metric: (window: WindowStatistics) => number | null): DurationPercentiles | null =>
    percentilesOf(windows.map(metric));
  return {
    windows: windows.length,
    okOperations: windows.reduce((sum, { okOperations }) => sum + okOperations, 0),
    shares: sumShares(windows.map(({ shares }) => shares)),
    failOverMs: percentilesBy(({ failOverMs }) => failOverMs),
    notFailedOver: windows.filter(({ failOverMs }) => failOverMs === null).length,
    recoveryMs: percentilesBy(({ recoveryMs }) => recoveryMs),
    hostsRecoveryMs: percentilesBy(({ hostsRecoveryMs }) => hostsRecoveryMs),
    notRecovered: windows.filter(({ recoveryMs, hostsRecoveryMs }) => recoveryMs === null || hostsRecoveryMs === null)
      .length,
    longestShardMs: percentilesBy(({ longestShardMs }) => longestShardMs),
    longestMs: percentilesBy(({ longestMs }) => longestMs),
  };
}

/** Percentiles in whole milliseconds, or null if there are no values. */
export function percentilesOf(values: readonly (number | null)[]): DurationPercentiles | null {
  const sorted = values.filter((metric) => metric !== null).sort((a, b) => a - b);
  if (sorted.length === 0) return null;
  const percentile = (share: number): number => Math.round(sorted[Math.ceil(sorted.length * share) - 1] as number);
  return { median: percentile(0.5), p99: percentile(0.99), max: percentile(1), count: sorted.length };
}

function sumShares(sharesList: readonly ProbeShares[]): ProbeShares {
  const totals: Partial<Record<ProbeKind, Partial<Record<FaultSide, ProbeShare>>>> = {};
  for (const shares of sharesList) {
    for (const [kind, bySide] of Object.entries(shares) as [ProbeKind, Partial<Record<FaultSide, ProbeShare>>][]) {
      for (const [side, share] of Object.entries(bySide) as [FaultSide, ProbeShare][]) {
        totals[kind] ??= {};
        const subtotal = totals[kind][side] ?? { ok: 0, all: 0 };
        totals[kind][side] = { ok: subtotal.ok + share.ok, all: subtotal.all + share.all };
      }
    }
  }
  return totals;
}

/** A window in which too few operations completed to prove anything. */
export type VacuousWindow = {
  readonly kind: string;
  readonly description: string;
  readonly ok: number;
  readonly least: number;
};

export const vacuousWindows = (
  windows: readonly WindowStatistics[],
  minOk: (kind: string) => number,
): readonly VacuousWindow[] =>
  windows
    .map(({ fault: { kind, description }, okOperations: ok }) => ({ kind, description, ok, least: minOk(kind) }))
    .filter(({ ok, least }) => ok < least);
