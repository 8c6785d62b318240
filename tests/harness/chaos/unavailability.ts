/** Aggregates the availability metrics of many fault windows by fault kind. */
import type { ProbeKind, Share, Shares, Side, WindowStatistics } from './availability.js';

export type Spread = { readonly median: number; readonly p99: number; readonly max: number; readonly count: number };

export type KindStatistics = {
  readonly windows: number;
  readonly okOperations: number;
  readonly shares: Shares;
  /** Covers only the windows in which every shard accepted writes again. */
  readonly failOverMs: Spread | null;
  /** The number of windows that ended before every shard accepted writes again. */
  readonly notFailedOver: number;
  readonly recoveryMs: Spread | null;
  readonly hostsRecoveryMs: Spread | null;
  /** The number of windows after which a shard or host never recovered. */
  readonly notRecovered: number;
  readonly longestShardMs: Spread | null;
  readonly longestMs: Spread | null;
};

export function unavailabilityByKind(windows: readonly WindowStatistics[]): Record<string, KindStatistics> {
  const kinds = new Map<string, WindowStatistics[]>();
  for (const window of windows) {
    const same = kinds.get(window.fault.kind) ?? [];
    kinds.set(window.fault.kind, same);
    same.push(window);
  }
  return Object.fromEntries([...kinds].map(([kind, same]) => [kind, figuresOf(same)]));
}

function figuresOf(windows: readonly WindowStatistics[]): KindStatistics {
  const spreadOf = (figure: (window: WindowStatistics) => number | null): Spread | null => spread(windows.map(figure));
  return {
    windows: windows.length,
    okOperations: windows.reduce((sum, { okOperations }) => sum + okOperations, 0),
    shares: sum(windows.map(({ shares }) => shares)),
    failOverMs: spreadOf(({ failOverMs }) => failOverMs),
    notFailedOver: windows.filter(({ failOverMs }) => failOverMs === null).length,
    recoveryMs: spreadOf(({ recoveryMs }) => recoveryMs),
    hostsRecoveryMs: spreadOf(({ hostsRecoveryMs }) => hostsRecoveryMs),
    notRecovered: windows.filter(({ recoveryMs, hostsRecoveryMs }) => recoveryMs === null || hostsRecoveryMs === null)
      .length,
    longestShardMs: spreadOf(({ longestShardMs }) => longestShardMs),
    longestMs: spreadOf(({ longestMs }) => longestMs),
  };
}

/** Percentiles in whole milliseconds, or null if there are no values. */
export function spread(figures: readonly (number | null)[]): Spread | null {
  const known = figures.filter((figure) => figure !== null).sort((a, b) => a - b);
  if (known.length === 0) return null;
  const at = (share: number): number => Math.round(known[Math.ceil(known.length * share) - 1] as number);
  return { median: at(0.5), p99: at(0.99), max: at(1), count: known.length };
}

function sum(all: readonly Shares[]): Shares {
  const whole: Partial<Record<ProbeKind, Partial<Record<Side, Share>>>> = {};
  for (const shares of all) {
    for (const [kind, bySide] of Object.entries(shares) as [ProbeKind, Partial<Record<Side, Share>>][]) {
      for (const [side, share] of Object.entries(bySide) as [Side, Share][]) {
        whole[kind] ??= {};
        const so = whole[kind][side] ?? { ok: 0, all: 0 };
        whole[kind][side] = { ok: so.ok + share.ok, all: so.all + share.all };
      }
    }
  }
  return whole;
}

/** A window in which too few operations completed to prove anything. */
export type Vacuous = {
  readonly kind: string;
  readonly description: string;
  readonly ok: number;
  readonly least: number;
};

export const vacuousWindows = (
  windows: readonly WindowStatistics[],
  minOk: (kind: string) => number,
): readonly Vacuous[] =>
  windows
    .map(({ fault: { kind, description }, okOperations: ok }) => ({ kind, description, ok, least: minOk(kind) }))
    .filter(({ ok, least }) => ok < least);
